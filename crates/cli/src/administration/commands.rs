//! Commands of operators for a running cluster.

use std::io::Write as _;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use meridian_admin::{AdminClient, AdminRequest, ClientError, Request};
use meridian_identity::VpcEndpoint;
use meridian_model::Region;
use meridian_service::{Administration, KeySetStatus, Leader, RegionStatus, RenewedSessionKeys};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::admin_target::AdminTarget;
use super::failover::{self, PromoteArguments, RemoveArguments};
use super::report;
use super::unsealing::{self, UnsealArguments};

/// Commands for a running cluster.
#[derive(Debug, Subcommand)]
pub enum AdministrationCommand {
    /// Show Regions, nodes, leaders, links with their lag, and operations in progress.
    Status(StatusArguments),
    /// Make replica keys primary keys, because the Region of their primary keys is lost.
    Promote(PromoteArguments),
    /// Remove a lost Region from the records of another Region.
    RemoveRegion(RemoveArguments),
    /// Invalidate all temporary credentials, because a key for session tokens may have been stolen.
    RenewSessionKeys(RegionArguments),
    /// Transfer the leadership of a Region to another node.
    TransferLeader(TransferArguments),
    /// Enter the passphrase or a share of a sealed node's root key.
    Unseal(UnsealArguments),
    /// Remove the root key and all other secrets from the memory of a node.
    Seal(RegionArguments),
    /// Backups, and restored Regions.
    #[command(flatten)]
    Backups(super::backups::Command),
    /// Changes of the nodes.
    #[command(flatten)]
    Members(super::members::Command),
    /// Approvals.
    #[command(flatten)]
    Quorum(super::quorum::Command),
    /// Show the private endpoints of a node and their policies, as JSON.
    VpcEndpoints(RegionArguments),
    /// Make a node read its certificates and the addresses of other nodes again, like SIGHUP.
    Reload(RegionArguments),
    /// Stop all nodes of a Region of `meridian dev`, to simulate the loss of the Region.
    StopRegion(RegionArguments),
    /// Start the nodes of a stopped Region of `meridian dev`.
    StartRegion(RegionArguments),
}

/// The Region of a request, and the connection to a node.
#[derive(Debug, Args)]
pub struct RegionArguments {
    /// The Region; may be left out if the node knows only one.
    #[arg(long)]
    pub(super) region: Option<Region>,
    #[command(flatten)]
    pub(super) way: AdminTarget,
}

/// `meridian cluster status`
#[derive(Debug, Args)]
pub struct StatusArguments {
    #[command(flatten)]
    place: RegionArguments,
    /// Show the state of this multi-Region key (mrk-...) in each Region.
    #[arg(long)]
    key_set: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// `meridian cluster transfer-leader`
#[derive(Debug, Args)]
pub struct TransferArguments {
    #[command(flatten)]
    place: RegionArguments,
    /// Number of the new leader; if left out, the node with the longest log.
    #[arg(long)]
    to: Option<u64>,
}

/// Runs the command.
///
/// # Errors
/// Returns the refusal of the node, or the reason why it could not be reached.
pub async fn run(command: AdministrationCommand) -> Result<()> {
    match command {
        AdministrationCommand::Status(arguments) => status(arguments).await,
        AdministrationCommand::TransferLeader(TransferArguments { place, to }) => {
            let request = Request::Region(Administration::TransferLeader { to });
            let leader: Leader = place.request(request).await?;
            print_stdout(&format!("Node {} leads.\n", leader.leader))
        }
        AdministrationCommand::Promote(arguments) => failover::promote(arguments).await,
        AdministrationCommand::RemoveRegion(arguments) => failover::remove_region(arguments).await,
        AdministrationCommand::RenewSessionKeys(place) => {
            let renewed: RenewedSessionKeys =
                place.request(Request::Region(Administration::RenewSessionKeys)).await?;
            let key = renewed.session_key;
            print_stdout(&format!(
                "Session tokens are sealed by the new key {key}. Earlier temporary credentials \
                 are refused.\n"
            ))
        }
        AdministrationCommand::Unseal(arguments) => unsealing::unseal(arguments).await,
        AdministrationCommand::Seal(place) => place.request_and_print(Request::Seal).await,
        AdministrationCommand::Backups(command) => command.run().await,
        AdministrationCommand::Members(command) => command.run().await,
        AdministrationCommand::Quorum(command) => command.run().await,
        AdministrationCommand::VpcEndpoints(place) => {
            let endpoints: Vec<VpcEndpoint> = place.request(Request::VpcEndpoints).await?;
            print_stdout(&format!(
                "{}\n",
                serde_json::to_string_pretty(&endpoints).context("writing JSON")?
            ))
        }
        AdministrationCommand::Reload(place) => place.request_and_print(Request::Reload).await,
        AdministrationCommand::StopRegion(place) => {
            place.request_and_print(Request::StopRegion).await
        }
        AdministrationCommand::StartRegion(place) => {
            place.request_and_print(Request::StartRegion).await
        }
    }
}

impl RegionArguments {
    /// Sends a request for one Region and returns the response.
    async fn request<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        Ok(self.way.client()?.send(&AdminRequest { region: self.region.clone(), request }).await?)
    }

    pub(super) async fn administer<T: DeserializeOwned>(
        &self,
        request: Administration,
    ) -> Result<T> {
        self.request(Request::Region(request)).await
    }

    pub(super) async fn status(&self) -> Result<RegionStatus> {
        self.administer(Administration::Status { key_set: None }).await
    }

    pub(super) async fn request_and_print(&self, request: Request) -> Result<()> {
        let done: String = self.request(request).await?;
        print_stdout(&format!("{done}\n"))
    }

    /// Returns the Region of the command line, or all Regions that the node knows.
    async fn regions(&self, client: &AdminClient) -> Result<Vec<Region>> {
        match &self.region {
            Some(region) => Ok(vec![region.clone()]),
            None => {
                Ok(client.send(&AdminRequest { region: None, request: Request::Regions }).await?)
            }
        }
    }
}

/// Response of a Region, or the reason why there is none.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum RegionResult<T> {
    Answer(T),
    Failed { region: Region, problem: String },
}

async fn status(StatusArguments { place, key_set, json }: StatusArguments) -> Result<()> {
    let client = place.way.client()?;
    let regions = place.regions(&client).await?;
    let request = Administration::Status { key_set: key_set.clone() };
    if key_set.is_some() {
        let answers: Vec<RegionResult<KeySetStatus>> =
            request_all(&client, &regions, &request).await?;
        return show(&answers, json, report::key_sets);
    }
    let mut answers: Vec<RegionResult<RegionStatus>> =
        request_all(&client, &regions, &request).await?;
    if let [RegionResult::Answer(status)] = answers.as_mut_slice() {
        // A local cluster, or a node of an earlier version, does not support this request.
        status.asked_node =
            client.send(&AdminRequest { region: None, request: Request::Node }).await.ok();
    }
    show(&answers, json, report::regions)
}

/// Sends a request to each Region. If there are several, a refusal becomes part of the result.
async fn request_all<T: DeserializeOwned>(
    client: &AdminClient,
    regions: &[Region],
    request: &Administration,
) -> Result<Vec<RegionResult<T>>> {
    let mut answers = Vec::new();
    for region in regions {
        let ask = AdminRequest {
            region: Some(region.clone()),
            request: Request::Region(request.clone()),
        };
        match client.send(&ask).await {
            Ok(answer) => answers.push(RegionResult::Answer(answer)),
            Err(ClientError::Refused(refusal)) if regions.len() > 1 => {
                answers.push(RegionResult::Failed {
                    region: region.clone(),
                    problem: refusal.message,
                });
            }
            Err(error) => return Err(error.into()),
        }
    }
    if answers.is_empty() {
        bail!("the node knows no Region");
    }
    Ok(answers)
}

fn show<T: Serialize>(
    answers: &[RegionResult<T>],
    json: bool,
    text: impl FnOnce(&[RegionResult<T>]) -> String,
) -> Result<()> {
    if json {
        return print_stdout(&format!(
            "{}\n",
            serde_json::to_string_pretty(answers).context("writing JSON")?
        ));
    }
    print_stdout(&text(answers))
}

/// Writes to standard output. Unlike `println!`, returns an error if the output is closed.
pub(crate) fn print_stdout(text: &str) -> Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
        .context("writing to standard output")
}

//! `meridian node restore`, `node recover` and `node reset`

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use meridian_admin::{AdminClient, NodeAddress};
use meridian_api_types::admin::calls;
use meridian_node::config::NodeConfig;
use meridian_node::maintenance::Maintenance;
use meridian_recovery::{NewGroup, OtherCopy, Preview, Started, Trails};
use meridian_system::error_text::with_causes;
use serde::Serialize;
use serde_json::json;

use super::{Approvals, SourceArguments, text};
use crate::output::{Confirmation, Console, Output, progress};

/// Time in which a node ends its requests and closes its data.
const STOP_TIME: Duration = Duration::from_mins(1);
/// Number of election timeouts for which a running node must have no leader before its recovery.
const ELECTIONS_TO_WATCH: u32 = 4;

#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArguments {
    /// Stop the node if it runs, and let it start again afterwards, as after any restart.
    #[arg(long)]
    restart: bool,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Debug, clap::Args)]
struct NodeArguments {
    /// Configuration of the node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Folder with the audit trail of another node of the Region; give it for each node. Changes in
    /// it that took access away are repeated, and the others are listed.
    #[arg(long, value_name = "FOLDER")]
    audit_trail: Vec<PathBuf>,
    /// Do not repeat the changes in the audit trail of this node.
    #[arg(long)]
    ignore_own_trail: bool,
    /// Make all checks and show the plan, without changing the data.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    approvals: Approvals,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArguments {
    /// The backup, or - for standard input.
    file: PathBuf,
    /// Move the Raft data of the node aside, if it has any.
    #[arg(long)]
    replace_data: bool,
    #[command(flatten)]
    node: NodeArguments,
    #[command(flatten)]
    source: SourceArguments,
}

/// The result of a restore or recovery.
#[derive(Serialize)]
struct Report<'a> {
    node: u64,
    #[serde(flatten)]
    preview: &'a Preview,
    /// `None` after a dry run.
    #[serde(flatten)]
    started: Option<&'a Started>,
}

impl NodeArguments {
    fn trails(&self, config: &NodeConfig) -> Trails {
        let own = meridian_recovery::own_trail(config).directory;
        Trails { given: self.audit_trail.clone(), own: (!self.ignore_own_trail).then_some(own) }
    }
}

pub(crate) async fn restore(arguments: &RestoreArguments, console: Console) -> Result<Output> {
    let config = NodeConfig::load(&arguments.node.config)?;
    let request = arguments.source.request(&arguments.file)?;
    let mut trails = arguments.node.trails(&config);
    if request.is_new_cluster {
        trails.own = None; // that of another cluster than the backup's
    }
    let group = NewGroup::restore(&config, request, arguments.replace_data, &trails).await?;
    Box::pin(start(group, &arguments.node, &config, false, console)).await
}

pub(crate) async fn recover(arguments: &RecoverArguments, console: Console) -> Result<Output> {
    let RecoverArguments { restart, node } = arguments;
    let config = NodeConfig::load(&node.config)?;
    let folder = &config.node.data_dir;
    let locked = Maintenance::begin(folder).await;
    let _maintenance = locked.with_context(|| format!("locking {}", folder.display()))?;
    let client = AdminClient::new(NodeAddress::Socket(config.admin_socket()));
    let is_running = client.call(None, calls::ListRegions).await.is_ok();
    ensure!(!(is_running && node.dry_run), "the node runs; stop it for a dry run");
    ensure!(
        *restart || !is_running,
        "the node runs, and its data is in use; stop it, or add --restart"
    );
    if is_running {
        pause(&client, &config).await?;
    }
    progress("Reading the data of this node");
    let group = NewGroup::recover(&config, &node.trails(&config)).await?;
    Box::pin(start(group, node, &config, *restart, console)).await
}

/// Makes a running node close its data. It starts again when the maintenance ends.
async fn pause(client: &AdminClient, config: &NodeConfig) -> Result<()> {
    config.check_certificates().context("the node would not start again")?;
    let status = client.call(None, calls::GetStatus).await?;
    if status.nodes.len() > 1 || config.peer_regions.is_empty() {
        require_no_leader(client, config).await?;
    }

    progress("Stopping the node");
    client.call(None, calls::Restart).await?;
    let started = Instant::now();
    while meridian_recovery::is_in_use(config) && started.elapsed() < STOP_TIME {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Fails unless the running node stays without a leader for longer than an election takes.
async fn require_no_leader(client: &AdminClient, config: &NodeConfig) -> Result<()> {
    let election = Duration::from_millis(config.raft.election_timeout_ms_max);
    // The status still names a leader for two election timeouts after the majority is lost.
    tokio::time::sleep(election.saturating_mul(2)).await;
    for _ in 0..ELECTIONS_TO_WATCH {
        tokio::time::sleep(election).await;
        if let Some(leader) = client.call(None, calls::GetStatus).await?.leader {
            bail!(
                "node {leader} leads a majority, so the Region needs no recovery. If the status \
                 demands one, stop all nodes first"
            );
        }
    }
    Ok(())
}

/// Shows the plan, asks, and executes it.
async fn start(
    group: NewGroup<'_>,
    arguments: &NodeArguments,
    config: &NodeConfig,
    starts_itself: bool,
    console: Console,
) -> Result<Output> {
    let preview = &group.preview().clone();
    let planned = Report { node: config.node.id, preview, started: None };
    let approved = group.check_approvals(&arguments.approvals.approval);
    let plan =
        text::plan(preview, !config.peer_regions.is_empty()) + &text::asked_addresses(preview);
    if arguments.dry_run {
        let output = Output::new(&planned, plan + "Nothing was changed.\n")?;
        return Ok(match approved {
            Ok(_) => output,
            Err(error) => output.with_error(&with_causes(&error)),
        });
    }
    console.note(&plan);
    let approved = approved?;
    arguments.confirmation.require("This node becomes the only node of the Region. Continue?")?;
    progress("Writing the data of the node");
    let started = group.start(approved).await?;
    let text = next_steps(config, preview, &started, starts_itself);
    Output::new(&Report { started: Some(&started), ..planned }, text)
}

fn next_steps(
    config: &NodeConfig,
    preview: &Preview,
    started: &Started,
    starts_itself: bool,
) -> String {
    let mut text = String::new();
    if let Some(folder) = &started.former_data {
        let _ = writeln!(text, "The former Raft data was moved to {}.", folder.display());
    }
    text.push_str(if starts_itself {
        "\nThis node starts again. If its process had ended, start it.\n"
    } else {
        "\nStart this node.\n"
    });
    if !preview.expected_nodes.is_empty() {
        let nodes: Vec<String> = preview.expected_nodes.keys().map(u64::to_string).collect();
        let _ = writeln!(
            text,
            "Do not restore the other nodes ({}). Start them without Raft data, and they join. \
             If one still has data, `meridian node reset` moves it aside.",
            nodes.join(", ")
        );
    }
    if !config.peer_regions.is_empty() {
        let _ = writeln!(
            text,
            "Then run `meridian region admit` once, in any Region. To admit it in one Region \
             only, run there:\n  meridian region admit {} --ticket {}",
            config.node.region, started.ticket
        );
    }
    text
}

pub(crate) async fn reset(
    config: &Path,
    force: bool,
    confirmation: Confirmation,
) -> Result<Output> {
    let config = NodeConfig::load(config)?;
    let question = format!(
        "Node {} of {} will start without data, and needs a majority of the other nodes to get it \
         back. Reset it?",
        config.node.id, config.node.region
    );
    if force || meridian_recovery::check_reset(&config).await? == OtherCopy::Seen {
        confirmation.ask(&question)?;
    } else {
        confirmation.require(&format!("No other node with data responds. {question}"))?;
    }
    let aside = meridian_recovery::reset(&config)?.display().to_string();
    let next_step = if config.members.len() == 1 {
        "The configuration lists no other node, so this one would start a new, empty Region. To \
         join the existing one, first list all its nodes under [[members]]."
    } else {
        "Start the node: it copies everything from the other nodes, and then it votes again."
    };
    let text = format!(
        "The Raft data was moved to {aside}. {next_step} Keep the old data until you are sure that \
         no key is missing.\n"
    );
    Output::new(&json!({"formerData": aside}), text)
}

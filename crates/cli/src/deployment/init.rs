//! `meridian deployment init`

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use meridian_deployment::failover::{FailoverInit, WITNESS_FILE, parse_after};
use meridian_deployment::{ClusterInit, Initialized, api_authority};
use meridian_model::{AccountId, NodeName, Region};
use meridian_node::seal;
use meridian_state::records::plans::Terms;
use serde::Serialize;

use crate::output::{Output, print_stderr};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Directory to create the deployment in. Existing files are kept.
    #[arg(long, value_name = "DIR")]
    directory: PathBuf,
    /// Comma-separated list of Region names.
    #[arg(long, value_delimiter = ',', required = true)]
    regions: Vec<Region>,
    /// Number of nodes in each Region.
    #[arg(long, value_name = "N", default_value_t = 3)]
    nodes_per_region: u64,
    /// Template for the address that nodes use to reach each other. {region} and {node} are filled
    /// in for each node.
    #[arg(long, default_value = "node-{node}.{region}:7700")]
    address: String,
    /// Data directory on each node.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/meridian")]
    data_dir: PathBuf,
    /// Account ID for the first administrator.
    #[arg(long, default_value = "000000000000")]
    account: AccountId,
    /// Numeric user and group IDs that should own the nodes' files, such as 65532:65532.
    #[arg(long, value_name = "UID:GID", value_parser = parse_owner)]
    owner: Option<(u32, u32)>,
    /// Seal the root keys with the passphrase in this file. You will have to run `meridian node
    /// unseal` every time a node starts.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Require an operator's signature (`region promote --operator`) before a Region can take over
    /// another Region's keys or identities by force.
    #[arg(long)]
    require_signed_promotions: bool,
    /// Address where nodes accept remote operator commands (--connect), such as 0.0.0.0:7650.
    #[arg(long, value_name = "IP:PORT")]
    admin_listen: Option<SocketAddr>,
    /// Extra host name to include in the API certificates, such as your load balancer's. May
    /// contain {region} and {node}. Can be repeated.
    #[arg(long = "api-name", value_name = "HOST")]
    api_names: Vec<String>,
    /// Host name of a gateway. Creates a `gateway` directory containing the gateway's certificate.
    /// Can be repeated.
    #[arg(long = "gateway-name", value_name = "HOST", conflicts_with = "plain_http")]
    gateway_names: Vec<String>,
    /// Serve plain HTTP instead of HTTPS. Nodes then accept only clients on the same machine.
    #[arg(long, conflicts_with = "api_names")]
    plain_http: bool,
    /// Enable automatic failover, with each Region using the next one in the list as its standby.
    /// With only two Regions, a witness is added.
    #[arg(long)]
    failover: bool,
    /// How long a Region must be unreachable before its standby takes over. At least 5s, rounded up
    /// to whole seconds.
    #[arg(long, value_name = "DURATION", default_value = "15s")]
    #[arg(value_parser = parse_after, requires = "failover")]
    failover_after: u32,
    /// Peer address of a witness node. Pass one or three addresses. By default, a two-Region
    /// cluster derives the address from --address, and in larger clusters the Regions act as
    /// witnesses for each other.
    #[arg(
        long = "witness",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        requires = "failover"
    )]
    witness_addresses: Vec<String>,
}

/// The files that the operator needs next.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Files {
    directory: String,
    credentials: String,
    operator_certificate: String,
    recovery_key: String,
    /// The folder that must not be copied to the nodes.
    authority: String,
    /// The authority that HTTPS clients must trust.
    ca_file: Option<String>,
}

fn parse_owner(text: &str) -> Result<(u32, u32), String> {
    let parsed = text
        .split_once(':')
        .and_then(|(user, group)| Some((user.parse().ok()?, group.parse().ok()?)));
    parsed.ok_or_else(|| "expected numeric IDs in the form UID:GID, such as 65532:65532".to_owned())
}

pub(super) fn run(arguments: Arguments) -> Result<Output> {
    let directory = arguments.directory.clone();
    let passphrase =
        arguments.passphrase_file.as_deref().map(seal::read_new_passphrase).transpose()?;
    let cluster = ClusterInit {
        directory: arguments.directory,
        regions: arguments.regions,
        nodes_per_region: arguments.nodes_per_region,
        address: arguments.address,
        data_dir: arguments.data_dir,
        account: arguments.account,
        owner: arguments.owner,
        passphrase,
        require_approvals: arguments.require_signed_promotions,
        admin_listen: arguments.admin_listen,
        plain_http: arguments.plain_http,
        api_names: arguments.api_names,
        gateway_names: arguments.gateway_names,
        failover: arguments.failover.then_some(FailoverInit {
            after_seconds: arguments.failover_after,
            witness_addresses: arguments.witness_addresses,
        }),
    };
    let initialized = cluster.run()?;
    for file in &initialized.files_to_copy {
        let file = file.display();
        print_stderr(&format!(
            "{file} is missing. Copy it from another node in the same Region.\n"
        ));
    }
    let files = Files::of(&directory)?;
    let text = files.text() + &changes_text(&initialized);
    Output::new(&files, text + &failover_text(&initialized, &directory))
}

/// Names the existing configurations that have changed.
fn changes_text(Initialized { changed_configurations, .. }: &Initialized) -> String {
    if changed_configurations.is_empty() {
        return String::new();
    }
    let mut text = "\nThese files now list the new Region or witness. Copy each to its node, and \
                    run `meridian node reload` there:\n"
        .to_owned();
    for file in changed_configurations {
        let _ = writeln!(text, "  {}", file.display());
    }
    text
}

/// Returns the steps that remain for automatic failover.
fn failover_text(
    Initialized { failover, needs_enabling, .. }: &Initialized,
    directory: &Path,
) -> String {
    let mut text = String::new();
    for (NodeName { region, node }, address) in &failover.witness {
        let file = directory.join(format!("{region}/node-{node}/{WITNESS_FILE}"));
        let command = format!("meridian witness --config {}", file.display());
        let _ = write!(text, "\nRun the witness at {address}, outside the Regions:\n  {command}\n");
    }
    if !needs_enabling {
        return text;
    }
    text += "\nTo enable automatic failover, run each command on a node in the Region that it \
             names:\n";
    for Terms { owner, standby, witness, after_seconds, .. } in &failover.plans {
        let _ = writeln!(
            text,
            "  meridian failover enable --region {owner} --standby {standby} --witness {witness} \
             --after {after_seconds}s --operator {}",
            directory.join("admin").display()
        );
    }
    text
}

impl Files {
    fn of(directory: &Path) -> Result<Self> {
        let path = |name: &str| directory.join(name).display().to_string();
        let trusted = std::path::absolute(api_authority::trusted_file(directory))?;
        Ok(Self {
            directory: directory.display().to_string(),
            credentials: path("admin/credentials"),
            operator_certificate: path("admin/operator.pem"),
            recovery_key: path("ca/recovery.key"),
            authority: path("ca"),
            ca_file: trusted.exists().then(|| trusted.display().to_string()),
        })
    }

    fn text(&self) -> String {
        let Self { directory, credentials, operator_certificate, recovery_key, authority, .. } =
            self;
        let mut text = format!(
            "The deployment in {directory} is complete.\n\
             Administrator's access key: {credentials}\n\
             Operator's certificate: {operator_certificate}\n\
             Recovery key for backups: {recovery_key}\n\
             Don't copy {authority} to the nodes: anyone with the CA key can add nodes to the \
             cluster.\n"
        );
        if let Some(file) = &self.ca_file {
            let variables = api_authority::trust_commands(Path::new(file));
            let _ = write!(
                text,
                "\nNodes serve HTTPS on port 7600. Clients must trust this file:\n\n{variables}"
            );
        }
        text
    }
}

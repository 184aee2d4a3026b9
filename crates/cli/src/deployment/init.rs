//! `meridian deployment init`

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result};
use clap::Args;
use meridian_deployment::failover::{FailoverInit, WITNESS_FILE, parse_after};
use meridian_deployment::quoting::shell_word;
use meridian_deployment::{
    BUCKET_CREDENTIALS, BackupPlace, Backups, ClusterInit, Initialized, SealChoice, Settings,
    api_authority,
};
use meridian_model::{AccountId, NodeName, Region};
use meridian_node::seal::read_new_passphrase;
use meridian_state::records::plans::Terms;
use serde::Serialize;

use super::seal::next_steps;
use crate::output::{Output, print_stderr};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Directory to create the deployment in. Existing files are kept.
    #[arg(long, value_name = "DIR")]
    directory: PathBuf,
    /// Comma-separated list of Region names.
    #[arg(long, value_delimiter = ',', required = true)]
    regions: Vec<Region>,
    /// Number of nodes in each Region. A new deployment defaults to 3.
    #[arg(long, value_name = "N")]
    nodes_per_region: Option<u64>,
    /// Template for the address that nodes use to reach each other. {region} and {node} are filled
    /// in for each node. A new deployment defaults to `node-{node}.{region}:7700`.
    #[arg(long)]
    address: Option<String>,
    /// Data directory on each node. A new deployment defaults to /var/lib/meridian.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Account ID for the first administrator. A new deployment defaults to 000000000000.
    #[arg(long)]
    account: Option<AccountId>,
    /// Numeric user and group IDs that should own the nodes' files, such as 65532:65532.
    #[arg(long, value_name = "UID:GID", value_parser = parse_owner)]
    owner: Option<(u32, u32)>,
    /// Seal the root keys with the passphrase in this file, including any existing ones that are
    /// in plaintext. A new deployment needs either this or --danger-test-deployment.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Store new root keys in plaintext, so that anyone with a copy of a node's disk can read all
    /// its keys. Use this only for tests.
    #[arg(long, conflicts_with = "passphrase_file")]
    danger_test_deployment: bool,
    /// Directory or S3-compatible bucket for the backups of all nodes, including existing ones. A
    /// new Region needs this unless another Region stores its backups. Pass a path on the nodes,
    /// `https://HOST/BUCKET[/PREFIX][?region=NAME]`, or `environment` if the nodes' environment
    /// variables name the place.
    #[arg(long, value_name = "PLACE")]
    backup_to: Option<String>,
    /// Comma-separated list of the Regions that may store other Regions' encrypted backups, or
    /// `none`. Applies to existing nodes too. By default, each Region uses up to two others.
    #[arg(long, value_name = "REGIONS")]
    backup_regions: Option<String>,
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
    /// This is the default for a new deployment with three or more Regions, unless you pass
    /// --failover=false. With only two Regions, a witness is added. Later runs keep the choice.
    #[arg(long, value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    failover: Option<bool>,
    /// How long a Region must be unreachable before its standby takes over. At least 5s, rounded up
    /// to whole seconds. A new deployment defaults to 15s.
    #[arg(long, value_name = "DURATION")]
    #[arg(value_parser = parse_after, requires = "failover")]
    failover_after: Option<u32>,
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

fn parse_backup_regions(list: &str) -> Result<Vec<Region>> {
    if list == "none" {
        return Ok(Vec::new());
    }
    let regions: Result<_, _> = list.split(',').map(str::parse).collect();
    regions.ok().context("--backup-regions must be `none`, or Region names separated by commas")
}

impl Arguments {
    /// Clap doesn't parse these, because its errors would quote a URL with its password.
    fn backups(&self) -> Result<Backups> {
        Ok(Backups {
            to: self.backup_to.as_deref().map(str::parse).transpose()?,
            regions: self.backup_regions.as_deref().map(parse_backup_regions).transpose()?,
        })
    }

    /// Returns the settings of earlier runs, overridden by the arguments that were given.
    fn settings(&self, former: Settings) -> Result<Settings> {
        let passphrase_file = self.passphrase_file.as_ref().map(absolute).transpose()?;
        let was_test_deployment = former.danger_test_deployment && passphrase_file.is_none();
        let wants_https = !self.api_names.is_empty() || !self.gateway_names.is_empty();
        Ok(Settings {
            nodes_per_region: self.nodes_per_region.unwrap_or(former.nodes_per_region),
            address: self.address.clone().or(former.address),
            data_dir: self.data_dir.clone().or(former.data_dir),
            account: self.account.unwrap_or(former.account),
            owner: self.owner.or(former.owner),
            passphrase_file: passphrase_file.or(former.passphrase_file),
            danger_test_deployment: self.danger_test_deployment || was_test_deployment,
            require_signed_promotions: self.require_signed_promotions
                || former.require_signed_promotions,
            admin_listen: self.admin_listen.or(former.admin_listen),
            plain_http: self.plain_http || (former.plain_http && !wants_https),
            failover: self.failover(former.failover)?,
            backups: self.backups()?.or(former.backups),
        })
    }

    fn failover(&self, former: Option<FailoverInit>) -> Result<Option<FailoverInit>> {
        let mut failover = match (self.failover, former) {
            (Some(true), former) => former.unwrap_or_default(),
            (None, Some(former)) if former.applies_to(&self.directory, &self.regions)? => former,
            (Some(false) | None, _) => return Ok(None),
        };
        failover.after_seconds = self.failover_after.unwrap_or(failover.after_seconds);
        if !self.witness_addresses.is_empty() {
            failover.witness_addresses.clone_from(&self.witness_addresses);
        }
        Ok(Some(failover))
    }

    fn seal(&self, settings: &Settings) -> Result<SealChoice> {
        if let Some(file) = &self.passphrase_file {
            return Ok(SealChoice::Passphrase(read_new_passphrase(file)?));
        }
        if self.danger_test_deployment {
            return Ok(SealChoice::Plaintext);
        }
        // The file may be gone by now, or be a pipe such as /dev/stdin, on which a read would wait.
        let recorded = settings.passphrase_file.as_deref().filter(|file| file.is_file());
        Ok(SealChoice::AsBefore {
            passphrase: recorded.and_then(|file| read_new_passphrase(file).ok()),
            is_test_deployment: settings.danger_test_deployment,
        })
    }
}

pub(super) fn run(arguments: Arguments) -> Result<Output> {
    let directory = arguments.directory.clone();
    let former = Settings::for_regions(&directory, &arguments.regions)?;
    let ends_failover = former.failover.is_some() && arguments.failover == Some(false);
    let settings = arguments.settings(former)?;
    let cluster = ClusterInit {
        seal: arguments.seal(&settings)?,
        settings,
        backup_changes: arguments.backups()?,
        ends_failover,
        directory: arguments.directory,
        regions: arguments.regions,
        api_names: arguments.api_names,
        gateway_names: arguments.gateway_names,
    };
    let initialized = cluster.run()?;
    for file in &initialized.files_to_copy {
        let file = file.display();
        print_stderr(&format!(
            "{file} is missing. Copy it from another node in the same Region.\n"
        ));
    }
    let files = Files::of(&directory)?;
    let mut text = files.text();
    if !initialized.sealed.is_empty() {
        let _ = write!(text, "\n{}", next_steps(&directory, &initialized.sealed));
    } else if matches!(cluster.seal, SealChoice::Passphrase(_)) {
        text += "\nA passphrase seals the root keys, so run `meridian node unseal` after you start \
                 a node. Keep the passphrase safe: without it, you lose all keys.\n";
    }
    text.extend(cluster.settings.backups.to.as_ref().and_then(preparation_text));
    text += &changes_text(&initialized);
    Output::new(&files, text + &failover_text(&initialized, &directory))
}

/// Says what the nodes need before they can write their backups to `place`.
fn preparation_text(place: &BackupPlace) -> Option<String> {
    if let Some(directory) = place.directory() {
        let directory = shell_word(directory);
        return Some(format!(
            "\nBackups go to {directory}. Mount it on every node, and let the node's user write \
             to it.\n"
        ));
    }
    place.is_bucket().then(|| {
        format!(
            "\nBackups go to the bucket. Put its access key into {BUCKET_CREDENTIALS} next to each \
             node's configuration, in the format of ~/.aws/credentials.\n"
        )
    })
}

/// Names the existing configurations that have changed.
fn changes_text(initialized: &Initialized) -> String {
    let changes = [
        (
            "list the new Region or witness. Copy each to its node, and run `meridian node reload` \
             there",
            &initialized.changed_configurations,
        ),
        (
            "have the new backup settings. Copy each to its node, and restart the nodes one at a \
             time",
            &initialized.redirected_backups,
        ),
        (
            "have no [failover] section. Copy each to its node, run `meridian node reload` there, \
             and then run `meridian failover disable` in each Region",
            &initialized.removed_plans,
        ),
    ];
    let mut text = String::new();
    for (change, files) in changes.iter().filter(|(_, files)| !files.is_empty()) {
        let _ = writeln!(text, "\nThese files now {change}:");
        for file in *files {
            let _ = writeln!(text, "  {}", file.display());
        }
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
        let command = format!("meridian witness --config {}", shell_word(&file));
        let _ = write!(text, "\nRun the witness at {address}, outside the Regions:\n  {command}\n");
    }
    if !needs_enabling {
        if !failover.plans.is_empty() {
            text += "\nAutomatic failover is configured. `meridian status` shows each Region's \
                     standby, where its multi-Region keys need a replica.\n";
        }
        return text;
    }
    text += "\nTo enable automatic failover, run each command on a node in the Region that it \
             names:\n";
    for Terms { owner, standby, witness, after_seconds, .. } in &failover.plans {
        let _ = writeln!(
            text,
            "  meridian failover enable --region {owner} --standby {standby} --witness {witness} \
             --after {after_seconds}s --operator {}",
            shell_word(&directory.join("admin"))
        );
    }
    text
}

impl Files {
    fn of(directory: &Path) -> Result<Self> {
        let path = |name: &str| directory.join(name).display().to_string();
        let trusted = absolute(api_authority::trusted_file(directory))?;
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

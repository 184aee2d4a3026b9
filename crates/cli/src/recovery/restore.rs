//! `meridian node restore`, `node recover` and `node reset`

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use meridian_admin::{AdminClient, NodeAddress};
use meridian_api_types::admin::calls;
use meridian_model::{Clock, Region, Timestamp};
use meridian_node::config::NodeConfig;
use meridian_node::maintenance::Maintenance;
use meridian_recovery::{BackupChoice, NewGroup, OtherCopy, Preview, Started};
use meridian_system::SystemClock;
use meridian_system::error_text::with_causes;
use meridian_system::pace::poll_pause;
use meridian_system::time_text::{iso_seconds, parse_moment};
use serde::Serialize;
use serde_json::json;

use super::{Approvals, SourceArguments, text};
use crate::output::{Confirmation, Console, Output, progress};

/// Time in which a node ends its requests and closes its data.
const STOP_TIME: Duration = Duration::from_mins(1);
/// Number of election timeouts for which a running node must have no leader before its recovery.
const ELECTIONS_TO_WATCH: u32 = 4;
const NO_OTHER_NODE: &str = "The configuration lists no other nodes, so this node may start a \
                             new, empty Region. To join the existing Region, first list all its \
                             nodes under [[members]].";

#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArguments {
    /// If the node is running, stop it first and restart it afterwards.
    #[arg(long)]
    restart: bool,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ResetArguments {
    /// Node configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Reset the node even if it may hold the only copy of some data, for example after a restore
    /// or after its state has diverged.
    #[arg(long)]
    force: bool,
    /// If the node is running, stop it first and restart it afterwards. This can take the Region
    /// down, so use it only as part of a restore.
    #[arg(long, requires = "force")]
    restart: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, clap::Args)]
struct NodeArguments {
    /// Node configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Permanently remove the named Region from the cluster. Required for each Region that is
    /// missing from `[[peer_regions]]`. Changes that exist only in that Region are lost.
    #[arg(long, value_name = "REGION")]
    leave_out: Vec<Region>,
    /// Run all checks and show the plan, without changing any data.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    approvals: Approvals,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArguments {
    /// Backup file, or - for standard input. Omit it to restore the newest backup in the other
    /// Regions and the configured directory or bucket.
    file: Option<PathBuf>,
    /// Restore the continuous backup as it was at this time, such as 2026-01-31T12:00:00Z, or this
    /// long ago, such as 2h. Later keys are kept but disabled, and deleted credentials stay deleted.
    #[arg(long, value_name = "TIME", value_parser = moment, conflicts_with = "file")]
    until: Option<Timestamp>,
    /// If the node already has Raft data, set it aside.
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
    fn load_config(&self) -> Result<NodeConfig> {
        let config = NodeConfig::load(&self.config)?;
        for region in &self.leave_out {
            ensure!(
                *region != config.node.region,
                "--leave-out {region}: you can't leave out this node's own Region"
            );
            ensure!(
                config.peer_regions.iter().all(|peer| peer.region != *region),
                "--leave-out {region}: remove that Region from [[peer_regions]] first"
            );
        }
        Ok(config)
    }

    /// Either the file or the data is outdated, and only the operator knows which.
    fn check_left_out_regions(&self, preview: &Preview) -> Result<()> {
        for region in &preview.left_out_regions {
            ensure!(
                self.leave_out.contains(region),
                "[[peer_regions]] doesn't list {region}, which may have newer keys and identities. \
                 Add it to the configuration, or pass --leave-out {region} if it is gone or was \
                 stolen"
            );
        }
        Ok(())
    }
}

fn moment(text: &str) -> Result<Timestamp, String> {
    let now = SystemClock.now();
    let moment = parse_moment(text, now)?;
    // The usual cause is a local time. The restore would keep the changes that it was meant to undo.
    if moment > now {
        return Err(format!("that is in the future; it is now {}", iso_seconds(now)));
    }
    Ok(moment)
}

pub(crate) async fn restore(arguments: &RestoreArguments, console: Console) -> Result<Output> {
    let config = arguments.node.load_config()?;
    let (file, keys) = arguments.source.begin(arguments.file.as_deref())?;
    let choice = match (file, arguments.until) {
        (Some(file), _) => BackupChoice::File(Box::new(file)),
        (None, Some(until)) => BackupChoice::Continuous(Some(until)),
        (None, None) => BackupChoice::Newest,
    };
    let request = arguments.source.request(choice, &keys);
    let is_new_cluster = request.is_new_cluster;
    let group = NewGroup::restore(&config, request, arguments.replace_data).await?;
    if !is_new_cluster {
        arguments.node.check_left_out_regions(group.preview())?;
    }
    Box::pin(start(group, &arguments.node, &config, false, console)).await
}

pub(crate) async fn recover(arguments: &RecoverArguments, console: Console) -> Result<Output> {
    let RecoverArguments { restart, node } = arguments;
    let config = node.load_config()?;
    let _maintenance = lock(&config).await?;
    let running = running_node(&config).await;
    let is_running = running.is_some();
    ensure!(!(is_running && node.dry_run), "the node is running; stop it before a dry run");
    ensure!(
        *restart || !is_running,
        "the node is running and its data is in use; stop it, or add --restart"
    );
    if let Some(client) = running {
        let status = client.call(None, calls::GetStatus).await?;
        if status.nodes.len() > 1 || config.peer_regions.is_empty() {
            require_no_leader(&client, &config).await?;
        }
        pause(&client, &config).await?;
    }
    progress("Reading this node's data");
    let group = NewGroup::recover(&config).await?;
    node.check_left_out_regions(group.preview())?;
    Box::pin(start(group, node, &config, *restart, console)).await
}

/// Keeps the node from starting until the result is dropped.
async fn lock(config: &NodeConfig) -> Result<Maintenance> {
    let folder = &config.node.data_dir;
    Maintenance::begin(folder).await.with_context(|| format!("locking {}", folder.display()))
}

async fn running_node(config: &NodeConfig) -> Option<AdminClient> {
    let client = AdminClient::new(NodeAddress::Socket(config.admin_socket()));
    client.call(None, calls::ListRegions).await.is_ok().then_some(client)
}

/// Makes a running node close its data. It starts again when the maintenance ends.
async fn pause(client: &AdminClient, config: &NodeConfig) -> Result<()> {
    config.check_certificates().context("the node wouldn't be able to restart")?;
    progress("Stopping the node");
    client.call(None, calls::Restart).await?;
    let started = Instant::now();
    while meridian_recovery::is_in_use(config) && started.elapsed() < STOP_TIME {
        tokio::time::sleep(poll_pause(started.elapsed(), Duration::from_millis(100))).await;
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
                "node {leader} is the leader and has a majority, so the Region doesn't need to be \
                 recovered. If `meridian status` tells you to recover it anyway, stop all nodes \
                 first"
            );
        }
    }
    Ok(())
}

/// Shows the plan, asks, and executes it.
async fn start(
    mut group: NewGroup<'_>,
    arguments: &NodeArguments,
    config: &NodeConfig,
    starts_itself: bool,
    console: Console,
) -> Result<Output> {
    arguments.leave_out.iter().for_each(|region| group.leave_out(region));
    let preview = &group.preview().clone();
    let planned = Report { node: config.node.id, preview, started: None };
    let approved = group.check_approvals(&arguments.approvals.approval);
    let plan = text::plan(preview) + &text::asked_addresses(preview);
    if arguments.dry_run {
        let output = Output::new(&planned, plan + "Nothing was changed.\n")?;
        return Ok(match approved {
            Ok(_) => output,
            Err(error) => output.with_error(&with_causes(&error)),
        });
    }
    console.note(&plan);
    let approved = approved?;
    arguments
        .confirmation
        .require("This node will become the only node in the Region. Continue?")?;
    progress("Writing the node's data");
    let started = group.start(approved).await?;
    let mut text = next_steps(config, preview, &started, starts_itself);
    for region in &arguments.leave_out {
        let _ = writeln!(
            text,
            "Finally, run `meridian region remove {region}` here, and in each Region that has never \
             removed it. Until then, the cluster may accept session tokens from {region}. If a new \
             Region has that name now, run the command only here."
        );
    }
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
        let _ = writeln!(text, "The old Raft data was moved to {}.", folder.display());
    }
    text.push_str(if starts_itself {
        "\nThis node is restarting. If it wasn't running, start it now.\n"
    } else {
        "\nStart this node.\n"
    });
    if !preview.expected_nodes.is_empty() {
        let nodes: Vec<String> = preview.expected_nodes.keys().map(u64::to_string).collect();
        let _ = writeln!(
            text,
            "Don't restore the other nodes ({}). They will join when you start them without Raft \
             data. If a node still has data, set it aside with `meridian node reset`.",
            nodes.join(", ")
        );
    }
    if let Some(reason) = &started.manual_admission {
        let _ = writeln!(
            text,
            "The other Regions won't admit this Region automatically, because {reason}, and it \
             refuses requests until they have. Once it is running, run `meridian region admit` \
             from any Region. To have just one Region admit it, run this in that Region:\n  \
             meridian region admit {} --ticket {}",
            config.node.region, started.ticket
        );
    } else if !config.peer_regions.is_empty() {
        text.push_str(
            "The other Regions will then admit this Region automatically. If anything prevents \
             that, `meridian status` tells you what.\n",
        );
    }
    text
}

pub(crate) async fn reset(arguments: &ResetArguments) -> Result<Output> {
    let ResetArguments { config, force, restart, confirmation } = arguments;
    let config = NodeConfig::load(config)?;
    let _maintenance = lock(&config).await?;
    let running = if *restart { running_node(&config).await } else { None };
    let question = format!(
        "Node {} in {} will start without data, and can only get it back from a majority of the \
         other nodes or from a restored node. Reset it?",
        config.node.id, config.node.region
    );
    if let Some(client) = &running {
        ensure!(config.members.len() > 1, NO_OTHER_NODE);
        confirmation.require(&question)?;
        pause(client, &config).await?;
    } else if *force || meridian_recovery::check_reset(&config).await? == OtherCopy::Seen {
        confirmation.ask(&question)?;
    } else {
        confirmation.require(&format!("No other node with data is responding. {question}"))?;
    }
    let aside = meridian_recovery::reset(&config)?.display().to_string();
    let next_step = if config.members.len() == 1 {
        NO_OTHER_NODE
    } else if running.is_some() {
        "The node is restarting, and will wait for data from a leader or a restored node."
    } else {
        "Start the node. It will copy everything from the other nodes and then become a voter \
         again."
    };
    let text = format!(
        "The Raft data was moved to {aside}. {next_step} Keep the old data until you are sure that \
         no keys are missing.\n"
    );
    Output::new(&json!({"formerData": aside}), text)
}

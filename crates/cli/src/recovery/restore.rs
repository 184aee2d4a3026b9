//! `meridian node restore`, `node recover` and `node reset`

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use meridian_consensus::{NodeId, NodeName};
use meridian_node::config::NodeConfig;
use meridian_recovery::{NewGroup, OtherCopy, Preview, Started, Trails};
use meridian_system::error_text::with_causes;
use serde::Serialize;
use serde_json::json;

use super::{Approvals, SourceArguments, text};
use crate::output::{Confirmation, Console, Output, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArguments {
    /// Configuration of the stopped node.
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
    node: RecoverArguments,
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

impl RecoverArguments {
    fn trails(&self, config: &NodeConfig) -> Trails {
        let name = NodeName { region: config.node.region.clone(), node: NodeId(config.node.id) };
        let own = config.audit.trail(&name, &config.node.data_dir).directory;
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
    start(group, &arguments.node, &config, console).await
}

pub(crate) async fn recover(arguments: &RecoverArguments, console: Console) -> Result<Output> {
    let config = NodeConfig::load(&arguments.config)?;
    progress("Reading the data of this node");
    let group = NewGroup::recover(&config, &arguments.trails(&config)).await?;
    start(group, arguments, &config, console).await
}

/// Shows the plan, asks, and executes it.
async fn start(
    group: NewGroup<'_>,
    arguments: &RecoverArguments,
    config: &NodeConfig,
    console: Console,
) -> Result<Output> {
    let preview = &group.preview().clone();
    let planned = Report { node: config.node.id, preview, started: None };
    let approved = group.check_approvals(&arguments.approvals.approval);
    let plan = text::plan(preview, !config.peer_regions.is_empty());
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
    Output::new(&Report { started: Some(&started), ..planned }, next_steps(config, &started))
}

fn next_steps(config: &NodeConfig, Started { former_data, ticket }: &Started) -> String {
    let mut text = String::new();
    if let Some(folder) = former_data {
        let _ = writeln!(text, "The former Raft data was moved to {}.", folder.display());
    }
    let others: Vec<_> =
        config.members.iter().filter(|member| member.id != config.node.id).collect();
    text.push_str("\nStart this node.\n");
    if !others.is_empty() {
        text.push_str(
            "Do not restore the other nodes. Start them without Raft data, and add them:\n",
        );
    }
    for other in others {
        let _ = writeln!(text, "  meridian member add {} --address {}", other.id, other.address);
    }
    let region = &config.node.region;
    for peer in &config.peer_regions {
        let peer = &peer.region;
        let _ = writeln!(text, "In {peer}:\n  meridian region admit {region} --ticket {ticket}");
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
    let text = format!(
        "The Raft data was moved to {aside}. Start the node: it copies everything from the other \
         nodes, and then it votes again. Keep the folder until `meridian status` shows that.\n"
    );
    Output::new(&json!({"formerData": aside}), text)
}

//! `meridian member`: the nodes of a Region, and its leader.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meridian_admin::{
    MemberChange, MemberEvent, MemberPlan, Membership, NewNode, RegionResult, change_members,
    plan_member_change,
};
use meridian_api_types::admin::{Member, RegionStatus, calls};
use meridian_deployment::Deployment;
use meridian_deployment::addresses::is_host_and_port;
use meridian_model::Region;
use meridian_system::time_text::parse_duration;
use serde::Serialize;

use crate::connection::RegionConnection;
use crate::exit_code::answer;
use crate::output::{Confirmation, Console, Output};
use crate::status;

const DONE: &str = "The other nodes and Regions pick up this change automatically. If a gateway or \
                    load balancer lists the nodes, update it too.\n";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List a Region's nodes, their health, and which one is the leader.
    ///
    /// The command exits with 3 if the Region has no leader or isn't serving requests.
    List(RegionConnection),
    /// Add a node to a Region and wait until it becomes a voter.
    ///
    /// If a node with this number already exists, its address is changed instead. The command is
    /// safe to run again.
    Add(AddArguments),
    /// Remove a node from a Region. The node doesn't have to be running.
    Remove {
        /// Number of the node to remove.
        node: u64,
        /// Deployment directory created by `meridian deployment init`. The configuration files in
        /// it are updated.
        #[arg(long, value_name = "DIR")]
        directory: Option<PathBuf>,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// Add a new node, then remove an old one once the new node is a voter.
    Replace {
        /// Number of the node to remove.
        old: u64,
        #[command(flatten)]
        new: AddArguments,
    },
    /// Make a different node the Region's leader.
    TransferLeader {
        /// Number of the node that should become leader. Defaults to the most up-to-date node.
        #[arg(long, value_name = "NODE")]
        to: Option<u64>,
        #[command(flatten)]
        place: RegionConnection,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct AddArguments {
    /// Number of the new node.
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::from(u32::MAX)))]
    node: u64,
    /// Address that other nodes use to reach the new node.
    #[arg(long, value_name = "HOST:PORT")]
    address: String,
    /// Deployment directory created by `meridian deployment init`. The new node's certificate and
    /// other files are created there, and all configuration files are updated.
    #[arg(long, value_name = "DIR")]
    directory: Option<PathBuf>,
    /// How long to wait for the new node.
    #[arg(long, value_name = "DURATION", default_value = "30m")]
    #[arg(value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    place: RegionConnection,
}

/// The nodes of one Region, as `member list` shows them.
#[derive(Serialize)]
struct Members<'a> {
    region: &'a Region,
    leader: Option<u64>,
    nodes: &'a [Member],
}

impl Command {
    pub(crate) async fn run(self, console: Console) -> Result<Output> {
        match self {
            Self::List(place) => list(&place).await,
            Self::Add(new) => {
                let plan = plan(&new.place, MemberChange::Add(new.node()?)).await?;
                confirm(&plan, new.confirmation, console)?;
                execute(&new.place, &plan, new.directory.as_deref(), new.timeout, console).await
            }
            Self::Remove { node, directory, confirmation, place } => {
                let plan = plan(&place, MemberChange::Remove(node)).await?;
                confirm(&plan, confirmation, console)?;
                execute(&place, &plan, directory.as_deref(), Duration::ZERO, console).await
            }
            Self::Replace { old, new } => {
                let plan =
                    plan(&new.place, MemberChange::Replace { old, new: new.node()? }).await?;
                confirm(&plan, new.confirmation, console)?;
                execute(&new.place, &plan, new.directory.as_deref(), new.timeout, console).await
            }
            Self::TransferLeader { to, place } => {
                let leader = place.call(calls::TransferLeader { to }).await?;
                Output::new(&leader, format!("Node {} is now the leader.\n", leader.leader))
            }
        }
    }
}

impl AddArguments {
    fn node(&self) -> Result<NewNode> {
        ensure!(is_host_and_port(&self.address), "--address must be HOST:PORT");
        Ok(NewNode { node: self.node, address: self.address.clone() })
    }
}

async fn list(place: &RegionConnection) -> Result<Output> {
    let answers =
        meridian_admin::region_statuses(&place.node.client()?, place.region.as_ref()).await?;
    let value: Vec<RegionResult<Members<'_>>> = answers.iter().map(members).collect();
    let output = Output::new(&value, status::members(&answers))?;
    Ok(answer(output, answers.iter().all(status::is_serving)))
}

fn members(answer: &RegionResult<RegionStatus>) -> RegionResult<Members<'_>> {
    match answer {
        RegionResult::Answer(RegionStatus { region, leader, nodes, .. }) => {
            RegionResult::Answer(Members { region, leader: *leader, nodes })
        }
        RegionResult::Failed { region, problem } => {
            RegionResult::Failed { region: region.clone(), problem: problem.clone() }
        }
    }
}

async fn plan(place: &RegionConnection, change: MemberChange) -> Result<MemberPlan> {
    Ok(plan_member_change(&place.node.client()?, place.region.as_ref(), change).await?)
}

/// Asks before a member gets another address, or is removed.
fn confirm(plan: &MemberPlan, confirmation: Confirmation, console: Console) -> Result<()> {
    if let (Some(NewNode { node, address }), Some(former)) = (&plan.add, &plan.former_address) {
        console.note(&format!("Node {node} already exists, at {former}.\n"));
        confirmation.ask(&format!("Change its address to {address}?"))?;
    }
    match plan.remove.filter(|node| plan.members_with_new.contains_key(node)) {
        Some(removed) => confirmation.ask(&question(plan, removed)),
        None => Ok(()),
    }
}

fn question(plan: &MemberPlan, removed: u64) -> String {
    let others = plan.members_with_new.keys().filter(|node| **node != removed);
    let others: Vec<String> = others.map(u64::to_string).collect();
    format!(
        "This removes node {removed} from {}. Remaining nodes: {}. Audit searches will no longer \
         include its records. Remove it?",
        plan.region,
        if others.is_empty() { "none".to_owned() } else { others.join(", ") }
    )
}

async fn execute(
    place: &RegionConnection,
    plan: &MemberPlan,
    directory: Option<&Path>,
    timeout: Duration,
    console: Console,
) -> Result<Output> {
    let deployment = directory.map(|directory| open_deployment(directory, plan)).transpose()?;
    if let (Some(node), None) = (plan.remove.filter(|_| plan.is_removed_already), &plan.add) {
        // Only the node's files tell a retry from a mistyped number.
        let mut nodes = deployment.iter().flat_map(|files| files.nodes_of(&plan.region));
        ensure!(nodes.any(|known| known.name.node.0 == node), "there is no node {node}");
    }
    if let (Some(deployment), Some(NewNode { node, .. })) = (&deployment, &plan.add) {
        let folder = deployment.prepare_node(&plan.region, *node, &plan.members_with_new)?;
        let folder = folder.display();
        console.note(&format!("Copy {folder} to node {node}'s machine, then start the node.\n"));
    }
    let mut written = Ok(());
    let progress = |event: MemberEvent| {
        console.note(&describe(&event));
        if let MemberEvent::Added { now, .. } | MemberEvent::Removed { now, .. } = &event {
            written = directory.map_or(Ok(()), |directory| write_members(directory, now));
        }
    };
    let membership = change_members(&place.node.client()?, plan, timeout, progress).await?;
    written.context(
        "the membership has changed, but some files in --directory couldn't be updated; run the \
         command again",
    )?;
    Output::new(&membership, DONE)
}

fn open_deployment(directory: &Path, plan: &MemberPlan) -> Result<Deployment> {
    let deployment = Deployment::open(directory)?;
    let cluster = deployment.cluster()?;
    ensure!(
        cluster.regions.contains(&plan.region)
            && plan.cluster_id.as_ref().is_none_or(|id| *id == cluster.id),
        "the node that you are connected to doesn't belong to the deployment in {}; check \
         --directory",
        directory.display()
    );
    Ok(deployment)
}

fn write_members(directory: &Path, now: &Membership) -> Result<()> {
    Ok(Deployment::open(directory)?.set_members(&now.region, &now.members)?)
}

fn describe(event: &MemberEvent) -> String {
    match event {
        MemberEvent::Unreachable { node, reason } => format!("Waiting for node {node}: {reason}\n"),
        MemberEvent::CatchingUp { node } => format!("Node {node} is copying the data.\n"),
        MemberEvent::Added { node, .. } => format!("Node {node} is now a voter.\n"),
        MemberEvent::Removed { node, .. } => {
            format!(
                "Node {node} has been removed. Stop it and save its audit trail. Keep its data \
                 directory until you are sure that no keys are missing.\n"
            )
        }
    }
}

//! Changes of the nodes of a Region: add, remove and replace.
//!
//! A change is planned first, so that the caller can show it and prepare the files of a new node.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_api_types::admin::RegionStatus;
use meridian_api_types::admin::calls::{AddNode, GetStatus, RemoveNode};
use meridian_model::Region;
use meridian_model::nodes::Joining;
use meridian_system::pace::poll_pause;
use serde::Serialize;
use tokio::time::Instant;

use crate::client::{AdminClient, ClientError};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A node that is to be added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NewNode {
    /// Its number.
    pub node: u64,
    /// Its peer address, `host:port`.
    pub address: String,
}

/// A change that an operator wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a node, or changes the address of a member.
    Add(NewNode),
    /// Removes the node with this number.
    Remove(u64),
    /// Adds a node, and removes another one once the new one votes.
    Replace {
        /// The number of the node to remove.
        old: u64,
        /// Its successor.
        new: NewNode,
    },
}

/// The steps of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberPlan {
    /// The Region.
    pub region: Region,
    /// The name of its cluster, if the Region reports it.
    pub cluster_id: Option<String>,
    /// The node that is added first.
    pub add: Option<NewNode>,
    /// The present address of that node, if it is a member with another address.
    pub former_address: Option<String>,
    /// The node that is removed afterwards.
    pub remove: Option<u64>,
    /// True if that node is not a member: an earlier run has removed it, or it never was one.
    pub is_removed_already: bool,
    /// The addresses of the current nodes and of the new one, which starts with this list.
    pub members_with_new: BTreeMap<u64, String>,
}

/// The nodes of a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Membership {
    /// The Region.
    pub region: Region,
    /// The peer addresses, by the number of the node.
    pub members: BTreeMap<u64, String>,
}

/// Progress of [`change_members`]. An event is not repeated while nothing changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberEvent {
    /// The new node does not respond yet.
    Unreachable {
        /// Its number.
        node: u64,
        /// The error of the leader's last attempt.
        reason: String,
    },
    /// The new node copies the data.
    CatchingUp {
        /// Its number.
        node: u64,
    },
    /// The new node votes.
    Added {
        /// Its number.
        node: u64,
        /// The nodes after this step.
        now: Membership,
    },
    /// The old node is removed, by this run or an earlier one.
    Removed {
        /// Its number.
        node: u64,
        /// The nodes after this step.
        now: Membership,
    },
}

/// Reasons why a change is refused or not finished.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A node cannot replace itself.
    #[error("the new node needs a different number from the node that it replaces")]
    SameNumber,
    /// The node to replace is not a member.
    #[error("there is no node {0}")]
    NoSuchNode(u64),
    /// Another member has the address of the new node.
    #[error("another node has the address {0}; remove that node first")]
    AddressTaken(String),
    /// The time to wait is over.
    #[error("node {0} does not vote yet; run the command again to keep waiting")]
    NotVotingYet(u64),
}

/// Checks a change against the current nodes of the Region. Changes nothing.
///
/// # Errors
/// [`MemberError`]
pub async fn plan_member_change(
    client: &AdminClient,
    region: Option<&Region>,
    change: MemberChange,
) -> Result<MemberPlan, MemberError> {
    let status = client.call(region, GetStatus).await?;
    let plan = plan(membership(&status), change)?;
    let is_removed_already = plan.remove.is_some_and(|node| is_absent(&status, node));
    Ok(MemberPlan { cluster_id: status.cluster_id, is_removed_already, ..plan })
}

/// Executes a plan, and returns the nodes afterwards. Waits at most `wait` for a new node to vote.
///
/// # Errors
/// [`MemberError`]. The old node stays a member unless the new one votes.
pub async fn change_members(
    client: &AdminClient,
    plan: &MemberPlan,
    wait: Duration,
    mut progress: impl FnMut(MemberEvent),
) -> Result<Membership, MemberError> {
    let region = &plan.region;
    let mut now = Membership { region: region.clone(), members: plan.members_with_new.clone() };
    if let Some(new) = &plan.add {
        await_vote(client, region, new, wait, &mut progress).await?;
        // Other changes may have happened during the wait.
        now = membership(&client.call(Some(region), GetStatus).await?);
        now.members.insert(new.node, new.address.clone());
        progress(MemberEvent::Added { node: new.node, now: now.clone() });
    }
    if let Some(node) = plan.remove {
        // Read first, because the request may go to the node that is removed.
        let status = client.call(Some(region), GetStatus).await?;
        if !is_absent(&status, node) {
            client.call(Some(region), RemoveNode { node }).await?;
        }
        now = membership(&status);
        now.members.remove(&node);
        progress(MemberEvent::Removed { node, now: now.clone() });
    }
    Ok(now)
}

fn plan(current: Membership, change: MemberChange) -> Result<MemberPlan, MemberError> {
    let Membership { region, mut members } = current;
    let (add, remove) = match change {
        MemberChange::Add(new) => (Some(new), None),
        MemberChange::Remove(node) => (None, Some(node)),
        MemberChange::Replace { old, new } if old == new.node => {
            return Err(MemberError::SameNumber);
        }
        // If the successor is a member, an earlier run may have removed the old node.
        MemberChange::Replace { old, new }
            if !members.contains_key(&old) && members.get(&new.node) != Some(&new.address) =>
        {
            return Err(MemberError::NoSuchNode(old));
        }
        MemberChange::Replace { old, new } => (Some(new), Some(old)),
    };
    let mut former_address = None;
    if let Some(NewNode { node, address }) = &add {
        if members.iter().any(|(other, used)| other != node && used == address) {
            return Err(MemberError::AddressTaken(address.clone()));
        }
        former_address = members.insert(*node, address.clone()).filter(|former| former != address);
    }
    Ok(MemberPlan {
        region,
        cluster_id: None,
        add,
        former_address,
        remove,
        is_removed_already: false,
        members_with_new: members,
    })
}

fn membership(status: &RegionStatus) -> Membership {
    let members = status.nodes.iter().map(|member| (member.node, member.address.clone())).collect();
    Membership { region: status.region.clone(), members }
}

/// Returns whether `node` is neither a member nor expected after a restore. Only the leader can
/// tell: the list of another node, such as a removed one, may be outdated.
fn is_absent(status: &RegionStatus, node: u64) -> bool {
    status.leader == Some(status.answered_by)
        && status.nodes.iter().all(|member| member.node != node)
        && !status.recovery.expected_nodes.contains(&node)
}

async fn await_vote(
    client: &AdminClient,
    region: &Region,
    new: &NewNode,
    wait: Duration,
    progress: &mut impl FnMut(MemberEvent),
) -> Result<(), MemberError> {
    let node = new.node;
    let started = Instant::now();
    let mut reported = None;
    loop {
        let step = AddNode { node, address: new.address.clone() };
        let event = match client.call(Some(region), step).await? {
            Joining::Voter => return Ok(()),
            Joining::Unreachable(reason) => MemberEvent::Unreachable { node, reason },
            Joining::CatchingUp => MemberEvent::CatchingUp { node },
        };
        if reported.as_ref() != Some(&event) {
            reported = Some(event.clone());
            progress(event);
        }
        if started.elapsed() >= wait {
            return Err(MemberError::NotVotingYet(node));
        }
        tokio::time::sleep(poll_pause(started.elapsed(), POLL_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new(node: u64, address: &str) -> NewNode {
        NewNode { node, address: address.to_owned() }
    }

    fn plan_for_two_nodes(change: MemberChange) -> Result<MemberPlan, MemberError> {
        let members = [(1, "a:1".to_owned()), (2, "b:1".to_owned())].into();
        plan(Membership { region: "us-east-1".parse().unwrap(), members }, change)
    }

    #[test]
    fn plans() {
        let replace = MemberChange::Replace { old: 1, new: new(3, "c:1") };
        for (change, add, remove, addresses) in [
            (MemberChange::Add(new(3, "c:1")), Some(3), None, vec!["a:1", "b:1", "c:1"]),
            (MemberChange::Add(new(2, "b:1")), Some(2), None, vec!["a:1", "b:1"]),
            (MemberChange::Add(new(2, "d:1")), Some(2), None, vec!["a:1", "d:1"]),
            (MemberChange::Remove(2), None, Some(2), vec!["a:1", "b:1"]),
            (
                MemberChange::Replace { old: 9, new: new(2, "b:1") },
                Some(2),
                Some(9),
                vec!["a:1", "b:1"],
            ),
            (replace, Some(3), Some(1), vec!["a:1", "b:1", "c:1"]),
        ] {
            let plan = plan_for_two_nodes(change).unwrap();
            assert_eq!((plan.add.map(|new| new.node), plan.remove), (add, remove));
            assert_eq!(plan.members_with_new.into_values().collect::<Vec<_>>(), addresses);
        }
    }

    #[test]
    fn a_plan_names_the_address_that_it_replaces() {
        let former = |new| plan_for_two_nodes(MemberChange::Add(new)).unwrap().former_address;
        assert_eq!(former(new(2, "d:1")).as_deref(), Some("b:1"));
        assert_eq!((former(new(2, "b:1")), former(new(3, "c:1"))), (None, None));
    }

    #[test]
    fn refused_changes() {
        let replace = |old, new| plan_for_two_nodes(MemberChange::Replace { old, new });
        assert!(matches!(replace(1, new(1, "c:1")), Err(MemberError::SameNumber)));
        assert!(matches!(replace(9, new(3, "c:1")), Err(MemberError::NoSuchNode(9))));
        assert!(matches!(replace(1, new(3, "a:1")), Err(MemberError::AddressTaken(_))));
        let added = plan_for_two_nodes(MemberChange::Add(new(3, "b:1")));
        assert!(matches!(added, Err(MemberError::AddressTaken(_))));
    }
}

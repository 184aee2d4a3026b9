//! Test of a node whose state differs from that of its peers, as after damage to its memory.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_consensus::{Group, MembershipError, Unavailable};
use meridian_model::{AccountId, NodeId, PolicyArn};
use meridian_state::records::identity_changes::{IdentityChange, NewPolicy, NewUser};
use meridian_state::{Command, Op};
use tokio::time::Instant;

use crate::cluster::{Cluster, MachineClock, create_key, deadline, region};

/// Returns commands that create a user whose permissions boundary is a policy in the partition
/// `aws`. A node with another partition does not find this policy, so its state diverges.
fn user_with_boundary() -> Vec<Command> {
    let account: AccountId = "111122223333".parse().unwrap();
    let boundary: PolicyArn = "arn:aws:iam::111122223333:policy/limit".parse().unwrap();
    let policy = NewPolicy {
        account,
        name: "limit".parse().unwrap(),
        path: "/".parse().unwrap(),
        id: "ANPA000000000000LIMIT".parse().unwrap(),
        description: String::new(),
        tags: BTreeMap::new(),
        document: "{}".into(),
    };
    let user = NewUser {
        account,
        name: "alice".parse().unwrap(),
        path: "/".parse().unwrap(),
        id: "AIDA000000000000ALICE".parse().unwrap(),
        tags: BTreeMap::new(),
        boundary: Some(boundary),
    };
    let home = region();
    let regions = IdentityChange::SetRegions { regions: [home.clone()].into(), home };
    let changes = [regions, IdentityChange::CreatePolicy(policy), IdentityChange::CreateUser(user)];
    changes
        .map(|change| Command { at: MachineClock::START, op: Op::Identity(Box::new(change)) })
        .into()
}

/// Returns whether all members have reported to `leader`, and only `node` has diverged.
fn is_only_diverged_node(leader: &Group, node: NodeId) -> bool {
    leader.status().members.into_iter().all(|member| {
        member.report.is_some_and(|report| report.has_diverged == (member.node == node))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_state_differs_stops_serving_and_another_node_leads() {
    let mut cluster = Cluster::start(3).await;
    let strange = cluster.leader().await;
    cluster.stop(strange).await;
    cluster.diverging = Some(strange);
    cluster.restart(strange).await;
    let leader = cluster.leader().await;
    assert_eq!(cluster.group(leader).transfer_leadership(Some(strange)).await, Ok(strange));

    let group = cluster.group(strange);
    for command in user_with_boundary() {
        drop(group.propose(&command).await);
    }
    // No further request arrives. The followers first take themselves for the diverged nodes, until
    // they have elected one of them.
    let outvoted = async {
        loop {
            let leader = cluster.leader().await;
            if is_only_diverged_node(&cluster.group(leader), strange) {
                return leader;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let new_leader =
        tokio::time::timeout_at(deadline(), outvoted).await.expect("the difference is noticed");
    assert_ne!(new_leader, strange);
    assert!(!group.has_intact_state());
    assert_eq!(group.read_barrier(Instant::now()).await, Err(Unavailable::Diverged));
    assert_eq!(group.freshness(), None);

    // That leader may still be handing over, from the time when it took itself for diverged.
    let healthy: Vec<_> = cluster.ids().into_iter().filter(|node| *node != strange).collect();
    cluster.propose(&healthy, &create_key(1)).await;
    let last_leader = cluster.leader_among(&healthy).await;
    let successor = cluster.group(last_leader);
    successor.read_barrier(deadline()).await.unwrap();

    // The diverged node cannot stand in for a healthy one.
    let follower = healthy.into_iter().find(|node| *node != last_leader).unwrap();
    let removal = successor.remove_member(follower).await;
    assert!(matches!(removal, Err(MembershipError::Refused(_))), "{removal:?}");
    cluster.stop_all().await;
}

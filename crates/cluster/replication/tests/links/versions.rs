//! Regions with different builds: a Region that is too old or too new gets no session, and both
//! sides say why.

use meridian_model::{PolicyTarget, Unit};
use meridian_replication::wire::link_frame::Body;
use meridian_replication::wire::{Hello, LinkFrame, Reason, Refused, VERSION_MAX, VERSION_MIN};
use meridian_replication::{AskError, LinkProblem, OutgoingStatus, VersionRange};
use meridian_state::records::accounts::{AccountChange, UnitPolicyRecord};
use meridian_state::records::messages::Delivered;
use meridian_state::records::rows::IdentityRowId;
use meridian_state::records::set_aside::{Listing, Origin, SetAsideMessage};
use meridian_state::{IdentityChange, Op};

use crate::delivery::until_connected;
use crate::forgery::RelayedCluster;
use crate::regions::{RegionOfNodes, WAIT_MAX, account, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
/// The newest message format of version 0.3.0.
const OLD_MESSAGE_FORMAT: u32 = 12;

/// Waits for the first session. Otherwise a link that is still connecting looks like one that a
/// test has cut, and its session continues with an unchanged `Welcome`.
async fn connected_cluster() -> RelayedCluster {
    let middle = RelayedCluster::start().await;
    until_connected(middle.cluster.region(EAST), WEST, true).await;
    middle
}

async fn until_problem(of: &RegionOfNodes, wanted: LinkProblem) -> OutgoingStatus {
    let mut status = of.replicator().watch_outgoing(&region(WEST)).expect("linked");
    let waiting = status.wait_for(|status| status.problem.as_ref() == Some(&wanted));
    tokio::time::timeout(WAIT_MAX, waiting)
        .await
        .expect("in time")
        .expect("the link exists")
        .clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_say_that_they_have_no_version_in_common() {
    let middle = connected_cluster().await;
    let west = middle.cluster.region(WEST).replicator();
    // The real Region must connect first: the start of its session clears the problem that is
    // checked below.
    let mut incoming = west.watch_incoming(&region(EAST)).expect("linked");
    let begun = tokio::time::timeout(WAIT_MAX, incoming.wait_for(|status| status.connected)).await;
    drop(begun.expect("in time").expect("the link exists"));
    let theirs = VersionRange { min: VERSION_MAX + 1, max: VERSION_MAX + 2 };
    let impostor = middle.impostor(WEST);
    let hello = Hello { version_min: theirs.min, version_max: theirs.max, ..impostor.hello() };
    let mut session = impostor.open(LinkFrame::new(hello)).await.expect("connected");
    let Some(Body::Refused(refused)) = session.next().await else { panic!("not refused") };
    assert_eq!(refused.reason(), Reason::Version);
    assert_eq!((refused.version_min, refused.version_max), (VERSION_MIN, VERSION_MAX));
    assert_eq!(incoming.borrow().problem, Some(LinkProblem::NoCommonVersion { theirs }));

    // The reverse direction.
    middle.relay.tamper_answers(move |frame| {
        if matches!(frame.body, Some(Body::Welcome(_))) {
            *frame = LinkFrame::new(Refused {
                reason: Reason::Version.into(),
                sequence: 0,
                version_min: theirs.min,
                version_max: theirs.max,
                introduction: None,
            });
        }
    });
    reconnect(&middle).await;
    until_problem(middle.cluster.region(EAST), LinkProblem::NoCommonVersion { theirs }).await;
    middle.shutdown().await;
}

async fn reconnect(middle: &RelayedCluster) {
    middle.cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(middle.cluster.region(EAST), WEST, false).await;
    middle.cluster.gate.heal();
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_for_an_old_region_wait_for_its_upgrade() {
    let middle = connected_cluster().await;
    let east = middle.cluster.region(EAST);
    let west = middle.cluster.region(WEST);
    middle.relay.tamper_answers(|frame| {
        if let Some(Body::Welcome(welcome)) = frame.body.as_mut() {
            welcome.message_format = OLD_MESSAGE_FORMAT;
        }
    });
    reconnect(&middle).await;
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    assert!(!until_problem(east, LinkProblem::PeerTooOld).await.connected);
    assert!(west.log.state().key(key_id).is_none());
    let answer = east.replicator().ask(&region(WEST), "may I?".into(), WAIT_MAX).await;
    assert_eq!(answer, Err(AskError::TooOld(region(WEST))));

    middle.relay.tamper_answers(|_| ());
    west.until_enabled(key_id).await;
    middle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_release_skips_newer_messages_and_catches_up_after_its_upgrade() {
    let middle = connected_cluster().await;
    let (east, west) = (middle.cluster.region(EAST), middle.cluster.region(WEST));
    middle.relay.tamper_answers(|frame| {
        if let Some(Body::Welcome(welcome)) = frame.body.as_mut() {
            welcome.message_format = 15;
        }
    });
    reconnect(&middle).await;
    for here in [east, west] {
        let regions = [EAST, WEST].map(region).into();
        let list = IdentityChange::SetRegions { home: region(EAST), regions };
        here.log.commit(Op::Identity(Box::new(list))).expect("accepted");
    }
    let (from, at) = (region("eu-west-1"), east.log.state().clock());
    let origin = Origin { generation: 0, number: 0, home: from.clone() };
    let row = IdentityRowId::AccountAlias(account());
    let listing = Listing { origin, position: 1, at, account: account(), row, edited_at: None };
    let message = Delivered::Plain(SetAsideMessage::Listed(listing, None).into());
    let arrival = Op::ApplyMessage { from, sequence: 1, committed_at: at, message };
    east.log.commit(arrival).expect("accepted");
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    assert_eq!(west.until_enabled(key_id).await.set_aside().len(), 0);

    middle.relay.tamper_answers(|_| ());
    reconnect(&middle).await;
    east.log.commit(Op::SendDigests { to: region(WEST) }).expect("accepted");
    west.log.until("the set-aside row", |state| state.set_aside().len() == 1).await;
    middle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_release_never_skips_the_policy_of_a_unit() {
    let middle = connected_cluster().await;
    let (east, west) = (middle.cluster.region(EAST), middle.cluster.region(WEST));
    for here in [east, west] {
        let regions = [EAST, WEST].map(region).into();
        let list = IdentityChange::SetRegions { home: region(EAST), regions };
        here.log.commit(Op::Identity(Box::new(list))).expect("accepted");
    }
    west.log.until("the identities", |state| state.identity_record().is_some()).await;
    middle.relay.tamper_answers(|frame| {
        if let Some(Body::Welcome(welcome)) = frame.body.as_mut() {
            welcome.message_format = 15;
        }
    });
    reconnect(&middle).await;
    let unit: Unit = "o-a1b2c3d4e5".parse().unwrap();
    let policy =
        UnitPolicyRecord { unit: unit.clone(), name: "p".parse().unwrap(), document: "{}".into() };
    let change = IdentityChange::Account(AccountChange::AttachUnitPolicy(policy));
    east.log.commit(Op::Identity(Box::new(change))).expect("accepted");
    until_problem(east, LinkProblem::PeerLacksUnitPolicies).await;

    middle.relay.tamper_answers(|_| ());
    let target = PolicyTarget::Unit(unit);
    west.log
        .until("the policy", |state| state.identities().control_policies(&target).len() == 2)
        .await;
    middle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_region_cannot_send() {
    let middle = connected_cluster().await;
    let impostor = middle.impostor(WEST);
    let old = Hello { message_format: OLD_MESSAGE_FORMAT, ..impostor.hello() };
    let unnamed = Hello { introduction: None, ..impostor.hello() };
    for hello in [old, unnamed] {
        let mut session = impostor.open(LinkFrame::new(hello)).await.expect("connected");
        assert_eq!(session.refusal().await, Some(Reason::Version));
    }
    middle.shutdown().await;
}

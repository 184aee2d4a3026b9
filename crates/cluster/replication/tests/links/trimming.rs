//! A Region that is unreachable for so long that its outbox is trimmed. A resync follows.

use std::time::Duration;

use meridian_model::{Clock, KeyId, KeyState};
use meridian_replication::LinkProblem;
use meridian_replication::wire::{Envelope, LinkFrame, Reason};
use meridian_state::records::messages::Message;
use meridian_state::{IdentityChange, Op};

use crate::delivery::{replicate, until_connected};
use crate::forgery::RelayedCluster;
use crate::impostor::encoded;
use crate::regions::{Cluster, Plan, RegionOfNodes, SystemClock, WAIT_MAX, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

#[tokio::test(flavor = "multi_thread")]
async fn the_outbox_of_an_unreachable_region_is_trimmed_and_a_resync_follows() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.outbox_max = 20;
    plan.timing.stalled_after = Duration::from_millis(200);
    let cluster = plan.start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    let (shared, _) = east.create_key();
    east.reserve(shared, WEST);
    west.until_enabled(shared).await;
    replicate(&cluster, 1).await;
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;

    let (new, material) = east.create_key();
    east.reserve(new, WEST);
    for period_days in 90..120 {
        east.log.commit(Op::EnableKeyRotation { key_id: shared, period_days }).expect("enabled");
    }
    let is_trimmed =
        |state: &meridian_state::RegionState| state.link_health(&region(WEST)).trims == 1;
    let trimmed = east.log.until("a trimmed outbox", is_trimmed).await;
    let first = trimmed.outbox_for(&region(WEST)).next().expect("the first page of the resync");
    assert!(matches!(first.message, Message::Resync { page: 0 }), "{first:?}");
    assert!(first.sequence > west.log.state().cursor(&region(EAST)).last_applied + 1, "a gap");
    assert!(east.replicator().status()[0].outbox <= 20);

    cluster.gate.heal();
    // The request for the new replica, with its policy and tags, was trimmed. It must be repeated.
    let is_free = |state: &meridian_state::RegionState| {
        let set = state.key(new).and_then(|key| key.multi_region.as_ref());
        set.is_some_and(|set| set.replicas.is_empty())
    };
    east.log.until("the end of the reservation", is_free).await;
    east.reserve(new, WEST);
    let state = west.until_enabled(new).await;
    assert_eq!(west.keeper.material(&state, new)[0].expose(), material.expose());
    until_period(west, shared, 119).await;
    replicate(&cluster, 1).await; // the link works as before
    let cursor = (east.log.state().cursor(&region(WEST)), west.log.state().cursor(&region(EAST)));
    assert_eq!(cursor.0.last_sent, cursor.1.last_applied);
    assert_eq!(west.log.state().key(shared).map(|key| key.state), Some(KeyState::Enabled));
    cluster.shutdown().await;
}

async fn quickly_trimmed() -> (Cluster, KeyId) {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.outbox_max = 20;
    plan.timing.stalled_after = Duration::from_millis(200);
    with_shared_key(plan).await
}

/// Returns linked Regions, and a key that they share.
async fn with_shared_key(plan: Plan) -> (Cluster, KeyId) {
    let cluster = plan.start().await;
    let (east, west) = (cluster.region(EAST), cluster.region(WEST));
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    west.until_enabled(key_id).await;
    west.until_delivered(EAST).await;
    east.until_delivered(WEST).await;
    (cluster, key_id)
}

async fn until_period(here: &RegionOfNodes, key_id: KeyId, days: u32) {
    let has_period = |state: &meridian_state::RegionState| {
        let automatic = state.rotation(key_id).and_then(|rotation| rotation.automatic);
        automatic.is_some_and(|automatic| automatic.period_days == days)
    };
    here.log.until("the rotation period", has_period).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_is_not_complete_until_the_last_page_has_arrived() {
    let (cluster, key_id) = with_shared_key(Plan::of(&[(EAST, 1), (WEST, 1)])).await;
    let (east, west) = (cluster.region(EAST), cluster.region(WEST));
    for here in [east, west] {
        let regions = [EAST, WEST].map(region).into();
        let list = IdentityChange::SetRegions { home: region(EAST), regions };
        here.log.commit(Op::Identity(Box::new(list))).expect("accepted");
    }
    west.until_delivered(EAST).await;
    east.until_delivered(WEST).await;
    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    until_connected(west, EAST, false).await;
    let complete_as_of = || west.replicator().status()[0].incoming.complete_as_of;
    let before = complete_as_of();
    let set_period = |period_days| {
        east.log.commit(Op::EnableKeyRotation { key_id, period_days }).expect("enabled");
    };
    set_period(90);
    east.log.commit(Op::TrimOutbox { to: region(WEST), through: u64::MAX }).expect("trimmed");
    (91..400).for_each(set_period); // the first page waits until these are acknowledged
    let last_sent = east.log.state().cursor(&region(WEST)).last_sent;

    west.log.held.send_replace(true);
    cluster.gate.heal();
    east.log.until("a session", |state| !state.awaits_position_of(&region(WEST))).await;
    east.log.held.send_replace(true);
    west.log.held.send_replace(false);
    west.log.until("the gap", |state| state.cursor(&region(EAST)).last_applied >= last_sent).await;
    let mut status = west.replicator().watch_incoming(&region(EAST)).expect("linked");
    let greeting = west.replicator().greet(&region(EAST), |_| true).await.expect("linked");
    assert_eq!(greeting.backlog.expect("linked").last_about_access, None, "pages will follow");
    assert_eq!(complete_as_of(), before);

    east.log.held.send_replace(false);
    let complete = status.wait_for(|status| status.complete_as_of > before);
    tokio::time::timeout(WAIT_MAX, complete).await.expect("in time").expect("it exists");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_tells_a_rollback_from_a_lost_acknowledgement() {
    for is_rollback in [false, true] {
        let (cluster, key_id) = quickly_trimmed().await;
        let (east, west) = (cluster.region(EAST), cluster.region(WEST));
        let set_period = |period_days| {
            east.log.commit(Op::EnableKeyRotation { key_id, period_days }).expect("enabled");
        };
        let before_change = east.log.state();
        east.log.held.send_replace(true); // the acknowledged message stays in the outbox
        set_period(365);
        let after_change = east.log.state();
        until_period(west, key_id, 365).await;
        cluster.gate.cut_both_ways(EAST, WEST);
        until_connected(east, WEST, false).await;
        east.log.held.send_replace(false);
        let changed_at = after_change.clock();
        east.log.restore(if is_rollback { before_change } else { after_change });
        while SystemClock.now() <= changed_at {
            tokio::task::yield_now().await; // only commit times tell the two histories apart
        }

        (90..120).for_each(set_period);
        east.log.until("a trim", |state| state.link_health(&region(WEST)).trims == 1).await;
        cluster.gate.heal();
        if is_rollback {
            let mut status = east.replicator().watch_outgoing(&region(WEST)).expect("linked");
            let blocked = status.wait_for(|status| status.problem == Some(LinkProblem::RolledBack));
            tokio::time::timeout(WAIT_MAX, blocked).await.expect("in time").expect("it exists");
        }
        until_period(west, key_id, if is_rollback { 365 } else { 119 }).await;
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_are_sent_periodically_and_compared() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1)]);
    plan.timing.digest_every = Duration::from_millis(100);
    let cluster = plan.start().await;
    replicate(&cluster, 2).await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    for (here, peer) in [(west, EAST), (east, WEST)] {
        let compared =
            |state: &meridian_state::RegionState| state.link_health(&region(peer)).compared >= 3;
        let state = here.log.until("three comparisons", compared).await;
        assert_eq!(state.link_health(&region(peer)).differing_keys, 0);
    }
    cluster.shutdown().await;
}

/// Only the first page of a resync may follow a gap, and only with the signature of its Region.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_page_of_a_resync_may_follow_a_gap() {
    let middle = RelayedCluster::start().await;
    let impostor = middle.impostor(WEST);
    let key_id = KeyId::multi_region([1; 16]);
    let of_format_4 = |message: &Message| {
        let mut bytes = encoded(message).to_vec();
        bytes[0] = 4;
        bytes::Bytes::from(bytes)
    };
    let behind =
        |message| impostor.signed(Envelope { sequence: 9, message, ..Envelope::default() });
    let first = of_format_4(&Message::Resync { page: 0 });
    let unsigned = Envelope { signature: vec![0; 64].into(), ..behind(first.clone()) };
    let refused = [
        (behind(encoded(&Message::ReplicaCreated(key_id))), Reason::Sequence),
        (behind(of_format_4(&Message::Resync { page: 1 })), Reason::Sequence),
        (unsigned, Reason::Signature),
    ];
    for (envelope, reason) in refused {
        let (mut session, ..) = impostor.welcome().await;
        session.send(LinkFrame::new(envelope)).await;
        assert_eq!(session.refusal().await, Some(reason));
    }
    assert_eq!(middle.refused(WEST, &[Reason::Sequence, Reason::Signature]), 3);
    let west = middle.cluster.region(WEST);
    assert_eq!(west.log.state().cursor(&region(EAST)).last_applied, 0);
    let (session, ..) = impostor.welcome().await;
    session.send(LinkFrame::new(behind(first))).await;
    west.log.until("the gap", |state| state.cursor(&region(EAST)).last_applied == 9).await;
    middle.shutdown().await;
}

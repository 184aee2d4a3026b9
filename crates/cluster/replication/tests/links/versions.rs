//! Regions with different builds: they use the newest protocol version that both support, and send
//! no message that the other one cannot read.

use meridian_model::KeyState;
use meridian_replication::wire::link_frame::Body;
use meridian_replication::wire::{Hello, LinkFrame, Reason, Refused, VERSION_MAX, VERSION_MIN};
use meridian_replication::{LinkProblem, OutgoingStatus, VersionRange};
use meridian_state::records::identities::PROVIDER_FORMAT;
use meridian_state::records::identity_changes::{IdentityChange, NewGroup, NewOidcProvider};
use meridian_state::{Op, RegionState};

use crate::delivery::until_connected;
use crate::forgery::RelayedCluster;
use crate::regions::{RegionOfNodes, WAIT_MAX, account, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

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

    // The reverse direction: the receiver is too new, or so old that it does not send its versions.
    for theirs in [theirs, VersionRange { min: 0, max: 0 }] {
        middle.relay.tamper_answers(move |frame| {
            if matches!(frame.body, Some(Body::Welcome(_))) {
                let VersionRange { min: version_min, max: version_max } = theirs;
                let reason = Reason::Version.into();
                *frame = LinkFrame::new(Refused {
                    reason,
                    sequence: 0,
                    version_min,
                    version_max,
                    introduction: None,
                });
            }
        });
        let east = middle.cluster.region(EAST);
        middle.cluster.gate.cut_both_ways(EAST, WEST);
        until_connected(east, WEST, false).await;
        middle.cluster.gate.heal();
        until_problem(east, LinkProblem::NoCommonVersion { theirs }).await;
    }
    middle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_an_older_region_does_not_read_wait_for_its_upgrade() {
    let middle = connected_cluster().await;
    let east = middle.cluster.region(EAST);
    let west = middle.cluster.region(WEST);
    middle.relay.tamper_answers(|frame| {
        if let Some(Body::Welcome(welcome)) = frame.body.as_mut() {
            welcome.message_format = 1;
        }
    });
    middle.cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    middle.cluster.gate.heal();
    until_connected(east, WEST, true).await;
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    west.until_enabled(key_id).await;
    west.until_delivered(EAST).await; // its response makes the first Region announce the membership
    east.until_delivered(WEST).await;
    let sequence = east.log.state().cursor(&region(WEST)).last_sent + 1;
    east.log.commit(Op::EnableKeyRotation { key_id, period_days: 90 }).expect("enabled");
    let (behind, _) = east.create_key();
    east.reserve(behind, WEST);
    let status =
        until_problem(east, LinkProblem::PeerTooOld { sequence, format: 2, reads: 1 }).await;
    assert_eq!((status.connected, status.peer_reads_format), (true, Some(1)));
    assert!(middle.relay.envelopes().borrow().iter().all(|envelope| envelope.sequence < sequence));

    // An upgrade ends the session. The next one sends all messages in order.
    middle.relay.tamper_answers(|_| ());
    middle.cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    middle.cluster.gate.heal();
    let state = west.until_enabled(behind).await;
    let replica = state.key(key_id).expect("exists");
    assert_eq!(replica.state, KeyState::Enabled);
    assert!(state.rotation(key_id).is_some_and(|rotation| rotation.automatic.is_some()));
    middle.shutdown().await;
}

/// Makes the second Region appear to be of an earlier version in its next session, or not.
async fn restart_as(middle: &RelayedCluster, reads: Option<u32>) {
    middle.relay.tamper_answers(move |frame| {
        if let (Some(Body::Welcome(welcome)), Some(reads)) = (frame.body.as_mut(), reads) {
            welcome.message_format = reads;
        }
    });
    let east = middle.cluster.region(EAST);
    middle.cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    middle.cluster.gate.heal();
    until_connected(east, WEST, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_identities_are_withheld_from_an_older_region_until_its_upgrade() {
    const URL: &str = "example.com";
    let middle = connected_cluster().await;
    let east = middle.cluster.region(EAST);
    let west = middle.cluster.region(WEST);
    restart_as(&middle, Some(6)).await;
    let change = |here: &RegionOfNodes, change| {
        here.log.commit(Op::Identity(Box::new(change))).expect("not refused");
    };
    for here in [east, west] {
        let regions = [EAST, WEST].map(region).into();
        change(here, IdentityChange::SetRegions { home: region(EAST), regions });
    }
    east.log.commit(Op::RaiseFormat(PROVIDER_FORMAT)).expect("newer");
    let provider = NewOidcProvider {
        account: account(),
        url: URL.to_owned(),
        client_ids: std::collections::BTreeSet::new(),
        thumbprints: Vec::new(),
        tags: std::collections::BTreeMap::new(),
    };
    change(east, IdentityChange::CreateOidcProvider(provider));
    let behind = NewGroup {
        account: account(),
        name: "behind".parse().expect("valid"),
        path: "/".parse().expect("valid"),
        id: "AGPA0000000000000001".parse().expect("valid"),
    };
    let name = behind.name.clone();
    change(east, IdentityChange::CreateGroup(behind));
    let has_group = |state: &RegionState| state.identities().group(account(), &name).is_some();
    let state = west.log.until("the group behind the provider", has_group).await;
    assert!(state.identities().oidc_provider(account(), URL).is_none());
    let envelopes = middle.relay.envelopes().borrow().clone();
    assert!(envelopes.iter().all(|envelope| envelope.message[0] < PROVIDER_FORMAT));

    restart_as(&middle, None).await;
    west.log.commit(Op::RaiseFormat(PROVIDER_FORMAT)).expect("newer");
    let has_provider =
        |state: &RegionState| state.identities().oidc_provider(account(), URL).is_some();
    west.log.until("the provider", has_provider).await;
    middle.shutdown().await;
}

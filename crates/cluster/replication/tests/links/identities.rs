//! Replication of identities: users and access keys of the home Region are created and deleted in
//! every Region, and their secrets are resealed.

use meridian_crypto::identity_secret::generate_secret_access_key;
use meridian_crypto::{SecretBinding, SecretBytes, SessionKey};
use meridian_model::{EntityName, Region, UniqueId};
use meridian_state::records::identity_changes::{
    IdentityChange, NewAccessKey, NewSessionKey, NewUser,
};
use meridian_state::{Op, RegionState};

use crate::regions::{Cluster, Plan, account, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const EUROPE: &str = "eu-west-1";
const KEY: &str = "AKIA0000000000000001";

fn alice() -> EntityName {
    "alice".parse().expect("valid")
}

fn alice_id() -> UniqueId {
    "AIDA0000000000000001".parse().expect("valid")
}

fn change(cluster: &Cluster, at: &str, change: IdentityChange) {
    cluster.region(at).log.commit(Op::Identity(Box::new(change))).expect("not refused");
}

/// Starts three Regions with the same home of identities.
async fn start() -> Cluster {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1), (EUROPE, 1)]).start().await;
    for at in [EAST, WEST, EUROPE] {
        set_regions(&cluster, at);
    }
    cluster
}

fn set_regions(cluster: &Cluster, at: &str) {
    let regions: std::collections::BTreeSet<Region> = [EAST, WEST, EUROPE].map(region).into();
    change(cluster, at, IdentityChange::SetRegions { home: region(EAST), regions });
}

/// Creates alice and her access key in the home Region, and returns the secret of the key.
fn create_alice(cluster: &Cluster) -> SecretBytes {
    let user = NewUser {
        account: account(),
        name: alice(),
        path: "/".parse().expect("valid"),
        id: alice_id(),
        tags: std::collections::BTreeMap::new(),
        boundary: None,
    };
    change(cluster, EAST, IdentityChange::CreateUser(user));
    let id = KEY.parse().expect("valid");
    let secret = generate_secret_access_key().expect("random");
    let place = SecretBinding::AccessKey { account: account(), user: Some(alice_id()), id };
    let sealed = cluster.region(EAST).keeper.seal_for(&place, &secret);
    let id = KEY.parse().expect("valid");
    let key = NewAccessKey { id, account: account(), user: Some(alice_id()), sealed };
    change(cluster, EAST, IdentityChange::CreateAccessKey(key));
    secret
}

fn knows_key(state: &RegionState) -> bool {
    state.identities().user(account(), &alice()).is_some()
        && state.identities().access_key(KEY).is_some()
}

fn delete_alice(cluster: &Cluster) {
    let id = KEY.parse().expect("valid");
    change(
        cluster,
        EAST,
        IdentityChange::DeleteAccessKey { account: account(), user: Some(alice_id()), id },
    );
    let entity = meridian_state::records::identity_changes::Entity {
        account: account(),
        kind: meridian_model::EntityKind::User,
        name: alice(),
    };
    change(cluster, EAST, IdentityChange::DeleteEntity(entity));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_of_the_home_is_created_and_deleted_everywhere() {
    let cluster = start().await;
    let secret = create_alice(&cluster);
    for at in [WEST, EUROPE] {
        let here = cluster.region(at);
        let state = here.log.until("alice and her access key", knows_key).await;
        assert_eq!(here.keeper.access_key(&state, KEY).expose(), secret.expose(), "{at}");
        let sealed = |state: &RegionState| {
            state.identities().access_key(KEY).expect("exists").sealed.clone()
        };
        assert_ne!(sealed(&state), sealed(&cluster.region(EAST).log.state()), "resealed");
    }
    delete_alice(&cluster);
    for at in [WEST, EUROPE] {
        let is_deleted =
            |state: &RegionState| state.identities().user(account(), &alice()).is_none();
        let state = cluster.region(at).log.until("alice is deleted", is_deleted).await;
        assert!(state.identities().access_key(KEY).is_none(), "{at}");
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_was_cut_off_receives_both_changes_afterwards() {
    let cluster = start().await;
    // From both Regions, because each of them passes revocations on.
    let cut_off_europe = || {
        cluster.gate.cut_both_ways(EAST, EUROPE);
        cluster.gate.cut_both_ways(WEST, EUROPE);
    };
    cut_off_europe();
    let secret = create_alice(&cluster);
    cluster.region(WEST).log.until("alice and her access key", knows_key).await;
    assert!(!knows_key(&cluster.region(EUROPE).log.state()));
    cluster.gate.heal();
    let state = cluster.region(EUROPE).log.until("alice and her access key", knows_key).await;
    assert_eq!(cluster.region(EUROPE).keeper.access_key(&state, KEY).expose(), secret.expose());
    cut_off_europe();
    delete_alice(&cluster);
    cluster.region(WEST).log.until("alice is deleted", |state| !knows_key(state)).await;
    assert!(knows_key(&cluster.region(EUROPE).log.state()), "no message has arrived");
    cluster.gate.heal();
    cluster.region(EUROPE).log.until("alice is deleted", |state| !knows_key(state)).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_joins_later_receives_all_identities() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1), (EUROPE, 1)]).start().await;
    let regions: std::collections::BTreeSet<Region> = [EAST, WEST].map(region).into();
    change(&cluster, EAST, IdentityChange::SetRegions { home: region(EAST), regions });
    let secret = create_alice(&cluster);
    set_regions(&cluster, EUROPE);
    set_regions(&cluster, EAST);
    let state = cluster.region(EUROPE).log.until("alice and her access key", knows_key).await;
    assert_eq!(cluster.region(EUROPE).keeper.access_key(&state, KEY).expose(), secret.expose());
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_region_opens_the_session_tokens_of_every_other() {
    let cluster = start().await;
    let key = SessionKey::generate().expect("random");
    let sealed = cluster
        .region(EAST)
        .keeper
        .seal_for(&SecretBinding::SessionKey(key.id()), &key.to_secret());
    change(&cluster, EAST, IdentityChange::AddSessionKey(NewSessionKey { id: key.id(), sealed }));
    for at in [WEST, EUROPE] {
        let here = cluster.region(at);
        let known = |state: &RegionState| state.identities().session_key(key.id()).is_some();
        let state = here.log.until("the key for session tokens", known).await;
        let row = state.identities().session_key(key.id()).expect("exists");
        let secret = here.keeper.session_key(row);
        assert_eq!(secret.expose(), key.to_secret().expose(), "{at}");
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_waits_while_its_sender_is_sealed() {
    let cluster = start().await;
    let secret = create_alice_while_sealed(&cluster).await;
    cluster.region(EAST).keeper.sealed.send_replace(false);
    let state = cluster.region(WEST).log.until("alice and her access key", knows_key).await;
    assert_eq!(cluster.region(WEST).keeper.access_key(&state, KEY).expose(), secret.expose());
    cluster.shutdown().await;
}

async fn create_alice_while_sealed(cluster: &Cluster) -> SecretBytes {
    // The first copy arrives as a whole, so the user would otherwise wait for her access key.
    cluster.region(WEST).log.until("a record", |state| state.identity_record().is_some()).await;
    cluster.region(EAST).keeper.sealed.send_replace(true);
    let secret = create_alice(cluster);
    let user_alone = |state: &RegionState| state.identities().user(account(), &alice()).is_some();
    let state = cluster.region(WEST).log.until("alice", user_alone).await;
    assert!(state.identities().access_key(KEY).is_none(), "her key cannot be opened");
    secret
}

#[tokio::test(flavor = "multi_thread")]
async fn identities_overtake_a_long_backlog_for_a_region_that_is_catching_up() {
    let mut plan = Plan::of(&[(EAST, 1), (WEST, 1), (EUROPE, 1)]);
    plan.timing.delaying_messages_max = 20;
    let cluster = plan.start().await;
    for at in [EAST, WEST, EUROPE] {
        set_regions(&cluster, at);
    }
    let (east, west) = (cluster.region(EAST), cluster.region(WEST));
    let (key_id, _) = east.create_key();
    east.reserve(key_id, WEST);
    west.until_enabled(key_id).await;
    create_alice(&cluster);
    west.log.until("alice and her access key", knows_key).await;
    // Until the Regions have met, reports about the identities could follow the backlog.
    for at in [WEST, EUROPE] {
        east.log.until("a meeting", |state| state.peer_group(&region(at)).is_some()).await;
    }
    for (from, to) in [(EAST, WEST), (WEST, EAST), (EAST, WEST)] {
        cluster.region(from).until_delivered(to).await;
    }

    // Greetings still arrive, but nothing comes back.
    cluster.gate.cut.lock().push((region(EAST), region(WEST)));
    for period_days in 90..130 {
        east.log.commit(Op::EnableKeyRotation { key_id, period_days }).expect("enabled");
    }
    let trims = || east.log.state().link_health(&region(WEST)).trims;
    west.replicator().ask_for_backlog(&region(EAST)).await;
    assert_eq!(trims(), 0, "nothing about access is waiting behind those messages");

    delete_alice(&cluster);
    west.replicator().ask_for_backlog(&region(EAST)).await;
    assert_eq!(trims(), 1);
    assert!(east.log.state().access_backlog(&region(WEST)).delaying_messages < 5);

    cluster.gate.heal();
    west.log.until("the deletion", |state| state.identities().access_key(KEY).is_none()).await;
    cluster.shutdown().await;
}

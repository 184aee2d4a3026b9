//! Replication lag of one key to each other Region.

use meridian_model::KeyId;
use meridian_replication::KeyLag;

use crate::delivery::until_connected;
use crate::regions::{Cluster, Plan, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const EUROPE: &str = "eu-west-1";

fn lag(cluster: &Cluster, key_id: KeyId) -> [KeyLag; 2] {
    let lags = cluster.region(EAST).replicator().key_lag(key_id);
    lags.try_into().expect("two other Regions")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lag_of_a_key_counts_unacknowledged_messages() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1), (EUROPE, 1)]).start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    let europe = cluster.region(EUROPE);
    let (key_id, _) = east.create_key();
    for (to, here) in [(WEST, west), (EUROPE, europe)] {
        east.reserve(key_id, to);
        here.until_enabled(key_id).await;
        here.until_delivered(EAST).await;
    }
    for to in [WEST, EUROPE] {
        east.until_delivered(to).await;
    }
    let nothing = |peer: &str, connected| KeyLag {
        peer: region(peer),
        connected,
        unacknowledged: 0,
        since: None,
    };
    assert_eq!(lag(&cluster, key_id), [nothing(EUROPE, true), nothing(WEST, true)]);

    cluster.gate.cut_both_ways(EAST, WEST);
    until_connected(east, WEST, false).await;
    let (unrelated, _) = east.create_key();
    east.reserve(unrelated, WEST);
    for period_days in [90, 100, 110] {
        east.log
            .commit(meridian_state::records::command::Op::EnableKeyRotation { key_id, period_days })
            .expect("enabled");
    }
    let since = east
        .log
        .state()
        .outbox_for(&region(WEST))
        .nth(2)
        .expect("the first change of the key")
        .committed_at;
    east.until_delivered(EUROPE).await;
    let behind =
        KeyLag { peer: region(WEST), connected: false, unacknowledged: 3, since: Some(since) };
    assert_eq!(lag(&cluster, key_id), [nothing(EUROPE, true), behind]);

    cluster.gate.heal();
    west.until_enabled(unrelated).await;
    west.until_delivered(EAST).await;
    east.until_delivered(WEST).await;
    assert_eq!(lag(&cluster, key_id), [nothing(EUROPE, true), nothing(WEST, true)]);
    cluster.shutdown().await;
}

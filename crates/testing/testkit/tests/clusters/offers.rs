//! ReplicateKey in one trip: the request travels with the key material, and both Regions decide.

use meridian_model::{ErrorCode, KeyId, Region, ReplicateKeyRequest};
use meridian_state::RegionState;
use meridian_testkit::waiting::assert_refused;
use meridian_testkit::{Cluster, account, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

/// Returns a new key in `from` once its replica in `to` can be offered.
async fn key_to_offer(cluster: &Cluster, from: &Region, to: &Region) -> KeyId {
    let key_id = cluster.client(from).create_multi_region_key().await.expect("created");
    cluster.await_empty_outboxes().await;
    let links = cluster.node(&cluster.running(from)[0]).replicator();
    let mut link = links.watch_outgoing(to).expect("linked");
    while !links.may_offer_replica(key_id, to) {
        link.changed().await.expect("linked");
    }
    key_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_sent_for_a_caller_who_may_not_create_keys_in_the_other_region() {
    let cluster = Cluster::builder().regions(&[EAST, WEST]).nodes(1).start().await;
    let east = region(EAST);
    let west = region(WEST);
    let user = cluster.create_user(account(1), "replicator").await;
    let policy = r#"{"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Action": "kms:*", "Resource": "*",
        "Condition": {"StringEquals": {"aws:RequestedRegion": "us-east-1"}}}]}"#;
    cluster.set_policy(&user, Some(policy)).await;
    let key_id = key_to_offer(&cluster, &east, &west).await;
    let source = &cluster.running(&east)[0];
    let before = cluster.state(source).key(key_id).cloned();

    let client = cluster.client(&east).with_caller(&cluster.create_access_key(&user).await);
    assert_refused(client.replicate(key_id, WEST).await, ErrorCode::AccessDenied);
    assert_eq!(cluster.state(source).key(key_id).cloned(), before, "it was never reserved");

    cluster
        .set_policy(&user, Some(&policy.replace(r#""us-east-1""#, r#"["us-east-1", "us-west-2"]"#)))
        .await;
    cluster.await_policy_everywhere(&user).await;
    client.replicate(key_id, WEST).await.expect("allowed in both Regions");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_region_refuses_what_only_it_knows_about() {
    let cluster = Cluster::builder().regions(&[EAST, WEST]).nodes(1).start().await;
    let east = region(EAST);
    let west = region(WEST);
    let user = cluster.create_user(account(1), "replicator").await;
    let policy = r#"{"Version": "2012-10-17",
        "Statement": [{"Effect": "Allow", "Action": "kms:*", "Resource": "*"}]}"#;
    cluster.set_policy(&user, Some(policy)).await;
    let client = cluster.client(&west).with_caller(&cluster.create_access_key(&user).await);
    let key_id = key_to_offer(&cluster, &west, &east).await;

    // The identity home withdraws the permission, and the news is held up on its way.
    let long = std::time::Duration::from_millis(400);
    cluster.switchboard().delay(&east, &west, long, std::time::Duration::ZERO);
    cluster.set_policy(&user, None).await;
    assert_refused(client.replicate(key_id, EAST).await, ErrorCode::AccessDenied);

    assert!(cluster.state(&cluster.running(&east)[0]).key(key_id).is_none());
    let described = cluster.client(&west).describe(key_id).await.expect("described");
    assert_eq!(described.multi_region_configuration.expect("a set").replica_keys, []);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_different_requests_for_one_replica_only_one_succeeds() {
    let cluster = Cluster::builder().regions(&[EAST, WEST]).nodes(1).start().await;
    let east = region(EAST);
    let west = region(WEST);
    let client = cluster.client(&east);
    let late = std::time::Duration::from_millis(100);
    cluster.switchboard().delay(&east, &west, late, std::time::Duration::ZERO);
    for waits_for_the_reservation in [false, true] {
        let key_id = key_to_offer(&cluster, &east, &west).await;
        let request = |description: &str| ReplicateKeyRequest {
            key_id: key_id.to_string(),
            replica_region: WEST.to_owned(),
            description: Some(description.to_owned()),
            ..ReplicateKeyRequest::default()
        };
        let second = async {
            if waits_for_the_reservation {
                let is_reserved = |state: &RegionState| {
                    !state.key(key_id).unwrap().multi_region.as_ref().unwrap().replicas.is_empty()
                };
                cluster.await_state(&east, "the reservation", is_reserved).await;
            }
            client.call(request("second")).await
        };
        let (winner, loser) = match tokio::join!(client.call(request("first")), second) {
            (Ok(winner), loser) | (loser, Ok(winner)) => (winner, loser),
            neither => panic!("{neither:?}"),
        };
        assert_refused(loser, ErrorCode::AlreadyExists);
        let replica = cluster.client(&west).describe(key_id).await.expect("created");
        assert_eq!(replica.description, winner.replica_key_metadata.description);
    }
    cluster.shutdown().await;
}

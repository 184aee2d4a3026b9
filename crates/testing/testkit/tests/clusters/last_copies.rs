//! The last copy of a multi-Region key outlives its deletion date.

use meridian_api_types::admin::{Administration, Operator, Response};
use meridian_model::shapes::{CancelKeyDeletionRequest, EnableKeyRequest};
use meridian_model::time::days;
use meridian_model::{ErrorCode, KeyState, Region};
use meridian_state::RegionState;
use meridian_testkit::waiting::{assert_refused, retry};
use meridian_testkit::{Cluster, region};

async fn risks(cluster: &Cluster, region: &Region) -> Vec<String> {
    let admin = &cluster.node(&cluster.await_leader(region).await).services().admin;
    let operator = Operator { name: "test".to_owned(), source: None };
    match admin.administer(operator, Administration::Status { key_set: None }).await {
        Ok(Response::Status(status)) => status.risks,
        other => panic!("no status: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_not_destroyed_while_the_region_of_its_primary_is_lost() {
    let mut cluster =
        Cluster::builder().regions(&["us-east-1", "us-west-2"]).nodes(1).start().await;
    let (east, west) = (region("us-east-1"), region("us-west-2"));
    let (primary, replica) = (cluster.client(&west), cluster.client(&east));
    let mut keys = Vec::new();
    for _ in 0..2 {
        let key_id = retry(|| primary.create_multi_region_key()).await.expect("created");
        primary.replicate(key_id, &east).await.expect("replicated");
        let is_enabled = |state: &RegionState| {
            state.key(key_id).is_some_and(|key| key.state == KeyState::Enabled)
        };
        cluster.await_state(&east, "the replica is enabled", is_enabled).await;
        replica.schedule_deletion(key_id, 7).await.expect("scheduled");
        keys.push(key_id);
    }
    let [needed, unwanted] = keys[..] else { unreachable!() };
    let ciphertext = primary.encrypt(needed, b"the only copy").await.expect("encrypted");

    drop(primary);
    cluster.kill(&west).await;
    cluster.clock().advance(days(7));
    let are_delayed =
        |state: &RegionState| keys.iter().all(|key_id| state.deletion_delay(*key_id).is_some());
    cluster.await_state(&east, "the deletions are delayed", are_delayed).await;
    assert_refused(replica.decrypt(&ciphertext).await, ErrorCode::KmsInvalidState);
    let risks = risks(&cluster, &east).await;
    let names_the_key = |risk: &String| {
        [&needed.to_string(), "us-west-2", "CancelKeyDeletion"]
            .iter()
            .all(|word| risk.contains(word))
    };
    assert!(risks.iter().any(names_the_key), "{risks:?}");

    let key_id = needed.to_string();
    replica.call(CancelKeyDeletionRequest { key_id: key_id.clone() }).await.expect("cancelled");
    replica.call(EnableKeyRequest { key_id }).await.expect("enabled");
    assert_eq!(replica.decrypt(&ciphertext).await.expect("decrypted"), b"the only copy");

    cluster.restart(&west).await;
    let is_gone = |state: &RegionState| state.key(unwanted).is_none();
    cluster.await_state(&east, "the other deletion goes ahead", is_gone).await;
    cluster.shutdown().await;
}

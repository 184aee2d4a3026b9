//! Once DisableKey has returned, no node uses the key, even if nodes cannot reach each other.

use std::time::Duration;

use meridian_model::shapes::{DisableKeyRequest, EnableKeyRequest, GenerateMacRequest};
use meridian_model::{
    Blob, ErrorCode, MacAlgorithmSpec, NodeName, Region, SecretBlob, ServiceError,
};
use meridian_service::OnStale;
use meridian_testkit::waiting::{assert_refused, retry};
use meridian_testkit::{Client, Cluster};

/// A Region of three nodes with a key, and a follower that will be isolated.
struct Scene {
    cluster: Cluster,
    region: Region,
    follower: NodeName,
    key_id: String,
    ciphertext: Blob,
}

impl Scene {
    async fn set(on_stale: OnStale) -> Self {
        let cluster = Cluster::builder().on_stale(on_stale).start().await;
        let region = cluster.regions()[0].clone();
        let client = cluster.client(&region);
        let key_id = client.create_key("to be disabled").await.expect("created").key_id;
        let ciphertext = client.encrypt(&key_id, b"secret text").await.expect("encrypted");
        let leader = cluster.await_common_leader(&cluster.running(&region)).await;
        let follower =
            cluster.running(&region).into_iter().find(|name| *name != leader).expect("three nodes");
        Self { cluster, region, follower, key_id, ciphertext }
    }

    fn others(&self) -> Vec<NodeName> {
        self.cluster
            .running(&self.region)
            .into_iter()
            .filter(|name| *name != self.follower)
            .collect()
    }

    /// Isolates the follower and disables the key on the other nodes.
    async fn disable_while_isolated(&self) {
        self.cluster.switchboard().isolate(&self.follower);
        let leader = self.cluster.await_leader_among(&self.others()).await;
        let request = DisableKeyRequest { key_id: self.key_id.clone() };
        let client = self.cluster.client_on(&leader);
        retry(|| client.call(request.clone())).await.expect("disabled by the other two");
    }

    async fn use_on(&self, client: &Client) -> Result<(), ServiceError> {
        assert_eq!(client.decrypt(&self.ciphertext).await?, b"secret text");
        client.encrypt(&self.key_id, b"more").await.map(drop)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_cut_off_refuses_a_disabled_key() {
    let scene = Scene::set(OnStale::Refuse).await;
    let client = scene.cluster.client_on(&scene.follower);
    scene.use_on(&client).await.expect("the follower serves");
    scene.disable_while_isolated().await;
    let mac = GenerateMacRequest {
        key_id: scene.key_id.clone(),
        message: SecretBlob::from(b"a message".to_vec()),
        mac_algorithm: MacAlgorithmSpec::HmacSha256,
        grant_tokens: Vec::new(),
        dry_run: None,
    };
    let (used, signed) = tokio::join!(scene.use_on(&client), client.call(mac));
    assert_refused(used, ErrorCode::DependencyTimeout);
    // The API defines no timeout error for this operation.
    assert_refused(signed, ErrorCode::KmsInternal);
    assert!(
        !scene.cluster.node(&scene.follower).services().node.readiness().is_ready(),
        "the node reports that it is not ready"
    );
    for name in scene.others() {
        assert_refused(scene.use_on(&scene.cluster.client_on(&name)).await, ErrorCode::Disabled);
    }
    scene.cluster.switchboard().heal();
    // From now on the follower may return retryable errors for a while, but must never serve the
    // key.
    let refused = retry(|| scene.use_on(&client)).await;
    assert_refused(refused, ErrorCode::Disabled);
    let request = EnableKeyRequest { key_id: scene.key_id.clone() };
    scene.cluster.client(&scene.region).call(request).await.expect("enabled");
    scene.cluster.await_current(&scene.region).await;
    scene.use_on(&client).await.expect("the follower serves again");
    scene.cluster.assert_equal_rows(&scene.region).await;
    scene.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disabled_key_is_refused_everywhere_once_that_is_acknowledged() {
    let scene = Scene::set(OnStale::Refuse).await;
    let clients: Vec<_> = scene
        .cluster
        .running(&scene.region)
        .iter()
        .map(|name| scene.cluster.client_on(name))
        .collect();
    // Less than the time between heartbeats. A node with a longer delay could not stay a member of
    // the Region.
    let slow = Duration::from_millis(30);
    scene.cluster.switchboard().delay(&scene.region, &scene.follower, slow, slow);
    for _ in 0..3 {
        let request = DisableKeyRequest { key_id: scene.key_id.clone() };
        let leader =
            scene.cluster.client_on(&scene.cluster.await_leader_among(&scene.others()).await);
        leader.call(request).await.expect("disabled");
        for client in &clients {
            assert_refused(retry(|| scene.use_on(client)).await, ErrorCode::Disabled);
        }
        leader.call(EnableKeyRequest { key_id: scene.key_id.clone() }).await.expect("enabled");
        scene.cluster.await_current(&scene.region).await;
    }
    scene.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_on_stale_serve_works_without_its_leader() {
    let scene = Scene::set(OnStale::Serve).await;
    let client = scene.cluster.client_on(&scene.follower);
    scene.disable_while_isolated().await;
    let group = scene.cluster.group(&scene.follower);
    while group.freshness().is_none_or(|age| age <= 2 * MAX_STALENESS) {
        // With this setting the node stays available, but it also serves a key that was disabled on
        // other nodes.
        scene.use_on(&client).await.expect("served from the last state of the node");
        tokio::task::yield_now().await;
    }
    scene.use_on(&client).await.expect("served from a state of any age");
    assert!(
        client.describe(&scene.key_id).await.is_err(),
        "reads are linearizable under either setting"
    );
    scene.cluster.switchboard().heal();
    scene.cluster.await_current(&scene.region).await;
    assert_refused(scene.use_on(&client).await, ErrorCode::Disabled);
    scene.cluster.shutdown().await;
}

/// The default of `max_staleness`, which the clusters of `testkit` use.
const MAX_STALENESS: Duration = Duration::from_secs(1);

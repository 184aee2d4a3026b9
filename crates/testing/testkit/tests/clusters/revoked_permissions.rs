//! A permission is invalid on all nodes of the Region once its removal has been acknowledged, even
//! if nodes cannot reach each other.

use std::sync::Arc;

use meridian_identity::Caller;
use meridian_model::shapes::{
    CreateGrantRequest, DisableKeyRequest, PutKeyPolicyRequest, RevokeGrantRequest,
};
use meridian_model::{ErrorCode, GrantOperation, NodeName, Region, ServiceError};
use meridian_testkit::identities::Identity;
use meridian_testkit::waiting::retry;
use meridian_testkit::{Client, Cluster, account};

/// The source of the permission to encrypt.
#[derive(Clone, Copy, Debug)]
enum PermissionSource {
    KeyPolicy,
    IdentityPolicy,
    Grant,
    Existence,
    AccessKey,
}

/// A Region of three nodes, a key, the user Alice with a permission for it, and a follower that
/// will be isolated.
struct Scene {
    cluster: Cluster,
    region: Region,
    follower: NodeName,
    key: String,
    alice: Identity,
    caller: Arc<Caller>,
    grant: String,
}

impl Scene {
    async fn set(right: PermissionSource) -> Self {
        let cluster = Cluster::builder().start().await;
        let region = cluster.regions()[0].clone();
        let owner = cluster.client(&region);
        let key = owner.create_key("to be used by Alice").await.expect("created").key_id;
        let alice = cluster.create_user(account(1), "alice").await;
        let mut grant = String::new();
        match right {
            PermissionSource::KeyPolicy => put_key_policy(&owner, &key, ALLOWS_ALICE).await,
            PermissionSource::IdentityPolicy
            | PermissionSource::Existence
            | PermissionSource::AccessKey => {
                cluster.set_policy(&alice, Some(ALLOWS)).await;
            }
            PermissionSource::Grant => {
                let request = CreateGrantRequest {
                    key_id: key.clone(),
                    grantee_principal: Some(alice.caller.arn.clone()),
                    operations: vec![GrantOperation::Encrypt],
                    ..CreateGrantRequest::default()
                };
                grant = owner.call(request).await.expect("granted").grant_id;
            }
        }
        let caller = match right {
            PermissionSource::AccessKey => cluster.create_access_key(&alice).await,
            _ => Arc::clone(&alice.caller),
        };
        let leader = cluster.await_common_leader(&cluster.running(&region)).await;
        let follower =
            cluster.running(&region).into_iter().find(|name| *name != leader).expect("three nodes");
        cluster.await_current(&region).await;
        Self { cluster, region, follower, key, alice, caller, grant }
    }

    fn others(&self) -> Vec<NodeName> {
        self.cluster
            .running(&self.region)
            .into_iter()
            .filter(|name| *name != self.follower)
            .collect()
    }

    /// Removes the permission through the nodes that are not isolated.
    async fn revoke(&self, right: PermissionSource) {
        let leader = self.cluster.await_leader_among(&self.others()).await;
        let owner = self.cluster.client_on(&leader);
        match right {
            PermissionSource::KeyPolicy => put_key_policy(&owner, &self.key, ALLOWS_NOBODY).await,
            PermissionSource::IdentityPolicy => {
                self.cluster.set_policy_on(&leader, &self.alice, None).await;
            }
            PermissionSource::Existence => self.cluster.delete_on(&leader, &self.alice).await,
            PermissionSource::AccessKey => {
                let key = format!("UserName=alice&AccessKeyId={}", self.caller.access_key_id);
                owner.call_iam("DeleteAccessKey", &key).await;
            }
            PermissionSource::Grant => {
                let request = RevokeGrantRequest {
                    key_id: self.key.clone(),
                    grant_id: self.grant.clone(),
                    dry_run: None,
                };
                retry(|| owner.call(request.clone())).await.expect("revoked");
            }
        }
    }

    async fn use_on(&self, name: &NodeName) -> Result<(), ServiceError> {
        let client = self.cluster.client_on(name).with_caller(&self.caller);
        client.encrypt(&self.key, b"text").await.map(drop)
    }

    /// Sends a change of the key to the follower, which forwards it to the leader.
    async fn change(&self) -> Result<(), ServiceError> {
        let client = self.cluster.client_on(&self.follower).with_caller(&self.caller);
        client.call(DisableKeyRequest { key_id: self.key.clone() }).await.map(drop)
    }
}

async fn put_key_policy(owner: &Client, key: &str, policy: &str) {
    let request = PutKeyPolicyRequest {
        key_id: key.to_owned(),
        policy: policy.to_owned(),
        ..PutKeyPolicyRequest::default()
    };
    retry(|| owner.call(request.clone())).await.expect("the owner is allowed");
}

async fn check(right: PermissionSource) {
    let scene = Scene::set(right).await;
    scene.use_on(&scene.follower).await.expect("Alice is allowed");
    scene.cluster.switchboard().isolate(&scene.follower);
    scene.revoke(right).await;
    for name in scene.others() {
        let refused = scene.use_on(&name).await.expect_err("refused by the other nodes");
        assert_eq!(refused.code, refusal(right), "{right:?}: {refused}");
    }
    let refused = scene.use_on(&scene.follower).await.expect_err("refused by the isolated node");
    assert_eq!(refused.code, ErrorCode::DependencyTimeout, "{right:?}: {refused}");
    scene.cluster.switchboard().heal();
    let refused = retry(|| scene.change()).await.expect_err("refused by the leader");
    assert_eq!(refused.code, refusal(right), "{right:?}: {refused}");
    // From now on the follower may return retryable errors for a while, but must never serve the
    // request.
    let refused =
        retry(|| scene.use_on(&scene.follower)).await.expect_err("refused by the follower, too");
    assert_eq!(refused.code, refusal(right), "{right:?}: {refused}");
    scene.cluster.shutdown().await;
}

fn refusal(right: PermissionSource) -> ErrorCode {
    match right {
        PermissionSource::Existence | PermissionSource::AccessKey => ErrorCode::UnrecognizedClient,
        PermissionSource::KeyPolicy
        | PermissionSource::IdentityPolicy
        | PermissionSource::Grant => ErrorCode::AccessDenied,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_policy_that_was_replaced() {
    check(PermissionSource::KeyPolicy).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identity_policy_that_was_removed() {
    check(PermissionSource::IdentityPolicy).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grant_that_was_revoked() {
    check(PermissionSource::Grant).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_access_key_that_was_deleted() {
    check(PermissionSource::AccessKey).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_was_deleted() {
    check(PermissionSource::Existence).await;
}

const ALLOWS: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
    "Action":["kms:Encrypt","kms:DisableKey"],"Resource":"*"}]}"#;
const ALLOWS_ALICE: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000001:root"},
    "Action":"kms:*","Resource":"*"},
    {"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000001:user/alice"},
    "Action":["kms:Encrypt","kms:DisableKey"],"Resource":"*"}]}"#;
const ALLOWS_NOBODY: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000001:root"},
    "Action":"kms:*","Resource":"*"}]}"#;

//! An attacker with the TLS key of a node or of a Region, but without an access key, cannot act for
//! a caller: nodes and Regions verify the signature of the caller again.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_identity::{Caller, CallerSource, SignedRequest};
use meridian_model::shapes::{CreateAliasRequest, UpdatePrimaryRegionRequest};
use meridian_model::{KeyId, KeyState, NodeName, Partition, Request, ServiceError};
use meridian_state::RegionState;
use meridian_testkit::signing::signed_call;
use meridian_testkit::{Cluster, account, node, region};
use serde::Serialize;

/// The origin of a request, as nodes serialize it: request ID, source address, user agent, use of
/// TLS, private endpoint.
type Origin = (String, IpAddr, Option<String>, bool, Option<()>);

/// Numbers of the variants of the enums that nodes forward and that Regions send.
const CALL: u32 = 0;
const BECOME_PRIMARY: u32 = 1;

fn origin() -> Origin {
    ("stolen".to_owned(), IpAddr::V4(Ipv4Addr::LOCALHOST), None, false, None)
}

fn administrator() -> Arc<Caller> {
    let id = account(1);
    Arc::new(Caller {
        source: CallerSource::Configuration,
        ..Caller::root(Partition::Aws, id, &id.to_string())
    })
}

fn create_alias(key_id: KeyId, name: &str) -> Request {
    CreateAliasRequest { alias_name: format!("alias/{name}"), target_key_id: key_id.to_string() }
        .into()
}

/// Sends `payload` from `follower` to the leader. Returns the first byte of the response: 0 for
/// done, 1 for refused, 2 for a request that should be sent to another node.
async fn forward(cluster: &Cluster, follower: &NodeName, payload: &impl Serialize) -> u8 {
    let payload = postcard::to_stdvec(payload).expect("it can be encoded");
    cluster
        .group(follower)
        .forward(Bytes::from(payload), meridian_consensus::Effects::Any)
        .await
        .expect("the leader answers")[0]
}

#[tokio::test]
async fn a_node_cannot_impersonate_a_caller() {
    let mut cluster = Cluster::builder().regions(&["us-east-1"]).start().await;
    let here = region("us-east-1");
    let key = cluster.client(&here).create_key("a key").await.expect("created");
    let key_id: KeyId = key.key_id.parse().expect("a key ID");
    let leader = cluster.await_leader(&here).await;
    let follower =
        cluster.nodes(&here).into_iter().find(|name| *name != leader).expect("three nodes");
    let caller = administrator();
    let asked = create_alias(key_id, "stolen");

    let named = (CALL, Caller::clone(&caller), origin(), asked.operation().name(), asked.to_json());
    assert_eq!(forward(&cluster, &follower, &named).await, 2);

    let signed = signed_call(&caller, &here, &asked);
    let mut altered = postcard::to_stdvec(&*signed).expect("it can be encoded");
    let place = altered
        .windows(6)
        .position(|bytes| bytes == b"stolen")
        .expect("the body contains the name");
    altered[place] = b'S';
    let altered: SignedRequest = postcard::from_bytes(&altered).expect("it can be decoded");
    assert_eq!(forward(&cluster, &follower, &(&named, altered)).await, 1);
    let aliases = cluster.state(&leader).aliases_of(key_id).count();
    assert_eq!(aliases, 0, "the leader accepted a caller without a valid signature");

    assert_eq!(forward(&cluster, &follower, &(&named, &*signed)).await, 0);
    let wanted = |records: Vec<serde_json::Value>| {
        records.into_iter().any(|record| {
            record["eventName"] == "AcceptForwardedRequest"
                && record["requestParameters"]["eventName"] == "CreateAlias"
                && record["requestParameters"]["forwardedBy"] == follower.to_string()
        })
    };
    cluster.stop(&leader).await;
    assert!(
        wanted(cluster.audit_records(&leader)),
        "the leader has not recorded the forwarded request"
    );
}

#[tokio::test]
async fn a_region_cannot_impersonate_a_caller() {
    let cluster = Cluster::builder().regions(&["us-east-1", "eu-west-1"]).nodes(1).start().await;
    let here = region("us-east-1");
    let there = region("eu-west-1");
    let client = cluster.client(&here);
    let key_id = client.create_multi_region_key().await.expect("created");
    client.replicate(key_id, &there).await.expect("replicated");
    let is_enabled =
        |state: &RegionState| state.key(key_id).is_some_and(|key| key.state == KeyState::Enabled);
    cluster.await_state(&there, "the replica is enabled", is_enabled).await;
    let asked: Request = UpdatePrimaryRegionRequest {
        key_id: key_id.to_string(),
        primary_region: there.to_string(),
    }
    .into();
    let call = (administrator(), origin(), asked.operation().name(), asked.to_json());
    let question = postcard::to_stdvec(&(BECOME_PRIMARY, key_id, call)).expect("it can be encoded");
    let links = cluster.node(&node(&here, 1)).replicator().clone();
    let response = links
        .ask(&there, question.clone().into(), Duration::from_secs(5))
        .await
        .expect("an answer");
    let answer: Result<(), ServiceError> =
        postcard::from_bytes(&response).expect("it can be decoded");
    answer.expect_err("the other Region accepts a caller without a signature");

    let signed = signed_call(&administrator(), &here, &asked);
    let question = postcard::to_extend(&*signed, question).expect("it can be encoded");
    let response =
        links.ask(&there, question.into(), Duration::from_secs(5)).await.expect("an answer");
    let answer: Result<(), ServiceError> =
        postcard::from_bytes(&response).expect("it can be decoded");
    answer.expect("the caller has signed the request");
}

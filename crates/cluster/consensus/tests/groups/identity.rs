//! Access to the peer listener: only nodes with a certificate can connect, and only members of the
//! group may use the Raft service.

use std::io::{Read as _, Seek as _};
use std::sync::Arc;
use std::time::Duration;

use meridian_consensus::connect;
use meridian_model::{NodeId, NodeName};
use meridian_pki::tls::{CertifiedPem, ClusterCa, PeerTls};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::cluster::{Cluster, WAIT_MAX};

/// Calls `method` with an empty message, the certificate `own`, and none of the headers that
/// version 0.4.0 has added.
async fn call(
    method: &str,
    cluster: &Cluster,
    trusted: &str,
    own: &CertifiedPem,
    to: NodeId,
) -> Result<(), Status> {
    let tls = PeerTls::new(trusted, own).unwrap();
    let status = cluster.group(NodeId(1)).status();
    let address = status.members.iter().find(|member| member.node == to).unwrap().address.clone();
    let mut client = Grpc::new(connect(&tls, &Cluster::name(to), address).unwrap());
    let ready = tokio::time::timeout(WAIT_MAX, client.ready()).await.unwrap();
    ready.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::try_from(format!("/meridian.raft.v1.Raft/{method}")).unwrap();
    let mut request = Request::new(());
    request.set_timeout(Duration::from_secs(5));
    client.unary(request, path, ProstCodec::<(), ()>::default()).await.map(drop)
}

/// Returns whether the connection was closed before a service could respond.
fn is_cut_off(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Cancelled | Code::Unknown)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_nodes_of_the_group_are_answered() {
    let mut cluster = Cluster::start(3).await;
    cluster.leader().await;
    let authority = cluster.ca.pem().cert_pem.clone();
    let node =
        |region: &str, number| NodeName { region: region.parse().unwrap(), node: NodeId(number) };
    let issue = |ca: &ClusterCa, name| ca.issue_node(&name, &[], &[]).unwrap();
    let to = NodeId(2);

    let member = issue(&cluster.ca, node("us-east-1", 1));
    call("Describe", &cluster, &authority, &member, to).await.expect("a member gets a response");
    let other_region = issue(&cluster.ca, node("us-west-2", 1));
    let refused = call("Describe", &cluster, &authority, &other_region, to).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    let stranger = issue(&cluster.ca, node("us-east-1", 9));
    let refused = call("Describe", &cluster, &authority, &stranger, to).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    let other_authority = ClusterCa::generate().unwrap();
    let forged = issue(&other_authority, node("us-east-1", 1));
    let refused = call("Describe", &cluster, &authority, &forged, to).await.unwrap_err();
    assert!(is_cut_off(&refused), "{refused}");
    let refused =
        call("Describe", &cluster, &other_authority.pem().cert_pem, &member, to).await.unwrap_err();
    assert!(is_cut_off(&refused), "{refused}");
    cluster.stop_all().await;
}

// With one thread, the nodes log to this test's subscriber.
#[tokio::test]
async fn an_old_node_is_refused_with_advice_that_is_logged_once() {
    let log = Arc::new(tempfile::tempfile().unwrap());
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::clone(&log)).finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    let mut cluster = Cluster::start(3).await;
    let to = cluster.settled_leader().await;
    // Node 1 has to run, because `call` gets the addresses from it.
    let from = if to == NodeId(3) { NodeId(2) } else { NodeId(3) };
    cluster.kill(from).await;
    let authority = cluster.ca.pem().cert_pem.clone();
    let old = cluster.ca.issue_node(&Cluster::name(from), &[], &[]).unwrap();

    let advice = "Stop all nodes in us-east-1, upgrade them, and start them again";
    for method in ["Append", "PreVote", "Vote", "Ping", "ReadIndex", "TransferLeader", "Form"] {
        let refused = call(method, &cluster, &authority, &old, to).await.unwrap_err();
        assert!(refused.message().contains(advice), "{method}: {refused}");
    }
    cluster.kill_all().await;
    let mut logged = String::new();
    (&*log).rewind().unwrap();
    (&*log).read_to_string(&mut logged).unwrap();
    assert_eq!(logged.matches(advice).count(), 1, "{logged}");
}

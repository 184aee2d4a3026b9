//! Replacement of certificates and keys while links run: sessions are not interrupted, and the old
//! certificates are not needed afterwards.

use meridian_model::NodeName;
use meridian_pki::tls::{CertifiedPem, ClusterCa};
use meridian_pki::{Certificates, ReloadError};
use meridian_replication::wire::LinkFrame;
use meridian_replication::wire::link_frame::Body;
use prost::Message as _;

use crate::delivery::{replicate, until_connected};
use crate::impostor::Impostor;
use crate::regions::{Cluster, Node, Plan, region};
use crate::relay::Relay;

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";

/// Returns whether an error is the expected one.
type Expected = fn(&ReloadError) -> bool;

/// Issues certificates for `node` by `ca`. The node will trust `authority_pem`.
fn certificates(ca: &ClusterCa, authority_pem: &str, node: &NodeName) -> Certificates {
    Certificates {
        authority_pem: authority_pem.to_owned(),
        node: ca.issue_node(node, &[], &[]).expect("valid names"),
        region: Some(ca.issue_region(&node.region).expect("valid")),
    }
}

/// Ends the sessions of both links and waits for new ones.
async fn new_sessions(cluster: &Cluster) {
    let ends = [(cluster.region(EAST), WEST), (cluster.region(WEST), EAST)];
    cluster.gate.cut_both_ways(EAST, WEST);
    for (from, to) in ends {
        until_connected(from, to, false).await;
    }
    cluster.gate.heal();
    for (from, to) in ends {
        until_connected(from, to, true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_authority_and_all_that_it_certifies_are_replaced_without_a_gap() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let nodes = || [EAST, WEST].map(|name| &cluster.region(name).nodes[0]);
    let new = ClusterCa::generate().expect("random");
    let old_pem = cluster.ca.pem().cert_pem.clone();
    let both = format!("{old_pem}{}", new.pem().cert_pem);
    replicate(&cluster, 2).await;
    let before = cluster.region(EAST).sessions(WEST);
    // First, all nodes trust both authorities. Then they get certificates of the new one. Then they
    // trust only the new one.
    for (ca, trusted) in [(&cluster.ca, &both), (&new, &both), (&new, &new.pem().cert_pem)] {
        for Node { name, replicator, .. } in nodes() {
            replicator.reload(&certificates(ca, trusted, name)).await.expect("certified");
            replicate(&cluster, 1).await; // over the existing sessions
        }
    }
    assert_eq!(cluster.region(EAST).sessions(WEST), before, "no session has ended");
    new_sessions(&cluster).await;
    replicate(&cluster, 2).await;
    // A certificate of the old authority is no longer accepted.
    let west = &cluster.region(WEST).nodes[0];
    let impostor = Impostor::new(&cluster.ca, EAST, WEST, (&west.name, west.address));
    assert!(impostor.open(LinkFrame::new(impostor.hello())).await.is_err());
    cluster.shutdown().await;
}

/// While only some nodes of a Region use the new identity, both identities are accepted.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_identity_of_a_region_is_used_by_new_sessions_beside_the_old_one() {
    let mut plan = Plan::of(&[(EAST, 2), (WEST, 1)]);
    let (relay, address, server) = Relay::start(&plan.ca, &region(EAST), &region(WEST)).await;
    plan.detours.push((region(EAST), region(WEST), address));
    let cluster = plan.start().await;
    let east = cluster.region(EAST);
    let west = cluster.region(WEST);
    relay.set_target(&west.nodes[0].name, west.nodes[0].address);
    replicate(&cluster, 1).await;
    let renewed = certificates(&cluster.ca, &cluster.ca.pem().cert_pem, &east.nodes[0].name);
    east.nodes[0].replicator.reload(&renewed).await.expect("certified");
    new_sessions(&cluster).await;
    replicate(&cluster, 1).await;
    east.set_leader(2, 2); // it has the old identity
    replicate(&cluster, 1).await;
    east.set_leader(1, 3);
    replicate(&cluster, 1).await;
    let shown: Vec<_> = relay
        .seen()
        .iter()
        .filter_map(|bytes| match LinkFrame::decode(&bytes[..]).ok()?.body? {
            Body::Hello(hello) => Some(
                renewed
                    .region
                    .as_ref()
                    .is_some_and(|pair| hello.region_certificate == pair.cert_pem.as_bytes()),
            ),
            _ => None,
        })
        .collect();
    let mut changes = shown.clone();
    changes.dedup();
    assert_eq!(changes, [false, true, false, true], "{shown:?}");
    cluster.shutdown().await;
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_that_cannot_be_used_change_nothing() {
    let cluster = Plan::of(&[(EAST, 1), (WEST, 1)]).start().await;
    let east = &cluster.region(EAST).nodes[0];
    let pem = &cluster.ca.pem().cert_pem;
    let right = certificates(&cluster.ca, pem, &east.name);
    let another = certificates(&cluster.ca, pem, &cluster.region(WEST).nodes[0].name);
    let stranger = certificates(&ClusterCa::generate().expect("random"), pem, &east.name);
    let mixed = |own: &CertifiedPem, key: &CertifiedPem| CertifiedPem {
        cert_pem: own.cert_pem.clone(),
        key_pem: key.key_pem.clone(),
    };
    let own = right.region.clone().expect("made");
    let others = another.region.clone().expect("made");
    let cases: [(Certificates, Expected); 7] = [
        (Certificates { node: another.node, ..right.clone() }, |error| {
            matches!(error, ReloadError::Node(_))
        }),
        (Certificates { node: stranger.node, ..right.clone() }, |error| {
            matches!(error, ReloadError::Node(_))
        }),
        (Certificates { region: another.region.clone(), ..right.clone() }, |error| {
            matches!(error, ReloadError::Region(_))
        }),
        (Certificates { region: stranger.region, ..right.clone() }, |error| {
            matches!(error, ReloadError::Region(_))
        }),
        (Certificates { region: Some(mixed(&own, &others)), ..right.clone() }, |error| {
            matches!(error, ReloadError::KeyMismatch)
        }),
        (Certificates { authority_pem: "nothing".to_owned(), ..right.clone() }, |error| {
            matches!(error, ReloadError::Region(_))
        }),
        (
            Certificates {
                region: Some(CertifiedPem { key_pem: String::new(), ..own.clone() }),
                ..right.clone()
            },
            |error| matches!(error, ReloadError::RegionKey(_)),
        ),
    ];
    for (number, (certificates, expected)) in cases.into_iter().enumerate() {
        let error = east.replicator.reload(&certificates).await.expect_err("refused");
        assert!(expected(&error), "case {number}: {error:?}");
        new_sessions(&cluster).await;
    }
    replicate(&cluster, 1).await;
    cluster.shutdown().await;
}

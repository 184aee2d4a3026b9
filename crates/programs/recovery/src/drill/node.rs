//! A temporary node on restored data.
//!
//! Always true: the node has a CA of its own, no links, no key stores and no listener for clients,
//! and its root key is only in memory.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_consensus::{PeerListener, Timing};
use meridian_crypto::RootKey;
use meridian_identity::{CallContext, Caller, CallerSource};
use meridian_model::{
    AccountId, ErrorCode, NodeId, NodeName, Operation, Partition, Region, Request, ServiceError,
};
use meridian_node::config::AuditSection;
use meridian_node::node::{Node, NodeSetup, register_links, stop_key_workers};
use meridian_pki::tls::{ClusterCa, PeerTls};
use meridian_replication::LinkTiming;
use meridian_service::{Configuration, KeyWorkers, KeyWorkersConfig, ServiceConfig};
use meridian_system::SystemClock;
use meridian_system::fault_gate::NoFaults;
use meridian_system::metrics::Metrics;
use serde_json::{Value, json};

use crate::Cause;

/// The deployment of the temporary node.
pub(super) const CLUSTER_ID: &str = "drill";
const START_TIME_MAX: Duration = Duration::from_mins(5);

/// A message that was encrypted with the material in the backup. Bytes are base64.
#[derive(Debug)]
pub(super) struct Sample {
    /// The owner of the key.
    pub(super) account: AccountId,
    /// The message.
    pub(super) plaintext: String,
    /// Its ciphertext.
    pub(super) ciphertext: String,
}

/// The result of a drill.
#[derive(Debug)]
pub(super) struct Decrypted {
    /// The time at which the node served requests.
    pub(super) ready_at: Instant,
    /// The number of decrypted samples. The policies of the others exclude the account's root user.
    pub(super) samples: usize,
}

/// Starts node 1 on the data in `folder`, decrypts the samples, and stops it.
pub(super) async fn run(
    folder: &Path,
    region: Region,
    partition: Partition,
    root_key: RootKey,
    samples: &[Sample],
) -> Result<Decrypted, Cause> {
    let setup = setup(folder, region, partition, root_key).await?;
    let key_workers = Arc::clone(&setup.key_workers);
    let node = Node::start(setup).await?;
    let decrypted = decrypt_all(&node, partition, samples).await;
    node.halt().await;
    stop_key_workers(key_workers).await;
    decrypted
}

async fn decrypt_all(
    node: &Node,
    partition: Partition,
    samples: &[Sample],
) -> Result<Decrypted, Cause> {
    let deadline = tokio::time::Instant::now() + START_TIME_MAX;
    node.group().read_barrier(deadline).await?;
    let mut decrypted = Decrypted { ready_at: Instant::now(), samples: 0 };
    for sample in samples {
        match decrypt(node, partition, sample).await {
            Err(error) if error.code == ErrorCode::AccessDenied => {}
            response => {
                let response: Value = serde_json::from_slice(&response?)?;
                if response["Plaintext"] != sample.plaintext {
                    return Err("Decrypt returned the wrong plaintext".into());
                }
                decrypted.samples += 1;
            }
        }
    }
    Ok(decrypted)
}

async fn decrypt(
    node: &Node,
    partition: Partition,
    sample: &Sample,
) -> Result<Vec<u8>, ServiceError> {
    let context = CallContext {
        request_id: "drill".to_owned(),
        caller: Arc::new(Caller {
            source: CallerSource::Configuration,
            ..Caller::root(partition, sample.account, "drill")
        }),
        source_ip: Ipv4Addr::LOCALHOST.into(),
        user_agent: None,
        referer: None,
        host_header: None,
        is_secure: true,
        tls: None,
        endpoint: None,
        signed: None,
        late_grants: Vec::new(),
    };
    let body = json!({"CiphertextBlob": sample.ciphertext}).to_string();
    node.services().kms.call(context, Request::decode(Operation::Decrypt, body.as_bytes())?).await
}

async fn setup(
    folder: &Path,
    region: Region,
    partition: Partition,
    root_key: RootKey,
) -> Result<NodeSetup, Cause> {
    let authority = ClusterCa::generate()?;
    let authority_pem = authority.pem().cert_pem.clone();
    let name = NodeName { region, node: NodeId(1) };
    let tls = PeerTls::new(&authority_pem, &authority.issue_node(&name, &[], &[])?)?;
    let listener = PeerListener::bind((Ipv4Addr::LOCALHOST, 0).into(), tls.clone()).await?;
    let metrics = Metrics::new();
    let workers = KeyWorkersConfig { rsa_keys_ahead: 0, ..KeyWorkersConfig::default() };
    Ok(NodeSetup {
        partition,
        data_dir: folder.to_owned(),
        audit: AuditSection::default(),
        members: [(name.node, listener.local_addr()?.to_string())].into(),
        witnesses: BTreeMap::new(),
        tls,
        authority_pem,
        cluster_id: CLUSTER_ID.to_owned(),
        region_identity: None,
        root_key: Some(root_key),
        timing: Timing::default(),
        link_timing: LinkTiming::default(),
        service: ServiceConfig::default(),
        configuration: Configuration::in_one_process(name.region, BTreeMap::new()),
        key_workers: Arc::new(KeyWorkers::start(workers)?),
        clock: Arc::new(SystemClock),
        gate: Arc::new(NoFaults),
        link_metrics: register_links(&metrics),
        metrics,
        listener,
    })
}

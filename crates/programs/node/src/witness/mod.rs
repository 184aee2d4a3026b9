//! A node of a witness: a Raft group that stores only plans for automatic failover, and decisions.
//!
//! Always true: it has no root key and accepts no link, so no key and no identity can reach it.

mod files;
mod monitoring;
mod process;

use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
pub use files::file_mistakes;
pub(crate) use files::has_credentials;
use meridian_audit::Trail;
use meridian_consensus::{Group, GroupConfig, NodeFacts, PeerListener, PeerServer, Timing};
use meridian_failover::{DedicatedWitness, Witness};
use meridian_model::{Clock, NodeId, Partition, Region};
use meridian_pki::tls::PeerTls;
use meridian_pki::{Authority, Notary, RegionIdentity};
use meridian_replication::{AskHandler, CannotAnswer, WitnessServer};
use meridian_service::{record_plan_event, run_trail_reports};
use meridian_state::records::messages::Message;
use meridian_state::records::plans::PlanMessage;
use meridian_state::{Command, Op};
use meridian_storage::StorageHandle;
use meridian_system::SystemClock;
use meridian_system::fault_gate::NoFaults;
use meridian_system::pace::paced;
use parking_lot::RwLock;
pub use process::run;
use tokio_util::task::AbortOnDropHandle;

use crate::config::AuditSection;
use crate::node::open_storage;
use crate::version::version;

const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Settings and resources for starting a node of a witness.
pub struct WitnessSetup {
    /// Folder of the node's data.
    pub data_dir: PathBuf,
    /// Settings of the audit trail.
    pub audit: AuditSection,
    /// Peer addresses of the nodes of the witness, this one included.
    pub members: BTreeMap<NodeId, String>,
    /// Certificate of the node, which contains its name.
    pub tls: PeerTls,
    /// Signs its decisions.
    pub notary: Notary,
    /// Timing of Raft.
    pub timing: Timing,
    /// Peer listener, bound already.
    pub listener: PeerListener,
}

/// A running node of a witness.
pub struct WitnessNode {
    group: Group,
    server: PeerServer,
    work: AbortOnDropHandle<()>,
    trail: Arc<Trail>,
    storage: StorageHandle,
    handler: Arc<CurrentHandler>,
}

/// Answers the Regions with the certificates that were loaded last.
struct CurrentHandler(RwLock<Arc<DedicatedWitness>>);

impl CurrentHandler {
    fn set_credentials(&self, authority: Authority, identity: RegionIdentity) {
        let mut current = self.0.write();
        let cluster_id = current.notary.cluster_id.clone();
        let notary = Notary { cluster_id, authority, identity: Some(identity) };
        *current = Arc::new(DedicatedWitness { witness: Arc::clone(&current.witness), notary });
    }
}

impl AskHandler for CurrentHandler {
    fn answer<'a>(
        &'a self,
        from: &'a Region,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>> {
        let current = Arc::clone(&self.0.read());
        Box::pin(async move { current.answer(from, question).await })
    }
}

impl WitnessNode {
    /// Starts the node.
    ///
    /// # Errors
    /// Names the part that could not be started, and the reason.
    #[must_use]
    pub fn start(setup: WitnessSetup) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let name = setup.tls.name().clone();
            let cluster_id = &setup.notary.cluster_id;
            let storage = open_storage(&setup.data_dir, cluster_id, &name, Partition::Aws).await?;
            let trail = Trail::open(setup.audit.trail(&name, &setup.data_dir));
            let trail = Arc::new(trail.context("opening the audit trail")?);
            let config = GroupConfig {
                members: setup.members,
                timing: setup.timing,
                transport: Arc::new(setup.tls),
                clock: Arc::new(SystemClock),
                facts: NodeFacts { version: version().to_owned(), ..NodeFacts::default() },
                faults: Arc::new(NoFaults),
            };
            let handle = storage.handle.clone();
            let group = Group::start(config, storage).await.context("starting the Raft group")?;
            let witness = Arc::new(Witness::new(group.clone()));
            let cluster_id = setup.notary.cluster_id.clone();
            let first = DedicatedWitness { witness: Arc::clone(&witness), notary: setup.notary };
            let handler = Arc::new(CurrentHandler(RwLock::new(Arc::new(first))));
            let service =
                WitnessServer { cluster_id, group: group.clone(), handler: handler.clone() };
            let routes =
                tonic::service::Routes::new(group.service()).add_service(service.into_service());
            let work = tokio::spawn(run_tasks(witness, group.clone(), Arc::clone(&trail)));
            Ok(Self {
                group,
                server: setup.listener.serve(routes),
                work: AbortOnDropHandle::new(work),
                trail,
                storage: handle,
                handler,
            })
        })
    }

    /// Transfers leadership, and stops cleanly.
    #[must_use]
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            drop(self.work);
            self.group.shutdown().await;
            self.server.shutdown().await;
            if let Err(error) = self.trail.close().await {
                tracing::warn!(%error, "the audit trail could not be closed cleanly");
            }
        })
    }
}

async fn run_tasks(witness: Arc<Witness>, group: Group, trail: Arc<Trail>) {
    tokio::join!(
        witness.run(),
        publish_decisions(&group, &trail),
        run_trail_reports(&group, &trail)
    );
}

/// Writes each decision to the audit trail of the leader, and then removes its event.
async fn publish_decisions(group: &Group, trail: &Trail) {
    let mut applied = group.applied();
    while applied.changed().await.is_ok() {
        while group.leadership().borrow().is_leader
            && let Err(error) = publish_next(group, trail).await
        {
            tracing::warn!(error = format!("{error:#}"), "a decision hasn't been recorded yet");
            tokio::time::sleep(paced(RETRY_PAUSE)).await;
        }
    }
}

async fn publish_next(group: &Group, trail: &Trail) -> Result<()> {
    let state = group.state();
    let Some(row) = state.outbox_for(state.region()).next() else { return Ok(()) };
    if let Message::Plan(message) = &row.message
        && let PlanMessage::Event(event) = &**message
    {
        record_plan_event(trail, &row.to, row.committed_at, event).await?;
    }
    let op = Op::AcknowledgeOutbox { to: row.to.clone(), through: row.sequence };
    group.propose(&Command { at: group.clock().now(), op }).await?;
    Ok(())
}

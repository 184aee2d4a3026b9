//! The last uses of access keys and roles.
//!
//! | module | content |
//! |---|---|
//! | [`pending`] | the uses in this node's memory, and when they are sent to the leader |
//! | [`journal`] | the first uses among them, in a file |
//! | [`regions`] | the exchange of uses between the leaders of the Regions |
//! | [`last_use`] | what IAM reports, given the uses that may be missing |
//!
//! Each Region stores the uses of all Regions, so no request waits for another Region, and the uses
//! in a lost Region stay known.

mod journal;
pub(crate) mod last_use;
mod pending;
mod regions;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meridian_identity::{Caller, CallerKind};
use meridian_model::ServiceError;
use meridian_state::Op;
use meridian_state::records::credential_usage::{
    CREDENTIAL_USAGE_FORMAT, Credential, CredentialUse, UsageChange,
};
use meridian_state::records::identities::RoleRecord;
use meridian_system::pace::paced;

use crate::audit_context::AuditContext;
use crate::changes::commit::{Committed, Rejected};
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::credential_usage::pending::PendingUses;
use crate::node::NodeContext;

/// The most uses in one command or message. Each takes about 50 bytes.
const BATCH_MAX: usize = 1_000;
/// The shortest and the longest time between two looks at the uses in memory. Until a use is sent,
/// it is lost with the node's disk.
const FLUSH_PAUSE: Duration = Duration::from_millis(20);
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// The pause if the leader can't store uses now.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Tracks the uses of access keys and roles on one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct CredentialUsage {
    node: NodeContext,
    pending: Arc<PendingUses>,
}

impl CredentialUsage {
    pub(crate) fn new(node: NodeContext, folder: &Path) -> Self {
        let pending = PendingUses::new(node.group().name().region.clone(), folder);
        Self { node, pending: Arc::new(pending) }
    }

    /// Notes that `caller` has proved its identity to `service`, whatever becomes of the request.
    pub(crate) fn note(&self, caller: &Caller, service: &'static str) {
        if caller.is_configured() {
            return;
        }
        match &caller.kind {
            CallerKind::AssumedRole { .. } => {
                let id = caller.entity_id().unwrap_or_default();
                let role = || id.parse().ok().map(Credential::Role);
                self.pending.note(id, role, service, self.node.now());
            }
            // As on AWS, a user's temporary credentials don't count for the key that got them.
            CallerKind::Root | CallerKind::IamUser { .. }
                if caller.session.is_none() && caller.service_call.is_none() =>
            {
                let id = &caller.access_key_id;
                let key = || id.parse().ok().map(Credential::AccessKey);
                self.pending.note(id, key, service, self.node.now());
            }
            CallerKind::Root
            | CallerKind::IamUser { .. }
            | CallerKind::FederatedUser { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_) => {}
        }
    }

    /// Notes that someone has assumed a role.
    pub(crate) fn note_assumption(&self, role: &RoleRecord) {
        let credential = || Some(Credential::Role(role.id.clone()));
        self.pending.note(role.id.as_str(), credential, "sts", self.node.now());
    }

    /// Starts the tracking once every node can read its rows. Only the leader can do this.
    pub(crate) async fn ensure_started(&self) -> Result<(), Rejected> {
        let state = self.node.state();
        if state.format() >= CREDENTIAL_USAGE_FORMAT && state.use_tracking().is_none() {
            self.commit(UsageChange::Start).await?;
        }
        Ok(())
    }

    /// Sends the noted uses to the leader, until the future is dropped.
    pub(crate) async fn run_flush(&self) {
        loop {
            // Until then, the leader may be a version that doesn't know the message.
            if self.node.state().use_tracking().is_some() {
                let _ = tokio::time::timeout(FLUSH_INTERVAL, self.pending.urgent.notified()).await;
                let due = self.pending.take_due(&self.node.state(), self.node.now());
                if self.send(&due).await {
                    tokio::time::sleep(FLUSH_PAUSE).await;
                    continue;
                }
                self.pending.urgent.notify_one();
            }
            tokio::time::sleep(paced(RETRY_PAUSE)).await;
        }
    }

    /// Sends all uses that aren't stored yet, before an orderly shutdown.
    pub(crate) async fn flush_all(&self) {
        let state = self.node.state();
        if state.use_tracking().is_some() {
            self.send(&self.pending.unstored(&state)).await;
        }
    }

    /// Sends uses to the leader, and returns whether it has stored them all.
    async fn send(&self, uses: &[CredentialUse]) -> bool {
        for batch in uses.chunks(BATCH_MAX) {
            let reply = if self.node.is_leader() {
                Ok(self.record(batch.to_vec()).await)
            } else {
                self.node.forward_credential_uses(batch).await
            };
            if !matches!(reply, Ok(LeaderReply::Done(_))) {
                return false;
            }
            self.pending.journal.confirm(batch);
        }
        true
    }

    /// Stores the uses of a node. Only the leader can do this.
    pub(crate) async fn record(&self, uses: Vec<CredentialUse>) -> LeaderReply {
        let committed = if is_valid_batch(&uses) {
            self.commit(UsageChange::Record(uses)).await
        } else {
            Err(ServiceError::internal().into())
        };
        let audit_context = AuditContext::default();
        match committed {
            Ok(Committed { log_index, .. }) => {
                LeaderReply::Done(CommittedChange::new(Vec::new(), audit_context, log_index))
            }
            Err(Rejected::NotLeader) => LeaderReply::NotLeader,
            Err(Rejected::Refused(error)) => LeaderReply::Refused(error, audit_context),
        }
    }

    async fn commit(&self, change: UsageChange) -> Result<Committed, Rejected> {
        self.node.commit(Op::CredentialUsage(change)).await
    }
}

/// Returns whether uses from another node may be stored. Service names end up in CSV reports.
fn is_valid_batch(uses: &[CredentialUse]) -> bool {
    let is_service = |name: &str| {
        (1..=32).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    uses.len() <= BATCH_MAX && uses.iter().all(|used| is_service(&used.service))
}

//! The last uses of access keys and roles.
//!
//! | module | content |
//! |---|---|
//! | [`pending`] | the uses in this node's memory, and when they are sent to the leader |
//! | [`regions`] | the exchange of uses between the leaders of the Regions |
//! | [`last_use`] | what IAM reports, given the uses that may be missing |
//!
//! Each Region stores the uses of all Regions, so no request waits for another Region, and the uses
//! in a lost Region stay known.
//!
//! Always true: a credential that looks idle gets nothing done until the leader has stored its use,
//! unless most disks are full or `on_stale` is `serve`. So a node that fails can make the last use
//! look older by [`IDLE_TIME`] at most.

pub(crate) mod last_use;
mod pending;
mod regions;

use std::sync::Arc;
use std::time::Duration;

use meridian_identity::{Caller, CallerKind};
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::Op;
use meridian_state::records::credential_usage::{
    CREDENTIAL_USAGE_FORMAT, Credential, CredentialUse, UsageChange,
};
use meridian_state::records::identities::RoleRecord;
use tokio::time::{MissedTickBehavior, timeout, timeout_at};

use crate::audit_context::AuditContext;
use crate::changes::commit::{Committed, Rejected};
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::credential_usage::pending::PendingUses;
use crate::node::{NodeContext, OnStale, read_deadline};

/// The most uses in one command or message. Each takes about 50 bytes.
const BATCH_MAX: usize = 1_000;
/// A credential looks idle if its last stored use is older than this.
const IDLE_TIME: Duration = Duration::from_hours(1);
/// The interval at which a node sends the uses that aren't urgent.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after an attempt without a response, unless a new leader ends it.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const NOT_STORED: &str = "This node has lost contact with its Region, or the Region's disks are \
                          too slow. Try the request again.";

/// Tracks the uses of access keys and roles on one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct CredentialUsage {
    node: NodeContext,
    pending: Arc<PendingUses>,
}

impl CredentialUsage {
    pub(crate) fn new(node: NodeContext) -> Self {
        let pending = PendingUses::new(node.group().name().region.clone());
        Self { node, pending: Arc::new(pending) }
    }

    /// Notes that `caller` has proved its identity to `service`, whatever becomes of the request.
    pub(crate) fn note(&self, caller: &Caller, service: &'static str) {
        if let Some(tracked) = Tracked::of(caller) {
            self.pending.note(tracked.id(), || tracked.credential(), service, self.node.now());
        }
    }

    /// Waits until the leader has stored the use that [`Self::note`] has noted, if the caller's
    /// credential looks idle without it.
    ///
    /// # Errors
    /// If that takes too long. The error has `code`.
    pub(crate) async fn await_first_use(
        &self,
        caller: &Caller,
        code: ErrorCode,
    ) -> Result<(), ServiceError> {
        match Tracked::of(caller) {
            Some(tracked) => self.await_stored(tracked.id(), code).await,
            None => Ok(()),
        }
    }

    /// Notes that someone has assumed a role, and waits like [`Self::await_first_use`].
    pub(crate) async fn store_assumption(&self, role: &RoleRecord) -> Result<(), ServiceError> {
        let credential = || Some(Credential::Role(role.id.clone()));
        self.pending.note(role.id.as_str(), credential, "sts", self.node.now());
        self.await_stored(role.id.as_str(), ErrorCode::ServiceUnavailable).await
    }

    async fn await_stored(&self, id: &str, code: ErrorCode) -> Result<(), ServiceError> {
        let Some(used) = self.pending.urgent_use(id) else { return Ok(()) };
        // With `serve`, the operator has chosen that no request waits for a leader.
        if self.node.config().on_stale == OnStale::Serve || !self.looks_idle_without(&used) {
            return Ok(());
        }
        self.node.refuse_if_diverged(code)?;
        // Boxed, because this rare wait would otherwise enlarge the future of every request.
        let response = Box::pin(timeout_at(read_deadline(), self.pending.await_response(id)));
        response.await.map_err(|_| ServiceError::new(code, NOT_STORED))
    }

    fn looks_idle_without(&self, used: &CredentialUse) -> bool {
        let state = self.node.state();
        let known = state.credential_use(&used.credential);
        // Without tracking, IAM reports every last use as unknown.
        state.use_tracking().is_some()
            && known.is_none_or(|known| used.at.since(known.at) > IDLE_TIME)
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
        let mut flushes = tokio::time::interval(FLUSH_INTERVAL);
        flushes.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.pending.has_urgent.notified() => self.send_urgent().await,
                _ = flushes.tick() => {
                    // Without a response, they are due again next time.
                    self.send(&self.pending.take_due(&self.node.state(), self.node.now())).await;
                }
            }
        }
    }

    /// Sends the urgent uses until a leader has responded.
    async fn send_urgent(&self) {
        let mut leadership = self.node.group().leadership();
        loop {
            leadership.mark_unchanged();
            if self.send(&self.pending.urgent_uses()).await {
                return;
            }
            if let Ok(Err(_stopped)) = timeout(RETRY_PAUSE, leadership.changed()).await {
                return;
            }
        }
    }

    /// Sends all uses that aren't stored yet, before an orderly shutdown.
    pub(crate) async fn flush_all(&self) {
        self.send(&self.pending.unstored(&self.node.state())).await;
    }

    /// Sends uses to the leader, and returns whether it has responded to them all.
    async fn send(&self, uses: &[CredentialUse]) -> bool {
        // Until then, the leader may be a version that doesn't know the message.
        if self.node.state().use_tracking().is_none() {
            return false;
        }
        for batch in uses.chunks(BATCH_MAX) {
            let reply = if self.node.is_leader() {
                Ok(self.record(batch.to_vec()).await)
            } else {
                self.node.forward_credential_uses(batch).await
            };
            match reply {
                Ok(LeaderReply::Done(_)) => self.pending.settle(batch),
                // Keys stay usable while the disks are full.
                Ok(LeaderReply::Refused(error, _)) if error == ServiceError::disks_full() => {
                    self.pending.settle(batch);
                }
                Ok(_) | Err(_) => return false,
            }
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

/// The ID of a credential whose uses are tracked.
#[derive(Clone, Copy, Debug)]
enum Tracked<'a> {
    AccessKey(&'a str),
    Role(&'a str),
}

impl<'a> Tracked<'a> {
    fn of(caller: &'a Caller) -> Option<Self> {
        if caller.is_configured() {
            return None;
        }
        match &caller.kind {
            CallerKind::AssumedRole { .. } => caller.entity_id().map(Self::Role),
            // As on AWS, a user's temporary credentials don't count for the key that got them.
            CallerKind::Root | CallerKind::IamUser { .. } => {
                let is_direct = caller.session.is_none() && caller.service_call.is_none();
                is_direct.then_some(Self::AccessKey(&caller.access_key_id))
            }
            CallerKind::FederatedUser { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_) => None,
        }
    }

    const fn id(self) -> &'a str {
        let (Self::AccessKey(id) | Self::Role(id)) = self;
        id
    }

    fn credential(self) -> Option<Credential> {
        match self {
            Self::AccessKey(id) => id.parse().ok().map(Credential::AccessKey),
            Self::Role(id) => id.parse().ok().map(Credential::Role),
        }
    }
}

/// Returns whether uses from another node may be stored. Service names end up in CSV reports.
fn is_valid_batch(uses: &[CredentialUse]) -> bool {
    let is_service = |name: &str| {
        (1..=32).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    uses.len() <= BATCH_MAX && uses.iter().all(|used| is_service(&used.service))
}

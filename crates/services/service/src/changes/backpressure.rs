//! Throttles a caller whose changes fill the outboxes faster than they drain.

use std::time::Duration;

use meridian_identity::Caller;
use meridian_model::{AccountId, ErrorCode, ServiceError};
use meridian_replication::Replicator;
use meridian_state::records::identities::AccessKeyStatus::{Active, Inactive};
use meridian_state::records::signed_promotions::Role;
use meridian_state::{CommandResult, IdentityChange, Op, RegionState};
use meridian_system::workload::Lane;

use crate::changes::commit::{Committed, Rejected};
use crate::changes::room::require_room_for;
use crate::node::NodeContext;

/// Much more than its memory, because each key event also delays those of other accounts.
const KEY_EVENT_BYTES: usize = 32 << 10;
/// The least that the messages about one change take, even if it has stored nothing.
const MESSAGE_BYTES: usize = 1 << 10;
/// What each version of a key's material adds to a message.
const VERSION_BYTES: usize = 400;
/// How long messages wait for a disconnected Region before a full share discards them.
const OUTAGE_MIN: Duration = Duration::from_mins(1);

impl NodeContext {
    /// Commits a client's command, unless the resource's `owner` has no room for it, or too many of
    /// the caller's earlier changes wait in outboxes.
    pub(crate) async fn commit_for(
        &self,
        caller: &Caller,
        owner: AccountId,
        op: Op,
    ) -> Result<Committed, Rejected> {
        require_room_for(&self.state(), owner, &op)?;
        let role = self.state().shared_role(&op);
        let Some(role) = role.filter(|_| !can_stop_a_caller(&self.state(), &op)) else {
            return self.commit_shared(op).await;
        };
        let claim = self.claim(caller, Lane::Outboxes);
        self.backlog().release(&self.state());
        if claim.require_room().is_err() {
            // The caller's own change hasn't been proposed, so its outcome is known even if that of
            // the trim isn't. The next throttled call trims again.
            let _trimmed = Box::pin(self.trim_stalled_outboxes()).await;
            let message = "Too many of your changes are still waiting to be replicated. Try again \
                           in a minute.";
            return Err(ServiceError::new(ErrorCode::Throttling, message).into());
        }
        let committed = self.commit_shared(op).await?;
        let state = self.state();
        if let bytes @ 1.. = replicated_bytes(&state, role, &committed.result) {
            self.backlog().replicated.push_back((state.clock(), claim.hold(bytes)));
        }
        if role != Role::IdentityHome {
            self.backlog().key_events.push_back((state.clock(), claim.hold(KEY_EVENT_BYTES)));
        }
        Ok(committed)
    }

    /// Otherwise, the caller would stay throttled for as long as another Region is down.
    async fn trim_stalled_outboxes(&self) -> Result<(), Rejected> {
        let links: Vec<_> = self.replicator().into_iter().flat_map(Replicator::status).collect();
        for link in links.into_iter().filter(|link| !link.outgoing.connected) {
            let oldest = self.state().outbox_for(&link.peer).next().cloned();
            if let Some(row) = oldest.filter(|row| self.now().since(row.committed_at) >= OUTAGE_MIN)
            {
                tracing::warn!(to = %link.peer, "too many changes are waiting to be replicated, so \
                                                 the outbox is being trimmed");
                self.commit(Op::TrimOutbox { to: link.peer, through: row.sequence }).await?;
            }
        }
        Ok(())
    }
}

/// Estimates the memory that a change takes while its messages wait for other Regions.
fn replicated_bytes(state: &RegionState, role: Role, result: &CommandResult) -> usize {
    match (role, result) {
        (Role::IdentityHome, CommandResult::Identity(row)) => {
            state.bytes_stored_with(row).max(MESSAGE_BYTES)
        }
        (Role::IdentityHome, _) => MESSAGE_BYTES,
        (Role::Primary(key_id), _) => {
            // A key set travels whole, so each receiver's message lists all versions.
            let is_shared = state.key(key_id).is_some_and(|key| key.multi_region.is_some());
            let receivers = if is_shared { state.other_regions().count() } else { 0 };
            receivers * (MESSAGE_BYTES + VERSION_BYTES * state.versions_of(key_id).count())
        }
    }
}

/// An administrator must be able to stop the users who have filled the account's share.
/// Neither change can be repeated without one that is throttled.
fn can_stop_a_caller(state: &RegionState, op: &Op) -> bool {
    let Op::Identity(change) = op else { return false };
    if let IdentityChange::UpdateAccessKey { id, status: Inactive, .. } = &**change {
        return state.identities().access_key(id.as_str()).is_some_and(|key| key.status == Active);
    }
    matches!(**change, IdentityChange::DeleteAccessKey { .. })
}

//! Shared changes under a plan for automatic failover: they are acknowledged only if no takeover
//! can lose them. Without a plan that covers their role, nothing waits.

use meridian_model::{KeyId, Request, ServiceError};
use meridian_state::records::plans::Move;
use meridian_state::records::signed_promotions::Role;
use meridian_state::{IdentityChange, Op};

use crate::changes::commit::{Committed, Rejected};
use crate::node::Service;

impl Service {
    /// Commits the command of a client or an operator, and waits for the standby if it is shared.
    pub(crate) async fn commit_shared(&self, op: Op) -> Result<Committed, Rejected> {
        let state = self.state();
        let Some(role) = state.shared_role(&op) else { return self.commit(op).await };
        if matches!(&op, Op::Identity(it) if matches!(**it, IdentityChange::DeleteAccessKey { .. }))
        {
            let committed = self.commit(op).await?;
            // A revocation must work in every state, and no takeover undoes it.
            let _is_confirmed = Box::pin(self.failover()?.confirm(state.ticket(role))).await;
            return Ok(committed);
        }
        Box::pin(self.confirmed(role, self.commit(op))).await
    }

    /// Makes a change of `role`, and returns its result after the confirmation.
    ///
    /// A refusal waits too, because it may follow from an earlier attempt that is not confirmed.
    pub(crate) async fn confirmed<T>(
        &self,
        role: Role,
        change: impl Future<Output = Result<T, Rejected>>,
    ) -> Result<T, Rejected> {
        let ticket = self.state().ticket(role);
        self.failover()?.permit(role)?;
        let result = change.await;
        if result.as_ref().err().is_none_or(Rejected::depends_on_state) {
            self.failover()?.confirm(ticket).await?;
        }
        result
    }

    /// Hands a role to another Region.
    pub(crate) async fn commit_move(&self, moved: Move) -> Result<Committed, Rejected> {
        match self.failover()?.release(&moved).await? {
            Some((op, _no_offer)) => self.commit(op).await,
            None => self.commit_shared(moved.into()).await,
        }
    }

    /// Promotes the key of a request that needs the primary, if a takeover has not reached it yet.
    pub(crate) async fn take_over_key_of(&self, request: &Request) -> Result<(), ServiceError> {
        let Some(key_id) = needed_primary(request) else { return Ok(()) };
        Box::pin(self.failover()?.take_over_first(key_id)).await
    }
}

/// Returns the key whose primary a request may need. These operations accept no aliases.
fn needed_primary(request: &Request) -> Option<KeyId> {
    let identifier = match request {
        Request::ReplicateKey(request) => &request.key_id,
        Request::UpdatePrimaryRegion(request) => &request.key_id,
        Request::EnableKeyRotation(request) => &request.key_id,
        Request::DisableKeyRotation(request) => &request.key_id,
        Request::RotateKeyOnDemand(request) => &request.key_id,
        Request::ImportKeyMaterial(request) => &request.key_id,
        _ => return None,
    };
    identifier.rsplit('/').next()?.parse().ok()
}

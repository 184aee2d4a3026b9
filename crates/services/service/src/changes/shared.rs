//! Shared changes under a plan for automatic failover: they are acknowledged only if no takeover
//! can lose them. Without a plan that covers their role, they wait only for the node's first
//! contact with the other Regions.

use std::time::Duration;

use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::plans::Move;
use meridian_state::records::signed_promotions::Role;
use meridian_state::{IdentityChange, Op};
use tokio::time::timeout;

use crate::changes::commit::{Committed, Rejected};
use crate::node::NodeContext;

/// A little longer than a starting node waits for the other Regions.
const GREETING_TIME: Duration = Duration::from_millis(3_200);

impl NodeContext {
    /// Commits the command of a client or an operator, and waits for the standby if it is shared.
    pub(crate) async fn commit_shared(&self, op: Op) -> Result<Committed, Rejected> {
        let Some(role) = self.state().shared_role(&op) else {
            return self.commit_prepared(op).await;
        };
        if matches!(&op, Op::Identity(it) if matches!(**it, IdentityChange::DeleteAccessKey { .. }))
        {
            return Box::pin(self.confirmed_revocation(self.commit(op))).await;
        }
        Box::pin(self.confirmed(role, self.commit_prepared(op))).await
    }

    /// Commits a command. All clients encrypt with a rotation's material at once, so a backup
    /// destination gets that material first.
    pub(crate) async fn commit_prepared(&self, op: Op) -> Result<Committed, Rejected> {
        if let Op::RotateKey(rotate) = &op {
            let preparation = Op::PrepareRotation(rotate.clone());
            // There are no continuous backups until all nodes are upgraded.
            if preparation.format() <= self.state().format() {
                Box::pin(self.commit(preparation)).await?;
            }
        }
        self.commit(op).await
    }

    /// Makes a change of `role`, and returns its result after the confirmation.
    ///
    /// A refusal waits too, because it may follow from an earlier attempt that is not confirmed.
    pub(crate) async fn confirmed<T>(
        &self,
        role: Role,
        change: impl Future<Output = Result<T, Rejected>>,
    ) -> Result<T, Rejected> {
        self.require_greeted().await?;
        let ticket = self.state().ticket(role);
        self.failover()?.permit(role)?;
        let result = change.await;
        if result.as_ref().err().is_none_or(Rejected::depends_on_state) {
            self.failover()?.confirm(ticket).await?;
        }
        result
    }

    /// Makes a revocation in any state of the plan, and returns its result after the confirmation.
    ///
    /// A refusal waits too. The retry of an unconfirmed deletion finds no access key, and its
    /// caller would take `NoSuchEntity` to mean that the key is gone everywhere.
    pub(crate) async fn confirmed_revocation<T>(
        &self,
        revocation: impl Future<Output = Result<T, Rejected>>,
    ) -> Result<T, Rejected> {
        let ticket = self.state().revocation_ticket();
        let result = revocation.await;
        if result.as_ref().err().is_none_or(Rejected::depends_on_state) {
            self.failover()?.confirm_revocations(ticket).await?;
        }
        result
    }

    /// Another Region may have been promoted while this node was down.
    async fn require_greeted(&self) -> Result<(), ServiceError> {
        timeout(GREETING_TIME, self.greeted()).await.map_err(|_| {
            let message = "This node has just started and hasn't caught up with the other Regions \
                           yet. Try the request again.";
            ServiceError::new(ErrorCode::ServiceUnavailable, message)
        })
    }

    /// Hands a role to another Region.
    pub(crate) async fn commit_move(&self, moved: Move) -> Result<Committed, Rejected> {
        match self.failover()?.release(&moved).await? {
            Some((op, _no_offer)) => self.commit(op).await,
            None => self.commit_shared(moved.into()).await,
        }
    }
}

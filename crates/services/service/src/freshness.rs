//! Waiting until this node's state is recent enough for a request.

use std::sync::Arc;
use std::time::Duration;

use meridian_identity::Caller;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::RegionState;
use tokio::time::{Instant, timeout};

use crate::credentials::check_current;
use crate::node::start::Stage;
use crate::node::{NodeContext, read_deadline};

/// Catching up usually takes less than this. If it doesn't, the client may want another Region.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);
/// How long a request that also works without a leader waits for one.
const REFRESH_TIME: Duration = Duration::from_millis(300);

impl NodeContext {
    /// Waits until this node has applied every command that is committed now.
    ///
    /// # Errors
    /// If the Region has no leader, or this node has diverged.
    pub(crate) async fn await_current_state(&self) -> Result<(), ServiceError> {
        self.catch_up_or(ServiceError::no_leader).await
    }

    /// Returns the newest applied state. If it may be older than the allowed staleness, this waits
    /// for the leader first, or uses it as it is, depending on the configuration. A refusal has
    /// `code`.
    pub(crate) async fn state_for_use(
        &self,
        code: ErrorCode,
    ) -> Result<Arc<RegionState>, ServiceError> {
        if !self.may_use_state() {
            let message = "This node has lost contact with its Region. Try the request again.";
            self.catch_up_or(|| ServiceError::new(code, message)).await?;
        }
        Ok(self.state())
    }

    /// Lets a stale node catch up if its leader answers promptly. This is for signing in to the
    /// console and for the status, which must also work in a Region without a leader.
    pub(crate) async fn try_to_refresh(&self) {
        if !self.may_use_state() {
            let _without_leader = self.group().read_barrier(Instant::now() + REFRESH_TIME).await;
        }
    }

    /// Waits for every acknowledged change, because one of them may undo a refusal. Returns false
    /// if the leader doesn't respond.
    pub async fn catch_up_before_refusal(&self) -> bool {
        self.group().read_barrier(read_deadline()).await.is_ok()
    }

    /// Checks that a caller's credentials are valid. Another node may have verified them, and this
    /// one may not have applied their creation yet.
    pub(crate) async fn confirm_caller(&self, caller: &Caller) -> Result<(), ServiceError> {
        if check_current(&self.state(), caller).is_ok() {
            return Ok(());
        }
        self.await_current_state().await?;
        check_current(&self.state(), caller)
    }

    /// Like [`Self::await_current_state`], with the caller's own refusal for a missing leader.
    pub(crate) async fn catch_up_or(
        &self,
        refusal: impl FnOnce() -> ServiceError,
    ) -> Result<(), ServiceError> {
        let Err(error) = self.group().read_barrier(read_deadline()).await else { return Ok(()) };
        let refusal = refusal();
        self.refuse_if_diverged(refusal.code)?;
        tracing::warn!(
            error = &error as &dyn std::error::Error,
            "this node is cut off from its leader"
        );
        Err(refusal)
    }

    /// Refuses with `code` if this node's state differs from its leader's. Such a node knows no
    /// leader either, but a retry on it would never succeed.
    pub(crate) fn refuse_if_diverged(&self, code: ErrorCode) -> Result<(), ServiceError> {
        if self.group().has_diverged() {
            let message = "This node's data differs from its Region's. Use another node.";
            return Err(ServiceError::new(code, message));
        }
        Ok(())
    }

    /// Lets the request of a client pass once this node may serve it. A refusal has `code`.
    ///
    /// The caller was authenticated before this call, so it has to be checked again afterwards.
    pub(crate) async fn await_service(&self, code: ErrorCode) -> Result<(), ServiceError> {
        self.require_in_service()?;
        if self.is_catching_up() { Box::pin(self.await_other_regions(code)).await } else { Ok(()) }
    }

    /// Like [`Self::await_service`], for the console's requests that also work without a leader.
    /// Nothing can arrive without one, and operators need those pages most during an outage.
    pub(crate) async fn await_console_service(&self) -> Result<(), ServiceError> {
        if self.is_catching_up() {
            self.try_to_refresh().await;
            if self.may_use_state() {
                return self.await_other_regions(ErrorCode::ServiceUnavailable).await;
            }
        }
        Ok(())
    }

    async fn await_other_regions(&self, code: ErrorCode) -> Result<(), ServiceError> {
        let state = self.state_for_use(code).await?;
        if self.start().behind().iter().any(|region| state.is_held_for(region)) {
            let message = "This Region was restored, and doesn't serve requests until the other \
                           Regions have admitted it. See `meridian status`.";
            return Err(ServiceError::new(code, message));
        }
        if timeout(CATCH_UP_WAIT, self.start().reached(Stage::Serving)).await.is_err() {
            let message = "This Region is catching up with the others. Try the request again.";
            return Err(ServiceError::new(code, message));
        }
        self.require_in_service()
    }

    /// Refuses the request of a client if this node is superseded or removed. Operators can still
    /// reach a removed Region, so that they can make it a cluster of its own.
    pub(crate) fn require_in_service(&self) -> Result<(), ServiceError> {
        // The flag saves the lock for each request of a client.
        if self.is_removed()
            && let Some(refusal) = self.exclusion().refusal()
        {
            let message = format!("{refusal} See `meridian status`.");
            return Err(ServiceError::new(ErrorCode::KmsInternal, message));
        }
        self.require_not_superseded()
    }

    /// Refuses a request if this group must not serve. Clients retry, perhaps at another node.
    pub(crate) fn require_not_superseded(&self) -> Result<(), ServiceError> {
        if self.group().successor().is_none() {
            return Ok(());
        }
        let message = "This node doesn't have its Region's current data, so it can't serve \
                       requests. Run `meridian status` to see how to fix this.";
        Err(ServiceError::new(ErrorCode::KmsInternal, message))
    }
}

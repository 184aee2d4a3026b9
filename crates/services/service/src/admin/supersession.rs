//! A Region whose data is outdated or missing, because another group of it exists.

use meridian_api_types::admin::Response;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::groups::GroupChange;

use crate::admin::{invalid, node_list};
use crate::changes::commit::Rejected;
use crate::node::Service;

impl Service {
    /// Refuses a request if this group must not serve. Clients retry, perhaps at another node.
    pub(crate) fn require_not_superseded(&self) -> Result<(), ServiceError> {
        if self.group().successor().is_none() {
            return Ok(());
        }
        let message = "This node runs without the current data of its Region, and serves no \
                       requests. `meridian status` shows the remedy.";
        Err(ServiceError::new(ErrorCode::KmsInternal, message))
    }

    /// Stores that this group is superseded, so that all its nodes stop, also after a restart.
    /// Returns whether it is.
    pub(crate) async fn record_successor(&self) -> Result<bool, Rejected> {
        let Some(successor) = self.group().successor() else { return Ok(false) };
        let state = self.state();
        if state.has_safeguards() && state.successor(None) != Some(successor) {
            self.commit(GroupChange::Supersede(successor).into()).await?;
            tracing::error!(
                incarnation = successor.incarnation.0,
                "these nodes lack the current data of their Region, and serve no requests; \
                 `meridian status` shows the remedy"
            );
        }
        Ok(true)
    }

    pub(super) async fn resume(&self) -> Result<Response, Rejected> {
        let Some(successor) = self.group().successor() else {
            return Err(invalid("These nodes serve their Region already.").into());
        };
        if let Some(nodes) = node_list(self.group().find_other_groups().await.into_iter()) {
            let message = format!("Stop {nodes} first, because the Region would exist twice.");
            return Err(invalid(message).into());
        }
        self.commit_for_operator(GroupChange::Resume(successor).into()).await
    }
}

//! Queries about the approval of irreversible actions.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use meridian_model::{ErrorCode, KeyId, ServiceError, Timestamp};

use crate::records::quorum::{Action, ActionRequest, is_counted};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the number of operators who must approve irreversible actions.
    #[must_use]
    pub fn quorum(&self) -> u8 {
        self.tables.quorum.unwrap_or(0)
    }

    /// Returns the number of operators who must approve `action`.
    #[must_use]
    pub fn quorum_for(&self, action: &Action) -> usize {
        let least = match action {
            // proves that so many operators exist
            Action::SetQuorum(size) => *size,
            Action::AddRegion(_)
            | Action::DeleteKey(_)
            | Action::UnprotectKey(_)
            | Action::ExportKey(..)
            | Action::ResetPolicy(_)
            | Action::BypassLockout(_)
            | Action::SetPin(_) => 1,
            Action::Promote
            | Action::RemoveRegion(_)
            | Action::Recover(_)
            | Action::Restore(_)
            | Action::SetRecoveryKey(_)
            | Action::Resume
            | Action::FailBack(_)
            | Action::ChangePlan
            | Action::CreateAccount(_)
            | Action::JoinOrganization(..)
            | Action::LeaveOrganization(_)
            | Action::AttachControlPolicy(..)
            | Action::DetachControlPolicy(..)
            | Action::DecideSetAside(_)
            | Action::AllowUnsignedPromotions => 0,
        };
        self.quorum().max(least).into()
    }

    /// Returns all requests, including expired ones.
    pub fn action_requests(&self) -> impl Iterator<Item = &Arc<ActionRequest>> {
        self.tables.action_requests.values()
    }

    /// Returns the keys whose deletion needs approval.
    #[must_use]
    pub fn protected_keys(&self) -> impl ExactSizeIterator<Item = &KeyId> {
        self.tables.protected_keys.iter()
    }

    /// Returns whether the deletion of a key needs approval.
    #[must_use]
    pub fn is_protected(&self, key_id: KeyId) -> bool {
        self.tables.protected_keys.contains(&key_id)
    }

    /// Returns the fingerprints of the authorities under which the approvals were verified.
    #[must_use]
    pub fn authorities(&self) -> Option<&BTreeSet<String>> {
        self.tables.authorities.as_ref()
    }

    pub(crate) fn action_request(&self, action: &str) -> Option<&Arc<ActionRequest>> {
        self.tables.action_requests.get(action)
    }

    pub(crate) fn used_approvals(&self) -> &OrdMap<String, Arc<ActionRequest>> {
        &self.tables.used_approvals
    }

    /// Checks that enough operators have approved `action`.
    ///
    /// # Errors
    /// `AccessDeniedException`, with the command that approves it.
    pub fn require_quorum(&self, action: &Action, now: Timestamp) -> Result<(), ServiceError> {
        let request = self.action_request(&action.to_string());
        let needed = self.quorum_for(action);
        let operators = || request.into_iter().flat_map(|request| request.operators(now));
        let given =
            operators().filter(|name| !self.has_safeguards() || is_counted(name, needed)).count();
        if given >= needed {
            return Ok(());
        }
        let shared = if given < operators().count() {
            " The shared operator \"admin\" doesn't count."
        } else {
            ""
        };
        let message = format!(
            "This action has {given} of {needed} approvals.{shared} Operators can approve it with \
             `meridian approval sign {action} --region {} --operator DIRECTORY`.",
            self.region()
        );
        Err(ServiceError::new(ErrorCode::AccessDenied, message))
    }
}

//! `GetKeyLastUsage`

use meridian_model::shapes::{GetKeyLastUsageRequest, GetKeyLastUsageResponse, KeyLastUsageData};
use meridian_model::{Response, ServiceError};
use meridian_policy::action;
use meridian_state::UsageRecord;
use uuid::Uuid;

use crate::authorization::access::{Access, IdentifierForms};
use crate::kms::Kms;

impl Kms {
    /// `GetKeyLastUsage`
    pub(crate) fn last_usage(
        &self,
        access: &mut Access<'_>,
        request: &GetKeyLastUsageRequest,
    ) -> Result<Response, ServiceError> {
        let (key, _) =
            access.key::<action::GetKeyLastUsage>(&request.key_id, IdentifierForms::Key)?;
        let stored = access.state.last_use(key.key_id).map(|used| **used);
        let pending = self.pending_usage.last(key.key_id);
        let last = match (stored, pending) {
            (Some(stored), Some(pending)) => {
                Some(if pending.is_later_than(&stored) { pending } else { stored })
            }
            (stored, pending) => stored.or(pending),
        };
        Ok(GetKeyLastUsageResponse {
            key_id: key.key_id.to_string(),
            key_last_usage: last.as_ref().map(data),
            tracking_start_date: access
                .state
                .usage_tracked_since()
                .unwrap_or_else(|| self.node.now()),
            key_creation_date: key.created_at,
        }
        .into())
    }
}

fn data(used: &UsageRecord) -> KeyLastUsageData {
    let request_id = Uuid::from_bytes(used.request_id);
    KeyLastUsageData {
        operation: Some(used.operation),
        timestamp: Some(used.at),
        cloud_trail_event_id: Some(Uuid::from_bytes(used.event_id).to_string()),
        kms_request_id: Some(request_id).filter(|id| !id.is_nil()).map(|id| id.to_string()),
    }
}

//! Renewal of the keys for session tokens, after one may have been stolen. It ends all sessions of
//! the cluster.

use meridian_api_types::admin::{RenewedSessionKeys, Response};
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::{IdentityChange, Op};

use crate::admin::Admin;
use crate::changes::commit::Rejected;

impl Admin {
    /// Replaces all keys for session tokens with a new one. Temporary credentials that were issued
    /// before are refused. Other Regions refuse them once they receive the change.
    pub(super) async fn renew_session_keys(&self) -> Result<Response, Rejected> {
        let state = self.node.state();
        if let Some(regions) =
            state.identities().regions().filter(|regions| regions.home != *state.region())
        {
            let message =
                format!("Session keys can be renewed only in {}, the identity home.", regions.home);
            return Err(ServiceError::new(ErrorCode::Validation, message).into());
        }
        self.node.ensure_domain_key().await?;
        let new = self.iam.new_session_key()?;
        let session_key = new.id.to_string();
        self.node
            .commit_shared(Op::Identity(Box::new(IdentityChange::ReplaceSessionKeys(new))))
            .await?;
        Ok(Response::SessionKeys(RenewedSessionKeys { session_key }))
    }
}

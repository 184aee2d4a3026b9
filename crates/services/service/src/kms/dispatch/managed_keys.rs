//! Creation of AWS managed keys. The leader creates a key when a request needs it for the first
//! time, and the node that has received the request executes it afterwards.

use std::sync::Arc;
use std::time::Duration;

use meridian_identity::CallContext;
use meridian_model::{Request, Route, ServiceError};
use meridian_state::{Command, Op, RegionState, apply};

use crate::authorization::access::Access;
use crate::changes::commit::Rejected;
use crate::kms::Kms;
use crate::kms::dispatch::unsupported;
use crate::kms::operations::keys::{self, expect_key};
use crate::kms::operations::managed_keys::{ManagedAlias, names_managed_key};

/// By then a backup has the key, or the status shows that none has, even after an election.
const BACKUP_TIME: Duration = Duration::from_secs(5);

/// Returns whether a request can change the Region: changes do, and requests that identify their
/// key by the alias of an AWS managed key. The leader needs such a request as it was signed.
#[must_use]
pub fn can_change(request: &Request) -> bool {
    Route::of(request.operation()) == Route::Change || names_managed_key(request)
}

impl Kms {
    /// Returns whether the request identifies its key by the alias of an AWS managed key that does
    /// not exist yet, or that may be too new for the backup. Creating a key again changes nothing,
    /// but waits for the backup.
    pub(super) fn needs_managed_key(&self, context: &CallContext, request: &Request) -> bool {
        let state = self.node.state();
        let may_lack_backup = |age| age < BACKUP_TIME && self.node.backup_streams().is_some();
        ManagedAlias::of_request(&state, context.caller.account, request)
            .is_some_and(|alias| alias.age_of_key(&state).is_none_or(may_lack_backup))
    }

    /// Creates the AWS managed key that a request needs, if the request would succeed with it.
    /// Returns an empty response.
    pub(super) async fn create_managed_key(
        &self,
        access: &mut Access<'_>,
        request: &Request,
    ) -> Result<u64, Rejected> {
        let alias = ManagedAlias::of_request(&access.state, access.account(), request)
            .ok_or_else(|| unsupported(request))?;
        // Some of these keys have a policy that admits their service, whoever it acts for.
        if access.configured().forbids_account(access.caller, alias.account) {
            let action = format!("kms:{}", request.operation().name());
            let denial = access.hidden(&action, &alias.arn(&access.state));
            return Err(ServiceError::from(denial).into());
        }
        access.recipient = self.verify_recipient(access.account(), request).await?;
        self.node.ensure_domain_key().await?;
        let state = self.node.state();
        let creation = alias.creation(&state, self.node.ring()?)?;
        self.try_with_new_key(access, request, &alias, &state, creation.clone())?;
        Ok(self.node.commit(creation).await?.log_index)
    }

    /// Executes a request on a copy of `state` that has the new key, and drops the response.
    ///
    /// # Errors
    /// The refusal of the request. It names the alias, because the key will not exist.
    fn try_with_new_key(
        &self,
        access: &mut Access<'_>,
        request: &Request,
        alias: &ManagedAlias,
        state: &RegionState,
        creation: Op,
    ) -> Result<(), ServiceError> {
        let mut state = state.clone();
        let created = apply(&mut state, &Command { at: self.node.now(), op: creation }).outcome?;
        let key = state.key_arn(expect_key(&created)).to_string();
        let alias = alias.arn(&state);
        access.renew(Arc::new(state))?;
        let tried = match request {
            Request::DescribeKey(request) => keys::describe(access, request).map(drop),
            request => self.authorize_use(access, request).map(drop),
        };
        access.audit_context.keys.clear();
        tried.map_err(|refusal| {
            ServiceError::new(refusal.code, refusal.message.replace(&key, &alias))
        })
    }
}

//! Identity changes that a promotion has set aside. Until an operator decides about them, a request
//! must be allowed both without and with them.
//!
//! Always true: they can only refuse a request. Nothing that a caller receives is read from them.

use std::sync::Arc;

use meridian_api_types::admin::SimulatedDecision;
use meridian_identity::{CallContext, Caller, CallerKind};
use meridian_model::{AccountId, ServiceError};
use meridian_policy::{Cause, Denial};
use meridian_state::RegionState;

/// A request as it would be with the set-aside changes of one discarded history.
pub(crate) struct Overlay {
    pub(crate) state: Arc<RegionState>,
    pub(crate) context: CallContext,
}

impl Overlay {
    /// Returns the overlays that must allow a request for a resource of `owner`. There are none
    /// unless the caller's account or the owner has set-aside changes.
    pub(crate) fn all(state: &RegionState, context: &CallContext, owner: AccountId) -> Vec<Self> {
        let account = context.caller.account;
        let mut states = state.with_set_aside_rows(account);
        if owner != account {
            states.extend(state.with_set_aside_rows(owner));
        }
        states.into_iter().map(|state| Self::new(state, context)).collect()
    }

    fn new(state: RegionState, context: &CallContext) -> Self {
        let caller = Arc::new(renamed(&state, &context.caller));
        Self { state: Arc::new(state), context: CallContext { caller, ..context.clone() } }
    }
}

/// Policies match names and paths, so renaming a user can take access away too.
fn renamed(state: &RegionState, caller: &Caller) -> Caller {
    let mut renamed = caller.clone();
    let Some(user) = caller.user_id().and_then(|id| state.identities().user_by_id(id)) else {
        return renamed;
    };
    match &mut renamed.kind {
        CallerKind::IamUser { user_name } => {
            *user_name = user.name.to_string();
            renamed.arn = user.arn(state.partition());
        }
        CallerKind::FederatedUser { user_arn, .. } => *user_arn = user.arn(state.partition()),
        CallerKind::Root
        | CallerKind::AssumedRole { .. }
        | CallerKind::Service { .. }
        | CallerKind::WebIdentity(_) => {}
    }
    renamed
}

/// The result of a decision, in any of its forms.
pub(crate) trait Decision: Sized {
    fn is_allowed(&self) -> bool;

    /// Makes a refusal name the set-aside changes, because the caller's policies don't explain it.
    fn blame_set_aside(self) -> Self {
        self
    }
}

impl<T> Decision for Result<T, Denial> {
    fn is_allowed(&self) -> bool {
        self.is_ok()
    }

    fn blame_set_aside(self) -> Self {
        self.map_err(|denial| Denial { cause: Cause::SetAside, ..denial })
    }
}

impl Decision for Result<(), ServiceError> {
    fn is_allowed(&self) -> bool {
        self.is_ok()
    }
}

impl Decision for Option<Denial> {
    fn is_allowed(&self) -> bool {
        self.is_none()
    }

    fn blame_set_aside(self) -> Self {
        self.map(|denial| Denial { cause: Cause::SetAside, ..denial })
    }
}

impl Decision for bool {
    fn is_allowed(&self) -> bool {
        *self
    }
}

impl Decision for SimulatedDecision {
    fn is_allowed(&self) -> bool {
        self.allowed
    }

    fn blame_set_aside(self) -> Self {
        let explain = |message| {
            format!("{message}, according to identity changes that were set aside in a failover")
        };
        Self { message: self.message.map(explain), ..self }
    }
}

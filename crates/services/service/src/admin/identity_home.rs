//! Operator requests that move the identity home, by force or as planned.

use std::sync::Arc;
use std::time::Duration;

use meridian_api_types::admin::{IdentityHome, IdentityStatus, Operator, Response, SignedRoles};
use meridian_model::{ErrorCode, Region, ServiceError, Timestamp};
use meridian_state::operator::promotion::Inquiry;
use meridian_state::records::plans::Move;
use meridian_state::records::signed_promotions::Role;
use meridian_state::rules::identities::home::require_identities;
use meridian_state::{Op, RegionState};
use tokio::time::timeout;

use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;

/// How long a promotion waits for the reports of other Regions, and then again for a newer copy.
const FETCH_TIME: Duration = Duration::from_secs(2);
/// How long the signature for a hand-over can be used.
const SIGNATURE_AGE_MAX: Duration = Duration::from_mins(10);

impl Admin {
    /// Makes this Region the identity home by force.
    pub(super) async fn promote_identities(
        &self,
        operator: &Operator,
    ) -> Result<Response, Rejected> {
        self.require_newest_data(Role::IdentityHome).await?;
        let before = self.node.state();
        let inquiry = Inquiry { before: &before };
        let state = self.fetch_newest_identities(inquiry).await?;
        let may_have_newer = inquiry
            .conclude_identities(&state)
            .map_err(|obstacle| invalid(obstacle.to_string()))?;
        require_identities(&state)?;
        Box::pin(self.require_no_unadmitted_identities(operator)).await?;
        let home = state.region().clone();
        self.node.commit(Op::MoveIdentityHome { to: home.clone() }).await?;
        Box::pin(self.node.failover()?.exempt_promoted(vec![Role::IdentityHome])).await?;
        Ok(Response::IdentityHome(IdentityHome { home, may_have_newer }))
    }

    /// Waits for the newest copy that any reachable Region has.
    async fn fetch_newest_identities(
        &self,
        inquiry: Inquiry<'_>,
    ) -> Result<Arc<RegionState>, Rejected> {
        let before = inquiry.before;
        if before.other_regions().next().is_none() {
            return Ok(self.node.state());
        }
        let links = self.links()?;
        self.node.commit(Op::AskForIdentityReports).await?;
        before.other_regions().for_each(|region| links.wake(region));

        let is_lost_home = |region: &Region| {
            let is_connected = links.watch_outgoing(region).is_some_and(|to| to.borrow().connected);
            before.identities().is_home(region) && !is_connected
        };
        let all_have_answered = |state: &RegionState| {
            state
                .other_regions()
                .all(|region| inquiry.has_answered(state, region) || is_lost_home(region))
        };
        self.await_state(all_have_answered).await;
        Ok(self.await_state(|state| inquiry.identity_sender(state).is_none()).await)
    }

    /// Returns the first state that `is_done` accepts, or the current one after [`FETCH_TIME`].
    pub(super) async fn await_state(
        &self,
        is_done: impl Fn(&RegionState) -> bool,
    ) -> Arc<RegionState> {
        let mut applied = self.node.group().applied();
        let mut state = self.node.state();
        let reached = async {
            while !is_done(&state) && applied.changed().await.is_ok() {
                state = self.node.state();
            }
        };
        let _ = timeout(FETCH_TIME, reached).await; // the caller looks at the state
        state
    }

    pub(super) async fn hand_over_identity_home(
        &self,
        to: &Region,
        signed: Option<&SignedRoles>,
    ) -> Result<Response, Rejected> {
        let state = self.node.state();
        if state.identities().is_home(to) {
            return Ok(Response::Done);
        }
        require_unused_signature(&state, to, signed, self.node.now())?;
        self.require_linked(to).await?;
        if let Some(signed) = signed {
            self.store_signed_promotion(to, signed).await?;
        }
        self.await_state(|state| state.shares_identity_term_with(to)).await;
        self.node.commit_move(Move::Home(to.clone())).await.map(|_| Response::Done)
    }
}

/// A hand-over keeps the generation, and other Regions can relay the request. So a former home must
/// not be able to get the identities back with the signature that it once received them with.
fn require_unused_signature(
    state: &RegionState,
    to: &Region,
    signed: Option<&SignedRoles>,
    now: Timestamp,
) -> Result<(), ServiceError> {
    let generation = state.home_generation_to_hand_over();
    let stored = state.signed_promotions(Role::IdentityHome);
    let last_used = stored.and_then(|stored| stored.signed.get(&(generation, to.clone())));
    let is_unused = signed.is_some_and(|signed| {
        let at = Timestamp::from_millis(signed.signed_at_ms);
        signed.roles.iter().any(|role| role.key_id.is_none() && role.generation == generation)
            && last_used.is_none_or(|used| at > used.at)
            && now.since(at) <= SIGNATURE_AGE_MAX
    });
    if is_unused || !state.requires_signed_promotions() {
        return Ok(());
    }
    let message = "To move the identity home, this Region requires an operator's signature from \
                   the last ten minutes. Pass --operator, and check your clock.";
    Err(ServiceError::new(ErrorCode::AccessDenied, message))
}

pub(super) fn identity_status(state: &RegionState) -> IdentityStatus {
    IdentityStatus {
        record: state.identity_record().cloned(),
        unranked_sequence: state.unranked_sequence(),
        unranked_as_of_ms: state.unranked_identities_as_of().map(Timestamp::as_millis),
        is_missing: !state.has_received_identities(),
        accepts_changes: state.owns_identities(),
        lacks_owner: state.identities_lack_owner(),
        conflicts_with: state.regions_with_other_history().cloned().collect(),
    }
}

#[cfg(test)]
mod tests {
    use meridian_api_types::admin::SignedRole;
    use meridian_model::Partition;
    use meridian_state::records::signed_promotions::{OperatorSignature, SignedPromotion};
    use meridian_state::{Command, apply, convert};

    use super::*;

    #[test]
    fn a_hand_over_needs_a_new_signature_for_the_home() {
        let to: Region = "eu-west-1".parse().unwrap();
        let mut state = RegionState::new("us-east-1".parse().unwrap(), Partition::Aws);
        let generation = state.home_generation_to_hand_over();
        let stored_at = |ms| {
            let at = Timestamp::from_millis(ms);
            let signed = OperatorSignature { at, signature: vec![], certificate: vec![] };
            let role = Role::IdentityHome;
            Op::KeepSignedPromotions(vec![SignedPromotion {
                role,
                generation,
                region: to.clone(),
                signed,
            }])
        };
        let required = Op::RequireSignedPromotions(true);
        convert(&mut state, Timestamp::default());
        for op in [required, stored_at(2_000), stored_at(1_000)] {
            apply(&mut state, &Command { at: Timestamp::default(), op });
        }
        for (signed_at_ms, key_id, now_ms, is_valid) in [
            (2_001, None, 3_000, true),
            (2_000, None, 3_000, false),
            (2_001, None, 700_000, false),
            (2_001, Some("mrk-1".to_owned()), 3_000, false),
        ] {
            let roles = vec![SignedRole { key_id, generation, signature: String::new() }];
            let signed = SignedRoles { certificate: String::new(), signed_at_ms, roles };
            let now = Timestamp::from_millis(now_ms);
            let checked = require_unused_signature(&state, &to, Some(&signed), now);
            assert_eq!(checked.is_ok(), is_valid, "{signed:?} at {now_ms}");
        }
        assert!(require_unused_signature(&state, &to, None, Timestamp::default()).is_err());
    }
}

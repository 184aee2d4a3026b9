//! The wait of a shared change for its standby.
//!
//! The link delivers the change as always. Meanwhile the owner asks the standby to answer as soon
//! as it has applied everything that is in the outbox now.

use std::time::Duration;

use meridian_model::ServiceError;
use meridian_state::Op;
use meridian_state::records::plans::{Move, OwnPlan, OwnerChange, Phase};
use meridian_state::records::signed_promotions::Role;
use meridian_state::tables::plans::{Acknowledgement, Ticket};
use meridian_system::pace::paced;
use tokio::sync::RwLockReadGuard;
use tokio::time::{Instant, sleep, sleep_until};

use crate::leader::{CALL_TIME, HEARTBEAT, commit};
use crate::node::Failover;
use crate::peer_status::Position;
use crate::protocol::{Question, StandbyQuestion};

/// Time without a confirmation, or without any answer of the standby, after which the owner asks
/// the witness to continue alone.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which the client gets an error.
const CONFIRMATION_TIME: Duration = Duration::from_secs(5);
/// Interval at which a waiting change checks the plan, and repeats a request that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl Failover {
    /// Checks that a change of `role` can be acknowledged. Called before the commit.
    ///
    /// # Errors
    /// If this Region is replaced, or cut off from the parties that could allow the change.
    pub fn permit(&self, role: Role) -> Result<(), ServiceError> {
        let state = self.group.state();
        if let Some(standby) = state.missing_standby_for(role) {
            return Err(ServiceError::cut_off_from_standby(standby));
        }
        let is_restored = role == Role::IdentityHome && state.may_have_lost_home();
        let Some(own) = state.plan_for(role).or(state.own_plan().filter(|_| is_restored)) else {
            return Ok(());
        };
        let standby = &own.plan.terms.standby;
        if own.is_replaced() || is_restored {
            return Err(ServiceError::replaced_by_standby(standby));
        }
        if self.is_cut_off(own) {
            return Err(ServiceError::cut_off_from_standby(standby));
        }
        Ok(())
    }

    /// Waits until no takeover can lose a change that this node has applied.
    ///
    /// # Errors
    /// A retryable error, if that is not certain in time.
    pub async fn confirm(&self, ticket: Ticket) -> Result<(), ServiceError> {
        let started = Instant::now();
        loop {
            let state = self.group.state();
            let own = match state.acknowledgement(ticket) {
                Acknowledgement::Granted => return Ok(()),
                Acknowledgement::Pending(own) => own,
                Acknowledgement::Withheld => {
                    let standby = state.own_plan().map(|own| &own.plan.terms.standby);
                    return Err(standby.map_or_else(
                        ServiceError::outcome_unknown,
                        ServiceError::unconfirmed_change,
                    ));
                }
            };
            let standby = &own.plan.terms.standby;
            let position =
                Position { pairing: own.pairing, through: state.cursor(standby).last_sent };
            tokio::select! {
                () = self.await_standby(own, position) => return Ok(()),
                () = self.await_other_phase(own, started) => {}
                () = sleep_until(started + CONFIRMATION_TIME) => {
                    self.peer_status(own).overdue = Some(position);
                    return Err(ServiceError::unconfirmed_change(standby));
                }
            }
        }
    }

    /// Waits until the revocations that this node has applied would outlast the loss of the Region.
    ///
    /// # Errors
    /// A retryable error, if that is not certain in time. The revocations still hold here.
    pub async fn confirm_revocations(&self, ticket: Ticket) -> Result<(), ServiceError> {
        let state = self.group.state();
        let is_hopeless = state.plan_for_revocations().is_some_and(|own| self.is_cut_off(own));
        if !is_hopeless && self.confirm(ticket).await.is_ok() {
            return Ok(());
        }
        let standby = self.group.state().own_plan().map(|own| own.plan.terms.standby.clone());
        Err(standby
            .map_or_else(ServiceError::outcome_unknown, ServiceError::unconfirmed_revocation))
    }

    /// Returns whether a change could get neither a confirmation nor a decision.
    pub(crate) fn is_cut_off(&self, own: &OwnPlan) -> bool {
        self.peer_status(own).is_cut_off(own, Instant::now())
    }

    async fn await_standby(&self, own: &OwnPlan, position: Position) {
        while !self.is_confirmed(own, position).await {
            self.links.wake(&own.plan.terms.standby);
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(crate) async fn is_confirmed(&self, own: &OwnPlan, position: Position) -> bool {
        let Position { pairing, through } = position;
        let question = StandbyQuestion::Confirm { serial: own.plan.serial, pairing, through };
        self.ask(&own.plan.terms.standby, &Question::Standby(question), CALL_TIME).await == Ok(true)
    }

    /// Asks for the confirmation of a change whose client has got an error.
    pub(crate) async fn confirm_overdue(&self) {
        loop {
            sleep(paced(HEARTBEAT)).await;
            let Some(own) = self.group.state().active_plan().cloned() else { continue };
            let Some(position) = self.peer_status(&own).overdue else { continue };
            if position.pairing != own.pairing || self.is_confirmed(&own, position).await {
                self.peer_status(&own).overdue.take_if(|overdue| *overdue == position);
            }
        }
    }

    /// Returns when the plan has changed. Asks for a decision once the change has waited too long.
    async fn await_other_phase(&self, own: &OwnPlan, started: Instant) {
        let may_ask = own.phase == Phase::Paired && !own.plan.terms.requires_standby;
        let position = |own: &OwnPlan| (own.pairing, own.phase);
        while self.group.state().own_plan().map(position) == Some(position(own)) {
            let silence = self.peer_status(own).standby.silence(Instant::now());
            if may_ask && silence.max(started.elapsed()) >= CONFIRMATION_TIMEOUT {
                self.peer_status(own).wants_alone_in = Some(own.pairing);
                self.impatience.notify_one();
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Has the standby confirm the release of a role that moves to a third Region. Returns the
    /// command for the move, and a guard to hold until it is committed. `None` if the move needs no
    /// release.
    ///
    /// # Errors
    /// Those of [`Self::permit`] and [`Self::confirm`]. The role has not moved.
    pub async fn release(
        &self,
        moved: &Move,
    ) -> Result<Option<(Op, RwLockReadGuard<'_, ()>)>, ServiceError> {
        let role = moved.role();
        self.permit(role)?;
        let no_offer = self.releases.read().await;
        let state = self.group.state();
        let Some(own) = state.plan_to_release(role, moved.recipient()) else { return Ok(None) };
        commit(&self.group, OwnerChange::Release(role)).await?;
        self.confirm(state.ticket(role)).await?;
        let command = OwnerChange::MoveReleased { offers: own.offers, moved: moved.clone() };
        Ok(Some((command.into(), no_offer)))
    }
}

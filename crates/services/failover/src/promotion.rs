//! An operator's promotion in a Region whose own plan would refuse shared changes, because its
//! standby has replaced it, or because neither the standby nor the witness responds.
//!
//! Always true: the plan stays in force. Only the promoted roles are exempt from it, because the
//! standby may own any other one, and only until the standby is back. A plan that requires the
//! standby exempts nothing.

use meridian_model::{Region, ServiceError};
use meridian_state::records::ownership::CONVERTED_FORMAT;
use meridian_state::records::plans::{OwnPlan, OwnerChange, Phase, Terms};
use meridian_state::records::signed_promotions::Role;
use tokio::time::Instant;

use crate::leader::commit;
use crate::node::Failover;
use crate::peer_status::Position;

impl Failover {
    /// Returns the standby if it may have taken over, and changes can't be acknowledged until it
    /// pairs again. Asks the parties if necessary, because a new leader hasn't missed them yet.
    pub async fn lost_standby(&self) -> Option<Region> {
        let own = self.group.state().active_plan()?.clone();
        let is_lost = match own.phase {
            Phase::Replaced | Phase::Returning => true,
            Phase::Paired => self.is_cut_off(&own) || !self.could_get_permission(&own).await,
            Phase::Alone | Phase::Disabled | Phase::Restored => false,
        };
        is_lost.then_some(own.plan.terms.standby)
    }

    /// Returns whether the standby would confirm a change, or the witness would let this Region
    /// continue alone.
    async fn could_get_permission(&self, own: &OwnPlan) -> bool {
        if self.is_confirmed(own, Position { pairing: own.pairing, through: 0 }).await {
            return true;
        }
        if self.consult(own, false, None).await.is_none() {
            return false;
        }
        // The witness may just have told this Region that it is replaced.
        self.group.state().active_plan().is_none_or(|own| {
            let standby = Some(&own.plan.terms.standby);
            !self.peer_status(own).is_cut_off_without(standby, own, Instant::now())
        })
    }

    /// Lets this Region change the roles that an operator has just promoted, if its plan wouldn't.
    ///
    /// # Errors
    /// If the command was not committed. The promotion can be repeated.
    pub async fn exempt_promoted(&self, mut roles: Vec<Role>) -> Result<(), ServiceError> {
        let state = self.group.state();
        let may_exempt = state.own_plan().is_some_and(|own| !own.plan.terms.requires_standby);
        // During an upgrade, the nodes on 0.4.0 couldn't read the command.
        if !may_exempt || state.format() < CONVERTED_FORMAT {
            return Ok(());
        }
        let is_restored = state.may_have_lost_home();
        roles.retain(|role| {
            state.plan_for(*role).is_some() || (is_restored && *role == Role::IdentityHome)
        });
        if roles.is_empty() || !(is_restored || self.lost_standby().await.is_some()) {
            return Ok(());
        }
        commit(&self.group, OwnerChange::Exempt(roles)).await
    }

    /// Returns why the plan blocks changes to roles of this Region, and the command that ends that.
    pub(crate) fn blocked_changes(&self, has_dependent_keys: bool) -> Option<String> {
        let state = self.group.state();
        let own = state.own_plan().filter(|_| self.can_work())?;
        let Terms { owner, standby, witness, requires_standby, .. } = &own.plan.terms;
        let is_blocked = own.is_active() && self.lacks_parties(own);
        if *requires_standby {
            let force = if own.is_replaced() { " --force" } else { "" };
            return (is_blocked || state.interrupted_plan().is_some()).then(|| {
                format!(
                    "{owner} refuses shared changes, because its failover plan requires the \
                     standby {standby}. If {standby} is lost, run `meridian failover \
                     disable{force}` in {owner}"
                )
            });
        }
        let has_identities = state.plan_for(Role::IdentityHome).is_some();
        if !is_blocked || !(has_identities || has_dependent_keys) {
            return None;
        }
        let cause = if own.is_replaced() {
            format!("{standby} has taken over")
        } else {
            format!("it can use neither its standby {standby} nor its witness {witness}")
        };
        let needs_home = has_identities || state.identities().is_home(standby);
        let flag = if needs_home { " --identities" } else { "" };
        Some(format!(
            "{owner} refuses shared changes, because {cause}. If {standby} is lost, run `meridian \
             region promote --region {owner} --from {standby}{flag}`"
        ))
    }

    /// Unlike a change, the status doesn't trust a party that a new leader has yet to hear from.
    fn lacks_parties(&self, own: &OwnPlan) -> bool {
        let now = Instant::now();
        let heard = self.peer_status(own);
        let has_standby = heard.standby.report(now).is_some();
        let may_do_without = !own.plan.terms.requires_standby
            && (own.phase == Phase::Alone || heard.witness.report(now).is_some());
        heard.is_cut_off(own, now) || !(has_standby || may_do_without)
    }
}

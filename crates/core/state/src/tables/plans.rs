//! Queries about plans for automatic failover, and the decision when a change is acknowledged.

use std::sync::Arc;

use meridian_model::{KeyId, KeyMaterialId, KeyState, Region};

use crate::records::class::OpClass;
use crate::records::command::Op;
use crate::records::keys::{KeyRecord, MultiRegion};
use crate::records::messages::Message;
use crate::records::ownership::Rank;
use crate::records::plans::{
    Case, Mandates, OwnPlan, Phase, Plan, PlanId, Terms, Watch, WatchPhase,
};
use crate::records::signed_promotions::{OperatorSignature, Role};
use crate::tables::region_state::RegionState;
use crate::tables::sums;

/// Takeovers of one role in a row that a Region may have missed.
const TAKEOVERS_MAX: u32 = 4;

/// The state of the plan before a shared change. It decides later whether that is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    subject: Subject,
    was_covered: bool,
    was_replaced: bool,
    replaced_in: u64,
}

/// The data that a shared change affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// A role, and its generation before the change.
    Role(Role, u32),
    /// The revocations, to which every Region can add.
    Revocations,
}

/// The decision about a committed change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement<'a> {
    /// No takeover can lose it.
    Granted,
    /// The standby must confirm it, in the current pairing of this plan.
    Pending(&'a OwnPlan),
    /// A takeover may have lost it.
    Withheld,
}

impl RegionState {
    /// Returns the newest plan of this Region, also if it has ended.
    #[must_use]
    pub fn own_plan(&self) -> Option<&OwnPlan> {
        self.tables.own_plan.as_deref()
    }

    /// Returns the plan of this Region, if it is in force.
    #[must_use]
    pub fn active_plan(&self) -> Option<&OwnPlan> {
        self.own_plan().filter(|own| own.is_active())
    }

    /// Returns the plan of this Region if it has ended although no operator has asked for that,
    /// and its standby is still in the cluster.
    #[must_use]
    pub fn interrupted_plan(&self) -> Option<&Plan> {
        let plan = &self.own_plan()?.plan;
        let is_wanted = self.tables.interrupted_plan == Some(plan.serial);
        (is_wanted && self.is_region(&plan.terms.standby)).then_some(plan)
    }

    /// Returns whether `region` was the standby in a plan that ended without its consent. It may
    /// have taken over even if this Region can't verify that.
    pub(crate) fn is_standby_in_doubt(&self, region: &Region) -> bool {
        self.own_plan().is_some_and(|own| own.is_in_doubt && own.plan.terms.standby == *region)
    }

    /// Returns whether a newer copy that this Region can't verify may come from such a takeover.
    /// Its owner proves nothing, because the standby may have handed the data on.
    pub(crate) fn may_follow_takeover(&self, newer: &Rank) -> bool {
        if self.has_rules_of_format_16() {
            return self.own_plan().is_some_and(|own| own.is_in_doubt);
        }
        self.is_standby_in_doubt(&newer.term.owner.region)
    }

    /// Returns whether `region` is the standby, and this Region has learned of a takeover before.
    pub(crate) fn was_replaced_by(&self, region: &Region) -> bool {
        self.own_plan().is_some_and(|own| own.replaced_in > 0 && own.plan.terms.standby == *region)
    }

    /// Returns the plans in which this Region is the standby.
    pub fn watches(&self) -> impl Iterator<Item = &Watch> {
        self.tables.watches.values().map(Arc::as_ref)
    }

    /// Returns the plan of `owner` in which this Region is the standby.
    #[must_use]
    pub fn watch_of(&self, owner: &Region) -> Option<&Watch> {
        self.tables.watches.get(owner).map(Arc::as_ref)
    }

    /// Returns this plan, if this Region is its standby.
    #[must_use]
    pub fn watch(&self, id: &PlanId) -> Option<&Watch> {
        self.watch_of(&id.owner).filter(|watch| watch.plan.serial == id.serial)
    }

    /// Returns whether an earlier group of this Region may have taken over from `owner`. After a
    /// restore or a start without data, this group can't tell, and must not agree to end the plan.
    #[must_use]
    pub fn may_have_forgotten_plan(&self, owner: &Region) -> bool {
        self.awaits(owner) || self.peer_group(owner).is_none()
    }

    /// Returns the plans in which this group is the witness.
    pub fn cases(&self) -> impl Iterator<Item = &Case> {
        self.tables.cases.values().map(Arc::as_ref)
    }

    /// Returns this plan, if this group is its witness.
    #[must_use]
    pub fn case(&self, id: &PlanId) -> Option<&Case> {
        self.tables.cases.get(&id.owner).map(Arc::as_ref).filter(|it| it.plan.serial == id.serial)
    }

    /// Returns the last message that the standby of a witnessed plan is known to have acknowledged.
    #[must_use]
    pub fn standby_progress(&self, id: &PlanId) -> Option<u64> {
        let (plan, last) = self.tables.standby_progress.get(&id.owner)?;
        (plan == id).then_some(*last)
    }

    /// Returns whether the owner in `terms` has said that this is the signature of its plan.
    #[must_use]
    pub fn is_vouched(&self, terms: &Terms, signed: &OperatorSignature) -> bool {
        let sent = self.tables.vouched_plans.get(&terms.owner).map(Arc::as_ref);
        let mut plans = sent.into_iter().chain(self.own_plan().map(|own| &own.plan));
        plans.any(|plan| plan.terms == *terms && plan.signed.as_ref() == Some(signed))
    }

    /// Returns the mandates for the roles of each Region.
    pub fn mandates(&self) -> impl Iterator<Item = &Mandates> {
        self.tables.mandates.values().map(Arc::as_ref)
    }

    pub(crate) fn mandates_of(&self, owner: &Region) -> Mandates {
        let none =
            || Mandates { owner: owner.clone(), newest: None, closed_pairing: 0, outdated: 0 };
        self.tables.mandates.get(owner).map_or_else(none, |row| Mandates::clone(row))
    }

    /// Returns the standbys that open mandates allow to take a role in this generation.
    pub(crate) fn mandataries(&self, role: Role, generation: u32) -> impl Iterator<Item = &Region> {
        let (owners, takeovers) = match generation.checked_sub(self.generation(role)) {
            Some(missed @ 1..=TAKEOVERS_MAX) => (self.possible_owners(role), missed),
            // An operator has promoted another Region at the time of the takeover.
            Some(0) if generation > 0 => {
                ([self.former_owner(role), (role == Role::IdentityHome).then(|| self.region())], 1)
            }
            Some(_) | None => ([None; 2], 0),
        };
        let successors = move |owner| {
            let chain = std::iter::successors(self.mandatary_of(owner), |it| self.mandatary_of(it));
            chain.zip(0..takeovers).map(|(standby, _)| standby)
        };
        owners.into_iter().flatten().flat_map(successors)
    }

    /// Returns the Regions that a standby may regard as the owner of a role.
    fn possible_owners(&self, role: Role) -> [Option<&Region>; 2] {
        let Role::Primary(key_id) = role else {
            return [self.identities().regions().map(|known| &known.home), None];
        };
        let key = self.key(key_id);
        let known = key.and_then(|key| key.multi_region.as_ref()).map(|set| &set.primary);
        // The standby does not know of a hand-over that has not reached it.
        let is_handing_over = key.is_some_and(|key| key.state == KeyState::Updating);
        [known, is_handing_over.then(|| self.region())]
    }

    /// Returns whether `region` is the standby in a mandate, open or closed.
    pub(crate) fn had_mandate(&self, region: &Region) -> bool {
        let mut newest = self.mandates().filter_map(|mandates| mandates.newest.as_ref());
        newest.any(|mandate| mandate.signed.decision.terms.standby == *region)
    }

    /// Returns whether `region` is the standby in an open mandate.
    pub(crate) fn has_open_mandate(&self, region: &Region) -> bool {
        self.mandates().any(|mandates| self.mandatary_of(&mandates.owner) == Some(region))
    }

    pub(crate) fn mandatary_of(&self, owner: &Region) -> Option<&Region> {
        let mandates = self.tables.mandates.get(owner)?;
        let decision = &mandates.newest.as_ref()?.signed.decision;
        (decision.pairing > mandates.closed_pairing).then_some(&decision.terms.standby)
    }

    /// Returns the sum over the roles of this Region and their state, as `to` should have them.
    #[must_use]
    pub fn sum_for(&self, to: &Region) -> u64 {
        self.sums().of_primaries(to).wrapping_add(sums::of_home(self, self.region()))
    }

    /// Returns the sum over the roles of `owner` and their state in this Region.
    #[must_use]
    pub fn sum_of(&self, owner: &Region) -> u64 {
        self.sums().of_replicas(owner).wrapping_add(sums::of_home(self, owner))
    }

    /// Returns whether `owner` has a role of which this Region has a copy.
    #[must_use]
    pub fn knows_roles_of(&self, owner: &Region) -> bool {
        self.identities().is_home(owner) || self.sums().of_replicas(owner) != 0
    }

    /// Returns whether a hand-over holds up the next pairing, as it does under the legacy rules.
    #[must_use]
    pub const fn is_handing_over(&self) -> bool {
        self.sums().handing_over > 0 && !self.has_set_records()
    }

    /// Returns whether this Region has ever replaced the current group of `owner`.
    pub(crate) fn has_taken_over_from(&self, owner: &Region) -> bool {
        self.set_exchange(owner).takeover_ends_at.is_some()
            || self.watch_of(owner).is_some_and(Watch::has_taken_over)
    }

    /// Returns the roles of `owner` that have moved or were released since its last matching offer.
    pub fn unsettled(&self, owner: &Region) -> impl Iterator<Item = Role> {
        let lowest = KeyId::from_bytes([0; 17]).map_or(Role::IdentityHome, Role::Primary);
        let roles = (owner.clone(), lowest)..=(owner.clone(), Role::IdentityHome);
        self.tables.unsettled.range(roles).map(|(_, role)| *role)
    }

    pub(crate) fn unsettled_count(&self) -> usize {
        self.tables.unsettled.len()
    }

    pub(crate) fn is_unsettled(&self, owner: &Region, role: Role) -> bool {
        self.tables.unsettled.contains(&(owner.clone(), role))
    }

    /// Returns whether an operator has promoted this role here while the standby was out of reach.
    /// The plan doesn't cover it until the next offer.
    pub(crate) fn is_exempt(&self, role: Role) -> bool {
        self.is_unsettled(self.region(), role)
    }

    /// Returns whether any role is exempt from the plan of this Region.
    #[must_use]
    pub fn has_exempt_roles(&self) -> bool {
        self.unsettled(self.region()).next().is_some()
    }

    /// Returns whether this is a primary key that the standby could take over, or has taken over
    /// without this Region knowing.
    #[must_use]
    pub fn depends_on_standby(&self, key_id: KeyId) -> bool {
        self.has_set_records()
            && self.plan_for(Role::Primary(key_id)).is_some_and(|own| own.phase != Phase::Alone)
    }

    /// Returns whether a takeover from the Region of its primary would promote this replica.
    #[must_use]
    pub fn would_take_over(&self, key: &KeyRecord) -> bool {
        let is_settled =
            |set: &MultiRegion| !self.is_unsettled(&set.primary, Role::Primary(key.key_id));
        key.multi_region.as_ref().is_some_and(is_settled)
            && self.is_guarded(key)
            && self.can_promote(key.key_id).is_ok()
    }

    /// Returns whether a running takeover has yet to promote this key.
    #[must_use]
    pub fn awaits_takeover(&self, key_id: KeyId) -> bool {
        self.key(key_id).is_some_and(|key| {
            let watch = key.multi_region.as_ref().and_then(|set| self.watch_of(&set.primary));
            watch.is_some_and(|it| matches!(it.phase, WatchPhase::TakingOver(_)))
                && self.would_take_over(key)
        })
    }

    /// Returns the plan of this Region if it covers the role, and the Region has that role.
    #[must_use]
    pub fn plan_for(&self, role: Role) -> Option<&OwnPlan> {
        self.active_plan().filter(|own| self.covers(&own.plan.terms, role) && !self.is_exempt(role))
    }

    /// Returns the plan that covers this Region's revocations. Outside of the identity home too, a
    /// revocation would be lost with its Region if no other one had it.
    #[must_use]
    pub fn plan_for_revocations(&self) -> Option<&OwnPlan> {
        self.active_plan().filter(|_| !self.is_exempt(Role::IdentityHome))
    }

    /// Returns the standby without which no change of this role may be acknowledged, if its plan
    /// is interrupted.
    #[must_use]
    pub fn missing_standby_for(&self, role: Role) -> Option<&Region> {
        let terms = &self.interrupted_plan()?.terms;
        (terms.requires_standby && self.covers(terms, role)).then_some(&terms.standby)
    }

    fn covers(&self, terms: &Terms, role: Role) -> bool {
        match role {
            Role::IdentityHome => self.identities().is_home(self.region()),
            Role::Primary(key_id) => {
                let set = self.key(key_id).and_then(|key| key.multi_region.as_ref());
                set.is_some_and(|set| {
                    &set.primary == self.region() && set.replicas.contains_key(&terms.standby)
                })
            }
        }
    }

    /// Returns the plan whose standby must confirm a release before this move.
    #[must_use]
    pub fn plan_to_release(&self, role: Role, recipient: &Region) -> Option<&OwnPlan> {
        self.plan_for(role)
            .filter(|own| own.phase != Phase::Alone && own.plan.terms.standby != *recipient)
    }

    /// Returns whether this Region was restored, and its standby may have taken the home since.
    #[must_use]
    pub fn may_have_lost_home(&self) -> bool {
        let awaits_standby =
            |own: &OwnPlan| own.phase == Phase::Restored && self.awaits(&own.plan.terms.standby);
        self.own_plan().is_some_and(awaits_standby) && !self.is_exempt(Role::IdentityHome)
    }

    /// Returns whether a covered role is being handed over. That request can be repeated.
    fn is_handing_over_covered(&self, role: Role) -> bool {
        let (Role::Primary(key_id), Some(own)) = (role, self.active_plan()) else { return false };
        let key = self.key(key_id).filter(|key| key.state == KeyState::Updating);
        let key = key.filter(|_| !self.is_exempt(role));
        key.and_then(|key| key.multi_region.as_ref())
            .is_some_and(|set| set.regions().any(|region| *region == own.plan.terms.standby))
    }

    /// Returns the ticket for a change of `role` that is proposed now.
    #[must_use]
    pub fn ticket(&self, role: Role) -> Ticket {
        let is_covered = self.plan_for(role).is_some() || self.is_handing_over_covered(role);
        self.ticket_for(Subject::Role(role, self.generation(role)), is_covered)
    }

    /// Returns the ticket for a revocation that is proposed now.
    #[must_use]
    pub fn revocation_ticket(&self) -> Ticket {
        self.ticket_for(Subject::Revocations, self.plan_for_revocations().is_some())
    }

    fn ticket_for(&self, subject: Subject, was_covered: bool) -> Ticket {
        Ticket {
            subject,
            was_covered,
            was_replaced: self.own_plan().is_some_and(OwnPlan::is_replaced),
            replaced_in: self.own_plan().map_or(0, |own| own.replaced_in),
        }
    }

    /// Decides about a change that is applied in this state. (model: `is_confirmed`)
    #[must_use]
    pub fn acknowledgement(&self, ticket: Ticket) -> Acknowledgement<'_> {
        let (plan, lacks_standby, is_overruled) = match ticket.subject {
            Subject::Role(role, generation) => (
                self.plan_for(role),
                self.missing_standby_for(role).is_some(),
                // The copy of a takeover can arrive before the decision of the witness.
                ticket.was_covered && generation < self.generation(role),
            ),
            Subject::Revocations => (
                self.plan_for_revocations(),
                self.may_have_lost_home()
                    || self.interrupted_plan().is_some_and(|plan| plan.terms.requires_standby),
                false, // no copy undoes a revocation
            ),
        };
        if lacks_standby {
            return Acknowledgement::Withheld;
        }
        let is_covered = ticket.was_covered || plan.is_some();
        let Some(own) = self.own_plan().filter(|_| is_covered) else {
            return Acknowledgement::Granted;
        };
        if is_overruled || ticket.was_replaced || ticket.replaced_in != own.replaced_in {
            return Acknowledgement::Withheld;
        }
        match own.phase {
            Phase::Alone if own.plan.terms.requires_standby => Acknowledgement::Pending(own),
            Phase::Disabled if own.is_in_doubt => Acknowledgement::Withheld,
            Phase::Alone | Phase::Disabled => Acknowledgement::Granted,
            Phase::Paired => Acknowledgement::Pending(own),
            Phase::Replaced | Phase::Returning | Phase::Restored => Acknowledgement::Withheld,
        }
    }

    /// Returns whether this standby is joined in `pairing`, and has applied the messages of the
    /// owner up to `through`. Its takeover, if any, comes later and contains them.
    #[must_use]
    pub fn confirms(&self, id: &PlanId, pairing: u64, through: u64) -> bool {
        // A change to identities has no effect here until the ones before it have been fetched.
        let lacks_identities = self.newer_identities_in(&id.owner).is_some_and(|its| {
            its.owner().region == id.owner || self.identities().is_home(&id.owner)
        }) && !self.is_receiving_change_from(&id.owner);
        self.watch(id).is_some_and(|it| (it.phase, it.pairing) == (WatchPhase::Joined, pairing))
            && self.cursor(&id.owner).last_applied >= through
            && !lacks_identities
    }

    /// Returns the last message that `peer` has acknowledged, which it must still have. `None` if
    /// messages were dropped instead, because a resynchronization replaces them.
    #[must_use]
    pub fn acknowledged_by(&self, peer: &Region) -> Option<u64> {
        match self.outbox_for(peer).next() {
            _ if self.resync(peer).is_some() => None,
            Some(oldest) if matches!(oldest.message, Message::Resync { page: 0 }) => None,
            Some(oldest) => Some(oldest.sequence.saturating_sub(1)),
            None => Some(self.cursor(peer).last_sent),
        }
    }

    /// Returns the role whose shared state the request of a client or an operator changes.
    #[must_use]
    pub fn shared_role(&self, op: &Op) -> Option<Role> {
        match op.class() {
            OpClass::SharedProperty(key_id) => Some(Role::Primary(key_id)),
            OpClass::ImportedMaterial(key_id, material_id) => {
                self.role_of_version(key_id, material_id)
            }
            OpClass::Identities | OpClass::IdentitiesWithApproval(_) => Some(Role::IdentityHome),
            OpClass::Local | OpClass::NeedsApproval(_) | OpClass::NeedsApprovalIfProtected(..) => {
                None
            }
        }
    }

    /// Of imported material, only the pending version is shared.
    fn role_of_version(&self, key_id: KeyId, material_id: KeyMaterialId) -> Option<Role> {
        let is_permanent = self.permanent_versions(key_id).any(|it| it.material_id == material_id);
        (!is_permanent).then_some(Role::Primary(key_id))
    }
}

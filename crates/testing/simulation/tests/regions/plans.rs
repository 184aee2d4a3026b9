//! Plans for automatic failover. The witness decides at any time, and the answers of witness and
//! standby arrive at any later time, also twice.

use meridian_fuzz_support::Seed;
use meridian_model::{Partition, Region};
use meridian_state::records::ownership::CONVERTED_FORMAT;
use meridian_state::records::plans::{
    Consent, Decision, OwnPlan, OwnerChange, Phase, Plan, PlanId, SignedDecision, StandbyChange,
    Terms, Verdict, WatchPhase, WitnessChange,
};
use meridian_state::records::signed_promotions::{OperatorSignature, Role};
use meridian_state::{Command, RegionState, apply};

use crate::fault_model::{Intervention, Tier};
use crate::world::{Kind, World, choose};

#[derive(Clone)]
pub(crate) struct Plans {
    witness: RegionState,
    /// All decisions so far.
    pub(crate) decisions: Vec<Decision>,
    /// Owner and pairing of all reports that a standby has joined.
    joined: Vec<(usize, u64)>,
    /// Whether a Region that is promoted now would get no answer from the witness.
    pub(crate) is_witness_silent: bool,
}

impl Plans {
    pub(crate) fn new() -> Self {
        let witness = RegionState::new("meridian-witness-1".parse().unwrap(), Partition::Aws);
        Self { witness, decisions: Vec::new(), joined: Vec::new(), is_witness_silent: false }
    }
}

impl World {
    /// Returns `None` for a Region that is lost for good.
    pub(crate) fn position(&self, region: &Region) -> Option<usize> {
        self.groups.iter().position(|state| state.region() == region)
    }

    fn plan_of(&self, at: usize) -> Option<OwnPlan> {
        self.groups[at].active_plan().cloned()
    }

    fn tell_witness(&mut self, change: WitnessChange) {
        apply(&mut self.plans.witness, &Command { at: self.now, op: change.into() });
    }

    pub(crate) fn begin_plans(&mut self, seed: &mut Seed) {
        self.create_any_key(0, seed);
        for at in self.all() {
            let standby = choose(seed, self.all().filter(|it| *it != at)).unwrap();
            self.enable(at, standby, seed.below(8) == 0);
            self.replicate(0, self.keys[0], at);
        }
        self.all().for_each(|at| self.pair(at).unwrap());
    }

    pub(crate) fn step_of_plan(
        &mut self,
        at: usize,
        other: usize,
        seed: &mut Seed,
    ) -> Result<(), String> {
        self.plans.is_witness_silent = seed.derive("witness").below(2) == 0;
        let decision = choose(seed, self.plans.decisions.iter().rev().take(3).cloned());
        match (seed.below(40), decision) {
            (0, _) => self.enable(at, other, false),
            (1, _) => self.disable(at, seed),
            (2, _) if seed.below(2) == 0 => self.replace_witness(),
            (2..4, _) => self.resume_plan(at),
            (4..6, _) => self.offer(at),
            (6..13, _) => self.pair(at)?,
            (13..15, _) => self.decide(at, Verdict::Alone),
            (15..17, _) => self.decide(at, Verdict::Replaced),
            (17..20, _) => self.replace(at),
            (20..24, Some(decision)) => self.learn(decision),
            (24..26, Some(decision)) => drop(self.take_over(decision)),
            (26..30, _) => self.take_over_page(at, other),
            (30, _) => self.finish_return(seed),
            (31..35, _) => self.move_released_role(),
            _ => drop(self.answer_requests()),
        }
        Ok(())
    }

    pub(crate) fn enable(&mut self, at: usize, standby: usize, requires_standby: bool) {
        if self.plan_of(at).is_some() || !self.connect(at, standby) {
            return;
        }
        let terms = Terms {
            owner: self.region(at),
            standby: self.region(standby),
            witness: self.plans.witness.region().clone(),
            after_seconds: 15,
            requires_standby,
        };
        let signature = OperatorSignature { at: self.now, signature: vec![], certificate: vec![] };
        let serial = self
            .time(at)
            .as_millis()
            .max(self.groups[at].own_plan().map_or(0, |it| it.pairing + 2));
        let plan = Plan { terms, serial, signed: self.requires_signatures.then_some(signature) };
        let what = format!("is the standby of {}", plan.terms.owner);
        if self.request(standby, &what, StandbyChange::Watch(plan.clone()).into()) {
            self.tell_witness(WitnessChange::Attend(plan.clone()));
            let interrupted = self.groups[at].interrupted_plan();
            let resumes = interrupted
                .is_some_and(|former| former.terms == plan.terms && former.signed == plan.signed);
            let begin = if resumes { OwnerChange::Resume } else { OwnerChange::Enable };
            self.request(at, "begins its plan", begin(plan).into());
        }
    }

    fn disable(&mut self, at: usize, seed: &mut Seed) {
        let Some(own) = self.plan_of(at).filter(|_| self.serves(at)) else { return };
        let consent = if self.kind.tier() == Tier::Beyond && seed.below(2) == 0 {
            self.fault_model.note(Intervention::Mistake("a plan that is ended by force"));
            Consent::Forced
        } else {
            self.ask_for_consent(at, &own)
        };
        self.request(at, "ends its plan", OwnerChange::Disable(own.plan.serial, consent).into());
    }

    /// The state machine refuses [`Consent::Alone`] unless the owner is alone.
    fn ask_for_consent(&mut self, at: usize, own: &OwnPlan) -> Consent {
        let Some(standby) = self.position(&own.plan.terms.standby) else { return Consent::Alone };
        let dismissal = StandbyChange::Dismiss(own.plan.id(), own.pairing);
        let agrees = own.phase == Phase::Paired
            && !self.groups[standby].may_have_forgotten_plan(&own.plan.terms.owner)
            && self.connect(at, standby)
            && self.request(standby, "dismisses", dismissal.into());
        if agrees { Consent::OfStandby } else { Consent::Alone }
    }

    fn replace_witness(&mut self) {
        self.note("the witness is replaced by an empty one".to_owned());
        self.reached.insert("the witness is replaced");
        self.plans.witness = Plans::new().witness;
    }

    /// Begins a plan anew that a restore has interrupted, or that the witness has forgotten.
    fn resume_plan(&mut self, at: usize) {
        let is_forgotten = |own: &OwnPlan| self.plans.witness.case(&own.plan.id()).is_none();
        if let Some(own) = self.plan_of(at).filter(is_forgotten).filter(|_| self.serves(at)) {
            let interruption =
                OwnerChange::Interrupt(own.plan.serial, self.ask_for_consent(at, &own));
            self.request(at, "interrupts its plan", interruption.into());
        }
        let Some(Plan { terms, .. }) = self.groups[at].interrupted_plan().cloned() else { return };
        if let Some(standby) = self.position(&terms.standby) {
            self.enable(at, standby, terms.requires_standby);
        }
    }

    pub(crate) fn offer(&mut self, at: usize) {
        let Some(own) = self.plan_of(at).filter(|_| self.serves(at)) else { return };
        self.tell_witness(WitnessChange::Open(own.plan.id(), own.next_offer()));
        self.request(at, "offers a pairing", OwnerChange::Offer(own.next_offer()).into());
    }

    /// Offers a pairing, and lets the standby answer.
    pub(crate) fn pair(&mut self, at: usize) -> Result<(), String> {
        let Some(own) = self.plan_of(at) else { return Ok(()) };
        let Some(standby) = self.position(&own.plan.terms.standby) else { return Ok(()) };
        self.offer(at);
        self.exchange(at, standby, 64)?;
        let watch = self.groups[standby].watch(&own.plan.id());
        if let Some(pairing) =
            watch.filter(|it| it.phase == WatchPhase::Joined).map(|it| it.pairing)
        {
            self.plans.joined.push((at, pairing));
            self.commit(at, OwnerChange::Return(pairing).into());
        }
        if own.is_replaced() && self.plan_of(at).is_some_and(|it| it.phase == Phase::Paired) {
            self.reached.insert("a replaced Region pairs again");
        }
        Ok(())
    }

    fn finish_return(&mut self, seed: &mut Seed) {
        if let Some((at, pairing)) = choose(seed, self.plans.joined.iter().copied())
            && at < self.groups.len()
        {
            self.commit(at, OwnerChange::Return(pairing).into());
        }
    }

    /// Lets the owner `at`, or its standby, ask the witness.
    fn decide(&mut self, at: usize, verdict: Verdict) {
        let owner = self.region(at);
        let asked: Option<(PlanId, u64)> = match verdict {
            Verdict::Alone => self
                .plan_of(at)
                .filter(|it| it.phase == Phase::Paired)
                .map(|it| (it.plan.id(), it.pairing)),
            Verdict::Replaced => {
                let watches = self.groups.iter().filter_map(|state| state.watch_of(&owner));
                let newest = watches.max_by_key(|it| it.pairing);
                newest
                    .filter(|it| it.phase == WatchPhase::Joined)
                    .map(|it| (it.plan.id(), it.pairing))
            }
        };
        let Some((id, pairing)) = asked else { return };
        self.tell_witness(WitnessChange::Decide(id.clone(), pairing, verdict));
        let Some(case) = self.plans.witness.case(&id).filter(|it| it.pairing == pairing) else {
            return;
        };
        let terms = case.plan.terms.clone();
        self.plans.decisions.extend(case.verdict.map(|verdict| Decision {
            terms,
            pairing,
            verdict,
        }));
    }

    /// Lets the standby of `at` ask the witness, and take over at once.
    pub(crate) fn replace(&mut self, at: usize) {
        self.decide(at, Verdict::Replaced);
        let Some(decision) = self.plans.decisions.last().cloned() else { return };
        let Some(standby) = self.position(&decision.terms.standby) else { return };
        if self.take_over(decision) {
            self.take_over_page(standby, at);
        }
    }

    pub(crate) fn learn(&mut self, decision: Decision) {
        let Some(at) = self.position(&decision.terms.owner) else { return };
        let what = format!("learns {:?} in {}", decision.verdict, decision.pairing);
        self.request(at, &what, OwnerChange::Learn(decision).into());
    }

    pub(crate) fn take_over(&mut self, decision: Decision) -> bool {
        let Some(at) = self.position(&decision.terms.standby) else { return false };
        let owner = decision.terms.owner.clone();
        let signed = SignedDecision { decision, signature: vec![], certificate: vec![] };
        let what = format!("takes over from {owner}");
        let was_home = self.groups[at].identities().is_home(&owner);
        let has_begun = self.request(at, &what, StandbyChange::TakeOver(signed).into());
        if has_begun {
            self.reached.insert("a standby takes over");
            self.reached
                .extend(self.groups[at].unsettled(&owner).map(|_| "a standby skips a role"));
        }
        if has_begun && was_home && !self.groups[at].identities().is_home(&owner) {
            self.ledger.take_over();
        }
        has_begun
    }

    /// Returns the standby if it may have taken over, and `at` needs it to acknowledge changes.
    pub(crate) fn lost_standby(&self, at: usize, reachable: &[usize]) -> Option<Region> {
        let own = self.groups[at].active_plan()?;
        let standby = &own.plan.terms.standby;
        let answers = |it: usize| reachable.contains(&it) && self.reaches(at, it);
        let is_lost = match own.phase {
            Phase::Replaced | Phase::Returning => true,
            Phase::Paired => {
                let confirms = self.position(standby).is_some_and(answers)
                    && self.standby_confirms(at, own, 0);
                !confirms && self.plans.is_witness_silent
            }
            Phase::Alone | Phase::Disabled | Phase::Restored => false,
        };
        is_lost.then(|| standby.clone())
    }

    /// Does what the leader does after an operator's promotion, as in the `failover` crate.
    pub(crate) fn exempt_promoted(&mut self, at: usize, mut roles: Vec<Role>, reachable: &[usize]) {
        let state = &self.groups[at];
        let may_exempt = state.own_plan().is_some_and(|own| !own.plan.terms.requires_standby);
        if !may_exempt || state.format() < CONVERTED_FORMAT {
            return;
        }
        let is_restored = state.may_have_lost_home();
        roles.retain(|role| {
            state.plan_for(*role).is_some() || (is_restored && *role == Role::IdentityHome)
        });
        if !roles.is_empty() && (is_restored || self.lost_standby(at, reachable).is_some()) {
            self.reached.insert("a promoted role is exempt from its plan");
            self.request(at, &format!("exempts {roles:?}"), OwnerChange::Exempt(roles).into());
        }
    }

    pub(crate) fn take_over_page(&mut self, at: usize, owner: usize) {
        self.take_over_page_of(at, self.region(owner));
    }

    fn take_over_page_of(&mut self, at: usize, owner: Region) {
        if self.groups[at]
            .watch_of(&owner)
            .is_some_and(|it| matches!(it.phase, WatchPhase::TakingOver(_)))
        {
            self.request(
                at,
                &format!("promotes the keys of {owner}"),
                StandbyChange::TakeOverPage(owner).into(),
            );
        }
    }

    /// Ends the takeovers. With a careful operator, the Regions must then agree and pair again
    /// without any help.
    pub(crate) fn finish_plans(&mut self) -> Result<(), String> {
        self.pairs().into_iter().for_each(|(at, owner)| self.take_over_page(at, owner));
        if let Some(lost) = self.lost_region.clone() {
            self.all().for_each(|at| self.take_over_page_of(at, lost.clone()));
        }
        if self.kind != Kind::CarefulWithPlans {
            return Ok(());
        }
        self.settle()?;
        for _ in 0..3 {
            self.compare_digests()?;
        }
        self.plans.decisions.clone().into_iter().for_each(|decision| self.learn(decision));
        // A Region whose messages were dropped may have missed a hand-over that it has to verify.
        let has_dropped = |(from, to): (usize, usize)| {
            self.groups[from].link_health(self.groups[to].region()).trims > 0
        };
        if self.requires_signatures && self.pairs().into_iter().any(has_dropped) {
            self.settle()?;
            self.promote_newest_copy()?;
        }
        self.check_identity_owner()?;
        self.check_agreement()?;
        self.keys
            .iter()
            .filter(|key_id| !self.may_need_operator(**key_id))
            .try_for_each(|key_id| self.check_set(*key_id))?;
        for at in self.all() {
            self.settle()?;
            self.pair(at)?;
            let Some(own) = self.plan_of(at) else { continue };
            let standby = &self.groups[self.position(&own.plan.terms.standby).unwrap()];
            if own.phase != Phase::Paired || !standby.confirms(&own.plan.id(), own.pairing, 0) {
                return Err(format!("{} does not pair again: {own:?}", self.region(at)));
            }
        }
        self.check_step()
    }
}

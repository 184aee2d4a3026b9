//! Shared changes wait for their confirmation as they do in `service`. The ledgers are told
//! which ones are acknowledged.

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, KeyState, Region};
use meridian_state::records::plans::{Move, OwnPlan, OwnerChange, PlanChange};
use meridian_state::tables::plans::{Acknowledgement, Ticket};
use meridian_state::{IdentityChange, Op, ReplicaStatus};

use crate::fault_model::Tier;
use crate::key_ledger::Change;
use crate::world::{World, changes_identities, choose};

#[derive(Clone, Debug)]
enum Effect {
    KeySet(KeyId, Change),
    /// ReplicateKey first waits for the new replica, and only then for the standby.
    Reservation(KeyId, Region),
    Replica(KeyId, Region),
    /// The number of a hand-over in the ledger.
    HandOver(KeyId, usize),
    /// The number of an identity change in the ledger.
    Identities(usize),
    /// The command that follows a release.
    Move(Box<Op>),
}

#[derive(Clone)]
struct Waiting {
    at: usize,
    ticket: Ticket,
    /// The number of the last message for each Region.
    through: Vec<u64>,
    effect: Effect,
}

impl Waiting {
    const fn is_for_identities(&self) -> bool {
        matches!(self.effect, Effect::Identities(_))
    }
}

#[derive(Clone, Default)]
pub(crate) struct Requests {
    waiting: Vec<Waiting>,
    released: Vec<(usize, Op)>,
}

fn move_of(op: &Op) -> Option<Move> {
    match op {
        Op::UpdatePrimaryRegion(update) => Some(Move::Primary(update.clone())),
        Op::HandOverIdentityHome { to } => Some(Move::Home(to.clone())),
        _ => None,
    }
}

impl World {
    /// Returns whether the command was accepted.
    pub(crate) fn commit_shared(&mut self, at: usize, op: Op) -> bool {
        let state = &self.groups[at];
        let Some(role) = state.shared_role(&op) else { return self.commit(at, op) };
        let is_revocation = deletes_access_key(&op);
        let ticket = if is_revocation { state.revocation_ticket() } else { state.ticket(role) };
        let release = |moved: Move| {
            let offers = state.plan_to_release(role, moved.recipient())?.offers;
            Some(Effect::Move(Box::new(OwnerChange::MoveReleased { offers, moved }.into())))
        };
        let (effect, op) = match move_of(&op).and_then(release) {
            Some(effect) => (Some(effect), OwnerChange::Release(role).into()),
            None if changes_identities(&op) => {
                (Some(Effect::Identities(self.ledger.changes + 1)), op)
            }
            None => (self.effect_on_key(at, &op), op),
        };
        let is_done = self.commit(at, op);
        let through = self.last_sent(at);
        let waiting =
            effect.filter(|_| is_done).map(|effect| Waiting { at, ticket, through, effect });
        self.requests.waiting.extend(waiting);
        is_done
    }

    fn effect_on_key(&self, at: usize, op: &Op) -> Option<Effect> {
        match op {
            Op::ReserveReplica(new) | Op::OfferReplica(new, _) => {
                Some(Effect::Reservation(new.key_id, new.region.clone()))
            }
            Op::UpdatePrimaryRegion(update) => {
                let earlier = self.key_ledger.sets.get(&update.key_id)?.moves.hand_overs;
                let is_retry = self.groups[at].key(update.key_id)?.state == KeyState::Updating;
                Some(Effect::HandOver(update.key_id, earlier + 1)).filter(|_| !is_retry)
            }
            _ => Change::of(op, &self.groups[at]).map(|(id, change)| Effect::KeySet(id, change)),
        }
    }

    fn last_sent(&self, at: usize) -> Vec<u64> {
        let state = &self.groups[at];
        self.groups.iter().map(|to| state.cursor(to.region()).last_sent).collect()
    }

    pub(crate) fn work_carefully(&mut self, at: usize, other: usize, seed: &mut Seed) {
        let key = choose(seed, self.keys.iter().copied());
        match (seed.below(6), key) {
            (0, _) => self.fail_back(at, other),
            (1, _) => self.create_access_key(at),
            (_, Some(key_id)) => {
                let at = choose(seed, self.primaries(key_id).into_iter()).unwrap_or(at);
                self.set_period(at, key_id);
            }
            (_, None) => self.create_any_key(at, seed),
        }
        if seed.below(2) == 0 {
            self.answer_requests();
        }
    }

    pub(crate) fn set_period(&mut self, at: usize, key_id: KeyId) -> bool {
        let period_days = 90 + u32::from(self.new_id());
        let what = format!("rotates {key_id} every {period_days} days");
        self.request(at, &what, Op::EnableKeyRotation { key_id, period_days })
    }

    /// Answers the requests that can be answered. Returns the number that are acknowledged, apart
    /// from ReplicateKey and UpdatePrimaryRegion.
    pub(crate) fn answer_requests(&mut self) -> usize {
        let waiting = std::mem::take(&mut self.requests.waiting);
        self.answer(waiting)
    }

    pub(crate) fn answer_identity_requests(&mut self) {
        let waiting =
            self.requests.waiting.extract_if(.., |waiting| waiting.is_for_identities()).collect();
        self.answer(waiting);
    }

    pub(crate) fn answer_key_requests(&mut self) {
        let is_for_key = |waiting: &mut Waiting| {
            !matches!(waiting.effect, Effect::Identities(_) | Effect::Move(_))
        };
        let waiting = self.requests.waiting.extract_if(.., is_for_key).collect();
        self.answer(waiting);
    }

    /// Requests die with the group that serves them.
    pub(crate) fn abort_requests(&mut self, at: usize) {
        self.requests.waiting.retain(|waiting| waiting.at != at);
        self.requests.released.retain(|(region, _)| *region != at);
    }

    /// Returns the request if it waits for nothing but the standby.
    fn await_replica(&mut self, waiting: Waiting) -> Option<Waiting> {
        let Effect::Reservation(key_id, region) = &waiting.effect else { return Some(waiting) };
        let set = self.groups[waiting.at].key(*key_id)?.multi_region.as_ref()?;
        if *set.replicas.get(region)? == ReplicaStatus::Reserved {
            self.requests.waiting.push(waiting);
            return None;
        }
        let effect = Effect::Replica(*key_id, region.clone());
        Some(Waiting { through: self.last_sent(waiting.at), effect, ..waiting })
    }

    fn answer(&mut self, requests: Vec<Waiting>) -> usize {
        let mut count = 0;
        for waiting in requests {
            let Some(waiting) = self.await_replica(waiting) else { continue };
            let Waiting { at, ticket, .. } = waiting;
            match self.groups[at].acknowledgement(ticket) {
                Acknowledgement::Granted => {}
                Acknowledgement::Pending(own) if self.is_confirmed(own, &waiting) => {
                    self.reached.insert("a change is confirmed");
                }
                Acknowledgement::Pending(_) => {
                    self.requests.waiting.push(waiting);
                    continue;
                }
                Acknowledgement::Withheld => {
                    self.reached.insert("a change is not acknowledged");
                    continue;
                }
            }
            count +=
                usize::from(!matches!(waiting.effect, Effect::Replica(..) | Effect::HandOver(..)));
            self.acknowledge(at, waiting.effect);
        }
        count
    }

    fn acknowledge(&mut self, at: usize, effect: Effect) {
        match effect {
            Effect::Move(op) => self.requests.released.push((at, *op)),
            _ if self.fault_model.tier() == Tier::Beyond => {}
            Effect::Identities(change) => self.ledger.acknowledge(change),
            Effect::KeySet(key_id, change) => {
                self.note(format!("{}: acknowledges {change:?}", self.region(at)));
                self.key_ledger.acknowledge(at, key_id, change);
            }
            Effect::Reservation(key_id, region) | Effect::Replica(key_id, region) => {
                self.note(format!("{}: acknowledges the replica in {region}", self.region(at)));
                let exists = self.holders(key_id).any(|at| *self.groups[at].region() == region);
                let set = self.key_ledger.sets.get_mut(&key_id);
                if let Some(set) = set.filter(|set| exists && !set.endangers(at)) {
                    self.reached.insert("a replica is acknowledged");
                    set.moves.acknowledge_replica(region);
                }
            }
            Effect::HandOver(key_id, number) => {
                self.note(format!("{}: acknowledges hand-over {number}", self.region(at)));
                self.reached.insert("a hand-over is acknowledged");
                let verdict = self.key_ledger.set(key_id).moves.acknowledge_hand_over(at, number);
                self.violations.extend(verdict.err());
            }
        }
    }

    fn is_confirmed(&self, own: &OwnPlan, waiting: &Waiting) -> bool {
        let standby = self.position(&own.plan.terms.standby);
        standby.is_some_and(|it| self.standby_confirms(waiting.at, own, waiting.through[it]))
    }

    pub(crate) fn standby_confirms(&self, at: usize, own: &OwnPlan, through: u64) -> bool {
        self.position(&own.plan.terms.standby).is_some_and(|standby| {
            self.groups[standby].confirms(&own.plan.id(), own.pairing, through)
                && self.accept_each_other(at, standby)
        })
    }

    /// The release was confirmed, so the move is acknowledged at once.
    pub(crate) fn move_released_role(&mut self) {
        let Some((at, op)) = self.requests.released.pop() else { return };
        let effect = match &op {
            Op::Plan(change) => match &**change {
                PlanChange::Owner(OwnerChange::MoveReleased { moved, .. }) => {
                    self.effect_on_key(at, &moved.clone().into())
                }
                _ => None,
            },
            _ => None,
        };
        if self.request(at, "moves a released role", op) {
            self.reached.insert("a released role moves");
            if let Some(effect) = effect {
                self.acknowledge(at, effect);
            }
        }
    }
}

fn deletes_access_key(op: &Op) -> bool {
    let Op::Identity(change) = op else { return false };
    matches!(**change, IdentityChange::DeleteAccessKey { .. })
}

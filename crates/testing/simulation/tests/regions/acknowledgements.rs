//! Shared changes wait for their confirmation as they do in `service`. The ledgers are told
//! which ones are acknowledged.

use meridian_fuzz_support::Seed;
use meridian_model::KeyId;
use meridian_state::Op;
use meridian_state::records::plans::{Move, OwnPlan, OwnerChange};
use meridian_state::tables::plans::{Acknowledgement, Ticket};

use crate::key_ledger::Change;
use crate::world::{World, changes_identities, choose};

#[derive(Clone, Debug)]
enum Effect {
    KeySet(KeyId, Change),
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
        let ticket = state.ticket(role);
        let release = |moved: Move| {
            let offers = state.plan_to_release(role, moved.recipient())?.offers;
            Some(Effect::Move(Box::new(OwnerChange::MoveReleased { offers, moved }.into())))
        };
        let (effect, op) = match move_of(&op).and_then(release) {
            Some(effect) => (Some(effect), OwnerChange::Release(role).into()),
            None if changes_identities(&op) => {
                (Some(Effect::Identities(self.ledger.changes + 1)), op)
            }
            None => {
                (Change::of(&op, state).map(|(key_id, change)| Effect::KeySet(key_id, change)), op)
            }
        };
        let is_done = self.commit(at, op);
        let sent = |to| self.groups[at].cursor(&self.region(to)).last_sent;
        let through = self.all().map(sent).collect();
        let waiting =
            effect.filter(|_| is_done).map(|effect| Waiting { at, ticket, through, effect });
        self.requests.waiting.extend(waiting);
        is_done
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

    /// Answers the requests that can be answered. Returns the number that are acknowledged.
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
        let is_for_key = |waiting: &mut Waiting| matches!(waiting.effect, Effect::KeySet(..));
        let waiting = self.requests.waiting.extract_if(.., is_for_key).collect();
        self.answer(waiting);
    }

    /// Requests die with the group that serves them.
    pub(crate) fn abort_requests(&mut self, at: usize) {
        self.requests.waiting.retain(|waiting| waiting.at != at);
        self.requests.released.retain(|(region, _)| *region != at);
    }

    /// Leaves the waiting requests without an answer.
    pub(crate) fn abort_identity_requests(&mut self, at: usize) {
        self.requests.waiting.retain(|waiting| waiting.at != at || !waiting.is_for_identities());
    }

    fn answer(&mut self, requests: Vec<Waiting>) -> usize {
        let mut count = 0;
        for waiting in requests {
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
            count += 1;
            match waiting.effect {
                Effect::Move(op) => self.requests.released.push((at, *op)),
                Effect::Identities(change) => self.ledger.acknowledge(change),
                Effect::KeySet(key_id, change) => {
                    self.note(format!("{}: acknowledges {change:?}", self.region(at)));
                    self.key_ledger.acknowledge(at, key_id, change);
                }
            }
        }
        count
    }

    fn is_confirmed(&self, own: &OwnPlan, waiting: &Waiting) -> bool {
        let standby = self.position(&own.plan.terms.standby);
        self.standby_confirms(waiting.at, own, waiting.through[standby])
    }

    pub(crate) fn standby_confirms(&self, at: usize, own: &OwnPlan, through: u64) -> bool {
        let standby = self.position(&own.plan.terms.standby);
        self.accept_each_other(at, standby)
            && self.groups[standby].confirms(&own.plan.id(), own.pairing, through)
    }

    pub(crate) fn move_released_role(&mut self) {
        if let Some((at, op)) = self.requests.released.pop()
            && self.request(at, "moves a released role", op)
        {
            self.reached.insert("a released role moves");
        }
    }
}

//! Plans: the pairing of an owner with its standby, confirmations, decisions and takeovers.

use super::roles::{Message, Offer, Replica};
use super::{Bounds, Cluster, Region, Rule};
use crate::set::Set;

/// The decision of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The owner continues without the standby.
    Alone,
    /// The standby takes over.
    Replaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    Alone,
    Paired,
    Replaced,
    /// Replaced, and the next pairing is offered.
    Returning,
    NoPlan,
    Restored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum WatchPhase {
    Waiting,
    Joined,
    TakingOver,
    TookOver,
    NoPlan,
}

/// One plan at its three parties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts of three parties")]
pub(super) struct Pairing {
    // At the owner.
    pub(super) number: u8,
    pub(super) phase: Phase,
    pub(super) replaced_in: u8,
    // At the standby.
    pub(super) watched: u8,
    pub(super) watch: WatchPhase,
    pub(super) is_unsettled: bool,
    pub(super) was_taken_over: bool,
    // At the witness, whose open pairing is `number`.
    pub(super) is_attended: bool,
    pub(super) is_decided: bool,
    // The pairings for which these answers were given. They can arrive at any time.
    pub(super) joined: Set,
    pub(super) alone: Set,
    pub(super) replaced: Set,
}

/// A committed request that waits for its confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Request {
    pub(super) owner: Region,
    pub(super) kind: RequestKind,
    pub(super) replaced_in: u8,
    /// The number of messages that the standby must still apply.
    pub(super) behind: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum RequestKind {
    /// The bit of the change.
    Change(u8),
    /// A release for a hand-over to this Region.
    Release(Region),
    /// The same after its confirmation.
    Released(Region),
}

impl Pairing {
    pub(super) fn new(has_plan: bool) -> Self {
        Self {
            number: 1,
            phase: if has_plan { Phase::Paired } else { Phase::NoPlan },
            replaced_in: 0,
            watched: 1,
            watch: if has_plan { WatchPhase::Joined } else { WatchPhase::NoPlan },
            is_unsettled: false,
            was_taken_over: false,
            is_attended: has_plan,
            is_decided: false,
            joined: Set::default().with(1),
            alone: Set::default(),
            replaced: Set::default(),
        }
    }

    pub(super) const fn refuses_changes(&self) -> bool {
        matches!(self.phase, Phase::Replaced | Phase::Returning | Phase::Restored)
    }

    pub(super) fn may_decide(&self, bounds: &Bounds, verdict: Verdict) -> bool {
        let is_asked = match verdict {
            Verdict::Alone => self.phase == Phase::Paired && !self.alone.has(self.number),
            Verdict::Replaced => self.joined.has(self.number) && !self.replaced.has(self.number),
        };
        is_asked && self.is_attended && !(self.is_decided && bounds.has(Rule::OneDecision))
    }

    pub(super) fn decide(&mut self, verdict: Verdict) {
        self.is_decided = true;
        match verdict {
            Verdict::Alone => self.alone = self.alone.with(self.number),
            Verdict::Replaced => self.replaced = self.replaced.with(self.number),
        }
    }

    pub(super) fn may_learn(&self, verdict: Verdict) -> bool {
        match verdict {
            Verdict::Alone => self.phase == Phase::Paired && self.alone.has(self.number),
            Verdict::Replaced => {
                matches!(self.phase, Phase::Paired | Phase::Returning)
                    && self.replaced.has(self.number)
            }
        }
    }

    pub(super) fn learn(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Alone => self.phase = Phase::Alone,
            Verdict::Replaced => {
                self.phase = Phase::Replaced;
                self.replaced_in = self.number;
            }
        }
    }

    pub(super) fn may_return(&self, bounds: &Bounds) -> bool {
        self.phase == Phase::Returning
            && (self.joined.has(self.number) || !bounds.has(Rule::JoinBeforeReturn))
    }

    pub(super) fn may_take_over(&self, bounds: &Bounds) -> bool {
        let is_decided = if bounds.has(Rule::CurrentDecision) {
            self.replaced.has(self.watched)
        } else {
            !self.replaced.is_empty()
        };
        self.watch == WatchPhase::Joined && is_decided
    }

    fn has_taken_over(&self) -> bool {
        matches!(self.watch, WatchPhase::TakingOver | WatchPhase::TookOver)
    }

    /// Ends the plan, unless the standby has taken over.
    pub(super) fn end(&mut self, bounds: &Bounds) {
        if self.phase == Phase::Paired && bounds.has(Rule::AgreedEnd) {
            if self.has_taken_over() && self.watched >= self.number {
                return;
            }
            self.watch = WatchPhase::NoPlan;
        }
        self.phase = Phase::NoPlan;
    }
}

impl Cluster {
    /// Returns the standby if the plan of `owner` covers the role.
    pub(super) fn guardian(&self, bounds: &Bounds, owner: Region) -> Option<Region> {
        let has_plan = self.pairings[owner].phase != Phase::NoPlan;
        bounds.standbys[owner].filter(|_| has_plan && self.replica != Replica::Missing)
    }

    pub(super) fn begin_request(&mut self, bounds: &Bounds, owner: Region, kind: RequestKind) {
        let behind = bounds.standbys[owner].map_or(0, |to| self.links[owner][to].len());
        let replaced_in = self.pairings[owner].replaced_in;
        self.request = Some(Request { owner, kind, replaced_in, behind });
    }

    pub(super) fn is_confirmed(&self, bounds: &Bounds, request: Request) -> bool {
        let pairing = &self.pairings[request.owner];
        if request.replaced_in != pairing.replaced_in && bounds.has(Rule::NoReplacementMeanwhile) {
            return false;
        }
        let is_joined = pairing.watch == WatchPhase::Joined && pairing.watched == pairing.number;
        match pairing.phase {
            Phase::Alone | Phase::NoPlan => true,
            Phase::Paired if self.guardian(bounds, request.owner).is_none() => true,
            Phase::Paired => {
                (request.behind == 0 || !bounds.has(Rule::Confirmation))
                    && (is_joined || !bounds.has(Rule::ConfirmationWhileJoined))
            }
            Phase::Replaced | Phase::Returning | Phase::Restored => false,
        }
    }

    pub(super) fn may_offer(&self, bounds: &Bounds, owner: Region) -> bool {
        let is_sending = bounds.standbys[owner].is_some_and(|standby| self.resyncs[owner][standby]);
        let is_held = is_sending && bounds.has(Rule::CopiesBeforeOffer);
        !is_held && !matches!(self.pairings[owner].phase, Phase::NoPlan | Phase::Restored)
    }

    pub(super) fn offer(&mut self, bounds: &Bounds, owner: Region, standby: Region) {
        let pairing = &mut self.pairings[owner];
        if matches!(pairing.phase, Phase::Alone | Phase::Replaced) {
            pairing.number += 1;
            pairing.is_decided = false;
            pairing.phase =
                if pairing.phase == Phase::Alone { Phase::Paired } else { Phase::Returning };
        }
        let is_unread = |message: &Message| matches!(message, Message::TakeoverSent | Message::Gap);
        let offer = Offer {
            pairing: self.pairings[owner].number,
            knows_takeover: !self.links[standby][owner].iter().any(is_unread),
            identities: self.copy_naming(owner, owner).filter(|_| bounds.is_home),
        };
        self.send(owner, standby, Message::Offer(offer));
        let is_release = |request: &mut Request| {
            request.owner == owner && !matches!(request.kind, RequestKind::Change(_))
        };
        if bounds.has(Rule::OfferEndsRelease) {
            self.request.take_if(is_release);
        }
    }

    /// Moves the link position that an offer must have reached.
    pub(super) fn mark_takeover(&mut self, owner: Region, standby: Region) {
        self.pairings[owner].was_taken_over = true;
        self.send(standby, owner, Message::TakeoverSent);
        for message in &mut self.links[owner][standby] {
            if let Message::Offer(offer) = message {
                offer.knows_takeover = false;
            }
        }
    }

    pub(super) fn join(&mut self, bounds: &Bounds, (owner, here): (Region, Region), offer: Offer) {
        let is_informed = (offer.knows_takeover && !self.resyncs[here][owner])
            || !self.pairings[owner].was_taken_over
            || !bounds.has(Rule::OwnerKnowsTakeover);
        let matches = is_informed
            && offer.identities == self.copy_naming(here, owner).filter(|_| bounds.is_home);
        let number = offer.pairing;
        let pairing = &mut self.pairings[owner];
        let is_open = match pairing.watch {
            WatchPhase::Waiting | WatchPhase::Joined => number >= pairing.watched,
            WatchPhase::TookOver => number > pairing.watched,
            WatchPhase::TakingOver | WatchPhase::NoPlan => false,
        };
        if matches && is_open {
            pairing.watched = number;
            pairing.watch = WatchPhase::Joined;
            pairing.is_unsettled = false;
            pairing.joined = pairing.joined.with(number);
        }
    }

    pub(super) fn leave(&mut self, bounds: &Bounds, owner: Region, here: Region) {
        let pairing = &mut self.pairings[owner];
        let is_joined = bounds.standbys[owner] == Some(here) && pairing.watch == WatchPhase::Joined;
        if is_joined && bounds.has(Rule::GapEndsPairing) {
            pairing.watch = WatchPhase::Waiting;
        }
    }

    pub(super) fn finish_takeover(&mut self, bounds: &Bounds, owner: Region, standby: Region) {
        self.pairings[owner].watch = WatchPhase::TookOver;
        let is_guarded = self
            .copy_naming(standby, owner)
            .is_some_and(|view| !view.is_unanswered() || !bounds.has(Rule::UnansweredIsSkipped));
        if is_guarded && !self.pairings[owner].is_unsettled {
            self.promote(bounds, standby);
        }
        self.mark_takeover(owner, standby);
    }
}

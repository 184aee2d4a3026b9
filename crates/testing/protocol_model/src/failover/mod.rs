//! A specification of automatic failover for one role: the primary of a set, or the home of
//! identities.
//!
//! It has no time. A witness may decide at any moment, and an answer may arrive at any later one.
//! So the search covers every partition, pause and clock fault. `roles` moves the role, `pairing`
//! has the plans, and [`mandates`] the signatures with a compromised party.

pub mod mandates;
mod pairing;
mod roles;
mod search;

use std::collections::VecDeque;

pub use self::pairing::Verdict;
use self::pairing::{Pairing, Request};
use self::roles::{Message, Replica, View};
pub use self::search::{AGREEMENT, Event, NO_LOSS};

/// The number of a Region. Region 0 has the role at the start.
pub type Region = usize;

const REGIONS_MAX: usize = 3;

/// A rule of the protocol. Without any one of them, an acknowledged change can be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A paired owner acknowledges a change only after the standby has applied it.
    Confirmation,
    /// The standby confirms nothing after its takeover.
    ConfirmationWhileJoined,
    /// The witness makes one decision for each pairing.
    OneDecision,
    /// The standby takes over only with a decision about the pairing that it has joined.
    CurrentDecision,
    /// A change is not acknowledged if its Region was replaced since it began.
    NoReplacementMeanwhile,
    /// A replaced owner acknowledges nothing before the standby has joined it again.
    JoinBeforeReturn,
    /// The standby joins only if the owner had applied its last takeover.
    OwnerKnowsTakeover,
    /// An owner makes no offer before it has sent all its copies.
    CopiesBeforeOffer,
    /// The standby confirms the release of a role before it is handed to a third Region.
    Release,
    /// A release is void after the next offer, which makes the standby forget it.
    OfferEndsRelease,
    /// The standby skips a role whose hand-over is unanswered.
    UnansweredIsSkipped,
    /// The standby leaves its pairing if messages were discarded.
    GapEndsPairing,
    /// A plan ends only while its owner is alone, or with the consent of the standby.
    AgreedEnd,
    /// A restored owner changes no role.
    RestoredOwnerWaits,
    /// A restored standby forgets the plan.
    RestoredStandbyForgets,
    /// A restored witness forgets the plan.
    RestoredWitnessForgets,
}

/// The Regions, and how often each kind of event can happen.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The standby of each Region; `None` for a Region without a plan.
    pub standbys: &'static [Option<Region>],
    /// True for the home of identities, whose hand-over cannot be refused.
    pub is_home: bool,
    /// True if the standby of Region 0 has no replica at the start.
    pub lacks_replica: bool,
    /// The limits.
    pub counts: Counts,
    /// The rule that is left out.
    pub without: Option<Rule>,
}

/// Numbers of events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counts {
    /// Shared changes.
    pub changes: u8,
    /// Decisions of witnesses.
    pub decisions: u8,
    /// Offers to pair.
    pub offers: u8,
    /// Planned moves of the role.
    pub hand_overs: u8,
    /// Discarded outboxes.
    pub trims: u8,
    /// Restores of a party, and ends of a plan.
    pub interventions: u8,
}

impl Bounds {
    fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn regions(&self) -> std::ops::Range<Region> {
        0..self.standbys.len()
    }
}

/// The state of all Regions and witnesses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cluster {
    views: [Option<View>; REGIONS_MAX],
    /// By the owner of the plan.
    pairings: [Pairing; REGIONS_MAX],
    links: [[VecDeque<Message>; REGIONS_MAX]; REGIONS_MAX],
    /// True if the sender has yet to send its state to the receiver.
    resyncs: [[bool; REGIONS_MAX]; REGIONS_MAX],
    /// The replica in the standby of Region 0, as Region 0 knows it.
    replica: Replica,
    /// The newest request that waits for a confirmation.
    request: Option<Request>,
    /// One bit for each acknowledged change.
    acknowledged: u8,
    left: Counts,
}

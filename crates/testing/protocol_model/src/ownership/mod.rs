//! A model of the ownership record in three Regions.
//!
//! Every decision about a record is made by [`meridian_state::records::ownership`]. The model adds
//! the surroundings: links, backups, operators and an attacker. It also keeps its own account of
//! what each copy contains, so that the invariants don't depend on what a record says.
//!
//! Copies can be delayed for any time and overtake each other. A restore stops the former Raft
//! group, but whatever that group has sent can still arrive until the receiver admits the new one.
//!
//! Not included: failover plans (see [`crate::failover`]), partial transfers, a trimmed history,
//! wrong clocks, rolled-back disks, former groups that keep running, added or removed Regions, and
//! the switch from the legacy rules. Every Region knows each signature as soon as it exists.

mod attacker;
mod cluster;
mod rules;
mod search;
mod snapshot;

pub use attacker::Forgery;
pub use cluster::Cluster;
pub use search::Event;

use crate::set::Region;

/// Region 0 is the first owner.
const REGIONS: [Region; 3] = [0, 1, 2];

fn others(here: Region) -> impl Iterator<Item = Region> {
    REGIONS.into_iter().filter(move |region| *region != here)
}

fn pairs() -> impl Iterator<Item = (Region, Region)> {
    REGIONS.into_iter().flat_map(|here| others(here).map(move |peer| (here, peer)))
}

/// The limits and assumptions of a search.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bounds {
    /// How often each event may happen.
    pub counts: Counts,
    /// The backups from which a Region may be restored.
    pub backups: Backups,
    /// True if promotions and hand-overs need an operator's signature.
    pub requires_signatures: bool,
    /// The Region that may forge copies. It can also do everything that an honest Region does.
    pub attacker: Option<Region>,
    /// True if the attacker may leave its own terms out of a record's history.
    pub forges_history: bool,
    /// A rule to remove, in order to show that it is needed.
    pub without: Option<Rule>,
}

/// Numbers of events. Deliveries, admissions and renewals need no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counts {
    /// Acknowledged changes.
    pub writes: u8,
    /// Voluntary moves to another Region.
    pub hand_overs: u8,
    /// Forced promotions.
    pub promotions: u8,
    /// Takeovers by a standby. At most one is supported, because the model has no witness.
    pub takeovers: u8,
    /// Restores from a backup.
    pub restores: u8,
    /// Forged copies that a Region accepts.
    pub forgeries: u8,
}

/// The backups that an operator may choose from. Every state of a Region is backed up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backups {
    /// Only states that led to the Region's current state.
    #[default]
    Ancestors,
    /// Also states that an earlier restore has abandoned.
    Any,
}

/// A rule that a search can do without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A promotion's generation is at least the current time.
    TimeInGenerations,
    /// A hand-over stays within its generation.
    HandOverKeepsGeneration,
    /// The owner hands over only to a Region that is in exactly the same term.
    SuccessorHasTerm,
    /// The owner is a Raft group, so a restored Region owns nothing.
    OwnerIsGroup,
    /// A renewal needs a report from every other Region, not just from one.
    RenewalAwaitsAll,
    /// A report counts only if its sender accepts the same groups as its receiver.
    ReportsNameGroups,
    /// A report of a newer copy prevents a renewal.
    ReportsNameRecords,
    /// A renewal's number is at least the time of the restore.
    TimeInRenewals,
    /// Even the owner needs a signature to begin a generation.
    GenerationNeedsSignature,
    /// A signature for a new generation counts even if the sender has used up an older one.
    NewSignatureIsTrusted,
    /// The owner needs no signature within its generation.
    OwnerIsTrusted,
    /// A signed successor can bring the news of its own hand-over.
    SuccessorIsTrusted,
    /// Within a generation, any sender other than the owner needs a signature.
    SuccessorNeedsSignature,
    /// A signature is used up once its Region has passed ownership on.
    SignatureIsUsedUp,
}

/// A property that every state must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invariant {
    /// Copies with the same term and position are equal.
    UniqueRanks,
    /// Admission and delivery end with one owner, whose copy everybody has. Where signatures are
    /// required, it may take a promotion to get there, but only after a restore or a forgery.
    OneOwner,
    /// A running Region drops an acknowledged change only for a promotion or a takeover. A change
    /// that has survived in nothing but a backup is exempt, and so is a Region in which the
    /// attacker has authority.
    NoLoss,
    /// Two records tell exactly which changes one copy has and the other lacks.
    ExactLosses,
    /// The latest promotion wins. A takeover wins unless it has missed that promotion.
    LatestPromotionWins,
    /// Unless something was forced, no copy from before the latest renewal undoes that renewal.
    LatestRenewalWins,
    /// A Region that becomes the owner for the first time in a generation can update the others
    /// without help from a third Region.
    OwnerIsFollowed,
    /// A Region accepts a forgery only while it sees the attacker as the owner, or the attacker
    /// has a signature that is neither outdated nor used up there.
    NoTheft,
}

impl Invariant {
    /// Returns the name under which the checker reports a violation.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::UniqueRanks => "equal ranks mean equal copies",
            Self::OneOwner => "the Regions end with one owner",
            Self::NoLoss => "only force drops an acknowledged change",
            Self::ExactLosses => "exactly the dropped changes are listed",
            Self::LatestPromotionWins => "the latest promotion wins",
            Self::LatestRenewalWins => "the latest renewal wins",
            Self::OwnerIsFollowed => "a new owner is trusted",
            Self::NoTheft => "the attacker changes nothing without authority",
        }
    }
}

//! Plans for automatic failover: their rows at the three parties, their commands and messages.
//!
//! New variants go to the end: the position is part of the encoding.

use std::ops::RangeInclusive;
use std::time::Duration;

use meridian_model::{KeyId, Region};
use serde::{Deserialize, Serialize};

use crate::records::command::{Op, UpdatePrimaryRegion};
use crate::records::messages::Message;
use crate::records::ownership::{CONVERTED_FORMAT, OWNERSHIP_FORMAT};
use crate::records::signed_promotions::{OperatorSignature, Role};

/// The version of the encodings that introduced plans.
pub const PLAN_FORMAT: u8 = 12;

/// The default of [`Terms::after_seconds`].
pub const DEFAULT_AFTER_SECONDS: u32 = 15;
/// The valid values of [`Terms::after_seconds`]. An election must not look like a lost Region.
pub const AFTER_SECONDS: RangeInclusive<u32> = 5..=3_600;

/// The choices of an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Terms {
    /// The Region whose roles are taken over.
    pub owner: Region,
    /// The Region that takes them.
    pub standby: Region,
    /// A third Region, or a group that is only a witness.
    pub witness: Region,
    /// The silence of the owner before a takeover.
    pub after_seconds: u32,
    /// True if the owner acknowledges nothing without the standby.
    pub requires_standby: bool,
}

/// Reasons why terms are not valid in any cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTerms {
    /// One name stands for two parties.
    #[error("{0} is listed twice; the Region, its standby and its witness must all be different")]
    Repeated(Region),
    /// The silence is not in [`AFTER_SECONDS`].
    #[error("the time to wait before a takeover must be between 5 seconds and 1 hour")]
    Silence,
}

impl Terms {
    /// Checks everything that does not depend on the cluster.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check(&self) -> Result<(), InvalidTerms> {
        if self.owner == self.standby || self.owner == self.witness {
            return Err(InvalidTerms::Repeated(self.owner.clone()));
        }
        if self.standby == self.witness {
            return Err(InvalidTerms::Repeated(self.standby.clone()));
        }
        if AFTER_SECONDS.contains(&self.after_seconds) {
            Ok(())
        } else {
            Err(InvalidTerms::Silence)
        }
    }

    /// Returns the silence of the owner before a takeover.
    #[must_use]
    pub fn after(&self) -> Duration {
        Duration::from_secs(self.after_seconds.into())
    }

    /// Returns a plan for each Region. Its standby is the next one, and its witness `witness` or
    /// the one after that.
    #[must_use]
    pub fn ring(regions: &[Region], witness: Option<&Region>, after_seconds: u32) -> Vec<Self> {
        let at = |index: usize| &regions[index % regions.len()];
        let plan = |index| Self {
            owner: at(index).clone(),
            standby: at(index + 1).clone(),
            witness: witness.unwrap_or_else(|| at(index + 2)).clone(),
            after_seconds,
            requires_standby: false,
        };
        (0..regions.len()).map(plan).collect()
    }
}

/// A plan, as all three parties store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The choices of the operator.
    pub terms: Terms,
    /// Tells it from other plans of its owner. The numbers of its pairings are higher.
    pub serial: u64,
    /// An operator's signature of the terms.
    pub signed: Option<OperatorSignature>,
}

/// The name of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanId {
    /// Its owner.
    pub owner: Region,
    /// See [`Plan::serial`].
    pub serial: u64,
}

impl Plan {
    /// Returns its name.
    #[must_use]
    pub fn id(&self) -> PlanId {
        PlanId { owner: self.terms.owner.clone(), serial: self.serial }
    }
}

/// The plan of this Region. The row outlives the plan, so that its numbers keep growing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPlan {
    /// The plan.
    pub plan: Plan,
    /// The number of the newest pairing.
    pub pairing: u64,
    /// The state in this pairing.
    pub phase: Phase,
    /// The newest pairing in which the Region was replaced; 0 if it never was.
    pub replaced_in: u64,
    /// The number of offers so far.
    pub offers: u64,
    /// True if an operator has signed this plan or an earlier one.
    pub was_signed: bool,
    /// True from the end of a plan without consent until a standby has joined again. Claims of a
    /// takeover may still arrive.
    pub is_in_doubt: bool,
}

/// The state of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It needs no confirmations, and cannot be replaced.
    Alone,
    /// The standby confirms its changes.
    Paired,
    /// The standby may have taken its roles.
    Replaced,
    /// The same, after it has offered the next pairing.
    Returning,
    /// The plan has ended.
    Disabled,
    /// A restore has ended the plan, but the standby may still take over.
    Restored,
}

impl OwnPlan {
    /// Returns whether the plan is in force.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        match self.phase {
            Phase::Alone | Phase::Paired | Phase::Replaced | Phase::Returning => true,
            Phase::Disabled | Phase::Restored => false,
        }
    }

    /// Returns whether the Region may believe in roles that it has lost.
    #[must_use]
    pub const fn is_replaced(&self) -> bool {
        matches!(self.phase, Phase::Replaced | Phase::Returning)
    }

    /// Returns whether the Region must record that the standby has joined its pairing.
    #[must_use]
    pub const fn awaits_join(&self) -> bool {
        match self.phase {
            Phase::Returning => true,
            Phase::Paired => self.is_in_doubt,
            Phase::Alone | Phase::Replaced | Phase::Disabled | Phase::Restored => false,
        }
    }

    /// Returns the number of the pairing in the next offer.
    #[must_use]
    pub const fn next_offer(&self) -> u64 {
        match self.phase {
            Phase::Alone | Phase::Replaced => self.pairing.saturating_add(1),
            Phase::Paired | Phase::Returning | Phase::Disabled | Phase::Restored => self.pairing,
        }
    }

    /// Returns the newest pairing whose decision allows no further takeover.
    #[must_use]
    pub const fn closed_pairing(&self) -> Option<u64> {
        if self.is_in_doubt {
            return None;
        }
        match self.phase {
            Phase::Alone | Phase::Disabled => Some(self.pairing),
            Phase::Paired => Some(self.pairing.saturating_sub(1)),
            Phase::Replaced | Phase::Returning | Phase::Restored => None,
        }
    }
}

/// A plan in which this Region is the standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The plan.
    pub plan: Plan,
    /// The newest pairing that this Region has joined.
    pub pairing: u64,
    /// The state in this pairing.
    pub phase: WatchPhase,
    /// The number of takeovers under this plan.
    pub takeovers: u64,
}

impl Watch {
    /// Returns whether the standby has begun a takeover, and the two have not paired since.
    #[must_use]
    pub const fn has_taken_over(&self) -> bool {
        matches!(self.phase, WatchPhase::TakingOver(_) | WatchPhase::TookOver)
    }
}

/// The state of a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchPhase {
    /// It may lack changes of the owner.
    Waiting,
    /// It confirms the changes of the owner.
    Joined,
    /// It promotes the keys after this one.
    TakingOver(Option<KeyId>),
    /// It has the roles of the owner.
    TookOver,
}

/// A plan in which this group is the witness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Case {
    /// The plan.
    pub plan: Plan,
    /// The newest pairing that the owner has opened.
    pub pairing: u64,
    /// The decision about it.
    pub verdict: Option<Verdict>,
}

/// The party that continues after owner and standby have lost contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The owner.
    Alone,
    /// The standby.
    Replaced,
}

/// The decision of a witness about one pairing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The terms of the plan.
    pub terms: Terms,
    /// The pairing.
    pub pairing: u64,
    /// The result.
    pub verdict: Verdict,
}

/// A decision with the signature of its witness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedDecision {
    /// The decision.
    pub decision: Decision,
    /// The signature.
    pub signature: Vec<u8>,
    /// The certificate of the witness, PEM.
    pub certificate: Vec<u8>,
}

/// Stands for the signed promotions of all roles that a standby takes over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mandate {
    /// An operator's signature of the terms.
    pub operator: OperatorSignature,
    /// The decision that the owner is replaced.
    pub signed: SignedDecision,
}

/// The mandates for the roles of one Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mandates {
    /// The Region.
    pub owner: Region,
    /// The one with the highest pairing.
    pub newest: Option<Mandate>,
    /// Mandates up to this pairing have no effect any more.
    pub closed_pairing: u64,
    /// The number of mandates that arrived too late.
    pub outdated: u64,
}

/// A message about a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanMessage {
    /// The offer of a pairing under the legacy rules. The standby joins if it has this sum.
    Pair {
        /// The plan.
        serial: u64,
        /// The pairing.
        pairing: u64,
        /// See [`RegionState::sum_for`](crate::RegionState::sum_for).
        sum: u64,
    },
    /// The sender may hand this role to a third Region.
    Releasing(Role),
    /// A mandate. The link has verified its signatures.
    Mandate(Mandate),
    /// Ends the mandates up to a pairing, if the receiver has this sum of the roles of the sender.
    Closed {
        /// The pairing.
        pairing: u64,
        /// See [`RegionState::sum_for`](crate::RegionState::sum_for).
        sum: u64,
    },
    /// Audit event of this Region.
    Event(PlanEvent),
    /// A mandate that the receiver may know, in a resynchronization. The link has verified it.
    KnownMandate(Mandate),
    /// The offer of a pairing. It follows the sender's copies of all key sets on the link.
    Offer(Offer),
    /// The sender's own signed plan. Its word keeps the signature valid when the CA is replaced.
    Vouch(Plan),
}

/// The content of [`PlanMessage::Offer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The plan.
    pub serial: u64,
    /// The pairing.
    pub pairing: u64,
    /// The last of the standby's messages that the owner has applied.
    pub applied: u64,
    /// The digest of the identities if the owner is their home, and otherwise 0. They are fetched
    /// on demand, so the order on the link doesn't show that they have arrived.
    pub identities: u64,
}

impl From<PlanMessage> for Message {
    fn from(message: PlanMessage) -> Self {
        Self::Plan(Box::new(message))
    }
}

/// A step of a plan, for the audit trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanEvent {
    /// The terms of the plan.
    pub terms: Terms,
    /// The pairing.
    pub pairing: u64,
    /// The step.
    pub step: PlanStep,
}

/// The steps that are audited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanStep {
    /// The owner has entered this state.
    Entered(Phase),
    /// The witness has decided.
    Decided(Verdict),
    /// The standby has begun a takeover; true if with the home of identities.
    TakeoverBegan(bool),
    /// The standby has promoted the last key.
    TakeoverEnded,
}

/// A command about a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanChange {
    /// For the plan of this Region.
    Owner(OwnerChange),
    /// For a plan in which it is the standby.
    Standby(StandbyChange),
    /// For a plan in which it is the witness.
    Witness(WitnessChange),
    /// Removes the rows of a plan of another Region, unless its takeover is running.
    Forget(PlanId),
}

/// A command of an owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnerChange {
    /// Begins a plan that standby and witness have stored.
    Enable(Plan),
    /// Ends the plan with this serial number.
    Disable(u64, Consent),
    /// Offers this pairing, which the witness has opened.
    Offer(u64),
    /// Applies a decision. The leader has verified its signature.
    Learn(Decision),
    /// Records that the standby has joined this pairing.
    Return(u64),
    /// Announces to the standby that a role may move.
    Release(Role),
    /// Moves a role whose release the standby has confirmed.
    MoveReleased {
        /// [`OwnPlan::offers`] before the release.
        offers: u64,
        /// The move.
        moved: Move,
    },
    /// Ends the plan with this serial number, so that it can be stored in its parties again.
    Interrupt(u64, Consent),
    /// Begins an interrupted plan again, under a new serial number. This needs no approval.
    Resume(Plan),
    /// Gives up an interrupted plan. Also uses up the approvals for the end of a plan.
    Abandon,
    /// Takes roles that an operator has just promoted out of the plan, until the next offer.
    Exempt(Vec<Role>),
}

impl PlanChange {
    /// Returns the storage format that introduced this change.
    pub(crate) const fn format(&self) -> u8 {
        use OwnerChange::{Abandon, Exempt, Interrupt, Resume};
        match self {
            Self::Owner(Exempt(_)) => CONVERTED_FORMAT,
            Self::Owner(Interrupt(..) | Resume(_) | Abandon)
            | Self::Witness(WitnessChange::NoteAcknowledged(..)) => OWNERSHIP_FORMAT,
            Self::Owner(_) | Self::Standby(_) | Self::Witness(_) | Self::Forget(_) => PLAN_FORMAT,
        }
    }
}

/// The reason why a plan can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consent {
    /// The owner is alone.
    Alone,
    /// The standby has forgotten the plan without a takeover.
    OfStandby,
    /// An operator accepts that changes may be lost.
    Forced,
    /// The standby has forgotten the plan after a takeover, all of which the owner has applied.
    AfterTakeover,
}

/// A planned move of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Move {
    /// Of a primary.
    Primary(UpdatePrimaryRegion),
    /// Of the home of identities, to this Region.
    Home(Region),
}

impl Move {
    /// Returns the role.
    #[must_use]
    pub const fn role(&self) -> Role {
        match self {
            Self::Primary(update) => Role::Primary(update.key_id),
            Self::Home(_) => Role::IdentityHome,
        }
    }

    /// Returns the Region that gets the role.
    #[must_use]
    pub const fn recipient(&self) -> &Region {
        let (Self::Primary(UpdatePrimaryRegion { region, .. }) | Self::Home(region)) = self;
        region
    }
}

impl From<Move> for Op {
    fn from(moved: Move) -> Self {
        match moved {
            Move::Primary(update) => Self::UpdatePrimaryRegion(update),
            Move::Home(to) => Self::HandOverIdentityHome { to },
        }
    }
}

/// A command of a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandbyChange {
    /// Stores a plan.
    Watch(Plan),
    /// Forgets a plan. Refused after a takeover in this pairing or a later one.
    Dismiss(PlanId, u64),
    /// Ends the confirmations, and takes the home. The leader has verified the signature.
    TakeOver(SignedDecision),
    /// Promotes the next keys of this owner.
    TakeOverPage(Region),
    /// Promotes one key before its page.
    TakeOverKey(KeyId),
}

/// A command of a witness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WitnessChange {
    /// Stores a plan.
    Attend(Plan),
    /// Begins this pairing, which ends all earlier ones.
    Open(PlanId, u64),
    /// Decides about this pairing, unless it is decided or has ended.
    Decide(PlanId, u64, Verdict),
    /// Notes that the standby has acknowledged the owner's messages up to this one.
    NoteAcknowledged(PlanId, u64),
}

impl From<PlanChange> for Op {
    fn from(change: PlanChange) -> Self {
        Self::Plan(Box::new(change))
    }
}

impl From<OwnerChange> for Op {
    fn from(change: OwnerChange) -> Self {
        PlanChange::Owner(change).into()
    }
}

impl From<StandbyChange> for Op {
    fn from(change: StandbyChange) -> Self {
        PlanChange::Standby(change).into()
    }
}

impl From<WitnessChange> for Op {
    fn from(change: WitnessChange) -> Self {
        PlanChange::Witness(change).into()
    }
}

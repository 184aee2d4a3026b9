//! Rules for accepting claims about a set from other Regions, and the approvals that operators have
//! signed.

use super::{ActionContext, Epoch, Key, Membership, Message};
use crate::set::{Region, Set};

/// Rules for accepting a claim about a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// Claims of all Regions are accepted. These are the rules before message format 6.
    AnyRegion,
    /// Only claims of Regions that are known as members of the set are accepted.
    Members,
    /// In addition, a forced failover needs the signature of an operator.
    Signatures,
}

/// Regions that operators have promoted, by generation. All Regions may know the signatures,
/// including the Region of the attacker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Signed([Set; GENERATIONS]);

/// Number of generations: the first one, and one for each forced failover.
const GENERATIONS: usize = 4;

impl Signed {
    pub(super) fn with(mut self, epoch: Epoch, region: Region) -> Self {
        let promoted = &mut self.0[usize::from(epoch.generation)];
        *promoted = promoted.with(region);
        self
    }

    /// Returns the Regions that operators have promoted in this generation.
    pub(super) fn promoted(self, epoch: Epoch) -> Set {
        self.0.get(usize::from(epoch.generation)).copied().unwrap_or(Set::EMPTY)
    }
}

impl ActionContext {
    /// Returns whether a membership claimed by `from` is accepted.
    ///
    /// With [`Trust::Signatures`], a new generation is accepted only from a Region that an operator
    /// has promoted. Within a generation, a new primary is accepted only from the former one. If
    /// several Regions were promoted at the same time, the claims of each of them are accepted.
    pub(super) fn is_accepted(&self, key: &Key, from: Region, claim: Membership) -> bool {
        match self.trust {
            Trust::AnyRegion => true,
            Trust::Members => key.is_member(from),
            Trust::Signatures => {
                let promoted = self.signed.promoted(claim.epoch);
                let is_contested = promoted.iter().count() > 1 && promoted.has(from);
                if claim.epoch.generation > key.set.epoch.generation {
                    promoted.has(from)
                } else {
                    key.set.primary == from || is_contested
                }
            }
        }
    }

    /// Sends requests for the current primary, after a claim that was not accepted.
    pub(super) fn request_current_primary(&mut self, key: &Key, claim: Membership) {
        if !claim.is_newer_than(key.set) {
            return;
        }
        // Only Regions whose response will be accepted, so that a response never causes another
        // request.
        let promoted = self.signed.promoted(claim.epoch);
        let recipients = match claim.epoch.generation > key.set.epoch.generation {
            true if self.trust == Trust::Signatures => promoted,
            false if promoted.iter().count() > 1 => promoted.with(key.set.primary),
            _ => Set::of(key.set.primary),
        };
        for region in recipients.without(self.here).iter() {
            self.send(region, Message::WhoLeads);
        }
    }

    pub(super) fn primary_changed(&mut self, key: &mut Key, from: Region, set: Membership) {
        if set.primary != from && self.trust == Trust::AnyRegion {
            return;
        }
        if !self.is_accepted(key, from, set) {
            return self.request_current_primary(key, set);
        }
        if !set.is_newer_than(key.set) && !key.is_offer_accepted(set) {
            return;
        }
        let gave_it_away = std::mem::take(&mut key.updating);
        self.follow(key, set);
        if set.primary != from {
            // Earlier messages of the new primary were not accepted, so it must send its state
            // again.
            key.has_rotation = false;
            self.send(set.primary, Message::WhoLeads);
        }
        if gave_it_away && self.trust == Trust::Signatures {
            for region in key.set.created.without(self.here).without(from).iter() {
                self.send(region, Message::PrimaryChanged(key.set));
            }
        }
    }
}

//! Decides whether a replica may be offered to another Region without asking it first.

use meridian_model::{KeyId, Region};

use crate::records::offers::DecisionBasis;
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns what this Region's decisions about callers depend on.
    #[must_use]
    pub fn decision_basis(&self) -> Option<DecisionBasis> {
        let identities = self.identity_record()?.rank.clone();
        Some(DecisionBasis { partition: self.partition(), identities })
    }

    /// Returns this state under the name of another Region, to decide about a caller in its place.
    #[must_use]
    pub fn in_place_of(&self, region: &Region) -> Self {
        let mut state = self.clone();
        state.region.clone_from(region);
        state
    }

    /// Returns whether a replica may be offered to `to`, which has last reported `theirs`.
    #[must_use]
    pub fn may_offer_replica(&self, key_id: KeyId, to: &Region, theirs: &DecisionBasis) -> bool {
        // A key that is there already would answer a declined offer by joining the set.
        self.has_rules_of_format_16()
            && self.can_decide_for(theirs)
            && self.rules_out_key(key_id, to)
    }

    fn can_decide_for(&self, theirs: &DecisionBasis) -> bool {
        let Some(own) = self.decision_basis() else { return false };
        // The home's later changes are ahead of the offer on the same link.
        let will_have_the_same = self.owns_identities()
            && theirs.identities.term == own.identities.term
            && theirs.identities.position < own.identities.position;
        theirs.partition == own.partition
            && (theirs.identities == own.identities || will_have_the_same)
    }

    /// Returns whether `region` has no key of this set. Only a promotion or a restore can leave a
    /// key that the primary doesn't list.
    fn rules_out_key(&self, key_id: KeyId, region: &Region) -> bool {
        let Some(copy) = self.set_copy(key_id) else { return false };
        let has_seen_everything = copy.record.generation() == 0
            && copy.record.history.is_empty()
            && *copy.record.owner() == self.set_owner(self.region())
            && !copy.departed.contains(region);
        !copy.lists(region) && (has_seen_everything || !self.may_have_forked(key_id))
    }
}

//! Queries for signed promotions.

use meridian_model::{Region, Timestamp};

use crate::records::epoch::Epoch;
use crate::records::signed_promotions::Role;
use crate::tables::region_state::RegionState;

/// How long before a promotion an operator may have signed its generation.
const SIGNING_TIME_MS: u64 = 10 * 60 * 1_000;

impl RegionState {
    /// Returns the generation for a promotion at `now`: the one that an operator has just signed,
    /// if there is one.
    pub(crate) fn generation_of_promotion(&self, role: Role, now: Timestamp) -> u32 {
        let at = |time| match role {
            Role::IdentityHome => self.home_generation_to_promote(time),
            Role::Primary(key_id) => self.set_generation_to_promote(key_id, time),
        };
        let earliest = at(Timestamp::from_millis(now.as_millis().saturating_sub(SIGNING_TIME_MS)));
        let mut signed = self.signed_promotions(role).into_iter().flat_map(|row| row.signed.keys());
        let own =
            signed.rfind(|(generation, region)| region == self.region() && *generation >= earliest);
        own.map_or_else(|| at(now), |(generation, _)| *generation)
    }

    pub(crate) fn has_unused_signature(&self, role: Role) -> bool {
        let mut signed = self.signed_promotions(role).into_iter().flat_map(|row| row.signed.keys());
        signed.any(|(generation, region)| {
            region == self.region() && *generation > self.generation(role)
        })
    }

    /// Returns whether `region` may take over the role in this generation.
    #[must_use]
    pub fn may_take_over(&self, role: Role, generation: u32, region: &Region) -> bool {
        !self.requires_signed_promotions()
            || self.promoted(role, generation).any(|promoted| promoted == region)
    }

    /// Returns the generation of the next forced move of the home of identities.
    #[must_use]
    pub fn next_home_generation(&self) -> u32 {
        self.generation(Role::IdentityHome).saturating_add(1)
    }

    /// Returns the Regions whose promotions operators have signed for this generation, one by one
    /// or in a plan.
    pub(crate) fn promoted(&self, role: Role, generation: u32) -> impl Iterator<Item = &Region> {
        // A takeover may follow a promotion that this Region has missed.
        let before = generation
            .checked_sub(1)
            .filter(|before| *before >= self.generation(role) && self.has_rival(role, *before));
        let former = before.into_iter().flat_map(move |before| self.signed_for(role, before));
        self.signed_for(role, generation)
            .chain(self.mandataries(role, generation))
            .chain(former.filter_map(|owner| self.mandatary_of(owner)))
    }

    fn signed_for(&self, role: Role, generation: u32) -> impl Iterator<Item = &Region> {
        let known = self.signed_promotions(role).into_iter().flat_map(|known| known.signed.keys());
        known.filter(move |(of, _)| *of == generation).map(|(_, region)| region)
    }

    /// Returns whether the role may have an unknown owner in this generation.
    fn has_rival(&self, role: Role, generation: u32) -> bool {
        generation > self.generation(role) || self.signed_for(role, generation).count() > 1
    }

    /// Returns the number of forced changes of a role that this Region knows of.
    pub(crate) fn generation(&self, role: Role) -> u32 {
        match role {
            Role::IdentityHome => match self.identity_record() {
                Some(record) => record.generation(),
                None => self.forced_home().map_or(0, |forced| forced.generation),
            },
            Role::Primary(key_id) => {
                let set = self.key(key_id).and_then(|key| key.multi_region.as_ref());
                set.map_or(0, |set| Epoch(set.epoch).generation())
            }
        }
    }
}

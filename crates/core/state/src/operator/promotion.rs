//! Whom a promotion asks for newer copies, and what it concludes from the answers.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::{KeyId, Region};

use crate::tables::region_state::RegionState;

/// Request signatures tolerate less, so no working Region is this far ahead.
const CLOCK_AHEAD_MAX: Duration = Duration::from_mins(30);

/// Why a promotion doesn't go ahead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// That Region has answered with a newer copy.
    #[error("Newer identities are still arriving from {0}. Try again.")]
    StillArriving(Region),
    /// The promotion would outrank later ones.
    #[error(
        "This Region's clock is {minutes} minutes ahead of the clock in {region}, so this \
         promotion could overrule later ones. Correct the wrong clock, or stop the nodes in \
         {region}, and try again."
    )]
    ClockAhead {
        /// The Region with the next latest time.
        region: Region,
        /// The difference.
        minutes: u64,
    },
    /// The Region is new, and regards itself as the home already.
    #[error(
        "{0} is configured as the identity home, and a promotion would change nothing. Check its \
         links to the other Regions with `meridian status`."
    )]
    ConfiguredHome(Region),
    /// This Region is empty, and that one hasn't confirmed that it is too.
    #[error("This Region has no identities, but {0} may have some. Try again once it responds.")]
    MayErase(Region),
}

/// A request to the other Regions for their copies.
#[derive(Clone, Copy, Debug)]
pub struct Inquiry<'a> {
    /// The state just before the request was committed.
    pub before: &'a RegionState,
}

impl<'a> Inquiry<'a> {
    /// Returns whether the answer of `region` is in `state`.
    #[must_use]
    pub fn has_answered(self, state: &RegionState, region: &Region) -> bool {
        state.has_report_after(region, self.before.cursor(region).last_sent)
    }

    /// Returns the Regions to ask about these keys. A primary sends its copies anyway.
    #[must_use]
    pub fn regions_to_ask(self, keys: &[KeyId]) -> Vec<&'a Region> {
        let primaries = self.primaries(keys);
        let may_have_replica = |region: &&Region| primaries.iter().any(|primary| primary != region);
        self.before.other_regions().filter(may_have_replica).collect()
    }

    /// Returns whether copies of these keys, or their key material, are still due from `region`.
    #[must_use]
    pub fn awaits_sets(self, state: &RegionState, keys: &[KeyId], region: &Region) -> bool {
        let sends_material = |key_id: &KeyId| {
            state.expects_newer_set(*key_id)
                && state.newer_sets_in(*key_id).any(|ahead| ahead == region)
        };
        !self.has_answered(state, region) || keys.iter().any(sends_material)
    }

    /// Returns the Regions that may still have newer copies of these keys. That always includes a
    /// primary, which may be making changes.
    ///
    /// # Errors
    /// If the keys must not be promoted now.
    pub fn conclude_sets(
        self,
        state: &RegionState,
        keys: &[KeyId],
        asked: &[&Region],
    ) -> Result<BTreeSet<Region>, Obstacle> {
        self.check_clock(state)?;
        let primaries = self.primaries(keys);
        let is_compared = |region: &Region| {
            asked.contains(&region)
                && self.has_answered(state, region)
                && !primaries.contains(region)
        };
        let unknown = state.other_regions().filter(|region| !is_compared(region));
        let ahead = keys.iter().flat_map(|key_id| state.newer_sets_in(*key_id));
        Ok(unknown.chain(ahead).cloned().collect())
    }

    /// Returns a Region that has answered, and whose newer identities are on their way.
    #[must_use]
    pub fn identity_sender(self, state: &RegionState) -> Option<&Region> {
        self.answered(state).find(|region| state.expects_identities_from(region))
    }

    /// Returns the Regions that may still have newer identities, because they didn't answer or
    /// aren't trusted.
    ///
    /// # Errors
    /// If the identities must not be promoted now.
    pub fn conclude_identities(self, state: &RegionState) -> Result<Vec<Region>, Obstacle> {
        self.check_clock(state)?;
        if let Some(region) = self.identity_sender(state) {
            return Err(Obstacle::StillArriving(region.clone()));
        }
        let may_be_ahead = |region: &&Region| {
            !self.has_answered(state, region) || state.newer_identities_in(region).is_some()
        };
        let unknown: Vec<Region> = state.other_regions().filter(may_be_ahead).cloned().collect();
        let is_configured_home = state.identities().is_home(state.region())
            && state.has_received_identities()
            && state.forced_home().is_none()
            && !state.has_unranked_identities();
        // A new Region may be joining a cluster, whose identities its own would then replace.
        if is_configured_home && !state.knows_other_regions() && !unknown.is_empty() {
            return Err(Obstacle::ConfiguredHome(state.region().clone()));
        }
        let relies_on_reports = !state.has_received_identities() && state.has_moved_empty_home();
        match unknown.first() {
            Some(region) if relies_on_reports => Err(Obstacle::MayErase(region.clone())),
            Some(_) | None => Ok(unknown),
        }
    }

    /// One Region that agrees about the time is enough.
    fn check_clock(self, state: &RegionState) -> Result<(), Obstacle> {
        let time_in = |region: &Region| state.cursor(region).last_applied_committed_at;
        let Some(latest) = self.answered(state).max_by_key(|region| time_in(region)) else {
            return Ok(());
        };
        let ahead = state.clock().since(time_in(latest));
        if ahead <= CLOCK_AHEAD_MAX {
            return Ok(());
        }
        Err(Obstacle::ClockAhead { region: latest.clone(), minutes: ahead.as_secs() / 60 })
    }

    fn answered(self, state: &RegionState) -> impl Iterator<Item = &Region> {
        state.other_regions().filter(move |region| self.has_answered(state, region))
    }

    fn primaries(self, keys: &[KeyId]) -> BTreeSet<&'a Region> {
        let sets = keys.iter().filter_map(|key_id| self.before.key(*key_id)?.multi_region.as_ref());
        sets.map(|set| &set.primary).collect()
    }
}

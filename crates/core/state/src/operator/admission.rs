//! Which Regions admit a restored Region, in which order, and what has to be promoted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{Region, Timestamp};

use crate::records::links::DroppedMessages;
use crate::records::ownership::Record;

/// What an admission needs to know about a Region.
pub trait RegionFacts {
    /// Returns whether the Region has ever been restored.
    fn was_restored(&self) -> bool;
    /// Returns the end of the link to `region` in its restored data, if that has no record.
    fn sent_before_restore(&self, region: &Region) -> Option<&DroppedMessages>;
    /// Returns the Regions whose shared data it has been waiting for since then.
    fn awaited(&self) -> BTreeSet<&Region>;
    /// Returns the Regions that refuse its link until an operator admits it.
    fn refused_by(&self) -> BTreeSet<&Region>;
    /// Returns whether promotions need an operator's signature.
    fn requires_signatures(&self) -> bool;
    /// Returns the identity home that it follows.
    fn identity_home(&self) -> Option<&Region>;
    /// Returns the record of its identities.
    fn identity_record(&self) -> Option<&Record>;
    /// Returns the home's last message in its identities, if they are a copy without a record.
    fn unranked_sequence(&self) -> Option<u64>;
    /// Returns the time of that message.
    fn unranked_as_of(&self) -> Option<Timestamp>;
    /// Returns whether it has ever received the cluster's identities.
    fn has_identities(&self) -> bool;
    /// Returns whether it accepts changes to identities now.
    fn owns_identities(&self) -> bool;
}

/// The Regions that have answered an operator.
#[derive(Debug)]
pub struct Survey<'a, R> {
    /// The Region that the operator is connected to. It wins ties.
    pub entry: &'a Region,
    /// Their answers.
    pub regions: &'a BTreeMap<Region, R>,
    /// False if a Region hasn't answered. It may have the newest data.
    pub is_complete: bool,
}

/// One admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step<'a> {
    /// The Region that admits.
    pub region: &'a Region,
    /// The restored Region.
    pub restored: &'a Region,
    /// If that Region is the identity home in its own data: the end of its link to `region`.
    pub home_sent: Option<&'a DroppedMessages>,
    /// True if it is that home, and has a record. Every copy without one is then older.
    pub home_has_record: bool,
}

impl Step<'_> {
    /// Returns whether the admitting Region must first promote its identities. A copy without a
    /// record has no rank, so only a promotion lets it win against an older backup of the home.
    #[must_use]
    pub fn needs_promotion(self, admitting: &impl RegionFacts) -> bool {
        admitting.identity_home() == Some(self.restored)
            && admitting.identity_record().is_none()
            && admitting.has_identities()
            && !admitting.awaited().contains(self.restored)
            && self.newer_home_sent(admitting).is_none()
    }

    /// Returns the last message in the admitting Region's copy without a record, if the restored
    /// data had already sent it. That data then has every change of the copy.
    ///
    /// The backup's age can't show this: a clock may be set back, and old data backed up again.
    #[must_use]
    pub fn newer_home_sent(self, admitting: &impl RegionFacts) -> Option<u64> {
        let applied = admitting.unranked_sequence()?;
        let was_sent = self.home_has_record
            || self.home_sent?.follow_or_include(applied, admitting.unranked_as_of());
        was_sent.then_some(applied)
    }
}

impl<'a, R: RegionFacts> Survey<'a, R> {
    /// Returns the missing admissions. Regions with current data go first.
    #[must_use]
    pub fn steps(&self) -> Vec<Step<'a>> {
        let mut steps = Vec::new();
        for (restored, facts) in self.regions.iter().filter(|(_, facts)| facts.was_restored()) {
            // A Region that is waiting for this one's data accepts it without an operator.
            let is_waiting = |peer: &Region| {
                self.regions.get(peer).is_none_or(|theirs| theirs.awaited().contains(restored))
            };
            let mut admitting = facts.awaited();
            admitting.extend(facts.refused_by().into_iter().filter(|peer| !is_waiting(peer)));
            steps.extend(admitting.into_iter().map(|region| self.step(region, restored)));
        }
        steps.sort_by_key(|step| {
            // Of several copies without a record, the first one is promoted.
            let as_of = self.regions.get(step.region).and_then(R::unranked_as_of);
            (!self.is_admitted(step.region), Reverse(as_of), step.region != self.entry)
        });
        steps
    }

    /// Returns the step in which `region` admits `restored`.
    #[must_use]
    pub fn step(&self, region: &'a Region, restored: &'a Region) -> Step<'a> {
        let home = self.regions.get(restored).filter(|it| it.identity_home() == Some(restored));
        Step {
            region,
            restored,
            home_sent: home.and_then(|it| it.sent_before_restore(region)),
            home_has_record: home.is_some_and(|it| it.identity_record().is_some()),
        }
    }

    /// Returns a Region whose identities may be newer than the copy that `step` would promote. The
    /// promotion would discard them, so it is an operator's decision.
    #[must_use]
    pub fn possibly_newer(&self, step: Step<'a>) -> Option<&'a Region> {
        let is_possibly_newer = |(region, facts): &(&'a Region, &R)| {
            let theirs = self.step(region, step.restored);
            let is_comparable = theirs.home_sent.is_some() || theirs.home_has_record;
            // A Region that runs 0.4.0 doesn't say how far its copy goes.
            let is_uncompared =
                theirs.needs_promotion(*facts) && facts.unranked_sequence().is_none();
            facts.identity_record().is_some() || (is_comparable && is_uncompared)
        };
        let mut others = self.regions.iter().filter(|(region, _)| *region != step.restored);
        let (region, _) = others.find(is_possibly_newer)?;
        // If the admitting Region's own copy can't be compared, the backup may be the newer one.
        Some(if region == step.region { step.restored } else { region })
    }

    /// Returns whether `region` has answered, and has the shared data of all others.
    #[must_use]
    pub fn is_admitted(&self, region: &Region) -> bool {
        self.regions.get(region).is_some_and(|facts| facts.awaited().is_empty())
    }

    /// Returns each Region's identity record.
    pub fn identity_records(&self) -> impl Iterator<Item = (&'a Region, &'a Record)> + use<'a, R> {
        self.regions.iter().filter_map(|(region, facts)| Some((region, facts.identity_record()?)))
    }

    /// Returns the newest identity record and a Region that has it, preferably its owner.
    #[must_use]
    pub fn newest_identities(&self) -> Option<(&'a Region, &'a Record)> {
        self.identity_records().max_by_key(|(region, record)| {
            (&record.rank, record.owner().region == **region, self.entry == *region)
        })
    }

    /// Returns the Region whose identities an admission has to promote. Normally there is none,
    /// because Regions fetch the newest copy themselves. But a Region that requires signatures
    /// accepts no copy that an operator hasn't vouched for.
    #[must_use]
    pub fn successor_of_identity_home(&self) -> Option<&'a Region> {
        let (holder, newest) = self.newest_identities()?;
        let (home, facts) = self.regions.get_key_value(&newest.owner().region)?;
        // A home that is about to receive the newest copy counts as having it.
        let accepts_copy = |own: &Record| own.trusts(holder, newest, false);
        let holder = if facts.identity_record().is_some_and(accepts_copy) { home } else { holder };
        let is_stuck = facts.requires_signatures()
            && facts.was_restored()
            && !facts.owns_identities()
            && home != holder;
        // Its backup is from before the identities returned to a former home.
        let distrusts_home = |(region, other): (&Region, &R)| {
            region != holder
                && other.requires_signatures()
                && other.identity_record().is_some_and(|own| !own.trusts(home, newest, true))
        };
        let is_needed = is_stuck || self.regions.iter().any(distrusts_home);
        (is_needed && self.is_complete).then_some(holder)
    }

    /// After all steps, returns the Region whose identities are promoted. The operator must have
    /// seen that Region in the plan.
    #[must_use]
    pub fn confirmed_successor(&self, planned: &Survey<'_, R>) -> Option<&'a Region> {
        let (_, newest) = self.newest_identities()?;
        let successor = self.successor_of_identity_home()?;
        let is_planned = planned.successor_of_identity_home() == Some(successor);
        let has_newest = self.regions.get(successor)?.identity_record() == Some(newest);
        (is_planned && has_newest && self.is_admitted(&newest.owner().region)).then_some(successor)
    }
}

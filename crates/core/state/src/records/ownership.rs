//! The ownership record, which says who may change shared data and which copy is the newest.
//!
//! There is one rule: a copy with a higher [`Rank`] replaces a copy with a lower one. This module
//! knows nothing about the data itself, so the exhaustive model runs exactly these functions.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use meridian_model::{Region, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::groups::GroupId;

/// The storage format that introduced ownership records.
pub const OWNERSHIP_FORMAT: u8 = 15;

/// The storage format that ends the use of the older rules.
pub const CONVERTED_FORMAT: u8 = 16;

/// The number of earlier terms that a record remembers.
pub const HISTORY_MAX: usize = 64;

/// The Raft group that may make changes. A restore begins another group, so a restored Region owns
/// nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// The group's Region.
    pub region: Region,
    /// The group.
    pub group: GroupId,
}

/// This order only breaks ties. It prefers the older Region, which is less likely to be empty.
impl Ord for Owner {
    fn cmp(&self, other: &Self) -> Ordering {
        let seniority =
            |group: GroupId| (Reverse(group.began_at), group.incarnation, group.founder);
        (seniority(self.group), &self.region).cmp(&(seniority(other.group), &other.region))
    }
}

impl PartialOrd for Owner {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A period with one owner. Terms are compared field by field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Term {
    /// Grows when ownership is taken by force.
    pub generation: u32,
    /// Grows when ownership is passed on without a loss.
    pub number: u32,
    /// The owner.
    pub owner: Owner,
}

/// Names one state of the data. Ranks are compared field by field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rank {
    /// The term.
    pub term: Term,
    /// The number of changes in this term.
    pub position: u64,
    /// The time of the last change. If all of the owner's disks are rolled back, it uses positions
    /// again, and only the time tells those changes apart.
    pub changed_at: Timestamp,
}

/// Describes one Region's copy of the data.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// The state of the copy.
    pub rank: Rank,
    /// The ranks at which the earlier terms ended, oldest first.
    pub history: Vec<Rank>,
}

/// The Raft group that a Region accepts for each Region, including itself.
pub type Groups = BTreeMap<Region, GroupId>;

impl Record {
    /// Returns the record for data that had none.
    #[must_use]
    pub fn first(generation: u32, owner: Owner, now: Timestamp) -> Self {
        let term = Term { generation, number: owner.group.incarnation.0, owner };
        Self { rank: Rank { term, position: 0, changed_at: now }, history: Vec::new() }
    }

    /// Returns whether the data is still in its first term, with the first owner of a new cluster.
    pub(crate) fn is_founding(&self) -> bool {
        self.history.is_empty() && self.generation() == 0 && self.rank.term.number == 0
    }

    /// Returns the current owner.
    #[must_use]
    pub const fn owner(&self) -> &Owner {
        &self.rank.term.owner
    }

    /// Returns the current generation.
    #[must_use]
    pub const fn generation(&self) -> u32 {
        self.rank.term.generation
    }

    /// Returns the Region from which the owner's Region has taken the data by force, if it did.
    #[must_use]
    pub fn taken_from(&self) -> Option<&Region> {
        let last =
            self.history.iter().rposition(|end| end.term.owner.region != self.owner().region)?;
        let former = &self.history[last].term;
        let next = &self.history.get(last + 1).unwrap_or(&self.rank).term;
        (next.generation > former.generation).then_some(&former.owner.region)
    }

    /// The rule: returns whether this copy replaces `other`.
    #[must_use]
    pub fn replaces(&self, other: &Self) -> bool {
        self.rank > other.rank
    }

    /// Returns whether this copy contains the change that led to `rank`. A term that has dropped
    /// out of the history counts as missing, so a loss is never overlooked.
    #[must_use]
    pub fn covers(&self, rank: &Rank) -> bool {
        self.position_in(&rank.term).is_some_and(|reached| reached >= rank.position)
    }

    /// Returns whether the two copies are known to descend from the same first record.
    #[must_use]
    pub fn is_related_to(&self, other: &Self) -> bool {
        self.ranks().any(|end| other.position_in(&end.term).is_some())
    }

    /// Returns the number of changes in this copy that `other` lacks.
    #[must_use]
    pub fn changes_missing_from(&self, other: &Self) -> u64 {
        let uncovered = self.ranks().rev().take_while(|end| !other.covers(end));
        let missing = |end: &Rank| end.position - other.position_in(&end.term).unwrap_or(0);
        uncovered.map(missing).fold(0, u64::saturating_add)
    }

    /// Returns the record after a change by its owner.
    #[must_use]
    pub fn changed(&self, now: Timestamp) -> Self {
        let mut changed = self.clone();
        changed.rank.position = self.rank.position.saturating_add(1);
        changed.rank.changed_at = now;
        changed
    }

    /// Returns the record with which its owner passes ownership to `successor`.
    #[must_use]
    pub fn handed_over(&self, successor: Owner) -> Self {
        self.followed_by(self.generation(), self.rank.term.number.saturating_add(1), successor)
    }

    /// Returns the record with which a restored group succeeds its Region's former group. The
    /// number is the time of the restore, which puts it above hand-overs that nobody has heard of.
    #[must_use]
    pub fn renewed(&self, restored: Owner) -> Self {
        let number = self.rank.term.number.saturating_add(1).max(restored.group.incarnation.0);
        self.followed_by(self.generation(), number, restored)
    }

    /// Returns the record with which a standby takes over. It outranks whatever the replaced owner
    /// still does, but not an operator's promotion.
    #[must_use]
    pub fn taken_over(&self, standby: Owner) -> Self {
        self.promoted(self.generation().saturating_add(1), standby)
    }

    /// Returns the record of a forced promotion; see [`promotion_generation`].
    #[must_use]
    pub fn promoted(&self, generation: u32, owner: Owner) -> Self {
        self.followed_by(generation, 0, owner)
    }

    /// Returns whether another Region's report lets the holder of this record renew it. That needs
    /// the agreement of every Region. A report counts only if its sender had already cut off every
    /// former group, which could otherwise still bring it a newer copy.
    #[must_use]
    pub fn is_cleared_by(&self, own: &Groups, reported: Option<&Self>, theirs: &Groups) -> bool {
        groups_agree(own, theirs) && !reported.is_some_and(|other| other.replaces(self))
    }

    /// Where promotions must be signed, returns whether the holder of this record accepts `offered`
    /// from `sender`. `is_signed` says whether an operator has let the sender own the data in the
    /// offered generation. Such a signature is used up once the sender has passed ownership on.
    #[must_use]
    pub fn trusts(&self, sender: &Region, offered: &Self, is_signed: bool) -> bool {
        // A sender that left its own term out of the history would keep its signature alive.
        if offered.owner().region != *sender && !offered.may_have_passed_on(sender) {
            return false;
        }
        if offered.generation() != self.generation() {
            return is_signed;
        }
        self.owner().region == *sender || (is_signed && !self.may_have_passed_on(sender))
    }

    /// Returns whether the record is within the limits that honest Regions keep.
    #[must_use]
    pub fn is_plausible(&self) -> bool {
        self.generation() < u32::MAX
            && self.history.len() <= HISTORY_MAX
            && self.ranks().is_sorted_by_key(|end| end.term.generation)
    }

    /// Returns whether it took a promotion to get here from `generation`. A takeover only adds one.
    pub(crate) fn is_promoted_since(&self, generation: u32) -> bool {
        let later = || self.ranks().map(|end| end.term.generation.max(generation));
        let mut steps = [generation].into_iter().chain(later()).zip(later());
        steps.any(|(before, after)| after > before.saturating_add(1))
    }

    /// Returns whether an owner has handed over in one record, but has gone on to make changes or
    /// chosen another successor in the other.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        self.ignores_hand_over_in(other) || other.ignores_hand_over_in(self)
    }

    fn ignores_hand_over_in(&self, other: &Self) -> bool {
        other.hand_overs().any(|(end, next)| {
            let own = self.hand_overs().find(|(own_end, _)| own_end.term == end.term);
            self.position_in(&end.term) > Some(end.position)
                || own.is_some_and(|(_, own_next)| own_next.term != next.term)
        })
    }

    /// Returns the end of each term that its owner has handed over, and that of the next term.
    fn hand_overs(&self) -> impl Iterator<Item = (&Rank, &Rank)> {
        self.ranks().zip(self.ranks().skip(1)).filter(|(end, next)| {
            end.term.generation == next.term.generation
                && end.term.owner.region != next.term.owner.region
        })
    }

    /// Returns the rank of the newest change, if the history still has its term.
    pub(crate) fn last_change(&self) -> Option<&Rank> {
        self.ranks().rfind(|end| end.position > 0)
    }

    fn may_have_passed_on(&self, region: &Region) -> bool {
        let mut ended = self.history.iter().filter(|end| end.term.generation == self.generation());
        ended.clone().count() == HISTORY_MAX || ended.any(|end| end.term.owner.region == *region)
    }

    fn ranks(&self) -> impl DoubleEndedIterator<Item = &Rank> {
        self.history.iter().chain([&self.rank])
    }

    fn position_in(&self, term: &Term) -> Option<u64> {
        self.ranks().rfind(|end| end.term == *term).map(|end| end.position)
    }

    fn followed_by(&self, generation: u32, number: u32, owner: Owner) -> Self {
        let dropped = (self.history.len() + 1).saturating_sub(HISTORY_MAX);
        let term = Term { generation, number, owner };
        Self {
            rank: Rank { term, position: 0, changed_at: self.rank.changed_at },
            history: self.ranks().skip(dropped).cloned().collect(),
        }
    }
}

/// Returns whether another Region accepts no group besides the ones in `own`.
pub(crate) fn groups_agree(own: &Groups, theirs: &Groups) -> bool {
    theirs.iter().all(|(region, group)| own.get(region).is_none_or(|known| known == group))
}

/// Returns the generation for a promotion at `now`. Using the time makes the most recent promotion
/// win, even if it knows nothing about the one before.
#[must_use]
pub fn promotion_generation(highest_known: u32, now: Timestamp) -> u32 {
    let seconds = u32::try_from(now.as_millis() / 1_000).unwrap_or(0);
    seconds.max(highest_known.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);

    fn owner(region: &str) -> Owner {
        Owner { region: region.parse().unwrap(), group: GroupId::default() }
    }

    #[test]
    fn missing_changes_are_counted_across_terms() {
        let shared = Record::first(0, owner("us-east-1"), NOW).changed(NOW);
        let old = shared.changed(NOW).handed_over(owner("us-west-2")).changed(NOW).changed(NOW);
        let new = shared.taken_over(owner("eu-west-1")).changed(NOW);
        assert!(new.replaces(&old));
        assert_eq!(old.changes_missing_from(&new), 3);
        assert_eq!(new.changes_missing_from(&old), 1);
        assert_eq!(shared.changes_missing_from(&new), 0);
    }

    #[test]
    fn an_owner_hands_over_only_once() {
        let first = Record::first(0, owner("us-east-1"), NOW);
        let handed = first.handed_over(owner("eu-west-1"));
        for (other, is_contradiction) in [
            (first.handed_over(owner("us-west-2")), true),
            (first.changed(NOW), true),
            (first.taken_over(owner("us-west-2")), false),
            (handed.changed(NOW).handed_over(owner("us-west-2")), false),
        ] {
            assert_eq!(handed.contradicts(&other), is_contradiction, "{other:?}");
            assert_eq!(other.contradicts(&handed), is_contradiction, "{other:?}");
        }
    }

    #[test]
    fn no_number_of_takeovers_is_a_promotion() {
        let first = Record::first(0, owner("us-east-1"), NOW);
        let taken = first.taken_over(owner("eu-west-1")).taken_over(owner("us-east-1"));
        assert!(!taken.is_promoted_since(0));
        let promoted = taken.promoted(100, owner("eu-west-1")).taken_over(owner("us-east-1"));
        assert!(promoted.is_promoted_since(0));
        assert!(!promoted.is_promoted_since(100));
    }

    #[test]
    fn a_trimmed_history_neither_hides_a_loss_nor_revives_a_signature() {
        let former = owner("us-east-1");
        let first = Record::first(0, former.clone(), NOW).changed(NOW);
        let last = (0..=HISTORY_MAX)
            .fold(first.clone(), |record, _| record.handed_over(owner("eu-west-1")));
        assert!(last.is_plausible());
        assert!(!last.covers(&first.rank));
        assert!(!last.trusts(&former.region, &last.handed_over(former.clone()), true));
    }
}

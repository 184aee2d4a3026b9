//! Compares a trail with the heads that its witnesses have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use meridian_model::Timestamp;
use serde::Serialize;

use super::{Sighting, Statement};
use crate::chain::Head;
use crate::verify::Verified;

/// A comparison while the trail is read. The statements must have been collected before, or a
/// running node would seem to lack its newest heads.
#[derive(Debug)]
pub struct Comparison<'a> {
    sightings: Vec<(&'a str, Sighting)>,
    /// The hash that the trail has for each witnessed record.
    found: BTreeMap<u64, Option<[u8; 32]>>,
}

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// The witnesses that have seen a head of this trail.
    pub confirmed_by: BTreeSet<String>,
    /// The newest record that one of them has seen.
    pub confirmed_through: Option<u64>,
    /// The last time that one of them saw a new head.
    #[serde(rename = "confirmedAtMs")]
    pub confirmed_at: Option<Timestamp>,
    /// The witnessed heads that the trail lacks, summarized by kind.
    pub conflicts: Vec<Conflict>,
}

/// Witnessed heads that the trail lacks for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Conflict {
    /// The reason.
    pub kind: ConflictKind,
    /// The lowest record number among the heads.
    pub first_record: u64,
    /// The highest record number among the heads.
    pub last_record: u64,
    /// The last time that one of the heads was witnessed.
    #[serde(rename = "lastSeenAtMs")]
    pub last_seen: Timestamp,
    /// The witnesses that have seen them.
    pub witnesses: BTreeSet<String>,
}

/// The way in which a trail lacks a witnessed head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum ConflictKind {
    /// The trail begins after the record.
    Deleted,
    /// The record has another hash.
    Rewritten,
    /// The trail ends before the record.
    Truncated,
}

impl<'a> Comparison<'a> {
    /// Begins to compare the heads that were witnessed during `times`, except those before the
    /// record `first`.
    #[must_use]
    pub fn new(statements: &'a [Statement], times: &RangeInclusive<Timestamp>, first: u64) -> Self {
        let all = statements.iter().flat_map(|statement| {
            let sightings = statement.sightings.iter().flatten();
            sightings.map(|sighting| (statement.witness.as_str(), *sighting))
        });
        // The head before the first record is the same for every trail, and confirms nothing.
        let is_wanted =
            |seen: &Sighting| times.contains(&seen.at) && seen.report.head.sequence >= first.max(1);
        let sightings: Vec<_> = all.filter(|(_, seen)| is_wanted(seen)).collect();
        let found = sightings.iter().map(|(_, seen)| (seen.report.head.sequence, None)).collect();
        Self { sightings, found }
    }

    /// Notes a verified position of the trail.
    pub fn visit(&mut self, head: Head) {
        if let Some(found) = self.found.get_mut(&head.sequence) {
            *found = Some(head.hash);
        }
    }

    /// Returns the result, once every record of the trail was visited.
    #[must_use]
    pub fn finish(mut self, trail: &Verified) -> Verdict {
        self.visit(trail.start);
        let mut verdict = Verdict::default();
        for (witness, sighting) in &self.sightings {
            let Head { sequence, hash } = sighting.report.head;
            let kind = match self.found.get(&sequence).copied().flatten() {
                Some(found) if found == hash => {
                    verdict.confirmed_by.insert((*witness).to_owned());
                    verdict.confirmed_through = verdict.confirmed_through.max(Some(sequence));
                    verdict.confirmed_at = verdict.confirmed_at.max(Some(sighting.at));
                    continue;
                }
                Some(_) => ConflictKind::Rewritten,
                None if sequence > trail.head.sequence => ConflictKind::Truncated,
                // A gap fails the verification by itself.
                None if trail.gaps.iter().any(|gap| gap.contains(sequence)) => continue,
                None => ConflictKind::Deleted,
            };
            verdict.add_conflict(kind, witness, sighting);
        }
        verdict
    }
}

impl Verdict {
    fn add_conflict(&mut self, kind: ConflictKind, witness: &str, sighting: &Sighting) {
        let (sequence, at) = (sighting.report.head.sequence, sighting.at);
        if let Some(known) = self.conflicts.iter_mut().find(|known| known.kind == kind) {
            known.first_record = known.first_record.min(sequence);
            known.last_record = known.last_record.max(sequence);
            known.last_seen = known.last_seen.max(at);
            known.witnesses.insert(witness.to_owned());
        } else {
            self.conflicts.push(Conflict {
                kind,
                first_record: sequence,
                last_record: sequence,
                last_seen: at,
                witnesses: [witness.to_owned()].into(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::witness::Report;

    fn head(sequence: u64, hash: u8) -> Head {
        Head { sequence, hash: [hash; 32] }
    }

    /// Compares heads, one per millisecond, with a trail that has the records 11 to 20.
    fn compare(heads: &[Head], since: u64, first: u64) -> (Option<u64>, Vec<ConflictKind>) {
        let sightings = heads.iter().zip(0..).map(|(&head, millis)| Sighting {
            report: Report { head, run: 0 },
            at: Timestamp::from_millis(millis),
        });
        let statements = [Statement { witness: "w".into(), sightings: Some(sightings.collect()) }];
        let times = Timestamp::from_millis(since)..=Timestamp::from_millis(100);
        let mut comparison = Comparison::new(&statements, &times, first);
        (11..=20).for_each(|sequence| comparison.visit(head(sequence, 1)));
        let verdict = comparison.finish(&Verified {
            node: "n".into(),
            files: 1,
            records: 10,
            start: head(10, 1),
            head: head(20, 1),
            unfinished_bytes: 0,
            gaps: Vec::new(),
        });
        (verdict.confirmed_through, verdict.conflicts.iter().map(|found| found.kind).collect())
    }

    #[test]
    fn later_heads_that_match_excuse_no_earlier_one() {
        assert_eq!(compare(&[head(10, 1), head(20, 1)], 0, 0), (Some(20), vec![]));
        for (earlier, kind) in [
            (head(9, 1), ConflictKind::Deleted),
            (head(10, 2), ConflictKind::Rewritten),
            (head(15, 2), ConflictKind::Rewritten),
            (head(21, 1), ConflictKind::Truncated),
        ] {
            assert_eq!(compare(&[earlier, head(15, 1)], 0, 0), (Some(15), vec![kind]));
        }
    }

    #[test]
    fn the_operator_can_leave_heads_out() {
        assert_eq!(compare(&[head(15, 2), head(15, 1)], 1, 0), (Some(15), vec![]));
        assert_eq!(compare(&[head(9, 1)], 0, 10), (None, vec![]));
    }
}

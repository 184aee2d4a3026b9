//! Merges the pages of several nodes into one. Pure: the caller asks the nodes.
//!
//! Always true: the records that are taken from a page are a prefix of it, so one sequence number
//! per node says where the search continues.

use std::collections::{BTreeMap, VecDeque};

use meridian_model::Timestamp;

use super::{Found, GapPeriod, Page, Rest};

/// One page of a search of several nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merged {
    /// The records with the numbers of their nodes, newest first.
    pub found: Vec<(u64, Found)>,
    /// The `before` for each node that has more records. Other nodes are finished and must not be
    /// asked again; an empty map is the end of the search.
    pub positions: BTreeMap<u64, u64>,
    /// For each node, the period that contains all gaps that this page or an earlier one has
    /// reached.
    pub gaps: BTreeMap<u64, GapPeriod>,
}

/// Merges `pages` by descending time, node and sequence number into at most `limit` records. A
/// `limit` of 0 counts as 1. The result ends where a node that has not been searched completely
/// could have the next record, so it can be short or empty; at least one node always advances.
///
/// Keys are node numbers. `positions` are the values of `before` with which the nodes were asked. A
/// node that has a position but no page keeps its position, so that none of its records is lost.
#[must_use]
pub fn merge(pages: BTreeMap<u64, Page>, positions: &BTreeMap<u64, u64>, limit: usize) -> Merged {
    let mut queues: Vec<Queue> = pages
        .into_iter()
        .map(|(node, Page { found, rest, gaps })| Queue { node, found: found.into(), rest, gaps })
        .collect();
    let mut merged = Merged { positions: positions.clone(), ..Merged::default() };
    let mut bytes = 0;
    while merged.found.len() < limit.max(1)
        && let Some(newest) = queues.iter_mut().max_by_key(|queue| (queue.time(), queue.node))
        && let Some(found) = newest
            .found
            .pop_front_if(|next| bytes == 0 || bytes + next.record.len() <= PAGE_BYTES_MAX)
    {
        bytes += found.record.len();
        merged.found.push((newest.node, found));
    }
    let next_time = queues.iter().filter_map(Queue::time).max();
    let oldest_shown = merged.found.iter().map(|(_, found)| found.time).min();
    // `None` if the search is complete, so that it has passed every gap.
    let stops_at = next_time.map(|next_time| oldest_shown.unwrap_or(next_time));
    for queue in queues {
        let reached = queue.gaps.iter().filter(|gap| stops_at.is_none_or(|end| end < gap.before));
        merged.gaps.extend(reached.copied().reduce(GapPeriod::union).map(|gap| (queue.node, gap)));
        // A node without further records must still tell later pages about its gaps.
        let is_needed = stops_at.is_some() && !queue.gaps.is_empty();
        match queue.position().or(is_needed.then_some(BEFORE_ALL_RECORDS)) {
            Some(before) => merged.positions.insert(queue.node, before),
            None => merged.positions.remove(&queue.node),
        };
    }
    merged
}

/// Only a single record may exceed this size, so that every page fits into a response.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// Sequence numbers begin with 1.
const BEFORE_ALL_RECORDS: u64 = 1;

/// The part of a page that has not been taken.
struct Queue {
    node: u64,
    found: VecDeque<Found>,
    rest: Option<Rest>,
    gaps: Vec<GapPeriod>,
}

impl Queue {
    /// The time of the next record, or of the end of the page; `None` if the node is finished.
    fn time(&self) -> Option<Timestamp> {
        self.found.front().map(|next| next.time).or(self.rest.map(|rest| rest.time))
    }

    fn position(&self) -> Option<u64> {
        let after_next = self.found.front().map(|next| next.sequence.saturating_add(1));
        after_next.or(self.rest.map(|rest| rest.before))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The records of a node in ascending order, and whether each one matches.
    type Trail = Vec<(Found, bool)>;

    fn found(sequence: u64, millis: u64) -> Found {
        Found { sequence, time: Timestamp::from_millis(millis), record: String::new() }
    }

    fn trail(random: &mut fastrand::Rng, is_monotonic: bool) -> Trail {
        let mut millis = 0;
        let records = (1..=random.u64(..30)).map(|sequence| {
            millis = if is_monotonic { millis + random.u64(..3) } else { random.u64(..20) };
            (found(sequence, millis), random.bool())
        });
        records.collect()
    }

    /// Searches like a node that may stop after any record.
    fn search(random: &mut fastrand::Rng, trail: &Trail, before: Option<u64>) -> Page {
        let mut page = Page::default();
        let is_wanted = |found: &Found| before.is_none_or(|before| found.sequence < before);
        for (found, matches) in trail.iter().rev().filter(|(found, _)| is_wanted(found)) {
            page.found.extend(matches.then(|| found.clone()));
            if random.u8(..5) == 0 {
                page.rest = Some(Rest { before: found.sequence, time: found.time });
                break;
            }
        }
        page
    }

    fn all_pages(random: &mut fastrand::Rng, trails: &BTreeMap<u64, Trail>) -> Vec<(u64, Found)> {
        let mut all = Vec::new();
        let mut positions = BTreeMap::new();
        // Each call passes at least one record.
        for call in 0..=trails.values().map(Vec::len).sum() {
            let pages = trails
                .iter()
                .filter(|(node, _)| call == 0 || positions.contains_key(*node))
                .map(|(node, trail)| (*node, search(random, trail, positions.get(node).copied())))
                .collect();
            let limit = random.usize(..8);
            let merged = merge(pages, &positions, limit);
            assert!(merged.found.len() <= limit.max(1));
            all.extend(merged.found);
            positions = merged.positions;
            if positions.is_empty() {
                break;
            }
        }
        all
    }

    #[test]
    fn no_record_is_lost_or_repeated() {
        for seed in 0..500 {
            println!("seed {seed}");
            let random = &mut fastrand::Rng::with_seed(seed);
            let is_monotonic = random.bool();
            let trails: BTreeMap<u64, Trail> =
                (1..=random.u64(1..5)).map(|node| (node, trail(random, is_monotonic))).collect();
            let mut expected = Vec::new();
            for (node, trail) in &trails {
                let matching = trail.iter().filter(|(_, matches)| *matches);
                expected.extend(matching.map(|(found, _)| (*node, found.clone())));
            }
            let order = |(node, found): &(u64, Found)| {
                std::cmp::Reverse((found.time, *node, found.sequence))
            };
            expected.sort_by_key(order);
            let mut all = all_pages(random, &trails);
            if !is_monotonic {
                all.sort_by_key(order);
            }
            assert_eq!(all, expected, "seed {seed}");
        }
    }

    #[test]
    fn an_unfinished_node_holds_back_older_records_and_a_silent_one_keeps_its_position() {
        let rest = Some(Rest { before: 40, time: Timestamp::from_millis(5) });
        let pages = BTreeMap::from([
            (1, Page { found: vec![found(9, 6), found(7, 4)], ..Page::default() }),
            (2, Page { rest, ..Page::default() }),
            (3, Page::default()),
        ]);
        let merged = merge(pages, &BTreeMap::from([(1, 10), (2, 90), (3, 5), (4, 77)]), 50);
        assert_eq!(merged.found, [(1, found(9, 6))]);
        assert_eq!(merged.positions, BTreeMap::from([(1, 8), (2, 40), (4, 77)]));
    }

    #[test]
    fn a_gap_is_reported_from_the_page_that_reaches_it() {
        let gap = GapPeriod { after: None, before: Timestamp::from_millis(20) };
        let page = |found: &[Found], limit| {
            let pages = BTreeMap::from([
                (1, Page { found: found.to_vec(), ..Page::default() }),
                (2, Page { gaps: vec![gap], ..Page::default() }),
            ]);
            let Merged { positions, gaps, .. } = merge(pages, &BTreeMap::new(), limit);
            (positions.contains_key(&2), gaps.get(&2).copied())
        };
        let records = [found(3, 20), found(2, 19), found(1, 5)];
        assert_eq!(page(&records, 1), (true, None));
        assert_eq!(page(&records, 2), (true, Some(gap)));
        assert_eq!(page(&records[..1], 2), (false, Some(gap)), "the end of the search");
    }

    #[test]
    fn large_records_end_a_page_early() {
        let large =
            |sequence| Found { record: "x".repeat(PAGE_BYTES_MAX + 1), ..found(sequence, 0) };
        let page = Page { found: vec![large(2), large(1)], ..Page::default() };
        let merged = merge([(1, page)].into(), &BTreeMap::new(), 50);
        assert_eq!((merged.found.len(), merged.positions), (1, [(1, 2)].into()));
    }
}

//! Which logs continue a base, and which of their records are new. These functions do no I/O.

use std::cmp::Reverse;

use meridian_storage::{Moment, Record};

use super::catalog::Listed;
use super::names::Lineage;

/// A file, after the number of its place.
pub(super) type Found = (usize, Listed);

/// Returns the logs of `lineage` by their start, each with the last index that it can have.
pub(super) fn logs_of(files: &[Found], lineage: Lineage) -> Vec<(Found, u64)> {
    let is_wanted = |(_, file): &&Found| file.name.is_log() && file.name.chain.lineage == lineage;
    let wanted: Vec<&Found> = files.iter().filter(is_wanted).collect();
    let chain_of = |(place, file): &Found| (*place, file.name.chain);
    let mut logs = Vec::new();
    for chain in wanted.chunk_by(|first, second| chain_of(first) == chain_of(second)) {
        for &&(place, file) in chain {
            // A log that the place hasn't read is needed only until the next one begins.
            let next = chain.partition_point(|(_, other)| other.name.start <= file.name.start);
            let bound = chain.get(next).map_or(u64::MAX, |(_, next)| next.name.start.index);
            logs.push(((place, file), file.end().map_or(bound, |end| end.index)));
        }
    }
    logs.sort_by_key(|((place, file), _)| (file.name.start.index, *place));
    logs
}

/// Returns the fewest logs that lead from the entry `index` as far as possible.
pub(super) fn route(logs: &[(Found, u64)], mut index: u64) -> Vec<(Found, u64)> {
    let (mut route, mut rest) = (Vec::new(), logs);
    loop {
        let begun = rest.partition_point(|((_, file), _)| file.name.start.index <= index);
        let furthest = rest[..begun].iter().min_by_key(|(_, last)| Reverse(*last));
        let Some(&(log, last)) = furthest.filter(|(_, last)| *last > index) else { return route };
        route.push((log, last));
        (index, rest) = (last, &rest[begun..]);
    }
}

/// Returns the records of a log after `reached`; `None` if the log has another history.
pub(super) fn continuation(
    after: Moment,
    mut records: Vec<Record>,
    reached: Moment,
) -> Option<Vec<Record>> {
    let known = records.partition_point(|record| record.moment.index <= reached.index);
    let joint = known.checked_sub(1).map_or(after, |last| records[last].moment);
    (joint == reached || known == records.len()).then(|| records.split_off(known))
}

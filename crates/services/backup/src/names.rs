//! Names of scheduled backups: `REGION_TIME_HISTORY_NODE.backup`.
//!
//! The history is the same for all backups of one Raft group. Retention applies to each history on
//! its own, so the backups of a Region that has started empty, or from an old backup, never replace
//! those with the lost data.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::{Region, Timestamp};
use meridian_state::RegionState;
use sha2::{Digest, Sha256};
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

const TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[year][month][day]T[hour][minute][second]Z");

/// Returns the history of the backups of `state`; `None` if the Region has no data yet.
#[must_use]
pub fn history_of(state: &RegionState) -> Option<String> {
    let first = state.domain_keys().min_by_key(|key| key.created_at)?.id;
    Some(hex::encode(&Sha256::digest(format!("{first} {}", state.incarnation().0))[..4]))
}

/// Returns the last backup up to `at` of each history but `own`, the newest first.
pub(crate) fn last_of_other_histories<'a>(
    stored: &'a [Name],
    own: &str,
    at: Timestamp,
) -> Vec<&'a Name> {
    let others = stored.iter().filter(|name| name.history != own && name.at <= at);
    let last: BTreeMap<&str, &Name> = others.map(|name| (name.history.as_str(), name)).collect();
    let mut last: Vec<&Name> = last.into_values().collect();
    last.sort_by(|first, second| second.cmp(first));
    last
}

/// A name, ordered by time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The time, in whole seconds.
    pub at: Timestamp,
    pub(crate) history: String,
    /// The name of the file or object.
    pub text: String,
}

impl Name {
    /// Returns the name for a backup of `state`; `None` if the Region has no data yet.
    #[must_use]
    pub fn new(state: &RegionState, at: Timestamp, node: u64) -> Option<Self> {
        let history = history_of(state)?;
        let time =
            OffsetDateTime::from_unix_timestamp((at.as_millis() / 1_000).try_into().ok()?).ok()?;
        let text =
            format!("{}_{}_{history}_{node}.backup", state.region(), time.format(TIME).ok()?);
        Some(Self { at, history, text })
    }

    /// Returns `None` for all files that are not scheduled backups of `region`.
    pub(crate) fn parse(text: &str, region: &Region) -> Option<Self> {
        let parts: Vec<&str> = text.strip_suffix(".backup")?.split('_').collect();
        let [own, time, history, node] = parts[..] else { return None };
        let seconds = PrimitiveDateTime::parse(time, TIME).ok()?.assume_utc().unix_timestamp();
        let at = Timestamp::from_millis(u64::try_from(seconds).ok()? * 1_000);
        let is_valid =
            own == region.as_str() && hex::decode(history).is_ok() && node.parse::<u64>().is_ok();
        is_valid.then(|| Self { at, history: history.to_owned(), text: text.to_owned() })
    }

    /// Returns whether this is a backup of the Raft group that has `state`.
    #[must_use]
    pub fn is_of(&self, state: &RegionState) -> bool {
        history_of(state).is_some_and(|history| history == self.history)
    }

    /// Returns whether this backup should be written, given the sorted names of the stored ones.
    #[must_use]
    pub fn is_due(&self, stored: &[Self], interval: Duration) -> bool {
        self.predecessors(stored).next().is_none_or(|last| self.at.since(last.at) >= interval)
    }

    /// Returns the stored backups that are not among the newest `keep` once this one is written.
    /// With 0, all are kept.
    pub fn replaces<'a>(
        &'a self,
        stored: &'a [Self],
        keep: usize,
    ) -> impl Iterator<Item = &'a Self> {
        self.predecessors(stored)
            .filter(|name| name.text != self.text)
            .skip(keep.checked_sub(1).unwrap_or(usize::MAX))
    }

    /// Returns whether `file` is an incomplete backup that the same node has left.
    pub(crate) fn has_writer_of_draft(&self, file: &str) -> bool {
        let draft = file.strip_suffix(".part");
        draft.is_some_and(|text| text.splitn(3, '_').nth(2) == self.text.splitn(3, '_').nth(2))
    }

    /// Newest first. Ignores later times, which a wrong clock may have caused.
    fn predecessors<'a>(&'a self, stored: &'a [Self]) -> impl Iterator<Item = &'a Self> {
        stored.iter().rev().filter(|name| name.history == self.history && name.at <= self.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(day: u8, history: &str) -> Name {
        let text = format!("us-east-1_202601{day:02}T000000Z_{history}_1.backup");
        Name::parse(&text, &"us-east-1".parse().unwrap()).unwrap()
    }

    #[test]
    fn other_histories_and_later_times_are_neither_counted_nor_removed() {
        let stored = [name(1, "bb"), name(2, "aa"), name(3, "aa"), name(4, "bb"), name(9, "aa")];
        let new = name(5, "aa");
        assert_eq!(new.replaces(&stored, 2).collect::<Vec<_>>(), [&stored[1]]);
        assert_eq!(new.replaces(&stored, 0).count(), 0);
        assert!(new.is_due(&stored, Duration::from_hours(48)));
        assert!(!new.is_due(&stored, Duration::from_hours(49)));
    }

    #[test]
    fn each_other_history_has_one_last_backup() {
        let stored = [name(1, "bb"), name(2, "bb"), name(3, "cc"), name(4, "aa"), name(9, "cc")];
        let last = last_of_other_histories(&stored, "aa", stored[3].at);
        assert_eq!(last, [&stored[2], &stored[1]]);
    }

    #[test]
    fn other_files_have_no_name() {
        let region = "us-east-1".parse().unwrap();
        let own = name(1, "aa").text;
        for text in [own.replace("east", "west"), own.replace("aa", "../a"), own + ".part"] {
            assert_eq!(Name::parse(&text, &region), None);
        }
    }
}

//! The files in which a witness keeps its sightings: one for each node, with a JSON line for each
//! sighting.
//!
//! Lines are appended without a sync, to keep the disk free for the Raft log. A power failure can
//! therefore take the newest sightings from one witness.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use meridian_model::{NodeId, NodeName, Region, Timestamp};
use meridian_system::private_files::{private_folder, replace};

use super::thinning::{SIGHTINGS_MAX, thin};
use super::{Report, Sighting};
use crate::files::append_options;
use crate::search::GapPeriod;

/// The sightings of one witness. Its methods block.
#[derive(Debug)]
pub struct WitnessStore {
    directory: PathBuf,
    /// The files that were read since the start. Locked while a file is written.
    files: Mutex<BTreeMap<NodeName, Summary>>,
    /// The nodes whose last report couldn't be stored.
    unstored: Mutex<BTreeSet<NodeName>>,
}

#[derive(Clone, Copy, Debug)]
struct Summary {
    count: usize,
    newest: Option<Sighting>,
}

impl WitnessStore {
    /// Returns the store in `directory`, which is created with the first sighting.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, files: Mutex::default(), unstored: Mutex::default() }
    }

    /// Stores a report of `node`, whose name must come from its certificate. Returns false if the
    /// report follows the previous one too closely.
    ///
    /// # Errors
    /// If the node's file can't be read or written.
    pub fn add(&self, node: &NodeName, report: Report, now: Timestamp) -> io::Result<bool> {
        let added = self.append(node, report, now);
        match added {
            Ok(true) => drop(self.unstored().remove(node)),
            Ok(false) => {}
            Err(_) => drop(self.unstored().insert(node.clone())),
        }
        added
    }

    fn unstored(&self) -> MutexGuard<'_, BTreeSet<NodeName>> {
        self.unstored.lock().expect("no holder of this lock panics")
    }

    fn append(&self, node: &NodeName, report: Report, now: Timestamp) -> io::Result<bool> {
        let path = self.path(node);
        let mut files = self.files.lock().expect("no holder of this lock panics");
        let known = files.get(node).copied().filter(|_| path.exists());
        let Summary { mut count, newest } = match known {
            Some(summary) => summary,
            None => {
                read(&path).map(|all| Summary { count: all.len(), newest: all.last().copied() })?
            }
        };
        files.insert(node.clone(), Summary { count, newest });
        if let Some(newest) = newest {
            if newest.report.head == report.head {
                // For `other_nodes`: the node was still there.
                let now = SystemTime::UNIX_EPOCH + Duration::from_millis(now.as_millis());
                append_options().open(&path)?.set_modified(now)?;
                return Ok(true);
            }
            if now.as_millis().abs_diff(newest.at.as_millis()) < PAUSE_MILLIS_MIN {
                return Ok(false);
            }
        }
        private_folder(&self.directory).map_err(io::Error::other)?;
        if count >= SIGHTINGS_MAX {
            let kept = thin(&read(&path)?);
            replace(&path, &lines(&kept)?).map_err(io::Error::other)?;
            count = kept.len();
        }
        let sighting = Sighting { report, at: now };
        append_options().create(true).open(&path)?.write_all(&lines(&[sighting])?)?;
        files.insert(node.clone(), Summary { count: count + 1, newest: Some(sighting) });
        Ok(true)
    }

    /// Returns the sightings of the trail of `node`, in the order of their arrival.
    ///
    /// # Errors
    /// If the node's file can't be read, or lacks the last report. Older sightings would confirm a
    /// trail that has lost all later records.
    pub fn sightings(&self, node: &NodeName) -> io::Result<Vec<Sighting>> {
        if self.unstored().contains(node) {
            return Err(io::Error::other("the last head couldn't be stored"));
        }
        read(&self.path(node))
    }

    /// Returns the nodes of `region` that were seen but aren't among `members`, and the periods in
    /// which they may have written records. A running node reports at least every `silence_max`.
    ///
    /// # Errors
    /// If a file can't be read.
    pub fn other_nodes(
        &self,
        region: &Region,
        members: &[NodeId],
        silence_max: Duration,
    ) -> io::Result<Vec<(NodeId, GapPeriod)>> {
        let entries = match std::fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut others = Vec::new();
        for entry in entries {
            let path = entry?.path();
            let Some(node) = node_of(&path, region).filter(|node| !members.contains(node)) else {
                continue;
            };
            let last_seen = path.metadata()?.modified()?.duration_since(SystemTime::UNIX_EPOCH);
            let gone_at = last_seen.unwrap_or_default() + silence_max + REPORT_DELAY_MAX;
            let gone_at = Timestamp::from_millis(gone_at.as_secs().saturating_mul(1_000));
            let seen_empty = read(&path)?
                .into_iter()
                .next()
                .filter(|sighting| sighting.report.head.sequence == 0);
            let began_at = seen_empty.map(|seen| {
                Timestamp::from_millis(
                    seen.at.as_millis().saturating_sub(REPORT_DELAY_MAX.as_secs() * 1_000),
                )
            });
            others.push((node, GapPeriod::between(began_at, gone_at)));
        }
        Ok(others)
    }

    fn path(&self, node: &NodeName) -> PathBuf {
        self.directory.join(format!("{}-{}.jsonl", node.region, node.node))
    }
}

/// The reverse of [`WitnessStore::path`], for the nodes of one Region.
fn node_of(path: &Path, region: &Region) -> Option<NodeId> {
    let (found, number) = path.file_name()?.to_str()?.strip_suffix(".jsonl")?.rsplit_once('-')?;
    number.parse().ok().filter(|_| found == region.as_str()).map(NodeId)
}

/// Skips the incomplete lines that a crash or a full disk leaves behind.
fn read(path: &Path) -> io::Result<Vec<Sighting>> {
    let content = match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        content => content?,
    };
    let lines = content.split(|byte| *byte == b'\n');
    Ok(lines.filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

/// Puts the line break first, so that an incomplete line can't spoil the next one.
fn lines(sightings: &[Sighting]) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for sighting in sightings {
        lines.push(b'\n');
        serde_json::to_writer(&mut lines, sighting)?;
    }
    Ok(lines)
}

/// The longest time from a record to its sighting.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(10);
/// Limits the writes that one node can cause.
const PAUSE_MILLIS_MIN: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::Head;

    fn node() -> NodeName {
        NodeName { region: "us-east-1".parse().unwrap(), node: NodeId(1) }
    }

    fn add(store: &WitnessStore, sequence: u64, millis: u64) -> bool {
        let report = Report { head: Head { sequence, hash: [0; 32] }, run: 1 };
        store.add(&node(), report, Timestamp::from_millis(millis)).unwrap()
    }

    fn sequences(store: &WitnessStore) -> Vec<u64> {
        store.sightings(&node()).unwrap().iter().map(|seen| seen.report.head.sequence).collect()
    }

    #[test]
    fn sightings_survive_restarts_and_torn_lines() {
        let directory = tempfile::tempdir().unwrap();
        let store = WitnessStore::new(directory.path().join("heads"));
        assert!(add(&store, 7, 0) && add(&store, 7, 5_000));
        append_options().open(store.path(&node())).unwrap().write_all(b"\n{\"rep").unwrap();

        let store = WitnessStore::new(directory.path().join("heads"));
        assert!(!add(&store, 8, 999));
        assert!(add(&store, 3, 1_000));
        assert_eq!(sequences(&store), [7, 3]);
    }

    #[test]
    fn a_file_stays_bounded_and_keeps_its_first_sighting() {
        let directory = tempfile::tempdir().unwrap();
        let store = WitnessStore::new(directory.path().to_owned());
        for second in 1..5_000 {
            assert!(add(&store, second, second * 1_000));
        }
        let kept = sequences(&store);
        assert!(kept.len() <= SIGHTINGS_MAX);
        assert_eq!((kept.first(), kept.last()), (Some(&1), Some(&4_999)));
    }
}

//! The periods whose records were on a disk that the node no longer has.
//!
//! A trail that begins on a new disk, or continues on an old copy, looks complete by itself. The
//! node learns better from its witnesses, and keeps the periods in a file beside the trail.

use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use meridian_model::{Clock as _, Timestamp};
use meridian_system::SystemClock;
use meridian_system::private_files::{private_folder, replace};

use crate::fields::Fields;
use crate::files::{list_files, open_content};
use crate::ids::unique_id;
use crate::search::{Filter, GapPeriod};
use crate::trail::Trail;
use crate::witness::{Sighting, Statement};

const FILE: &str = "lost-periods-1.json";

/// The state in which a process found the trail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Beginning {
    /// Tells this process's reports from earlier ones.
    pub(crate) run: u64,
    at: Timestamp,
    /// The number of the last record; `None` if there was no trail.
    last: Option<u64>,
}

impl Beginning {
    pub(crate) fn now(last: Option<u64>) -> Self {
        Self { run: unique_id().as_u64_pair().0, at: SystemClock.now(), last }
    }

    /// Returns whether the witnesses saw more in the previous run than this one has found.
    fn lacks_end(self, sightings: &[Vec<Sighting>]) -> bool {
        let earlier = sightings.iter().flatten().filter(|seen| seen.report.run != self.run);
        let newest = earlier.max_by_key(|seen| seen.at);
        newest.is_some_and(|seen| Some(seen.report.head.sequence) > self.last)
    }

    /// Returns the last time that an earlier run fell back to a lower record number.
    fn earlier_setback(self, sightings: &[Vec<Sighting>]) -> Option<Timestamp> {
        let steps = sightings.iter().flat_map(|seen| seen.iter().zip(seen.iter().skip(1)));
        let setbacks = steps.filter(|(before, after)| {
            after.report.run != self.run && after.report.head.sequence < before.report.head.sequence
        });
        setbacks.map(|(_, after)| after.at).max()
    }
}

impl Trail {
    /// Compares the trail with what its witnesses saw in earlier runs. If records are missing,
    /// searches report them as a gap from now on. Blocks.
    ///
    /// # Errors
    /// If the loss can't be stored.
    pub fn note_witnessed_losses(&self, statements: &[Statement]) -> io::Result<()> {
        // A sighting from before a known loss has done its work.
        let known_until = noted(self.directory())?.iter().map(|period| period.before).max();
        let is_news = |seen: &&Sighting| Some(seen.at) >= known_until;
        let sightings: Vec<Vec<Sighting>> = statements
            .iter()
            .map(|statement| {
                statement.sightings.iter().flatten().filter(is_news).copied().collect()
            })
            .collect();
        let beginning = self.beginning();
        let at_beginning = beginning.lacks_end(&sightings).then(|| {
            GapPeriod::between(beginning.last.and_then(|last| self.time_of(last)), beginning.at)
        });
        let earlier = beginning.earlier_setback(&sightings).map(|at| GapPeriod::between(None, at));
        let lost = at_beginning.into_iter().chain(earlier).reduce(GapPeriod::union);
        lost.map_or(Ok(()), |period| note(self.directory(), period))
    }

    fn time_of(&self, sequence: u64) -> Option<Timestamp> {
        let everything = Filter { includes_internal: true, ..Filter::default() };
        let page = self.reader().search(&everything, Some(sequence + 1), 1).ok()?;
        page.found.first().map(|found| found.time)
    }
}

/// Notes that earlier records may be lost, for a node that restores its Region. The witnesses may
/// be gone too, so this is skipped only if the node has kept its trail since `restored_until`, and
/// `knows_other_trails`.
///
/// # Errors
/// If the directory can't be used.
pub fn note_restore(
    directory: &Path,
    restored_until: Timestamp,
    knows_other_trails: bool,
) -> io::Result<()> {
    if !directory.is_dir() {
        private_folder(directory).map_err(io::Error::other)?;
    }
    // A node that has started on its empty disk has begun a new trail.
    let is_kept = first_time(&list_files(directory)?).is_some_and(|first| first <= restored_until);
    if knows_other_trails && is_kept {
        return Ok(());
    }
    note(directory, GapPeriod::between(None, SystemClock.now()))
}

/// Returns the time of the first record in `files`; `None` if there is none that can be read.
fn first_time(files: &[PathBuf]) -> Option<Timestamp> {
    let mut line = String::new();
    BufReader::new(open_content(files.first()?).ok()?).read_line(&mut line).ok()?;
    Fields::parse(&line)?.time()
}

/// Returns the periods that were noted for the trail in `directory`.
pub(crate) fn noted(directory: &Path) -> io::Result<Vec<GapPeriod>> {
    match std::fs::read(directory.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        content => Ok(serde_json::from_slice(&content?)?),
    }
}

fn note(directory: &Path, period: GapPeriod) -> io::Result<()> {
    let mut periods = noted(directory)?;
    if periods.contains(&period) {
        return Ok(());
    }
    periods.push(period);
    tracing::warn!("this disk lacks the node's audit records {period}; searches will say so");
    replace(&directory.join(FILE), &serde_json::to_vec(&periods)?).map_err(io::Error::other)
}

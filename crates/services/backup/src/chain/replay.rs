//! A state from the chains in all places: the newest usable base, and then every log that
//! continues it, from whichever place has it.
//!
//! A file that can't be used is named and skipped, so the result is always a state that the Region
//! really had.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use futures::{StreamExt, stream};
use meridian_crypto::RootKey;
use meridian_crypto::backup::RecoveryKey;
use meridian_model::Timestamp;
use meridian_state::records::recovery::BackupPosition;
use meridian_state::{Later, RegionState, RowChange};
use meridian_storage::{Moment, Record};
use meridian_system::error_text::with_causes;
use meridian_system::plural::counted;
use meridian_system::time_text::iso_millis;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::catalog::{self, Content, End};
use super::log::{self, LogError, LogHeader};
use super::names::{ChainId, Kind, Lineage, Name};
use super::place::{Place, in_time};
use super::route::{Found, continuation, logs_of, route};
use crate::reader::EncodedContents;
use crate::{Backup, Contents, Header, ReadError, Summary};

/// A bucket has many small logs, and each needs a request.
const LOGS_AT_ONCE: usize = 16;

/// How far one place has the Region's newest history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reach {
    /// The description of the place.
    pub place: String,
    /// `None` if it has no complete chain, or can't be read.
    pub end: Option<End>,
    /// The reason why it can't be read.
    pub problem: Option<String>,
}

/// What an operator asks for.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// The private recovery keys: more than one if the key has been replaced.
    pub recovery_keys: &'a [RecoveryKey],
    /// The key that authenticates the files. Without it, the base must include its root key.
    pub root_key: Option<&'a RootKey>,
    /// The last moment to restore; `None` for the newest.
    pub until: Option<Timestamp>,
    /// True if the result may lack the keys of an earlier Raft group, or the keys after `until`.
    pub allows_fewer_keys: bool,
}

/// The result of [`Search::replay`].
#[derive(Debug)]
pub struct Replayed {
    /// The state. Its summary describes the moment that was reached.
    pub contents: Contents,
    /// That moment.
    pub end: End,
    /// The changes after `until`.
    pub later: Option<Later>,
    /// One sentence for each file that could not be used in full.
    pub problems: Vec<String>,
    /// True if some place has, or had, changes that could not be replayed.
    pub is_cut_short: bool,
}

/// Reasons why there is no state.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// No place has a base. Each string describes a place.
    #[error(
        "no backup of this Region was found; is the backup disk mounted, and are the bucket and \
         prefix right?\n- {}",
        .0.join("\n- ")
    )]
    Absent(Vec<String>),
    /// Only places that can't be read may have a base. Each string describes a place.
    #[error("no backup of this Region can be reached:\n- {}", .0.join("\n- "))]
    Unreachable(Vec<String>),
    /// No base can be used. Each string describes a file.
    #[error(
        "the continuous backup can't be used; if it belongs to another deployment, add \
         --new-cluster:\n- {}",
        .0.join("\n- ")
    )]
    Unusable(Vec<String>),
    /// All bases are later than the wanted time.
    #[error("the continuous backup only goes back to {0}")]
    TooEarly(String),
    /// The newest Raft group has probably started without the Region's data.
    #[error(
        "the newest backup lacks {} that the Region had before it started without its data. To \
         restore those and keep the newer keys too, add --until {until}. To use only the newest \
         backup, add --allow-fewer-keys",
        counted(.missing_keys, "key")
    )]
    Emptier {
        /// The number of keys that only an earlier Raft group has.
        missing_keys: usize,
        /// The end of that group.
        until: String,
    },
    /// The latest keys need another recovery key or a newer version.
    #[error(
        "the latest keys can't be restored, because {0}. If the recovery key was replaced, pass \
         --recovery-key once for each key. To restore without those keys, add --allow-fewer-keys"
    )]
    LaterKeys(ReadError),
    /// An authentic backup needs another key or version, or has rows that are not valid.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// The files in all places.
pub struct Search {
    places: Vec<Place>,
    files: Vec<Found>,
    reaches: Vec<Reach>,
}

/// The rows of one Raft group at one moment.
struct Rows {
    base: EncodedContents,
    lineage: Lineage,
    moment: Moment,
}

/// One attempt to replay, with what it has found so far.
struct Replay<'a> {
    search: &'a Search,
    wanted: &'a Wanted<'a>,
    problems: BTreeSet<String>,
    /// The last good moment of each file that could not be used in full.
    breaks: Vec<End>,
    /// The chains with authentic logs that none of the recovery keys opens.
    locked: BTreeSet<ChainId>,
}

impl Search {
    /// Lists all `places`.
    pub async fn new(places: Vec<Place>) -> Self {
        let lists = join_all(places.iter().map(|place| in_time(place, place.list()))).await;
        let (mut files, mut reaches) = (Vec::new(), Vec::new());
        for (number, list) in lists.into_iter().enumerate() {
            let (listed, problem) =
                list.map_or_else(|why| (Vec::new(), Some(why)), |list| (list, None));
            let end = catalog::ends(&catalog::chains(&listed)).pop();
            reaches.push(Reach { place: places[number].to_string(), end, problem });
            let usable = listed.into_iter().filter(|file| file.name.kind != Kind::Draft);
            files.extend(usable.map(|file| (number, file)));
        }
        Self { places, files, reaches }
    }

    /// Returns how far each place reaches.
    #[must_use]
    pub fn reaches(&self) -> &[Reach] {
        &self.reaches
    }

    /// Returns the last moment that any file claims to have.
    #[must_use]
    pub fn last_position(&self) -> Option<BackupPosition> {
        self.ends().map(End::position).max()
    }

    /// Returns the last moment that each file claims to have.
    pub fn ends(&self) -> impl Iterator<Item = End> {
        self.files.iter().map(|(_, file)| End {
            lineage: file.name.chain.lineage,
            moment: file.end().unwrap_or(file.name.start),
        })
    }

    /// Returns whether any place has a base.
    #[must_use]
    pub fn has_base(&self) -> bool {
        self.files.iter().any(|(_, file)| file.name.kind == Kind::Base)
    }

    /// Builds the wanted state.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub async fn replay(&self, wanted: &Wanted<'_>) -> Result<Replayed, ReplayError> {
        let mut replay = Replay {
            search: self,
            wanted,
            problems: BTreeSet::new(),
            breaks: Vec::new(),
            locked: BTreeSet::new(),
        };
        let lineages = self.lineages();
        let (position, contents, end) = replay.choose(&lineages).await?;
        let (mut later, mut reached) = (None, vec![end]);
        if wanted.until.is_some() {
            let (changes, ends) =
                replay.later_changes(&contents, end, &lineages[..position]).await?;
            (later, reached) = (Some(changes), ends);
        }
        let is_cut_short = replay.has_lost_changes_after(&reached);
        if is_cut_short && !wanted.allows_fewer_keys {
            replay.require_all_recovery_keys(&contents.root_key).await?;
        }
        let problems = replay.problems.into_iter().collect();
        Ok(Replayed { contents, end, later, problems, is_cut_short })
    }

    /// Returns the Raft groups, the latest first.
    fn lineages(&self) -> Vec<Lineage> {
        let mut periods = BTreeMap::new();
        for (_, file) in &self.files {
            let (first, last) = periods.entry(file.name.chain.lineage).or_insert((u64::MAX, 0));
            *first = file.name.start.at_ms.min(*first);
            *last = file.end().unwrap_or(file.name.start).at_ms.max(*last);
        }
        let ranked = periods.iter().filter(|(lineage, _)| lineage.rank > 0);
        let end_of_ranked = ranked.map(|(_, (_, last))| *last).max();
        let mut lineages: Vec<Lineage> = periods.keys().copied().collect();
        lineages.sort_by_key(|lineage| {
            let (first, last) = periods[lineage];
            // A group that starts empty has no rank, even if it follows a restored one.
            let is_fresh_start = lineage.rank == 0 && end_of_ranked < Some(first);
            Reverse((is_fresh_start, lineage.rank, last))
        });
        lineages
    }

    /// Returns the bases of `lineage`, the oldest first.
    fn bases(&self, lineage: Lineage) -> Vec<Found> {
        let is_base =
            |(_, file): &&Found| file.name.kind == Kind::Base && file.name.chain.lineage == lineage;
        let mut bases: Vec<Found> = self.files.iter().filter(is_base).copied().collect();
        bases.sort_by_key(|(place, file)| (file.name.start, Reverse(*place)));
        bases
    }
}

impl Replay<'_> {
    /// Returns the state of the right Raft group, with the group's position in `lineages`.
    async fn choose(
        &mut self,
        lineages: &[Lineage],
    ) -> Result<(usize, Contents, End), ReplayError> {
        let mut newest: Option<(usize, Contents, End)> = None;
        for (position, lineage) in lineages.iter().enumerate() {
            let Some(rows) = self.rows_of(*lineage).await? else { continue };
            let end = End { lineage: *lineage, moment: rows.moment };
            let contents = rows.into_contents()?;
            // Somebody who renames an old base could otherwise pass it off as a later group's.
            let own = Lineage::of(&contents.state);
            if own.is_none_or(|own| own.history != lineage.history || own.rank < lineage.rank) {
                self.skip(
                    self.search.bases(*lineage)[0],
                    end.moment,
                    &LogError::Foreign.to_string(),
                );
                continue;
            }
            let keeper = newest.as_ref().map(|(_, newest, _)| &newest.state);
            let is_missing = |key_id| keeper.is_none_or(|state| state.key(key_id).is_none());
            let missing_keys = contents.state.keys().filter(|key| is_missing(key.key_id)).count();
            match keeper.map(RegionState::total_keys) {
                Some(_) if missing_keys == 0 => {}
                None | Some(0) => newest = Some((position, contents, end)),
                Some(_) => {
                    return Err(ReplayError::Emptier { missing_keys, until: time(end.moment) });
                }
            }
            // Only a group that started empty can have replaced another one by mistake.
            if lineage.rank > 0 || self.wanted.allows_fewer_keys {
                break;
            }
        }
        newest.ok_or_else(|| self.nothing_found())
    }

    fn nothing_found(&self) -> ReplayError {
        let bases = self.search.files.iter().filter(|(_, file)| file.is_usable_base());
        let oldest = bases.map(|(_, file)| file.name.start).min_by_key(|start| start.at_ms);
        if let Some(oldest) = oldest.filter(|oldest| !self.is_wanted(*oldest)) {
            return ReplayError::TooEarly(time(oldest));
        }
        let describe = |Reach { place, problem, .. }: &Reach| {
            format!("{place}: {}", problem.as_deref().unwrap_or("it has none"))
        };
        if self.search.has_base() {
            return ReplayError::Unusable(self.problems.iter().cloned().collect());
        }
        let places = self.search.reaches.iter().map(describe).collect();
        if self.search.reaches.iter().any(|reach| reach.problem.is_some()) {
            return ReplayError::Unreachable(places);
        }
        ReplayError::Absent(places)
    }

    fn is_wanted(&self, moment: Moment) -> bool {
        self.wanted.until.is_none_or(|until| moment.at_ms <= until.as_millis())
    }

    /// Returns the last wanted rows of a Raft group; `None` if it has no usable base.
    async fn rows_of(&mut self, lineage: Lineage) -> Result<Option<Rows>, ReadError> {
        for base in self.search.bases(lineage).into_iter().rev() {
            if self.is_wanted(base.1.name.start)
                && let Some(mut rows) = self.open_base(base, self.wanted.root_key).await?
            {
                let Rows {
                    base: EncodedContents { summary, root_key, rows: encoded }, moment, ..
                } = &mut rows;
                let until = self.wanted.until.map_or(u64::MAX, Timestamp::as_millis);
                let apply = |RowChange { key, value }| match value {
                    Some(value) => drop(encoded.insert(key, value)),
                    None => drop(encoded.remove(&key)),
                };
                let start = End { lineage, moment: *moment };
                *moment = self.follow(start, until, &summary.header, root_key, apply).await;
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }

    /// Returns `None`, and notes why, if the file is not an authentic base.
    async fn open_base(
        &mut self,
        found: Found,
        root_key: Option<&RootKey>,
    ) -> Result<Option<Rows>, ReadError> {
        let Name { chain, start, .. } = found.1.name;
        let reason = match self.search.places[found.0].read(&found.1).await {
            Err(error) => with_causes(&error),
            Ok(bytes) => match open_base(&bytes, self.wanted.recovery_keys, root_key) {
                Ok(base) if base.is_at(start) => {
                    return Ok(Some(Rows { base, lineage: chain.lineage, moment: start }));
                }
                Ok(_) => LogError::Foreign.to_string(),
                // An older base would silently lose keys, unless this one is a forgery.
                Err(error @ (ReadError::WrongRecoveryKey { .. } | ReadError::NewerRows(_)))
                    if root_key.is_some_and(|key| is_authentic(&bytes, key)) =>
                {
                    return Err(error);
                }
                Err(error) => with_causes(&error),
            },
        };
        self.skip(found, start, &reason);
        Ok(None)
    }

    fn skip(&mut self, (place, file): Found, good_until: Moment, reason: &str) {
        self.problems.insert(format!("{} in {}: {reason}", file.name, self.search.places[place]));
        self.breaks.push(End { lineage: file.name.chain.lineage, moment: good_until });
    }

    /// Passes each change after `start`, up to the time `until_ms`, to `apply`. Returns the moment
    /// that it has reached.
    async fn follow(
        &mut self,
        start: End,
        until_ms: u64,
        header: &Header,
        root_key: &RootKey,
        mut apply: impl FnMut(RowChange),
    ) -> Moment {
        let (search, mut reached) = (self.search, start.moment);
        let mut logs = logs_of(&search.files, start.lineage);
        for &(found, _) in &logs {
            if let Content::Damaged(good_until) = found.1.content {
                self.skip(found, good_until, "it is damaged or cut off");
            }
        }
        loop {
            let route = route(&logs, reached.index);
            if route.is_empty() {
                return reached;
            }
            let read = |(found, last): (Found, u64)| async move {
                (found, last, search.places[found.0].read(&found.1).await)
            };
            let mut downloads = stream::iter(route).map(read).buffered(LOGS_AT_ONCE);
            while let Some((found, last, bytes)) = downloads.next().await {
                let after = found.1.name.start;
                let expected =
                    LogHeader { region: header.region.clone(), lineage: start.lineage, after };
                let mut records = Vec::new();
                let opened = bytes.map_err(|error| with_causes(&error)).and_then(|bytes| {
                    log::open(&bytes, &expected, root_key, self.wanted.recovery_keys, &mut records)
                        .map_err(|error| {
                            if error == LogError::OtherRecoveryKey {
                                self.locked.insert(found.1.name.chain);
                            }
                            error.to_string()
                        })
                });
                let good_until = records.last().map_or(after, |record| record.moment);
                match continuation(after, records, reached) {
                    Some(new) => {
                        for Record { moment, changes } in new {
                            if moment.at_ms > until_ms {
                                return reached;
                            }
                            changes.into_iter().for_each(&mut apply);
                            reached = moment;
                        }
                    }
                    None => self.skip(found, good_until, &LogError::Foreign.to_string()),
                }
                if let Err(reason) = opened
                    && !matches!(found.1.content, Content::Damaged(_))
                {
                    self.skip(found, good_until, &reason);
                }
                if reached.index < last {
                    logs.retain(|(other, _)| *other != found);
                    break;
                }
            }
        }
    }

    /// Collects everything after `end`, in its own Raft group and in the `later` ones. Also returns
    /// how far it has come in each group.
    async fn later_changes(
        &mut self,
        contents: &Contents,
        end: End,
        later: &[Lineage],
    ) -> Result<(Later, Vec<End>), ReplayError> {
        let (header, root_key) = (&contents.summary.header, &contents.root_key);
        let (mut collected, mut failure) = (Later::default(), None);
        let mut note =
            |change: RowChange| failure = failure.take().or(collected.note(&change).err());
        let mut ends = Vec::new();
        for &lineage in std::iter::once(&end.lineage).chain(later.iter().rev()) {
            let mut reached = None;
            if lineage == end.lineage {
                reached = Some(self.follow(end, u64::MAX, header, root_key, &mut note).await);
            }
            // A base bridges a gap in the logs.
            for base in self.search.bases(lineage) {
                let moment = base.1.name.start;
                if reached.is_some_and(|reached| reached.index >= moment.index) {
                    continue;
                }
                let rows = match self.open_base(base, Some(root_key)).await {
                    // An intruder may have replaced the recovery key.
                    Err(error) if self.wanted.allows_fewer_keys => {
                        self.skip(base, moment, &with_causes(&error));
                        None
                    }
                    rows => rows.map_err(ReplayError::LaterKeys)?,
                };
                let Some(Rows { base: EncodedContents { rows, .. }, .. }) = rows else { continue };
                for (key, value) in rows {
                    note(RowChange { key, value: Some(value) });
                }
                let start = End { lineage, moment };
                reached = Some(self.follow(start, u64::MAX, header, root_key, &mut note).await);
            }
            ends.extend(reached.map(|moment| End { lineage, moment }));
        }
        match failure {
            Some(error) => Err(ReadError::Rows(std::io::Error::other(error)).into()),
            None => Ok((collected, ends)),
        }
    }

    /// A log doesn't name its recovery key, but the base of its chain does.
    async fn require_all_recovery_keys(&mut self, root_key: &RootKey) -> Result<(), ReplayError> {
        for chain in std::mem::take(&mut self.locked) {
            let bases = self.search.bases(chain.lineage);
            for base in bases.into_iter().filter(|(_, file)| file.name.chain == chain) {
                self.open_base(base, Some(root_key)).await.map_err(ReplayError::LaterKeys)?;
            }
        }
        Ok(())
    }

    /// Returns whether the files show that the Region went on after the ends that were `reached`,
    /// which are in the order of their Raft groups. Notes how far.
    fn has_lost_changes_after(&mut self, reached: &[End]) -> bool {
        let mut is_cut_short = false;
        for end in reached {
            let is_lost = |other: &End| {
                if other.lineage == end.lineage {
                    return other.moment.index > end.moment.index;
                }
                let is_replayed = reached.iter().any(|known| known.lineage == other.lineage);
                other.lineage.rank > end.lineage.rank
                    && other.position() > end.position()
                    && !is_replayed
            };
            if let Some(furthest) = self.search.ends().filter(is_lost).max() {
                is_cut_short = true;
                self.problems.insert(format!(
                    "the backup goes on until {}, but what follows log entry {} is missing or \
                     unusable, and may include keys",
                    time(furthest.moment),
                    end.moment.index
                ));
            }
            is_cut_short |= self.breaks.contains(end);
        }
        is_cut_short
    }
}

fn open_base(
    bytes: &[u8],
    recovery_keys: &[RecoveryKey],
    root_key: Option<&RootKey>,
) -> Result<EncodedContents, ReadError> {
    let base = Backup::begin(bytes)?;
    let recovery_key = base.choose_key(recovery_keys)?;
    base.open_encoded(recovery_key, root_key)
}

fn is_authentic(bytes: &[u8], root_key: &RootKey) -> bool {
    Backup::begin(bytes).and_then(|backup| backup.authenticate(root_key)).is_ok()
}

fn time(moment: Moment) -> String {
    iso_millis(Timestamp::from_millis(moment.at_ms), "Z")
}

impl Rows {
    fn into_contents(self) -> Result<Contents, ReadError> {
        let Self { base: EncodedContents { summary, root_key, rows }, lineage, moment } = self;
        let header = summary.header;
        let state = RegionState::from_rows(header.region.clone(), header.partition, rows)
            .map_err(|error| ReadError::Rows(std::io::Error::other(error)))?;
        // Operators approve a restore by this checksum, so it is the same for every place.
        let named =
            format!("{} {} {} {}", lineage.rank, lineage.history, moment.index, moment.at_ms);
        let checksum = hex::encode(Sha256::digest(named));
        let (at_ms, log_index, keys) = (moment.at_ms, moment.index, state.total_keys());
        let header = Header { at_ms, log_index, keys, row_format: state.format(), ..header };
        Contents::new(Summary { header, checksum }, state, root_key)
    }
}

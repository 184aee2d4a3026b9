//! All streams of a node, and the changes that wait for one of them.
//!
//! Every stream sends its changes a few times a second. A waiting change urges only the quickest
//! destination, so the cost of a change doesn't grow with the number of places.
//!
//! Always true: a change stops waiting only if a place that counts has it on disk, or if no such
//! place is prompt, which [`Streams::report`] then shows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use meridian_model::Region;
use meridian_state::records::recovery::BackupPosition;
use meridian_storage::Mark;
use meridian_system::error_text::with_causes;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::origin::Origin;
use super::place::{Place, PlaceError};
use super::stream::Stream;

/// A change waits for at most this time, and a place that takes longer isn't waited for.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A stream that is no longer needed has this time for its last changes.
const RETIREMENT_TIME: Duration = Duration::from_secs(2);

/// How well a place protects a Region, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shelter {
    /// Another Region, or a bucket.
    Elsewhere,
    /// A directory on another disk, which may still be lost together with the machine.
    OtherDisk,
    /// The Region's own disks. Nothing waits for such a place, and it doesn't count.
    None,
}

/// A place to which a node writes.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// The place.
    pub place: Place,
    /// How well it protects the Region.
    pub shelter: Shelter,
    /// True if its bases include the root key.
    pub with_root_key: bool,
    /// The leader, if this node only writes where the leader doesn't.
    pub yields_to: Option<u64>,
}

/// The state of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It keeps up with the changes.
    Current,
    /// It keeps up, but can't write a new base or remove old files.
    Cluttered(String),
    /// It is slow, is still getting its first base, or has lost its connection.
    Behind(String),
    /// The place refuses files.
    Refusing(String),
}

/// What the status shows about one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The description of the place.
    pub place: String,
    /// How well it protects the Region.
    pub shelter: Shelter,
    /// The state of the stream.
    pub health: Health,
    /// The last moment that a restore from the place is known to reach.
    pub stored: Option<Mark>,
    /// True if the place is a node of another Region.
    pub is_other_region: bool,
    /// How far the place has the backups of this Region's other Raft groups.
    pub end_of_others: Option<BackupPosition>,
}

#[derive(Debug)]
struct Progress {
    place: String,
    /// `None` for a directory or bucket.
    region: Option<Region>,
    shelter: Shelter,
    stored: Option<Mark>,
    /// The time that the last segment took.
    latency: Duration,
    /// Since when the stream has been waiting for the place, or failing.
    busy_since: Option<Instant>,
    worked_at: Option<Instant>,
    failure: Option<Health>,
    /// When the last attempt began, if it has failed so quickly that a change can afford another.
    failed_quickly_at: Option<Instant>,
    chore_failure: Option<String>,
    end_of_others: Option<BackupPosition>,
    signals: Arc<Signals>,
}

#[derive(Debug, Default)]
struct Signals {
    urged: Notify,
    retry: Notify,
    is_retired: AtomicBool,
    retired: Notify,
}

type Board = BTreeMap<u64, Progress>;

impl Progress {
    fn delay(&self) -> Duration {
        self.busy_since.map_or(self.latency, |since| since.elapsed().max(self.latency))
    }

    fn is_prompt(&self) -> bool {
        self.shelter != Shelter::None && self.delay() < WAIT_MAX
    }

    fn is_retired(&self) -> bool {
        self.signals.is_retired.load(Ordering::Acquire)
    }

    fn works(&self) -> bool {
        self.failure.is_none() && self.stored.is_some()
    }

    fn health(&self) -> Health {
        let behind = |text: &str| Health::Behind(text.to_owned());
        match (&self.failure, self.stored, &self.chore_failure) {
            (Some(failure), ..) => failure.clone(),
            (None, None, _) => behind("it has no complete backup yet"),
            _ if self.delay() >= WAIT_MAX => behind("it takes more than a second to respond"),
            (None, Some(_), Some(failure)) => Health::Cluttered(failure.clone()),
            (None, Some(_), None) => Health::Current,
        }
    }
}

/// What a waiting change does next.
enum Step<'a> {
    Done,
    GiveUp,
    /// No place is prompt, but these may have come back since they were last asked.
    Retry(Vec<&'a Progress>),
    /// Not empty, the slowest last.
    Urge(Vec<&'a Progress>),
}

/// The streams to the nodes of one Region, or the single stream to a directory or bucket.
struct Destination<'a> {
    /// The quickest first.
    streams: Vec<&'a Progress>,
    /// The number of streams that must have a change.
    needed: usize,
}

impl<'a> Destination<'a> {
    /// A majority of a Region's nodes must have a change, or the restore would miss it whenever the
    /// one node that has it is down. Nodes that don't work aren't waited for.
    fn of(mut streams: Vec<&'a Progress>) -> Self {
        streams.sort_by_cached_key(|stream| (!stream.is_prompt(), !stream.works(), stream.delay()));
        let working = streams.iter().filter(|stream| stream.is_prompt() && stream.works()).count();
        Self { needed: working.clamp(1, streams.len() / 2 + 1), streams }
    }

    /// Returns the stream that decides how long a change waits.
    fn slowest_needed(&self) -> &'a Progress {
        self.streams[self.needed - 1]
    }
}

/// Decides for a change that has been waiting since `began`.
fn next_step<'a>(board: &'a Board, has_it: &impl Fn(Mark) -> bool, began: Instant) -> Step<'a> {
    // A directory counts only while no better place is prompt, or it would always win the race.
    let prompt = board.values().filter(|stream| stream.is_prompt());
    let best = prompt.map(|stream| stream.shelter).min().unwrap_or(Shelter::OtherDisk);
    let mut by_region: BTreeMap<_, Vec<&Progress>> = BTreeMap::new();
    for stream in board.values().filter(|stream| stream.shelter <= best) {
        by_region.entry(&stream.region).or_default().push(stream);
    }
    let destinations: Vec<Destination<'_>> = by_region.into_values().map(Destination::of).collect();
    let is_stored = |stream: &&Progress| stream.stored.is_some_and(has_it);
    let copies = |destination: &Destination<'_>| {
        destination.streams.iter().filter(|stream| is_stored(stream)).count()
    };
    if destinations.iter().any(|destination| copies(destination) >= destination.needed) {
        return Step::Done;
    }
    let prompt = destinations.iter().filter(|destination| destination.slowest_needed().is_prompt());
    let quickest = prompt.min_by_key(|destination| {
        let slowest = destination.slowest_needed();
        (!slowest.works(), slowest.delay())
    });
    if let Some(Destination { streams, needed }) = quickest {
        let lacking = streams[..*needed].iter().copied().filter(|stream| !is_stored(stream));
        return Step::Urge(lacking.collect());
    }
    let may_be_back = |stream: &&Progress| {
        stream.shelter != Shelter::None && stream.failed_quickly_at.is_some_and(|at| at < began)
    };
    let untried: Vec<&Progress> = board.values().filter(may_be_back).collect();
    if untried.is_empty() { Step::GiveUp } else { Step::Retry(untried) }
}

/// The streams of one node.
#[derive(Debug)]
pub struct Streams {
    board: watch::Sender<Board>,
    /// The number of each running stream, by the text that describes its work.
    running: parking_lot::Mutex<BTreeMap<String, u64>>,
    next_number: AtomicU64,
    runtime: Handle,
}

impl Streams {
    /// Returns no streams yet. They will run on `runtime`.
    #[must_use]
    pub fn new(runtime: Handle) -> Self {
        let board = watch::Sender::default();
        Self { board, running: parking_lot::Mutex::default(), next_number: 0.into(), runtime }
    }

    /// Makes `wanted` the running streams. One whose text is unchanged continues, and the others
    /// are retired.
    pub fn assign(&self, wanted: BTreeMap<String, (Origin, Assignment)>) {
        let mut running = self.running.lock();
        for (_, number) in running.extract_if(.., |text, _| !wanted.contains_key(text)) {
            if let Some(Progress { signals, .. }) = self.board.borrow().get(&number) {
                signals.is_retired.store(true, Ordering::Release);
                signals.urged.notify_one();
                signals.retired.notify_one();
            }
        }
        for (text, (origin, assignment)) in wanted {
            running.entry(text).or_insert_with(|| self.start(origin, assignment));
        }
    }

    fn start(&self, origin: Origin, assignment: Assignment) -> u64 {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let signals = Arc::new(Signals::default());
        let progress = Progress {
            place: assignment.place.to_string(),
            region: assignment.place.region_of_node().cloned(),
            shelter: assignment.shelter,
            stored: None,
            latency: Duration::ZERO,
            busy_since: Some(Instant::now()),
            worked_at: None,
            failure: None,
            failed_quickly_at: None,
            chore_failure: None,
            end_of_others: None,
            signals: Arc::clone(&signals),
        };
        self.board.send_modify(|board| drop(board.insert(number, progress)));
        let slot = Slot { board: self.board.clone(), number, signals: Arc::clone(&signals) };
        self.runtime.spawn(async move {
            let overdue = async {
                signals.retired.notified().await;
                tokio::time::sleep(RETIREMENT_TIME).await;
            };
            tokio::select! {
                () = Box::pin(Stream { origin, assignment, slot }.run()) => {}
                () = overdue => {}
            }
        });
        number
    }

    /// Retires all streams, and waits briefly for those that work to send their last changes.
    pub async fn finish(&self) {
        self.assign(BTreeMap::new());
        let is_done = |board: &Board| {
            board.values().all(|stream| stream.stored.is_none() || stream.failure.is_some())
        };
        let _ = timeout(WAIT_MAX, self.board.subscribe().wait_for(is_done)).await;
    }

    /// Waits until a place has a mark that `has_it` accepts. Returns false if none does in time.
    pub async fn await_stored(&self, has_it: impl Fn(Mark) -> bool) -> bool {
        let began = Instant::now();
        let deadline = began + WAIT_MAX;
        let mut board = self.board.subscribe();
        loop {
            let turns_slow_in = match next_step(&board.borrow_and_update(), &has_it, began) {
                Step::Done => return true,
                Step::GiveUp => return false,
                Step::Retry(streams) => {
                    for stream in &streams {
                        stream.signals.retry.notify_one();
                    }
                    WAIT_MAX
                }
                Step::Urge(streams) => {
                    for stream in &streams {
                        stream.signals.urged.notify_one();
                    }
                    WAIT_MAX.saturating_sub(streams[streams.len() - 1].delay())
                }
            };
            if Instant::now() >= deadline {
                self.give_up(&has_it);
                return matches!(next_step(&self.board.borrow(), &has_it, began), Step::Done);
            }
            let _ = timeout_at(deadline.min(Instant::now() + turns_slow_in), board.changed()).await;
        }
    }

    /// Nothing waits again for the places that were too slow, until one of them is quicker.
    fn give_up(&self, has_it: &impl Fn(Mark) -> bool) {
        self.board.send_modify(|board| {
            for stream in board.values_mut().filter(|stream| !stream.stored.is_some_and(has_it)) {
                stream.latency = stream.latency.max(WAIT_MAX);
                stream.failed_quickly_at = None;
            }
        });
    }

    /// Returns the state of each running stream.
    #[must_use]
    pub fn report(&self) -> Vec<Report> {
        let report = |stream: &Progress| Report {
            place: stream.place.clone(),
            shelter: stream.shelter,
            health: stream.health(),
            stored: stream.stored,
            is_other_region: stream.region.is_some(),
            end_of_others: stream.end_of_others,
        };
        self.board.borrow().values().filter(|stream| !stream.is_retired()).map(report).collect()
    }
}

/// The entry of one stream on the board. Dropping it removes the entry.
pub(super) struct Slot {
    board: watch::Sender<Board>,
    number: u64,
    signals: Arc<Signals>,
}

impl Slot {
    /// Changes the entry. Waiting changes look at the board again only if `is_news`.
    fn change<T>(&self, is_news: bool, change: impl FnOnce(&mut Progress) -> T) -> T {
        let mut result = None;
        self.board.send_if_modified(|board| {
            result = board.get_mut(&self.number).map(change);
            is_news
        });
        result.expect("the entry exists as long as its slot")
    }

    /// Returns true as soon as a change waits for this stream, and false at `deadline`.
    pub(super) async fn urged_before(&self, deadline: Instant) -> bool {
        timeout_at(deadline, self.signals.urged.notified()).await.is_ok()
    }

    /// Waits before the next attempt, unless a change wants it sooner.
    pub(super) async fn pause(&self, pause: Duration) {
        let _ = timeout(pause, self.signals.retry.notified()).await;
    }

    pub(super) fn is_retired(&self) -> bool {
        self.signals.is_retired.load(Ordering::Acquire)
    }

    pub(super) fn is_slow(&self) -> bool {
        self.change(false, |progress| progress.latency >= WAIT_MAX)
    }

    pub(super) fn has_worked_since(&self, time: Instant) -> bool {
        self.change(false, |progress| progress.worked_at >= Some(time))
    }

    /// Notes that a segment is on its way, and returns the time.
    pub(super) fn begin_request(&self) -> Instant {
        let now = Instant::now();
        self.change(false, |progress| *progress.busy_since.get_or_insert(now));
        now
    }

    pub(super) fn set_latency(&self, latency: Duration) {
        self.change(false, |progress| progress.latency = latency);
    }

    pub(super) fn set_stored(&self, mark: Mark) {
        self.change(true, |progress| {
            // How slow it was before it worked again says nothing about the place now.
            if progress.failure.take().is_some() || progress.stored.is_none() {
                progress.latency = Duration::ZERO;
            }
            progress.stored = Some(mark);
            progress.busy_since = None;
            progress.failed_quickly_at = None;
            progress.worked_at = Some(Instant::now());
        });
    }

    /// Notes that the place has no chain that this node can continue.
    pub(super) fn forget_stored(&self) {
        self.change(true, |progress| progress.stored = None);
    }

    pub(super) fn set_chore_failure(&self, failure: Option<String>) {
        self.change(false, |progress| progress.chore_failure = failure);
    }

    pub(super) fn set_end_of_others(&self, end: Option<BackupPosition>) {
        self.change(false, |progress| progress.end_of_others = end);
    }

    /// Returns whether the stream has worked until now.
    pub(super) fn fail(&self, error: &PlaceError, failed_quickly_at: Option<Instant>) -> bool {
        let text = with_causes(error);
        let failure = match error {
            PlaceError::NoAnswer(_)
            | PlaceError::Silent
            | PlaceError::LostFiles
            | PlaceError::FellBehind => Health::Behind(text),
            PlaceError::Refused(_) | PlaceError::Store(_) | PlaceError::Write(_) => {
                Health::Refusing(text)
            }
        };
        self.change(true, |progress| {
            if matches!(error, PlaceError::LostFiles) {
                progress.stored = None;
            }
            progress.busy_since.get_or_insert_with(Instant::now);
            progress.failed_quickly_at = failed_quickly_at;
            progress.failure.replace(failure).is_none()
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.board.send_modify(|board| drop(board.remove(&self.number)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EU: Option<&str> = Some("eu-west-1");
    const WEST: Option<&str> = Some("us-west-2");

    /// Each stream has a Region, a latency in milliseconds, and whether it has the change.
    fn step(streams: &[(Option<&str>, u64, bool)]) -> String {
        let progress = |(number, &(region, millis, has_it)): (u64, &(Option<&str>, u64, bool))| {
            let progress = Progress {
                place: number.to_string(),
                region: region.map(|name| name.parse().unwrap()),
                shelter: region.map_or(Shelter::OtherDisk, |_| Shelter::Elsewhere),
                stored: Some(Mark { changes: has_it.into(), ..Mark::default() }),
                latency: Duration::from_millis(millis),
                busy_since: None,
                worked_at: None,
                failure: None,
                failed_quickly_at: None,
                chore_failure: None,
                end_of_others: None,
                signals: Arc::default(),
            };
            (number, progress)
        };
        let board = (0..).zip(streams).map(progress).collect();
        match next_step(&board, &|mark| mark.changes > 0, Instant::now()) {
            Step::Done => "done".to_owned(),
            Step::Retry(_) => "retry".to_owned(),
            Step::GiveUp => "give up".to_owned(),
            Step::Urge(streams) => streams.iter().map(|stream| stream.place.as_str()).collect(),
        }
    }

    #[test]
    fn a_change_waits_for_a_majority_of_the_quickest_region() {
        assert_eq!(step(&[(EU, 9, false), (EU, 5, false), (EU, 7, false)]), "12");
        assert_eq!(step(&[(EU, 9, false), (EU, 5, true), (EU, 7, false)]), "2");
        assert_eq!(step(&[(EU, 9, true), (EU, 5, true), (EU, 7, false)]), "done");
        assert_eq!(step(&[(EU, 1, false), (EU, 900, false), (WEST, 50, false)]), "2");
    }

    #[test]
    fn slow_places_are_not_waited_for() {
        assert_eq!(step(&[(EU, 5, true), (EU, 1_000, false), (EU, 1_000, false)]), "done");
        assert_eq!(step(&[(EU, 1_000, false), (WEST, 2_000, false)]), "give up");
    }

    #[test]
    fn a_directory_counts_only_without_a_prompt_region() {
        assert_eq!(step(&[(None, 1, true), (EU, 80, false)]), "1");
        assert_eq!(step(&[(None, 1, true), (EU, 1_000, false)]), "done");
    }
}

//! The stream from a node to one place. It continues the place's chain if the node still has the
//! changes since its end, and otherwise begins a new one.
//!
//! Three things then go on side by side, so that none delays another: changes are appended, bases
//! are written, and the place is asked whether it still has everything. Any error starts over.

use std::convert::Infallible;
use std::time::Duration;

use meridian_storage::{Head, Mark};
use meridian_system::error_text::with_causes;
use meridian_system::pace::paced;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::appender::Appender;
use super::catalog::{Chain, End, Extent, ends};
use super::names::{ChainId, Kind, Name};
use super::origin::Origin;
use super::place::PlaceError;
use super::streams::{Assignment, Slot};

/// Changes for which nobody waits are sent this often. A request to a bucket costs money.
const SHELF_INTERVAL: Duration = Duration::from_millis(250);
const BUCKET_INTERVAL: Duration = Duration::from_millis(500);
/// Entries that only note the time or a key's use can wait much longer.
const MINOR_INTERVAL: Duration = Duration::from_mins(1);
const SHELF_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const BUCKET_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Listing a large bucket takes many requests, so the next check waits this many times as long.
const CHECK_PAUSE_FACTOR: u32 = 20;
const BUCKET_EXPIRY_INTERVAL: Duration = Duration::from_hours(1);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A place that fails within this time is cheap to ask again: it takes about one round trip.
const QUICK_FAILURE_MAX: Duration = Duration::from_millis(300);
const REFUSED_PAUSE_MAX: Duration = Duration::from_mins(1);
/// A refused base is not sent again for this time, while the chain continues without it.
const BASE_RETRY_PAUSE: Duration = Duration::from_mins(10);
/// A new leader applies its predecessor's entries within this time.
const CATCH_UP_TIME: Duration = Duration::from_millis(500);
const SEGMENT_BYTES: usize = 1 << 20;
/// Logs of this size are replayed in a fraction of a second, however small their base is.
const LOG_BYTES_FREE: u64 = 32 << 20;
/// Files can expire only once there is a later base.
const BASE_AGE_MAX_MS: u64 = 7 * 86_400_000;

pub(super) struct Stream {
    pub(super) origin: Origin,
    pub(super) assignment: Assignment,
    pub(super) slot: Slot,
}

/// What the parts of one attempt share.
struct Attempt {
    chain: ChainId,
    /// The newest base, with its size; `None` until the first is complete.
    base: Option<(Name, u64)>,
    /// The size of the logs since the newest base was begun.
    log_bytes: u64,
    /// The end of the logs.
    sent: Mark,
    next_base: NextBase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum NextBase {
    WhenNeeded,
    BeingWritten,
    /// The last one has failed.
    Overdue,
}

/// Work that must not delay the next segment.
enum Chore {
    Base(Head),
    Remove(Vec<Name>),
}

impl Stream {
    /// Runs until the slot is retired and the place has everything.
    pub(super) async fn run(self) {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let began = Instant::now();
            let (result, is_listed) = match self.await_turn().await {
                Ok(Some(chains)) => (self.attempt(&chains).await, true),
                Ok(None) => return,
                Err(error) => (Err(error), false),
            };
            let Err(error) = result else { return };
            let is_quick = !is_listed && began.elapsed() < QUICK_FAILURE_MAX;
            if self.slot.fail(&error, is_quick.then_some(began)) {
                let place = &self.assignment.place;
                tracing::warn!(%place, error = with_causes(&error), "the continuous backup stalls");
            }
            if self.slot.is_retired() {
                return;
            }
            let doubled = (pause * 2).min(RETRY_PAUSE_MAX);
            pause = if self.slot.has_worked_since(began) {
                RETRY_PAUSE_MIN
            } else if is_listed && matches!(error, PlaceError::Refused(_) | PlaceError::Store(_)) {
                // A place that keeps refusing a large base must not keep this node busy.
                doubled.max((began.elapsed() * 4).min(REFUSED_PAUSE_MAX))
            } else {
                doubled
            };
            self.slot.pause(pause).await;
        }
    }

    async fn attempt(&self, chains: &[Chain]) -> Result<(), PlaceError> {
        let (chores, waiting_chores) = mpsc::unbounded_channel();
        let attempt = if let Some((extent, sent)) = self.continuable(chains).await {
            let Extent { base, base_bytes, log_bytes, .. } = extent;
            let base = Some((base, base_bytes));
            Attempt {
                chain: extent.base.chain,
                base,
                log_bytes,
                sent,
                next_base: NextBase::WhenNeeded,
            }
        } else {
            self.slot.forget_stored();
            let (chain, head) =
                (self.origin.new_chain(self.assignment.with_root_key)?, self.origin.feed.head());
            let sent = head.mark;
            let _ = chores.send(Chore::Base(head));
            Attempt { chain, base: None, log_bytes: 0, sent, next_base: NextBase::BeingWritten }
        };
        let (chain, end) = (attempt.chain, attempt.sent.moment);
        let appender = Appender::begin(&self.origin, &self.assignment.place, chain, end).await?;
        self.publish(&attempt);
        let attempt = Mutex::new(attempt);
        tokio::select! {
            ended = self.append_changes(&attempt, appender, chores) => ended,
            Err(error) = self.do_chores(&attempt, waiting_chores) => Err(error),
            Err(error) = self.check_place(&attempt) => Err(error),
        }
    }

    fn is_ours(&self, chain: &Chain) -> bool {
        chain.id.lineage == self.origin.lineage && chain.extent.is_some()
    }

    /// Returns the chains in the place, once it is this node's turn to write there. `None` if the
    /// slot is retired before that.
    async fn await_turn(&self) -> Result<Option<Vec<Chain>>, PlaceError> {
        let Some(leader) = self.assignment.yields_to else { return self.chains().await.map(Some) };
        // The nodes may share the directory. If so, the leader's files appear in it.
        let is_shared = |chain: &Chain| {
            chain.id.lineage == self.origin.lineage && chain.writers.contains(&leader)
        };
        loop {
            sleep(SHELF_CHECK_INTERVAL).await;
            if self.slot.is_retired() {
                return Ok(None);
            }
            let chains = self.chains().await?;
            if !chains.iter().any(is_shared) {
                return Ok(Some(chains));
            }
            sleep(SHELF_CHECK_INTERVAL * 10).await;
        }
    }

    /// Lists the place, and notes how far it has the history of other Raft groups.
    async fn chains(&self) -> Result<Vec<Chain>, PlaceError> {
        let chains = self.assignment.place.chains().await?;
        let others = ends(&chains).into_iter().filter(|end| end.lineage != self.origin.lineage);
        self.slot.set_end_of_others(others.map(End::position).max());
        Ok(chains)
    }

    /// Returns the chain that reaches furthest among those whose end is in the feed.
    async fn continuable(&self, chains: &[Chain]) -> Option<(Extent, Mark)> {
        let keys = self.origin.keys(self.assignment.with_root_key);
        let own = chains.iter().filter(|chain| self.is_ours(chain) && chain.id.keys == keys);
        let extents: Vec<Extent> = own.filter_map(|chain| chain.extent).collect();
        let furthest = extents.iter().map(|extent| extent.end.index).max()?;
        let mut applied = self.origin.applied.clone();
        let _ = timeout(CATCH_UP_TIME, applied.wait_for(|applied| *applied >= furthest)).await;
        let located = extents.into_iter().filter_map(|extent| {
            let mark = self.origin.feed.mark(extent.end.index)?;
            // After a rollback of all disks, another entry can have the same index.
            (mark.moment == extent.end).then_some((extent, mark))
        });
        located.max_by_key(|(_, mark)| *mark)
    }

    /// Logs protect nothing until their chain has a base.
    fn publish(&self, attempt: &Attempt) {
        if attempt.base.is_some() {
            self.slot.set_stored(attempt.sent);
        }
    }

    async fn append_changes<'a>(
        &'a self,
        attempt: &Mutex<Attempt>,
        mut appender: Appender<'a>,
        chores: mpsc::UnboundedSender<Chore>,
    ) -> Result<(), PlaceError> {
        let place = &self.assignment.place;
        let interval = if place.is_bucket() { BUCKET_INTERVAL } else { SHELF_INTERVAL };
        let (mut looked_at, mut sent_at) = (Instant::now(), Instant::now());
        loop {
            let is_urgent = self.slot.urged_before(looked_at + interval).await;
            looked_at = Instant::now();
            let is_last = self.slot.is_retired();
            let (head, sent) = (self.origin.feed.head(), attempt.lock().sent);
            let is_due = is_urgent
                || is_last
                || head.mark.changes > sent.changes
                || sent_at.elapsed() >= MINOR_INTERVAL;
            // Only another request can show that a slow place is quick again.
            if (is_due && head.mark > sent) || self.slot.is_slow() {
                self.append_through(head.mark, attempt, &mut appender, &chores).await?;
                sent_at = Instant::now();
            }
            if is_last {
                return Ok(());
            }
            let needs_base = attempt.lock().take_need_for_base(&head);
            if needs_base || appender.is_full() {
                // The next log begins exactly at the base, so that the older ones can expire.
                let (chain, end) = attempt.lock().end();
                appender = Appender::begin(&self.origin, place, chain, end.moment).await?;
            }
            if needs_base {
                let _ = chores.send(Chore::Base(head));
            }
        }
    }

    async fn append_through(
        &self,
        last: Mark,
        attempt: &Mutex<Attempt>,
        appender: &mut Appender<'_>,
        chores: &mpsc::UnboundedSender<Chore>,
    ) -> Result<(), PlaceError> {
        loop {
            let after = attempt.lock().sent.moment.index;
            let read = self.origin.feed.read(after, last.moment.index, SEGMENT_BYTES);
            let (records, end) = read.ok_or(PlaceError::FellBehind)?;
            let began = self.slot.begin_request();
            let (gained, replaced) = appender.append(&records, end.moment).await?;
            self.slot.set_latency(began.elapsed());
            if !replaced.is_empty() {
                let _ = chores.send(Chore::Remove(replaced));
            }
            let mut attempt = attempt.lock();
            attempt.sent = end;
            attempt.log_bytes += gained;
            self.publish(&attempt);
            if end.moment.index >= last.moment.index {
                return Ok(());
            }
        }
    }

    async fn do_chores(
        &self,
        attempt: &Mutex<Attempt>,
        mut chores: mpsc::UnboundedReceiver<Chore>,
    ) -> Result<Infallible, PlaceError> {
        let place = &self.assignment.place;
        let mut expiry = tokio::time::interval(BUCKET_EXPIRY_INTERVAL);
        loop {
            let result = tokio::select! {
                biased;
                Some(chore) = chores.recv() => match chore {
                    Chore::Base(head) => self.write_base(attempt, head).await,
                    Chore::Remove(pieces) => place.remove(&pieces).await,
                },
                _ = expiry.tick() => place.expire().await,
            };
            // A complete chain goes on without its chores.
            match result {
                Ok(()) => self.slot.set_chore_failure(None),
                Err(error) if attempt.lock().base.is_none() => return Err(error),
                Err(error) => {
                    self.slot.set_chore_failure(Some(with_causes(&error)));
                    if attempt.lock().next_base == NextBase::BeingWritten {
                        sleep(BASE_RETRY_PAUSE).await;
                        attempt.lock().next_base = NextBase::Overdue;
                    }
                }
            }
        }
    }

    async fn write_base(&self, attempt: &Mutex<Attempt>, head: Head) -> Result<(), PlaceError> {
        let Assignment { place, with_root_key, .. } = &self.assignment;
        let name = self.origin.name(attempt.lock().chain, head.mark.moment, Kind::Base)?;
        let bytes = place.put_base(name, self.origin.begin_base(head, *with_root_key)?).await?;
        tracing::info!(%place, %name, "the continuous backup has a new base");
        let mut attempt = attempt.lock();
        let is_first = attempt.base.replace((name, bytes)).is_none();
        attempt.next_base = NextBase::WhenNeeded;
        if is_first {
            self.publish(&attempt);
        }
        Ok(())
    }

    /// An idle Region would otherwise not notice that a place is down or has lost its disk.
    async fn check_place(&self, attempt: &Mutex<Attempt>) -> Result<Infallible, PlaceError> {
        let place = &self.assignment.place;
        let mut last_check = Duration::ZERO;
        loop {
            sleep(if place.is_bucket() {
                paced(BUCKET_CHECK_INTERVAL).max(last_check * CHECK_PAUSE_FACTOR)
            } else {
                SHELF_CHECK_INTERVAL
            })
            .await;
            let began = Instant::now();
            let (base, (_, sent)) = {
                let attempt = attempt.lock();
                (attempt.base, attempt.end())
            };
            // A listing has several pages, and can miss pieces that are combined in between.
            if let Some((base, _)) = base
                && !place.still_has(base, sent.moment.index).await?
                && !place.still_has(base, sent.moment.index).await?
            {
                return Err(PlaceError::LostFiles);
            }
            last_check = began.elapsed();
        }
    }
}

impl Attempt {
    const fn end(&self) -> (ChainId, Mark) {
        (self.chain, self.sent)
    }

    /// Returns whether `head` should become a base, and if so, notes that it does.
    fn take_need_for_base(&mut self, head: &Head) -> bool {
        let Some((base, base_bytes)) = self.base else { return false };
        let is_outweighed = self.log_bytes > base_bytes.max(LOG_BYTES_FREE);
        let is_old = head.mark.moment.at_ms.saturating_sub(base.start.at_ms) >= BASE_AGE_MAX_MS;
        let is_due = match self.next_base {
            NextBase::WhenNeeded => is_outweighed || is_old,
            NextBase::BeingWritten => false,
            NextBase::Overdue => true,
        };
        let is_needed = is_due && self.sent == head.mark;
        if is_needed {
            (self.next_base, self.log_bytes) = (NextBase::BeingWritten, 0);
        }
        is_needed
    }
}

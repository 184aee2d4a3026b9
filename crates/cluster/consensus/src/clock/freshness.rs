//! The maximum age of a node's applied state, known without a request to another node.
//!
//! Every response to the leader contains a reading of this node's clock. The leader returns the
//! newest reading in its next message, together with its applied index and the time from its last
//! confirmation by a quorum to the arrival of the reading. Subtracting this time from the reading
//! gives a moment T: all writes that were acknowledged before T are at or below that index. Once
//! this node has applied the index, its state is at least as new as T. This never compares the
//! clocks of two nodes. A delayed message makes the state look older, never newer. Messages of a
//! leader without a quorum do not make the state look newer.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::proto::{Echo, Standing};

/// Maximum number of moments whose index is not applied yet. Beyond it, the oldest is removed.
const WAITING_MAX: usize = 64;

/// The known age of this node's state.
#[derive(Debug)]
pub(crate) struct Freshness {
    run: u64,
    started: Instant,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    fresh_as_of: Option<Instant>,
    waiting: VecDeque<(Instant, u64)>,
}

impl Freshness {
    /// Creates the state for the process run with the id `run`. Readings of an earlier run are
    /// ignored.
    pub(crate) fn new(run: u64) -> Self {
        Self { run, started: Instant::now(), known: Mutex::default() }
    }

    /// Returns a reading of this node's clocks, which the leader sends back.
    pub(crate) fn reading(&self, uptime: Duration) -> Echo {
        let micros = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let uptime_ms = u64::try_from(uptime.as_millis()).ok();
        Echo { run: self.run, micros, uptime_ms }
    }

    /// Returns an uptime of this machine after which the leader wrote the message with `echo`.
    pub(crate) fn written_after(&self, echo: Option<Echo>) -> Option<Duration> {
        let echo = echo.filter(|echo| echo.run == self.run)?;
        echo.uptime_ms.map(Duration::from_millis)
    }

    /// Processes an accepted message of the leader. `echo` is a reading of this node's clock, and
    /// `standing` the state of the leader after it received this reading.
    pub(crate) fn on_leader_message(&self, echo: Option<Echo>, standing: Option<Standing>) {
        let (Some(echo), Some(standing)) = (echo, standing) else { return };
        if echo.run != self.run {
            return;
        }
        let unconfirmed = standing.quorum_age_micros.saturating_sub(standing.echo_age_micros);
        let since_start = echo.micros.checked_sub(unconfirmed).map(Duration::from_micros);
        if let Some(as_of) = since_start.and_then(|since| self.started.checked_add(since)) {
            self.add_confirmation(as_of, standing.applied);
        }
    }

    /// Records that the state is at least as new as `as_of` once `index` is applied.
    pub(crate) fn add_confirmation(&self, as_of: Instant, index: u64) {
        let mut known = self.lock();
        if known.waiting.len() == WAITING_MAX {
            known.waiting.pop_front();
        }
        known.waiting.push_back((as_of, index));
    }

    /// Returns the last moment at which the state at index `applied` is known to have been current.
    pub(crate) fn as_of(&self, applied: u64) -> Option<Instant> {
        let mut known = self.lock();
        let mut newest = known.fresh_as_of;
        known.waiting.retain(|(as_of, index)| {
            let reached = *index <= applied;
            if reached {
                newest = newest.max(Some(*as_of));
            }
            !reached
        });
        known.fresh_as_of = newest;
        newest
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }
}

/// Returns a random number that identifies this run of the process.
pub(crate) fn new_run() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::time::SystemTime::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    const UPTIME: Duration = Duration::from_hours(1);

    impl Freshness {
        fn age(&self, applied: u64) -> Option<Duration> {
            self.as_of(applied).map(|as_of| as_of.elapsed())
        }
    }

    fn standing(age: Duration, applied: u64) -> Standing {
        let quorum_age_micros = u64::try_from(age.as_micros()).unwrap();
        Standing { quorum_age_micros, applied, ..Standing::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_the_next_heartbeat_counts_once() {
        for (quorum_age_ms, age_ms) in [(0, 100), (100, 100), (103, 103), (700, 700)] {
            let freshness = Freshness::new(1);
            tokio::time::advance(Duration::from_secs(10)).await;
            let echo = freshness.reading(UPTIME);
            tokio::time::advance(Duration::from_millis(100)).await;
            let standing = standing(Duration::from_millis(quorum_age_ms), 1);
            let standing = Standing { echo_age_micros: 100_000, ..standing };
            freshness.on_leader_message(Some(echo), Some(standing));
            assert_eq!(freshness.age(1), Some(Duration::from_millis(age_ms)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_is_as_fresh_as_what_it_has_applied() {
        let freshness = Freshness::new(1);
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(freshness.age(5), None);
        freshness.on_leader_message(
            Some(freshness.reading(UPTIME)),
            Some(standing(Duration::from_millis(30), 6)),
        );
        assert_eq!(freshness.age(5), None, "entry 6 is not applied yet");
        tokio::time::advance(Duration::from_millis(70)).await;
        assert_eq!(freshness.age(6), Some(Duration::from_millis(100)));
        freshness
            .on_leader_message(Some(freshness.reading(UPTIME)), Some(standing(Duration::ZERO, 9)));
        assert_eq!(
            freshness.age(6),
            Some(Duration::from_millis(100)),
            "entry 9 is not applied yet"
        );
        assert_eq!(freshness.age(9), Some(Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_without_quorum_does_not_refresh_followers() {
        let freshness = Freshness::new(1);
        tokio::time::advance(Duration::from_secs(10)).await;
        freshness.on_leader_message(Some(freshness.reading(UPTIME)), None);
        assert_eq!(freshness.age(u64::MAX), None);
        freshness.on_leader_message(
            Some(freshness.reading(UPTIME)),
            Some(standing(Duration::from_secs(5), 1)),
        );
        assert_eq!(freshness.age(1), Some(Duration::from_secs(5)));
    }

    #[tokio::test(start_paused = true)]
    async fn readings_of_an_earlier_run_are_worthless() {
        let freshness = Freshness::new(2);
        tokio::time::advance(Duration::from_secs(10)).await;
        freshness.on_leader_message(
            Some(Echo { run: 1, micros: 9_000_000, uptime_ms: None }),
            Some(standing(Duration::ZERO, 1)),
        );
        freshness.on_leader_message(
            Some(Echo { run: 2, micros: 1_000, uptime_ms: None }),
            Some(standing(Duration::from_secs(1), 1)),
        );
        assert_eq!(freshness.age(1), None);
    }

    #[test]
    fn only_a_reading_of_this_run_dates_a_message() {
        let echo = Freshness::new(1).reading(UPTIME);
        let written_after = |run, echo| Freshness::new(run).written_after(echo);
        assert_eq!(written_after(1, Some(echo)), Some(UPTIME));
        assert_eq!(written_after(2, Some(echo)), None);
        assert_eq!(written_after(1, None), None);
    }
}

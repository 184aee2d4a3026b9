//! The silence of owners, as a standby or a witness measures it.
//!
//! Only time counts in which this node has led and run. So an election or a pause here never looks
//! like the loss of another Region.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::Region;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// Interval at which time is counted.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// A longer time between two ticks was a pause of this node.
const TICK_MAX: Duration = Duration::from_millis(750);

#[derive(Debug, Default)]
pub(crate) struct FailureDetector(Mutex<Heard>);

#[derive(Debug, Default)]
struct Heard {
    uptime: Duration,
    last_token: u64,
    owners: BTreeMap<Region, Heartbeat>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Heartbeat {
    at: Duration,
    token: Option<u64>,
}

impl FailureDetector {
    fn lock(&self) -> MutexGuard<'_, Heard> {
        self.0.lock()
    }

    /// Counts from zero, for the leader of `term`.
    pub(crate) fn begin(&self, term: u64) {
        *self.lock() = Heard { last_token: term << 32, ..Heard::default() };
    }

    /// Counts time while `is_listening`, until the future is dropped.
    pub(crate) async fn count_time(&self, is_listening: impl Fn() -> bool) {
        loop {
            let before = Instant::now();
            tokio::time::sleep(TICK).await;
            if is_listening() {
                self.advance(before.elapsed());
            }
        }
    }

    fn advance(&self, elapsed: Duration) {
        self.lock().uptime += elapsed.min(TICK_MAX);
    }

    /// Returns the token for the answer to a heartbeat. The heartbeat counts only if it repeats the
    /// last token, because an owner that gets no answers cannot work.
    pub(crate) fn hear(&self, owner: &Region, echo: u64) -> u64 {
        let mut heard = self.lock();
        heard.last_token = heard.last_token.wrapping_add(1);
        let Heard { uptime, last_token, owners } = &mut *heard;
        let heartbeat = owners.entry(owner.clone()).or_default();
        if heartbeat.token.replace(*last_token) == Some(echo) {
            heartbeat.at = *uptime;
        }
        *last_token
    }

    /// Ends the silence of an owner that has begun a plan.
    pub(crate) fn restart(&self, owner: &Region) {
        let mut heard = self.lock();
        heard.owners.entry(owner.clone()).or_default().at = heard.uptime;
    }

    pub(crate) fn silence(&self, owner: &Region) -> Duration {
        let heard = self.lock();
        heard.uptime.saturating_sub(heard.owners.get(owner).map(|it| it.at).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner() -> Region {
        "us-east-1".parse().unwrap()
    }

    #[test]
    fn only_a_heartbeat_that_repeats_the_last_answer_ends_a_silence() {
        let failure_detector = FailureDetector::default();
        let first = failure_detector.hear(&owner(), 0);
        let lost = failure_detector.hear(&owner(), first);
        failure_detector.advance(TICK);
        let next = failure_detector.hear(&owner(), first);
        assert_ne!(next, lost);
        assert_eq!(failure_detector.silence(&owner()), TICK);
        failure_detector.hear(&owner(), next);
        assert_eq!(failure_detector.silence(&owner()), Duration::ZERO);
    }

    #[test]
    fn neither_a_pause_nor_the_time_of_another_leader_is_a_silence() {
        let failure_detector = FailureDetector::default();
        failure_detector.advance(Duration::from_hours(1));
        assert_eq!(failure_detector.silence(&owner()), TICK_MAX);
        failure_detector.begin(2);
        assert_eq!(failure_detector.silence(&owner()), Duration::ZERO);
    }
}

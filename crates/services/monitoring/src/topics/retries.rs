//! The messages of one subscription that are being delivered, with the time of each next attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::records::monitoring::Notification;
use meridian_state::tables::monitoring::Total;

/// Messages that are sent at the same time.
const AT_ONCE: usize = 8;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// Time for which a message is tried.
const LIFETIME: Duration = Duration::from_hours(24);

/// The end of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The receiver has accepted the message.
    Delivered,
    /// All attempts have failed.
    Expired,
}

#[derive(Debug)]
struct Pending {
    message: Arc<Notification>,
    last_attempt: Timestamp,
    /// Zero before the first attempt.
    pause: Duration,
}

/// Messages by their position `P` in the queue or trail that they come from.
#[derive(Debug, Default)]
pub struct Retries<P> {
    pending: BTreeMap<P, Pending>,
    bytes: usize,
}

impl<P: Copy + Ord> Retries<P> {
    /// Returns the number and the size of the messages.
    #[must_use]
    pub fn size(&self) -> Total {
        Total { rows: self.pending.len(), bytes: self.bytes }
    }

    /// Returns the lowest position.
    #[must_use]
    pub fn first(&self) -> Option<P> {
        self.pending.keys().next().copied()
    }

    /// Adds a message, which is due at once.
    pub fn add(&mut self, position: P, message: Arc<Notification>) {
        self.bytes += message.bytes();
        self.pending.insert(
            position,
            Pending { message, last_attempt: Timestamp::default(), pause: Duration::ZERO },
        );
    }

    /// Returns the messages for the next attempts: first those that have failed least often.
    #[must_use]
    pub fn due(&self, now: Timestamp) -> Vec<(P, Arc<Notification>)> {
        // A clock that was set back does not make a pause longer.
        let is_due = |it: &Pending| now < it.last_attempt || now.since(it.last_attempt) >= it.pause;
        let mut due: Vec<_> = self.pending.iter().filter(|(_, pending)| is_due(pending)).collect();
        due.sort_by_key(|(_, pending)| pending.pause);
        due.into_iter()
            .take(AT_ONCE)
            .map(|(at, pending)| (*at, Arc::clone(&pending.message)))
            .collect()
    }

    /// Notes the result of an attempt. Returns the ending if there will be no other one.
    pub fn note(&mut self, position: P, is_delivered: bool, now: Timestamp) -> Option<Ending> {
        let pending = self.pending.get_mut(&position)?;
        // After a jump of the clock, a message still gets the attempts with short pauses.
        let is_expired = now.since(pending.message.at) >= LIFETIME && pending.pause == PAUSE_MAX;
        pending.last_attempt = now;
        pending.pause = (pending.pause * 2).clamp(FIRST_PAUSE, PAUSE_MAX);
        let ending = if is_delivered {
            Some(Ending::Delivered)
        } else {
            is_expired.then_some(Ending::Expired)
        };
        if ending.is_some() {
            self.bytes -= pending.message.bytes();
            self.pending.remove(&position);
        }
        ending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topics::notification;

    fn message() -> Arc<Notification> {
        let account = "111122223333".parse().unwrap();
        Arc::new(notification(account, "topic", String::new(), Timestamp::default(), String::new()))
    }

    #[test]
    fn pauses_grow_until_a_day_has_passed() {
        let mut retries = Retries::default();
        retries.add(1, message());
        let mut attempts = Vec::new();
        for second in 0..100_000 {
            let now = Timestamp::from_millis(second * 1000);
            for (position, _) in retries.due(now) {
                attempts.push((second, retries.note(position, false, now)));
            }
        }
        assert_eq!(attempts[..5], [0, 1, 3, 7, 15].map(|second| (second, None)));
        assert_eq!(attempts.last(), Some(&(86_611, Some(Ending::Expired))));
    }

    #[test]
    fn a_new_message_goes_before_those_that_fail() {
        let mut retries = Retries::default();
        for position in 0..20 {
            retries.add(position, message());
            retries.note(position, false, Timestamp::default());
        }
        retries.add(20, message());
        let now = Timestamp::from_millis(5_000);
        assert_eq!(retries.due(now)[0].0, 20);
        assert_eq!(retries.note(20, true, now), Some(Ending::Delivered));
    }
}

//! Simulated delay, jitter and loss of messages between nodes.
//!
//! Links use TCP, so a lost packet delays its message and all later ones, but loses none. Each loss
//! costs a retransmission timeout, which doubles with every further loss of the same message (RFC
//! 6298). Too many losses of one message break the connection.
//!
//! Not simulated: fast retransmission, which detects a loss after one more round trip if more data
//! follows, so busy links look worse than they are; packets (each message counts as one); and
//! limited bandwidth.

use std::time::Duration;

use fastrand::Rng;
use meridian_system::fault_gate::MessageDropped;

use crate::percent::Percent;

/// The highest share of lost messages; with more, connections break all the time.
pub const LOSS_MAX: Percent = Percent(50.0);
/// Minimum retransmission timeout, as in Linux (`TCP_RTO_MIN`).
const RETRANSMISSION_TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// Losses of one message that break its connection. The last one is detected after at least 12.6 s;
/// by then, both ends have closed the session because it was silent.
const LOSSES_MAX: u32 = 6;

/// One-way conditions for messages between two Regions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkConditions {
    /// Minimum time.
    pub delay: Duration,
    /// Maximum additional time; each message gets a random part of it.
    pub jitter: Duration,
    /// Probability that a transmission is lost.
    pub loss: Percent,
}

impl LinkConditions {
    /// Returns links with a delay, but without jitter and loss.
    #[must_use]
    pub fn delay(delay: Duration) -> Self {
        Self { delay, ..Self::default() }
    }

    /// Returns the delay of one message.
    ///
    /// # Errors
    /// If the message breaks its connection.
    pub fn draw(&self, draws: &mut Rng) -> Result<MessageDelay, MessageDropped> {
        let mut hold =
            MessageDelay { time: self.delay + self.jitter.mul_f64(draws.f64()), losses: 0 };
        // RFC 6298: the smoothed round-trip time plus four times its variation, which is estimated
        // as half of the jitter.
        let mut timeout =
            RETRANSMISSION_TIMEOUT_MIN.max((self.delay + self.jitter) * 2 + self.jitter * 2);
        while self.loss.occurs(draws) {
            hold.losses += 1;
            if hold.losses == LOSSES_MAX {
                return Err(MessageDropped);
            }
            hold.time += timeout;
            timeout *= 2;
        }
        Ok(hold)
    }
}

/// The fate of one message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MessageDelay {
    /// The time until it arrives.
    pub time: Duration,
    /// Number of its transmissions that were lost.
    pub losses: u32,
}

/// Sleeps with a precision of about 0.1 ms. The timers of the runtime have a resolution of 1 ms and
/// may be late, so they are used for most of the time, and a sleeping thread for the rest.
pub async fn sleep_exactly(time: Duration) {
    let end = tokio::time::Instant::now() + time;
    if let Some(most) = time.checked_sub(TIMER_LATE_MAX) {
        tokio::time::sleep(most).await;
    }
    let rest = end.saturating_duration_since(tokio::time::Instant::now());
    // Fails only if the runtime is stopping.
    let _ = tokio::task::spawn_blocking(move || std::thread::sleep(rest)).await;
}

/// Maximum delay of the runtime's timers.
const TIMER_LATE_MAX: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use super::*;

    const SEED: u64 = 7;

    fn drawn(loss: &str, seed: u64) -> Vec<Result<MessageDelay, MessageDropped>> {
        let conditions = LinkConditions {
            delay: Duration::from_millis(50),
            jitter: Duration::from_millis(10),
            loss: loss.parse().expect("a share"),
        };
        let mut draws = Rng::with_seed(seed);
        (0..10_000).map(|_| conditions.draw(&mut draws)).collect()
    }

    #[test]
    fn a_seed_is_repeated_and_another_is_not() {
        assert_eq!(drawn("5%", SEED), drawn("5%", SEED));
        assert_ne!(drawn("5%", SEED), drawn("5%", SEED + 1));
    }

    #[test]
    fn jitter_is_added_and_without_loss_nothing_else() {
        let holds: Vec<MessageDelay> =
            drawn("0%", SEED).into_iter().collect::<Result<_, _>>().expect("nothing is lost");
        let least = Duration::from_millis(50);
        let most = Duration::from_millis(60);
        assert!(holds.iter().all(|hold| hold.losses == 0 && (least..most).contains(&hold.time)));
        assert!(holds.iter().any(|hold| hold.time < Duration::from_millis(52)));
        assert!(holds.iter().any(|hold| hold.time > Duration::from_millis(58)));
    }

    #[test]
    fn a_loss_costs_a_timeout_that_doubles_and_too_many_break_the_connection() {
        let holds = drawn("50%", SEED);
        for hold in holds.iter().flatten() {
            let timeouts = Duration::from_millis(200) * (2_u32.pow(hold.losses) - 1);
            assert!(hold.time >= timeouts + Duration::from_millis(50), "{hold:?}");
            assert!(hold.time < timeouts + Duration::from_millis(60), "{hold:?}");
        }
        let once = holds.iter().flatten().filter(|hold| hold.losses == 1).count();
        assert!((2_350..2_650).contains(&once), "a quarter is lost exactly once: {once}");
        let broken = holds.iter().filter(|hold| hold.is_err()).count();
        assert!((100..220).contains(&broken), "1 of 64 is lost six times: {broken}");
    }
}

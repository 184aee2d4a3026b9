//! Polls another Region from the start of a call until it has the call's effect.
//!
//! An effect is seen late by up to the time since the previous poll, which is recorded with it.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::CallError;
use meridian_model::{GetKeyRotationStatusRequest, Request, Response};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::regions::{Destination, Kms};
use crate::workload::encrypt;

/// What a Region answers while a replica is still on its way.
const NOT_YET: [&str; 3] =
    ["NotFoundException", "KMSInvalidStateException", "KeyUnavailableException"];
/// The shortest lag so far is trusted only once there are this many.
const LAGS_TO_LEARN: usize = 5;

/// The effect of a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect {
    /// The key encrypts.
    Encrypts,
    /// The key's rotation period is this one, or that of a later change.
    HasPeriod(u32),
}

impl Effect {
    fn request(self, key_id: &str) -> Request {
        match self {
            Self::Encrypts => encrypt(key_id, b"meridian bench").into(),
            Self::HasPeriod(_) => GetKeyRotationStatusRequest { key_id: key_id.to_owned() }.into(),
        }
    }

    fn is_shown_by(self, response: &Response) -> bool {
        match (self, response) {
            (Self::Encrypts, Response::Encrypt(_)) => true,
            (Self::HasPeriod(days), Response::GetKeyRotationStatus(status)) => {
                status.rotation_period_in_days >= Some(days)
            }
            _ => false,
        }
    }
}

/// An observed effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// The time from the start of the call until the response that showed the effect.
    pub(super) lag: Duration,
    /// By how much `lag` may be too long.
    pub(super) uncertainty: Duration,
    pub(super) was_first_look: bool,
}

/// Polls one Region for one kind of effect. All its watches share one poll per interval, so a stall
/// makes them less exact but adds no load.
pub(super) struct Watcher {
    kms: Arc<dyn Kms>,
    interval: Duration,
    next_poll: Mutex<Instant>,
    shortest: Mutex<ShortestLag>,
}

/// Saves the polls that would come long before any effect so far has arrived.
struct ShortestLag {
    /// What the simulated network takes, until a shorter lag proves that wrong.
    expected: Duration,
    lag: Duration,
    seen: usize,
}

impl Watcher {
    pub(super) fn new(to: &Destination, interval: Duration) -> Self {
        let simulated = to.distance.filter(|distance| distance.is_simulated);
        let expected = simulated.map(|distance| distance.there).unwrap_or_default();
        Self {
            kms: Arc::clone(&to.kms),
            interval,
            next_poll: Mutex::new(Instant::now()),
            shortest: Mutex::new(ShortestLag { expected, lag: Duration::MAX, seen: 0 }),
        }
    }

    /// Waits for the effect of a call that has `started`. Polling continues after a failure that
    /// may go away, which is passed to `on_failure`.
    pub(super) async fn watch(
        &self,
        key_id: &str,
        effect: Effect,
        started: Instant,
        on_failure: impl Fn(&CallError),
    ) -> Result<Observation, CallError> {
        let mut earliest_poll = started + self.quiet_time();
        let mut last_miss = None;
        loop {
            pause_until(earliest_poll).await;
            pause_until(self.take_turn()).await;
            let asked_at = Instant::now();
            match self.kms.call(effect.request(key_id)).await {
                Ok(response) if effect.is_shown_by(&response) => break,
                Ok(_) => last_miss = Some(asked_at),
                Err(error) if NOT_YET.iter().any(|code| error.has_code(code)) => {
                    last_miss = Some(asked_at);
                }
                Err(error) if may_go_away(&error) => on_failure(&error),
                Err(error) => return Err(error),
            }
            earliest_poll = asked_at;
        }
        let observation = Observation {
            lag: started.elapsed(),
            uncertainty: last_miss.unwrap_or(started).elapsed(),
            was_first_look: last_miss.is_none(),
        };
        self.learn(observation);
        Ok(observation)
    }

    fn take_turn(&self) -> Instant {
        let mut next_poll = self.next_poll.lock();
        let turn = Instant::now().max(*next_poll);
        *next_poll = turn + self.interval;
        turn
    }

    fn quiet_time(&self) -> Duration {
        let shortest = self.shortest.lock();
        let least = if shortest.seen < LAGS_TO_LEARN {
            shortest.lag.min(shortest.expected)
        } else {
            shortest.lag
        };
        least.saturating_sub((self.interval * 3).max(least / 30))
    }

    fn learn(&self, observation: Observation) {
        // If the first look has found the effect, it may have been there much earlier.
        let Observation { lag, was_first_look, .. } = observation;
        let lag = if was_first_look { lag * 4 / 5 } else { lag };
        let mut shortest = self.shortest.lock();
        shortest.lag = shortest.lag.min(lag);
        shortest.seen += 1;
    }
}

/// A timer would wait for its next tick, even if the time has come.
pub(super) async fn pause_until(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}

fn may_go_away(error: &CallError) -> bool {
    match error {
        CallError::Refused { refusal, .. } => {
            refusal.status.is_server_error() || error.has_code("ThrottlingException")
        }
        CallError::Transport { .. } => true,
        CallError::InvalidResponse { .. } | CallError::Sign { .. } => false,
    }
}

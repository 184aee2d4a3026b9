//! Maintenance of a link by the leader: trims the outbox if the other Region acknowledges nothing
//! for a long time, and sends digests to compare the shared state.
//!
//! [`Maintenance::due`] decides from the state of the link at one moment. The task checks
//! periodically and proposes the command. If a proposal fails, the next check decides again.

use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::{Command, Op};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::link::config::LinkTiming;
use crate::link::context::{Link, LinkContext};
use crate::link::status::outbox_length;

/// Maximum interval between two checks.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// No digest is sent while more messages than this are unacknowledged.
const DIGEST_BACKLOG_MAX: u64 = 256;

/// Maintains `link` until `stop` is cancelled. This node must lead its Region.
pub(crate) async fn run(site: &LinkContext, link: &Link, stop: &CancellationToken) {
    let LinkTiming { digest_every, stalled_after, .. } = site.timing;
    let mut checks = tokio::time::interval(
        CHECK_INTERVAL_MAX
            .min(digest_every / 4)
            .min(stalled_after / 4)
            .max(CHECK_INTERVAL_MAX / 100),
    );
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut upkeep =
        Maintenance::new(&site.timing, site.clock.now(), take_snapshot(site, link).last_acked);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = checks.tick() => {}
        }
        let now = site.clock.now();
        let seen = take_snapshot(site, link);
        let Some(due) = upkeep.due(now, &seen) else { continue };
        let to = link.peer.clone();
        let op = match due {
            Due::Trim { through } => {
                tracing::warn!(
                    %to, messages = seen.waiting,
                    "the other Region isn't acknowledging messages, so its outbox is being trimmed"
                );
                Op::TrimOutbox { to, through }
            }
            Due::Digest => Op::SendDigests { to },
        };
        let proposed = tokio::select! {
            () = stop.cancelled() => return,
            proposed = site.local.propose(Command { at: now, op }) => proposed,
        };
        match proposed {
            Ok(_) => upkeep.record_proposed(due, now),
            Err(error) => {
                tracing::debug!(to = %link.peer, %error, "link maintenance is delayed");
            }
        }
    }
}

fn take_snapshot(site: &LinkContext, link: &Link) -> LinkSnapshot {
    let state = site.local.state();
    let status = link.status_watch.outgoing.borrow();
    let oldest = state.outbox_after(&link.peer, status.last_acked).next();
    link.log.record_waiting(&link.peer, oldest.map(|row| site.clock.now().since(row.committed_at)));
    LinkSnapshot {
        waiting: outbox_length(&state, &link.peer),
        last_sent: state.cursor(&link.peer).last_sent,
        last_acked: status.last_acked,
        is_connected: status.connected,
    }
}

/// State of a link at one moment.
struct LinkSnapshot {
    /// Messages in the outbox.
    waiting: u64,
    last_sent: u64,
    last_acked: u64,
    is_connected: bool,
}

/// The next command to propose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Trim { through: u64 },
    Digest,
}

struct Maintenance {
    outbox_max: u64,
    stalled_after: Duration,
    digest_every: Duration,
    last_acked: u64,
    /// Time of the last known acknowledgement.
    progress_at: Timestamp,
    digest_at: Timestamp,
}

impl Maintenance {
    fn new(timing: &LinkTiming, now: Timestamp, last_acked: u64) -> Self {
        let LinkTiming { outbox_max, stalled_after, digest_every, .. } = *timing;
        Self {
            outbox_max,
            stalled_after,
            digest_every,
            last_acked,
            progress_at: now,
            digest_at: now.plus(digest_every),
        }
    }

    fn due(&mut self, now: Timestamp, seen: &LinkSnapshot) -> Option<Due> {
        if seen.last_acked != self.last_acked {
            (self.last_acked, self.progress_at) = (seen.last_acked, now);
        }
        let unacknowledged = seen.last_sent.saturating_sub(seen.last_acked);
        if seen.waiting > self.outbox_max && now.since(self.progress_at) >= self.stalled_after {
            return Some(Due::Trim { through: seen.last_sent });
        }
        // On a link that lags, a digest would only wait in the outbox.
        let keeps_up = unacknowledged <= DIGEST_BACKLOG_MAX;
        (seen.is_connected && keeps_up && now >= self.digest_at).then_some(Due::Digest)
    }

    fn record_proposed(&mut self, due: Due, now: Timestamp) {
        match due {
            Due::Trim { .. } => self.progress_at = now,
            Due::Digest => self.digest_at = now.plus(self.digest_every),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    fn upkeep() -> Maintenance {
        let timing = LinkTiming {
            outbox_max: 10,
            stalled_after: Duration::from_mins(1),
            digest_every: Duration::from_secs(100),
            ..LinkTiming::default()
        };
        Maintenance::new(&timing, at(0), 0)
    }

    fn seen(waiting: u64, last_acked: u64, is_connected: bool) -> LinkSnapshot {
        LinkSnapshot { waiting, last_sent: last_acked + waiting, last_acked, is_connected }
    }

    #[test]
    fn an_outbox_is_trimmed_when_it_is_too_long_and_not_acknowledged_for_a_while() {
        let mut upkeep = upkeep();
        assert_eq!(upkeep.due(at(1_000), &seen(10, 0, false)), None, "not too long");
        assert_eq!(
            upkeep.due(at(1_001), &seen(11, 5, false)),
            None,
            "a message was acknowledged just now"
        );
        assert_eq!(upkeep.due(at(1_060), &seen(11, 5, false)), None, "not for long enough");
        let due = Due::Trim { through: 16 };
        assert_eq!(upkeep.due(at(1_061), &seen(11, 5, false)), Some(due));
        assert_eq!(
            upkeep.due(at(1_062), &seen(11, 5, true)),
            Some(due),
            "still due, because it was not proposed; has priority over a digest"
        );
        upkeep.record_proposed(due, at(1_062));
        assert_eq!(
            upkeep.due(at(1_063), &seen(11, 5, false)),
            None,
            "the resync gets the same time"
        );
    }

    #[test]
    fn digests_go_to_regions_that_are_connected_and_keep_up_once_per_interval() {
        let mut upkeep = upkeep();
        assert_eq!(upkeep.due(at(99), &seen(0, 0, true)), None, "too early");
        for (waiting, is_connected) in [(0, false), (257, true)] {
            upkeep.outbox_max = 1_000;
            assert_eq!(upkeep.due(at(100), &seen(waiting, 0, is_connected)), None, "{waiting}");
        }
        assert_eq!(upkeep.due(at(100), &seen(256, 0, true)), Some(Due::Digest));
        upkeep.record_proposed(Due::Digest, at(100));
        assert_eq!(upkeep.due(at(199), &seen(0, 0, true)), None);
        assert_eq!(upkeep.due(at(200), &seen(0, 0, true)), Some(Due::Digest));
    }
}

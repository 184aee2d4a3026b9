//! The health of the leader, as a follower sees it.
//!
//! A message shows that the leader works only if the leader still gets responses. A leader that can
//! send but not receive therefore fails like one that is cut off (Ongaro, "Consensus: Bridging
//! Theory and Practice", 2014, section 6.2).
//!
//! Only the speed of elections depends on these times, no read or write.

use std::sync::Weak;
use std::time::Duration;

use meridian_storage::raft_types::LeaderId;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::timing::Timing;

/// A message of a leader.
#[derive(Debug)]
pub(crate) struct LeaderMessage {
    pub(crate) leader: LeaderId,
    /// The newest index of the leader's log that the message names.
    pub(crate) index: u64,
    /// Time since a majority last responded to the leader.
    pub(crate) unanswered: Duration,
    /// The connection on which the message has arrived.
    pub(crate) connection: Weak<()>,
}

/// The sum of the messages of the newest leader.
#[derive(Clone, Debug)]
pub(crate) struct LeaderContact {
    pub(crate) leader: LeaderId,
    /// An index that the log of the leader has reached.
    pub(crate) index: u64,
    /// The last moment at which the leader is known to have worked.
    pub(crate) alive_at: Instant,
    connection: Weak<()>,
}

impl LeaderContact {
    /// Returns the moment from which the leader counts as failed, unless it is heard again. A
    /// leader that runs opens a closed connection again with its next heartbeat.
    pub(crate) fn fails_at(&self, timing: &Timing) -> Instant {
        self.alive_at + if self.is_closed() { timing.overdue() } else { timing.election_min }
    }

    /// Returns whether a request that is sent now would probably get a response.
    pub(crate) fn is_responsive(&self, timing: &Timing) -> bool {
        !self.is_closed() && self.alive_at.elapsed() < timing.overdue()
    }

    fn is_closed(&self) -> bool {
        self.connection.strong_count() == 0
    }
}

/// The contact of this node with its leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderWatch(Mutex<Option<LeaderContact>>);

impl LeaderWatch {
    /// Notes the arrival of a message, unless it is from a replaced leader.
    pub(crate) fn on_message(&self, message: LeaderMessage, timing: &Timing) {
        let LeaderMessage { leader, index, unanswered, connection } = message;
        let now = Instant::now();
        // Without requests, a leader gets responses only once for each heartbeat.
        let doubt = unanswered.saturating_sub(timing.heartbeat);
        let alive_at = now.checked_sub(doubt.min(timing.election_min)).unwrap_or(now);
        let mut contact = LeaderContact { leader, index, alive_at, connection };
        let mut known = self.lock();
        match &*known {
            Some(known) if known.leader > leader => return,
            Some(known) if known.leader == leader => {
                contact.index = index.max(known.index);
                contact.alive_at = alive_at.max(known.alive_at);
            }
            Some(_) | None => {}
        }
        *known = Some(contact);
    }

    /// Returns the contact with `leader`; `None` if it is not the newest one that was heard.
    pub(crate) fn contact(&self, leader: LeaderId) -> Option<LeaderContact> {
        self.lock().clone().filter(|contact| contact.leader == leader)
    }

    fn lock(&self) -> MutexGuard<'_, Option<LeaderContact>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const LEADER: LeaderId = LeaderId { term: 2, node_id: 1 };

    fn hear(watch: &LeaderWatch, leader: LeaderId, unanswered_ms: u64, connection: &Arc<()>) {
        let message = LeaderMessage {
            leader,
            index: 7,
            unanswered: Duration::from_millis(unanswered_ms),
            connection: Arc::downgrade(connection),
        };
        watch.on_message(message, &Timing::default());
    }

    fn remaining_ms(watch: &LeaderWatch) -> u128 {
        let fails_at = watch.contact(LEADER).unwrap().fails_at(&Timing::default());
        fails_at.saturating_duration_since(Instant::now()).as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_connection_shortens_the_wait() {
        let watch = LeaderWatch::default();
        let connection = Arc::new(());
        hear(&watch, LEADER, 100, &connection);
        assert_eq!(remaining_ms(&watch), 500);
        assert!(watch.contact(LEADER).unwrap().is_responsive(&Timing::default()));
        drop(connection);
        assert_eq!(remaining_ms(&watch), 150);
        assert!(!watch.contact(LEADER).unwrap().is_responsive(&Timing::default()));
        let again = Arc::new(());
        hear(&watch, LEADER, 100, &again);
        assert_eq!(remaining_ms(&watch), 500);
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_of_a_leader_without_responses_do_not_count() {
        let watch = LeaderWatch::default();
        let connection = Arc::new(());
        for (unanswered_ms, remaining) in [(100, 500), (200, 400), (300, 300), (100, 500)] {
            tokio::time::advance(Duration::from_millis(100)).await;
            hear(&watch, LEADER, unanswered_ms, &connection);
            assert_eq!(remaining_ms(&watch), remaining);
        }
        tokio::time::advance(Duration::from_secs(1)).await;
        hear(&watch, LEADER, u64::MAX, &connection);
        assert_eq!(remaining_ms(&watch), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_replaced_leader_is_ignored() {
        let watch = LeaderWatch::default();
        let connection = Arc::new(());
        let former = LeaderId { term: 1, node_id: 3 };
        hear(&watch, former, 0, &connection);
        hear(&watch, LEADER, 0, &connection);
        tokio::time::advance(Duration::from_millis(100)).await;
        hear(&watch, former, 0, &connection);
        assert_eq!(remaining_ms(&watch), 400);
        assert!(watch.contact(former).is_none());
    }
}

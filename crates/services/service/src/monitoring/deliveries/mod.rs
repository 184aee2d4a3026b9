//! The delivery of notifications. Each subscription has tasks of its own, so that a slow receiver
//! delays no other one.
//!
//! | source | sender | progress |
//! |---|---|---|
//! | [`queue`]: events of the Region, alarms and `Publish` | the leader | rows, which it removes |
//! | [`trail`]: API calls | each node, for its own records | a position in a file |

mod courier;
mod queue;
mod trail;

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::AccountId;
use tokio::task::{AbortHandle, JoinSet};

use crate::monitoring::Monitoring;

/// The longest time between two looks for new work.
const INTERVAL: Duration = Duration::from_millis(250);
/// The shortest one, while commands follow each other.
const PAUSE: Duration = Duration::from_millis(20);
/// Interval at which changed positions are stored.
const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// The account and the name of a subscription.
type Subscription = (AccountId, String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Queue,
    Trail,
}

impl Monitoring {
    /// Starts the tasks for subscriptions that have work, until the future is dropped.
    pub(crate) async fn run_deliveries(&self) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<(Source, Subscription), AbortHandle> = BTreeMap::new();
        let mut applied = self.node.group().applied();
        // A call may follow the creation of its rule before this loop sees the rule.
        let mut position = self.node.trail().reader().newest();
        loop {
            drop(tokio::time::timeout(INTERVAL, applied.changed()).await);
            tokio::time::sleep(PAUSE).await;
            while tasks.try_join_next().is_some() {}
            running.retain(|_, task| !task.is_finished());
            if !self.node.is_fresh()
                || self.node.ring().is_err()
                || self.node.group().successor().is_some()
            {
                continue;
            }
            let newest = self.node.trail().reader().newest();
            let queues = self.queues_to_send().into_iter().map(|it| (Source::Queue, it));
            let trails = self.trails_to_send(position).into_iter().map(|it| (Source::Trail, it));
            for (source, subscription) in queues.chain(trails) {
                running.entry((source, subscription.clone())).or_insert_with(|| match source {
                    Source::Queue => tasks.spawn(self.clone().send_queue(subscription)),
                    Source::Trail => tasks.spawn(self.clone().send_trail(subscription)),
                });
            }
            position = newest;
        }
    }

    /// Stores the positions in the trail when they have changed, until the future is dropped.
    pub(crate) async fn run_position_store(&self) {
        let mut stored = self.positions();
        loop {
            tokio::time::sleep(STORE_INTERVAL).await;
            let present = self.positions();
            if present != stored
                && self.node.blocking(self, Self::store_positions).await == Ok(true)
            {
                stored = present;
            }
        }
    }

    /// Writes the metrics and the positions of subscriptions, before the node stops.
    pub async fn close_monitoring(&self) {
        let close = |service: &Self| {
            service.collect_metrics();
            service.local.store.close();
            if !service.positions().is_empty() {
                service.store_positions();
            }
        };
        drop(self.node.blocking(self, close).await);
    }
}

//! The notifications in the state of the Region. A row is removed only after the receiver has
//! accepted it, so a new leader sends again what its predecessor has not finished.

use std::sync::Arc;

use meridian_state::quotas::DELIVERIES_PER_SUBSCRIPTION;
use meridian_state::records::monitoring::MonitoringChange;

use crate::monitoring::Monitoring;
use crate::monitoring::deliveries::Subscription;
use crate::monitoring::deliveries::courier::{Courier, IDLE};

impl Monitoring {
    /// Returns the subscriptions with waiting rows, if this node has to send them.
    pub(super) fn queues_to_send(&self) -> Vec<Subscription> {
        if !self.node.is_leader() {
            return Vec::new();
        }
        self.node.state().backlogs().map(|(subscription, _)| subscription.clone()).collect()
    }

    /// Sends the rows of a subscription, until there are none or this node no longer leads.
    pub(super) async fn send_queue(self, subscription: Subscription) {
        let mut courier = Courier::new(&self, &subscription, 2 * DELIVERIES_PER_SUBSCRIPTION);
        let mut last = 0;
        while let Some(row) = courier.row().filter(|_| self.node.is_leader()) {
            for delivery in self
                .node
                .state()
                .deliveries(row.account, &row.name, last)
                .take(courier.retries.room())
            {
                courier.retries.add(delivery.number, Arc::clone(&delivery.notification));
                last = delivery.number;
            }
            if courier.retries.first().is_none() {
                return;
            }
            let numbers = courier.attempt(&row).await.unwrap_or_default();
            if numbers.is_empty() {
                tokio::time::sleep(IDLE).await;
                continue;
            }
            let ended =
                numbers.into_iter().map(|number| (row.account, row.name.clone(), number)).collect();
            let removal = MonitoringChange { ended, ..MonitoringChange::default() };
            // While the disks are full, the receiver must not get the same messages again and again.
            while self.commit_monitoring(removal.clone()).await.is_err() && self.node.is_leader() {
                tokio::time::sleep(IDLE * 10).await;
            }
        }
    }
}

//! The notifications in the state of the Region. A row is removed only after the receiver has
//! accepted it, so a new leader sends again what its predecessor has not finished.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::AccountId;
use meridian_state::records::monitoring::MonitoringChange;
use meridian_system::workload::Lane;

use crate::monitoring::Monitoring;
use crate::monitoring::deliveries::courier::{Courier, IDLE};

impl Monitoring {
    /// Sends the rows of an account while this node leads.
    pub(super) async fn send_queues(self, account: AccountId) {
        let claim = self.node.workload().claim(account, Lane::Deliveries, "queues");
        let mut courier = Courier::new(self.clone(), account);
        while self.node.is_leader() {
            drop(claim.turn().await);
            claim.meter(Duration::ZERO, self.send_round(account, &mut courier)).await;
        }
    }

    async fn send_round(&self, account: AccountId, courier: &mut Courier<u64>) {
        self.fill_mailboxes(account, courier);
        let ended = courier.deliver(IDLE).await.into_iter();
        let ended: Vec<_> = ended.map(|(name, number)| (account, name, number)).collect();
        if ended.is_empty() {
            return;
        }
        let removal = MonitoringChange { ended, ..MonitoringChange::default() };
        // While the disks are full, the receiver must not get the same messages again and again.
        while self.commit_monitoring(removal.clone()).await.is_err() && self.node.is_leader() {
            tokio::time::sleep(IDLE * 10).await;
        }
    }

    fn fill_mailboxes(&self, account: AccountId, courier: &mut Courier<u64>) {
        let state = self.node.state();
        // A subscription that was removed and made again has lost its rows.
        courier.mailboxes.retain(|name, mailbox| {
            let oldest = state.deliveries(account, name, 0).next();
            oldest.is_some_and(|oldest| {
                mailbox.retries.first().is_none_or(|first| first >= oldest.number)
            })
        });
        for (name, _) in state.backlogs(account) {
            let mailbox = courier.mailboxes.entry(name.to_owned()).or_default();
            for delivery in state.deliveries(account, name, mailbox.read_through) {
                mailbox.retries.add(delivery.number, Arc::clone(&delivery.notification));
                mailbox.read_through = delivery.number;
            }
        }
    }
}

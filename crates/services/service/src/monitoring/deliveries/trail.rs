//! The events about API calls. They are made of this node's audit records, and never enter Raft.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_monitoring::events::ApiCallRules;
use meridian_state::records::monitoring::{Definition, Kind, Notification, topic_of};
use meridian_system::private_files::{private_folder, replace};

use crate::monitoring::Monitoring;
use crate::monitoring::deliveries::Subscription;
use crate::monitoring::deliveries::courier::{Courier, IDLE};
use crate::monitoring::local_state::RulesByTopic;

/// Messages that are tried in turn. Later records wait until some of them have ended.
const WINDOW: usize = 1_000;
/// Bytes of records that are read at once.
const BATCH_BYTES: usize = 1 << 20;

/// The sequence number of a record, and the place of a message among those for it.
type Position = (u64, usize);

/// The messages for some records, and the sequence number of the last of these.
type Batch = (Vec<(Position, Notification)>, u64);

fn key_of((account, name): &Subscription) -> String {
    format!("{account}/{name}")
}

impl Monitoring {
    fn api_call_rules(&self) -> Arc<RulesByTopic> {
        let state = self.node.state();
        let rules = state.all_definitions(Kind::Rule);
        let version =
            rules.fold((0, 0), |(count, newest), row| (count + 1, row.revision.max(newest)));
        let mut cached = self.local.api_call_rules.lock();
        if cached.0 != version {
            *cached = (version, Arc::new(ApiCallRules::by_topic(&state)));
        }
        Arc::clone(&cached.1)
    }

    /// Returns the subscriptions that can get API calls. New ones begin after the record `start`.
    pub(super) fn trails_to_send(&self, start: u64) -> Vec<Subscription> {
        let (rules, state) = (self.api_call_rules(), self.node.state());
        let rows =
            rules.keys().flat_map(|(account, topic)| state.subscriptions_of(*account, topic));
        let subscriptions: Vec<Subscription> =
            rows.map(|row| (row.account, row.name.clone())).collect();
        let mut positions = self.local.positions.lock();
        let with_position = |key: String| {
            let position = positions.get(&key).copied().unwrap_or(start);
            (key, position)
        };
        *positions = subscriptions.iter().map(key_of).map(with_position).collect();
        subscriptions
    }

    pub(super) fn positions(&self) -> BTreeMap<String, u64> {
        self.local.positions.lock().clone()
    }

    /// Writes the positions. Returns false after a failure, which can cause repeated messages.
    pub(super) fn store_positions(&self) -> bool {
        let file = &*self.local.positions_file.lock();
        let json = serde_json::json!(self.positions()).to_string();
        let stored = file
            .parent()
            .map_or(Ok(()), private_folder)
            .and_then(|()| replace(file, json.as_bytes()));
        stored.inspect_err(|error| tracing::debug!(%error, "the positions were not stored")).is_ok()
    }

    /// Sends the API calls to a subscription, for as long as it has a position.
    pub(super) async fn send_trail(self, subscription: Subscription) {
        let key = key_of(&subscription);
        // A node that is killed after the first attempt must find the position again.
        drop(self.node.blocking(&self, Self::store_positions).await);
        let mut courier = Courier::new(&self, &subscription, WINDOW);
        let stored = self.local.positions.lock().get(&key).copied();
        // A position beyond the end belongs to a trail that was lost.
        let mut read = stored.unwrap_or(u64::MAX).min(self.node.trail().reader().newest());
        let mut has_failed = false;
        while let Some(row) = courier.row() {
            let before = read;
            if courier.retries.room() > 0 && self.node.trail().reader().newest() > read {
                let (row, room) = (Arc::clone(&row), courier.retries.room());
                let batch = self
                    .node
                    .blocking(&self, move |service| service.next_batch(&row, before, room))
                    .await;
                let batch = batch.map_err(|error| error.message).flatten();
                if let (Err(error), false) = (&batch, has_failed) {
                    tracing::warn!(error, key, "the audit trail cannot be read for a subscription");
                }
                has_failed = batch.is_err();
                let (messages, last) = batch.unwrap_or((Vec::new(), read));
                for (at, message) in messages {
                    courier.retries.add(at, Arc::new(message));
                }
                read = last;
            }
            let has_sent = courier.attempt(&row).await.is_some();
            let done = courier.retries.first().map_or(read, |(sequence, _)| sequence - 1);
            if self.local.positions.lock().get_mut(&key).map(|it| *it = done).is_none() {
                return;
            }
            // Records that are read in large batches cost less.
            let is_behind =
                read > before && self.node.trail().reader().newest().saturating_sub(read) > 500;
            if !has_sent && !is_behind {
                tokio::time::sleep(IDLE).await;
            }
        }
    }

    /// Returns about `room` messages for the records after `after`. Blocks.
    fn next_batch(&self, row: &Definition, after: u64, room: usize) -> Result<Batch, String> {
        let records = self.node.trail().reader().read_after(after, BATCH_BYTES);
        let records = records.map_err(|error| meridian_system::error_text::with_causes(&error))?;
        // After the records, so that each meets the rules that existed when it was written.
        let rules = self.api_call_rules();
        let rules = rules.get(&(row.account, topic_of(&row.name).to_owned()));
        let (mut messages, mut last) = (Vec::new(), after);
        for found in records {
            if messages.len() >= room {
                break;
            }
            let routed = rules
                .filter(|_| row.created_at.since(found.time).as_secs() == 0)
                .map(|it| it.route(&found));
            let routed = routed.into_iter().flatten().enumerate();
            messages.extend(routed.map(|(index, message)| ((found.sequence, index), message)));
            last = found.sequence;
        }
        Ok((messages, last))
    }
}

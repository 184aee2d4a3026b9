//! The metrics of CloudWatch: counting requests, sampling the Region, and fetching from other nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use meridian_model::{AccountId, ErrorCode, KeyArn, KeyState, NodeId, Operation, Request, Route};
use meridian_monitoring::alarms::watched;
use meridian_monitoring::metrics::series::{KMS, MERIDIAN, OF_CLUSTER};
use meridian_monitoring::metrics::{self, Cell, Exchange, KeyEvent, Sample, Series, minute_of};
use meridian_monitoring::quotas::{Quota, Rate, Rates};
use meridian_state::RegionState;
use meridian_state::quotas::ResourceQuota;
use meridian_system::workload::{Claim, Lane};

use crate::monitoring::Monitoring;
use crate::monitoring::questions::Question;

/// Time for which a request waits for the newest values of another node.
pub(super) const FOR_A_REQUEST: Duration = Duration::from_millis(500);
/// The memory that fetching the other nodes' values can take.
pub(super) const EXCHANGE_BYTES: usize = 8 << 20;
/// Interval at which the nodes exchange their values without a request.
const INTERVAL: Duration = Duration::from_secs(10);
/// Time without contact after which the leader counts a node as unavailable.
const SILENT: Duration = Duration::from_secs(2);

impl Monitoring {
    /// Counts a request to KMS that began at `started` and has used `keys`.
    pub(crate) fn count_request(
        &self,
        account: AccountId,
        request: &Request,
        keys: &[KeyArn],
        error: Option<ErrorCode>,
        started: Instant,
    ) {
        let state = self.node.state();
        let counted = metrics::Request {
            minute: minute_of(self.node.now()),
            account,
            operation: request.operation(),
            error,
            rates: Rate::of(&state, request, keys),
        };
        let is_pending_deletion = |key: &KeyArn| {
            let state = state.key(key.key_id).map(|key| key.state);
            matches!(state, Some(KeyState::PendingDeletion | KeyState::PendingReplicaDeletion))
        };
        // A scanner that describes all keys must not make them look used.
        let is_use = Route::of(request.operation()) == Route::Cryptography;
        let distinct = keys.iter().enumerate().filter(|(at, key)| !keys[..*at].contains(key));
        let events = distinct.filter_map(|(_, key)| match error {
            None => is_use.then_some((key.account, KeyEvent::Success(key.key_id))),
            Some(ErrorCode::KmsInvalidState) if is_pending_deletion(key) => {
                Some((key.account, KeyEvent::PendingDeletion(key.key_id)))
            }
            Some(_) => None,
        });
        self.local.counts.count(counted, started.elapsed(), events);
    }

    /// Counts a request to KMS that was refused before it was decoded.
    pub fn count_refusal(
        &self,
        account: AccountId,
        operation: Operation,
        error: ErrorCode,
        started: Instant,
    ) {
        let counted = metrics::Request {
            minute: minute_of(self.node.now()),
            account,
            operation,
            error: Some(error),
            rates: Rates::default(),
        };
        self.local.counts.count(counted, started.elapsed(), std::iter::empty());
    }

    /// Moves the counts of this node to its store. Blocks.
    pub(crate) fn collect_metrics(&self) {
        let (monitoring, state) = (&self.local, self.node.state());
        let _collecting = monitoring.collecting.lock();
        let mut samples = monitoring.counts.take(&state);
        samples.extend(self.of_key_stores(self.key_stores.take_measurements(&state)));
        samples.extend(self.take_tallies());
        monitoring.store.add(samples);
    }

    /// Brings the store up to date with this node, and with the others that answer in time. Returns
    /// those others.
    pub(super) async fn fetch_metrics(&self, claim: &Claim, within: Duration) -> Vec<NodeId> {
        let fetch = |node| async move {
            let fetched = tokio::time::timeout(within, self.fetch_metrics_of(claim, node, within));
            fetched.await.ok()?.map(|()| node)
        };
        let others = join_all(self.node.group().other_members().into_iter().map(fetch));
        let service = self.clone();
        let (_, heard) = tokio::join!(claim.run_step(move || service.collect_metrics()), others);
        heard.into_iter().flatten().collect()
    }

    async fn fetch_metrics_of(&self, claim: &Claim, node: NodeId, within: Duration) -> Option<()> {
        loop {
            let local = Arc::clone(&self.local);
            let cursors = claim.run_step(move || local.store.cursors()).await.ok()?;
            let exchange: Exchange = self.ask(node, Question::Metrics(cursors), within).await?;
            let has_more = exchange.has_more;
            let local = Arc::clone(&self.local);
            claim.run_step(move || local.store.accept(exchange)).await.ok()?;
            if !has_more {
                return Some(());
            }
        }
    }

    /// Exchanges and stores the metrics, until the future is dropped.
    pub(crate) async fn run_metrics(&self) {
        let mut watched_at = None;
        loop {
            let now = self.node.now();
            if watched_at.replace(minute_of(now)) != Some(minute_of(now)) {
                let watch = move |service: &Self| {
                    let settings = &service.node.config().monitoring;
                    service.local.store.watch(watched(&service.node.state(), settings, now));
                };
                drop(self.node.blocking(self, watch).await);
            }
            tokio::time::sleep(INTERVAL).await;
            self.sample_region().await;
            let claim = self.node.workload().region_claim(Lane::Alarms, "metrics");
            self.fetch_metrics(&claim, INTERVAL / 2).await;
            let minute = minute_of(self.node.now());
            let maintain =
                move |service: &Self| service.local.store.maintain(minute, Instant::now());
            drop(self.node.blocking(self, maintain).await);
        }
    }

    /// Adds the values that belong to the whole Region, if this node is its leader.
    async fn sample_region(&self) {
        if !self.node.is_leader() {
            return;
        }
        let (state, now) = (self.node.state(), self.node.now());
        let gauges = resource_counts(&state).into_iter().chain(self.cluster_gauges(&state));
        #[allow(clippy::cast_precision_loss)]
        let mut samples: Vec<_> =
            gauges.map(|(it, value)| it.at(minute_of(now), Cell::of(value as f64))).collect();
        samples.extend(self.of_key_stores(self.key_stores.measure_health(&state, now)));
        drop(self.node.blocking(self, |service| service.local.store.add(samples)).await);
    }

    fn cluster_gauges(&self, state: &RegionState) -> Vec<(Series, u64)> {
        let [available, lag, term, waiting] = OF_CLUSTER;
        let series =
            |name, dimensions: &[(&str, &str)]| Series::new(None, MERIDIAN, name, dimensions);
        let status = self.node.group().status();
        let others = status.members.iter().filter(|member| member.node != status.name.node);
        let in_contact =
            others.filter(|member| member.last_contact.is_some_and(|age| age < SILENT));
        let mut gauges = vec![
            (series(available, &[]), in_contact.count() as u64 + 1),
            (series(term, &[]).in_unit("None"), status.leadership.term),
        ];
        for peer in self.node.cluster_regions().regions.iter().filter(|it| *it != state.region()) {
            let oldest = state.outbox_for(peer).next();
            let age = oldest.map_or(0, |row| {
                self.node.now().as_millis().saturating_sub(row.committed_at.as_millis())
            });
            let count = oldest
                .map_or(0, |row| (state.cursor(peer).last_sent + 1).saturating_sub(row.sequence));
            let link = [("PeerRegion", peer.as_str())];
            gauges.extend([
                (series(lag, &link).in_unit("Milliseconds"), age),
                (series(waiting, &link), count),
            ]);
        }
        gauges
    }

    fn of_key_stores(
        &self,
        measured: Vec<meridian_key_stores::Measurement>,
    ) -> impl Iterator<Item = Sample> {
        let minute = minute_of(self.node.now());
        measured.into_iter().map(move |it| {
            let dimensions =
                it.dimensions.into_iter().map(|(name, value)| (name.to_owned(), value));
            let series = Series::new(Some(it.account), KMS, it.name, &[]).in_unit(it.unit);
            let mut cell = Cell::default();
            if it.unit == "Milliseconds" {
                cell.add_latency(it.value);
            } else {
                cell = Cell::of(it.value);
            }
            Series { dimensions: dimensions.collect(), ..series }.at(minute, cell)
        })
    }
}

/// Returns the use of the resource quotas, in each account that has keys or key stores.
fn resource_counts(state: &RegionState) -> Vec<(Series, u64)> {
    let mut accounts: std::collections::BTreeSet<_> = state.accounts_with_keys().collect();
    accounts.extend(state.key_stores().map(|store| store.account));
    let counts = accounts.into_iter().flat_map(|account| {
        [
            (account, ResourceQuota::KEYS, state.key_count(account)),
            (account, ResourceQuota::KEY_STORES, state.key_stores_of(account).count()),
            (account, ResourceQuota::STORED_MEBIBYTES, state.stored_bytes(account) >> 20),
        ]
    });
    counts
        .filter_map(|(account, quota, count)| {
            Some((Quota::find(quota.code)?.usage(account)?, count as u64))
        })
        .collect()
}

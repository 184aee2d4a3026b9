//! The example traffic. It keeps its results by the second, which CloudWatch does not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{
    DecryptRequest, DescribeKeyRequest, EnableKeyRotationRequest, EncryptRequest,
    MultiRegionKeyType, Region, Timestamp,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::client::{ApiRequest, Client};

/// The time after which the traffic ends by itself.
pub(super) const DURATION: Duration = Duration::from_mins(10);
/// The cryptographic requests of one round.
pub(super) const REQUESTS: u8 = 3;
/// The time for the requests of one round.
const ROUND_TIME: Duration = Duration::from_secs(3);
/// The most marks of one run.
const MARKS_MAX: usize = 100;

/// The result of the requests of one second in one Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Round {
    /// The cryptographic requests that have succeeded.
    pub(super) successes: u8,
    /// True if the Region has the primary key, and has changed it.
    pub(super) has_changed: bool,
}

/// The results of the last run.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) regions: Vec<Region>,
    /// The rounds that have ended, by their second and their Region.
    pub(super) rounds: BTreeMap<Timestamp, BTreeMap<Region, Round>>,
    /// The faults that the console has added.
    pub(super) marks: Vec<(Timestamp, String)>,
    /// The end of the run, while it lasts.
    pub(super) until: Option<Timestamp>,
}

/// One run.
#[derive(Default)]
struct Run {
    log: Log,
    end: CancellationToken,
}

/// The traffic of one console. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Traffic(Arc<Mutex<Run>>);

impl Traffic {
    fn run(&self) -> MutexGuard<'_, Run> {
        self.0.lock()
    }

    pub(super) fn log(&self) -> Log {
        let run = self.run();
        Log { until: run.log.until.filter(|_| !run.end.is_cancelled()), ..run.log.clone() }
    }

    pub(super) fn mark(&self, at: Timestamp, text: String) {
        let marks = &mut self.run().log.marks;
        marks.push((at, text));
        marks.drain(..marks.len().saturating_sub(MARKS_MAX));
    }

    pub(super) fn stop(&self) {
        self.run().end.cancel();
    }

    /// Replaces the present run by a new one.
    pub(super) fn start(&self, client: Client, regions: Vec<Region>, key_id: String) {
        let start = Timestamp::from_millis(client.settings.clock.now().as_millis() / 1_000 * 1_000);
        let until = Some(start.plus(DURATION));
        let end = CancellationToken::new();
        let log = Log { regions: regions.clone(), until, ..Log::default() };
        std::mem::replace(&mut *self.run(), Run { log, end: end.clone() }).end.cancel();
        let sending = self.clone().send(Arc::new(Sender { client, key_id }), regions, start);
        tokio::spawn(async move {
            end.run_until_cancelled(sending).await;
            end.cancel();
        });
    }

    /// Begins a round in each Region every second, whether the former ones have ended or not.
    async fn send(self, sender: Arc<Sender>, regions: Vec<Region>, start: Timestamp) {
        let started = Instant::now();
        let mut rounds = JoinSet::new();
        for second in 0..DURATION.as_secs() {
            let offset = Duration::from_secs(second);
            sleep_until(started + offset).await;
            for region in regions.iter().cloned() {
                let traffic = self.clone();
                let sender = Arc::clone(&sender);
                rounds.spawn(async move {
                    let round = sender.round(&region, second).await;
                    let rounds = &mut traffic.run().log.rounds;
                    rounds.entry(start.plus(offset)).or_default().insert(region, round);
                });
            }
            while rounds.try_join_next().is_some() {}
        }
        rounds.join_all().await;
    }
}

struct Sender {
    client: Client,
    key_id: String,
}

impl Sender {
    async fn round(&self, region: &Region, second: u64) -> Round {
        let deadline = Instant::now() + ROUND_TIME;
        let key_id = || self.key_id.clone();
        let cryptography = async {
            let encrypt = EncryptRequest {
                key_id: key_id(),
                plaintext: b"example"[..].into(),
                encryption_context: [].into(),
                grant_tokens: Vec::new(),
                encryption_algorithm: None,
                dry_run: None,
            };
            let blob = self.send(encrypt, region, deadline).await?.ciphertext_blob;
            let decrypt = DecryptRequest {
                key_id: Some(key_id()),
                ciphertext_blob: Some(blob),
                ..DecryptRequest::default()
            };
            let mut successes = 1;
            for _ in 0..2 {
                successes += u8::from(self.send(decrypt.clone(), region, deadline).await.is_some());
            }
            Some(successes)
        };
        let change = async {
            let describe = DescribeKeyRequest { key_id: key_id(), grant_tokens: Vec::new() };
            let key = self.send(describe, region, deadline).await?.key_metadata;
            if key.multi_region_configuration?.multi_region_key_type != MultiRegionKeyType::Primary
            {
                return None;
            }
            let rotation_period_in_days = Some(365 + u32::from(second % 2 == 1));
            self.send(
                EnableKeyRotationRequest { key_id: key_id(), rotation_period_in_days },
                region,
                deadline,
            )
            .await
        };
        let (successes, change) = tokio::join!(cryptography, change);
        Round { successes: successes.unwrap_or_default(), has_changed: change.is_some() }
    }

    async fn send<Family, R: ApiRequest<Family>>(
        &self,
        request: R,
        region: &Region,
        deadline: Instant,
    ) -> Option<R::Response> {
        let call = request.call().in_region(region);
        timeout_at(deadline, self.client.send(&call)).await.ok()?.ok()
    }
}

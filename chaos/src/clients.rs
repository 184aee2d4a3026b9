//! Clients of the AWS SDK that send requests to each node during a run, and record the results.
//!
//! Each client uses one node, so that an isolated node still gets requests.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use aws_sdk_kms::Client;
use aws_sdk_kms::config::http::HttpResponse;
use aws_sdk_kms::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_kms::primitives::Blob;
use meridian_faults::traffic::Work;
use meridian_fuzz_support::Seed;
use meridian_reports::checks::{INITIAL, MAX_STALENESS};
use meridian_reports::history::{Access, Action, History, Message, Span};
use meridian_reports::tally::{Outcome, Tally};
use meridian_reports::timeline::{Source, Timeline};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::cluster::{Cluster, Place, REGIONS};
use crate::waiting::until;

/// Number of keys whose descriptions are read and written.
const REGISTERS: usize = 4;
/// Number of clients of registers for each node.
const CLIENTS_PER_NODE: u64 = 2;
/// Pause of a client after each request. It keeps the history short enough for the check of
/// linearizability.
const PAUSE: Duration = Duration::from_millis(10);
/// Interval of the requests of an impatient client.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Time after which every node knows a change, or serves no requests.
const LONG_ENOUGH: Duration = MAX_STALENESS.saturating_mul(2);

/// The keys that clients use.
#[derive(Debug)]
struct Keys {
    registers: Vec<String>,
    /// The key that encrypts messages and is never disabled.
    steady: String,
}

/// The running clients.
#[derive(Debug)]
pub struct Clients {
    keys: Arc<Keys>,
    is_over: watch::Sender<bool>,
    began: Instant,
    tasks: JoinSet<History>,
    timeline: Arc<Mutex<Timeline>>,
    /// Number of writes that were acknowledged so far.
    writes: watch::Receiver<u64>,
    /// The start of the last request to disable a key that clients have tried to use afterwards.
    revoked_at: watch::Receiver<Duration>,
}

/// One client and its history.
struct Worker {
    kms: Client,
    keys: Arc<Keys>,
    seed: Seed,
    began: Instant,
    is_over: watch::Receiver<bool>,
    writes: Arc<watch::Sender<u64>>,
    /// The key that is disabled next.
    doomed: watch::Receiver<String>,
    history: History,
    region: &'static str,
    timeline: Arc<Mutex<Timeline>>,
}

/// The reason for a failed request.
pub(crate) enum Failure {
    /// The service refused the request with this error code.
    Refused(String),
    /// The result is unknown.
    Unanswered,
}

impl Clients {
    /// Creates keys in a Region, and starts clients for each of its nodes.
    ///
    /// # Errors
    /// If keys cannot be created.
    pub async fn start(cluster: &Cluster, region: u8, seed: Seed) -> Result<Self> {
        let nodes = cluster.nodes(region);
        let owner = cluster.client(*nodes.first().context("no node runs")?);
        let mut registers = Vec::new();
        for _ in 0..REGISTERS {
            registers.push(create_key(&owner).await?);
        }
        let keys = Arc::new(Keys { registers, steady: create_key(&owner).await? });
        let doomed = watch::Sender::new(create_key(&owner).await?);
        sleep(LONG_ENOUGH).await; // every node knows the keys
        let is_over = watch::Sender::new(false);
        let (write_counter, written) = watch::channel(0);
        let writes = Arc::new(write_counter);
        let began = Instant::now();
        let timeline = Arc::<Mutex<Timeline>>::default();
        let worker = |place: Place, name: &str| Worker {
            kms: cluster.client(place),
            keys: Arc::clone(&keys),
            seed: seed.derive(&format!("{name} at {place}")),
            began,
            is_over: is_over.subscribe(),
            writes: Arc::clone(&writes),
            doomed: doomed.subscribe(),
            history: History::default(),
            region: REGIONS[usize::from(region) - 1],
            timeline: Arc::clone(&timeline),
        };
        let mut tasks = JoinSet::new();
        for place in &nodes {
            for number in 0..CLIENTS_PER_NODE {
                let first_value = (u64::from(place.node) * CLIENTS_PER_NODE + number) << 32;
                tasks.spawn(
                    worker(*place, &format!("register {number}")).use_registers(first_value),
                );
            }
            tasks.spawn(worker(*place, "messages").encrypt());
            tasks.spawn(worker(*place, "impatient").encrypt_impatiently());
        }
        let everywhere = nodes.iter().map(|place| cluster.client(*place)).collect();
        let (revoked, revoked_at) = watch::channel(Duration::ZERO);
        tasks.spawn(worker(nodes[0], "revocations").disable(everywhere, doomed, revoked));
        Ok(Self { keys, is_over, began, tasks, timeline, writes: written, revoked_at })
    }

    /// Returns the time since the start of the clients.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Waits until `count` more writes were acknowledged.
    ///
    /// # Errors
    /// If that takes longer than `patience`.
    pub async fn await_writes(&mut self, count: u64, patience: Duration) -> Result<()> {
        let target = *self.writes.borrow() + count;
        let reached =
            tokio::time::timeout(patience, self.writes.wait_for(|written| *written >= target))
                .await;
        reached
            .with_context(|| format!("{count} writes were not acknowledged within {patience:?}"))?
            .map(drop)?;
        Ok(())
    }

    /// Waits until a key was disabled after `since`, and for long enough to notice a node that
    /// still uses it.
    ///
    /// # Errors
    /// If that takes longer than `patience`.
    pub async fn await_revocation(&mut self, since: Duration, patience: Duration) -> Result<()> {
        let revoked = self.revoked_at.wait_for(|at| *at > since);
        let revoked = tokio::time::timeout(patience, revoked).await;
        revoked.with_context(|| format!("no key was disabled within {patience:?}"))??;
        Ok(())
    }

    /// Stops the clients, then reads all registers and decrypts all messages on every node. Returns
    /// the complete history.
    ///
    /// # Errors
    /// If a client panicked.
    pub async fn finish(mut self, cluster: &Cluster, region: u8) -> Result<(History, Timeline)> {
        self.is_over.send_replace(true);
        let mut history = History::default();
        while let Some(ended) = self.tasks.join_next().await {
            history.merge(ended.context("a client panicked")?);
        }
        for place in cluster.nodes(region) {
            self.read_everything(&cluster.client(place), place, &mut history).await?;
        }
        let mut timeline = self.timeline.lock();
        Ok((history, std::mem::take(&mut timeline)))
    }

    async fn read_everything(
        &self,
        kms: &Client,
        place: Place,
        history: &mut History,
    ) -> Result<()> {
        for key_id in &self.keys.registers {
            let asked = self.began.elapsed();
            match retry_until_known(async || kms.describe_key().key_id(key_id).send().await).await?
            {
                Ok(described) => {
                    let value =
                        number_in(described.key_metadata.and_then(|metadata| metadata.description));
                    let read = Access {
                        action: Action::Read(value),
                        asked,
                        answered: Some(self.began.elapsed()),
                    };
                    history.registers.entry(key_id.clone()).or_default().push(read);
                }
                Err(code) => {
                    history.refusals.push(format!("{place} does not describe {key_id}: {code}"));
                }
            }
        }
        for Message { plaintext, ciphertext } in &history.messages {
            let ciphertext = Blob::new(ciphertext.clone());
            let fault = check_decryption(kms, ciphertext, plaintext).await?;
            history.undecrypted.extend(
                fault.map(|fault| format!("{place} does not decrypt {plaintext:?}: {fault}")),
            );
        }
        Ok(())
    }
}

/// Decrypts a ciphertext. Returns the fault if the result is not `plaintext`.
pub(crate) async fn check_decryption(
    kms: &Client,
    ciphertext: Blob,
    plaintext: &str,
) -> Result<Option<String>> {
    let opened =
        retry_until_known(async || kms.decrypt().ciphertext_blob(ciphertext.clone()).send().await)
            .await?;
    Ok(match opened {
        Ok(opened) if opened.plaintext.as_ref().map(Blob::as_ref) == Some(plaintext.as_bytes()) => {
            None
        }
        Ok(_) => Some("the result is another plaintext".to_owned()),
        Err(code) => Some(code),
    })
}

impl Worker {
    /// Reads and writes registers. Each value is written only once.
    async fn use_registers(mut self, first_value: u64) -> History {
        for value in first_value + 1.. {
            if self.pause().await {
                break;
            }
            let key_id = self.seed.pick(&self.keys.registers).clone();
            let asked = self.began.elapsed();
            let done = if self.seed.below(2) == 0 {
                let request = self
                    .kms
                    .update_key_description()
                    .key_id(&key_id)
                    .description(value.to_string())
                    .send();
                let written = send_request(request).await;
                let done = self.record_result(Work::Changes, asked, written).is_some();
                if done {
                    self.writes.send_modify(|count| *count += 1);
                    self.history.writes.push(self.began.elapsed());
                }
                Some((Action::Write(value), done))
            } else {
                let read = send_request(self.kms.describe_key().key_id(&key_id).send()).await;
                let described = self
                    .record_result(Work::Reads, asked, read)
                    .and_then(|described| described.key_metadata);
                described.map(|metadata| (Action::Read(number_in(metadata.description)), true))
            };
            if let Some((action, is_done)) = done {
                let answered = is_done.then(|| self.began.elapsed());
                self.history.registers.entry(key_id).or_default().push(Access {
                    action,
                    asked,
                    answered,
                });
            }
        }
        self.history
    }

    /// Encrypts with the steady key, and more often with the key that is disabled next.
    async fn encrypt(mut self) -> History {
        for number in 0_u64.. {
            if self.pause().await {
                break;
            }
            let asked = self.began.elapsed();
            let plaintext = format!("{} {number}", self.seed.draw());
            let is_steady = number % 4 == 0;
            let key_id =
                if is_steady { self.keys.steady.clone() } else { self.doomed.borrow().clone() };
            let request = self
                .kms
                .encrypt()
                .key_id(&key_id)
                .plaintext(Blob::new(plaintext.as_bytes()))
                .send();
            let encrypted = send_request(request).await;
            if !is_steady
                && matches!(&encrypted, Err(Failure::Refused(code)) if code == "DisabledException")
            {
                self.history.answered += 1;
                continue;
            }
            let Some(ciphertext) = self
                .record_result(Work::Cryptography, asked, encrypted)
                .and_then(|answer| answer.ciphertext_blob)
            else {
                continue;
            };
            if is_steady {
                self.history
                    .messages
                    .push(Message { plaintext, ciphertext: ciphertext.into_inner() });
            } else {
                self.history.uses.entry(key_id).or_default().push(asked);
            }
        }
        self.history
    }

    /// Encrypts with the key that is disabled next, and waits only briefly for each response. A
    /// refusal can hold the other client up for longer than a key is watched.
    async fn encrypt_impatiently(mut self) -> History {
        while !self.pause().await {
            let asked = self.began.elapsed();
            let key_id = self.doomed.borrow().clone();
            let request = self.kms.encrypt().key_id(&key_id).plaintext(Blob::new("probe")).send();
            let next_at = Instant::now() + RETRY_INTERVAL;
            if let Ok(Ok(_)) = timeout_at(next_at, request).await {
                self.history.uses.entry(key_id).or_default().push(asked);
            }
            sleep_until(next_at).await;
        }
        self.history
    }

    /// Disables one key after the other. Keys are never enabled again, because a request to enable
    /// one could take effect long after its timeout.
    async fn disable(
        mut self,
        nodes: Vec<Client>,
        doomed: watch::Sender<String>,
        revoked: watch::Sender<Duration>,
    ) -> History {
        for kms in nodes.iter().cycle() {
            if self.pause().await {
                break;
            }
            let Ok(next) = create_key(kms).await else { continue };
            let key_id = doomed.borrow().clone();
            let asked = self.began.elapsed();
            let disabled = send_request(kms.disable_key().key_id(&key_id).send()).await;
            let is_disabled = self.record_result(Work::Changes, asked, disabled).is_some();
            let from = self.began.elapsed();
            sleep(LONG_ENOUGH).await; // every node that serves requests knows the next key
            if is_disabled {
                self.history.disabled.insert(key_id, Span { from, to: self.began.elapsed() });
                revoked.send_replace(asked);
            }
            doomed.send_replace(next);
        }
        self.history
    }

    /// Pauses, then returns whether the client has to stop.
    async fn pause(&self) -> bool {
        sleep(PAUSE).await;
        *self.is_over.borrow()
    }

    /// Counts a response, and records a refusal. Only for requests that are allowed and possible.
    fn record_result<T>(
        &mut self,
        work: Work,
        asked: Duration,
        answer: Result<T, Failure>,
    ) -> Option<T> {
        let now = self.began.elapsed();
        let outcome = match &answer {
            Ok(_) => Outcome::Success,
            Err(Failure::Unanswered) => Outcome::Failure,
            Err(Failure::Refused(code)) => {
                self.history.refusals.push(format!("{work:?}: {code} at {now:?}"));
                Outcome::Refusal
            }
        };
        self.history.count(outcome);
        let tally = Tally::of(outcome, now, now.saturating_sub(asked));
        let mut timeline = self.timeline.lock();
        timeline.count(Source::Probes, work, Some(self.region), tally);
        answer.ok()
    }
}

pub(crate) async fn create_key(kms: &Client) -> Result<String> {
    let made =
        kms.create_key().description(INITIAL.to_string()).send().await.context("creating a key")?;
    Ok(made.key_metadata.context("the response describes no key")?.key_id)
}

fn number_in(description: Option<String>) -> u64 {
    // No client writes this value, so the check of linearizability fails.
    description.and_then(|text| text.parse().ok()).unwrap_or(u64::MAX)
}

/// Sends a request and returns its result. After a response with status 5xx, the result is unknown.
pub(crate) async fn send_request<T, E: ProvideErrorMetadata>(
    request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> Result<T, Failure> {
    request.await.map_err(|error| match &error {
        SdkError::ServiceError(refusal) if refusal.raw().status().as_u16() < 500 => {
            Failure::Refused(refusal.err().code().unwrap_or("no code").to_owned())
        }
        _ => Failure::Unanswered,
    })
}

/// Repeats a request until its result is known. The inner error is the error code of a refusal.
pub(crate) async fn retry_until_known<T, E: ProvideErrorMetadata>(
    ask: impl AsyncFn() -> Result<T, SdkError<E, HttpResponse>>,
) -> Result<Result<T, String>> {
    let answered =
        until("a response with a known result", async || match send_request(ask()).await {
            Ok(done) => Some(Ok(done)),
            Err(Failure::Refused(code)) => Some(Err(code)),
            Err(Failure::Unanswered) => None,
        });
    answered.await
}

//! Threads for slow work with keys: RSA and ML-DSA private operations, and the generation of RSA
//! keys.
//!
//! | threads | work | queue per account | when it is full |
//! |---|---|---|---|
//! | one per processor | private operations, preparing RSA keys: up to some milliseconds each | 1,024 | `ThrottlingException` |
//! | one per processor | RSA keys that a request waits for: up to some seconds each | 16 | `ThrottlingException` |
//! | one, at the lowest priority | RSA keys for the pool | | |
//!
//! An RSA key is charged to its caller. While other accounts use keys, an account that has exceeded
//! its CPU share gets only the pool's keys, and `ThrottlingException` if none comes in time.
//!
//! AWS KMS also returns `ThrottlingException` for too many RSA operations, and every SDK retries it
//! with back-off. The error for a key that is not generated in time is
//! `DependencyTimeoutException`, which SDKs retry as well.
//!
//! All other operations (ECDSA, Ed25519, ML-KEM, HMAC, AES, and public operations with parsed RSA
//! and ML-DSA keys) are so fast that a switch of threads would cost more than it saves.

pub(crate) mod rsa_key_pool;
mod thread_pool;

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;
use std::{fmt, io};

use meridian_crypto::{KeyMaterial, MaterialError, process};
use meridian_model::{AccountId, KeySpec, Partition, ServiceError};
use meridian_system::workload::Claim;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::key_ring::log_internal;
use crate::key_workers::rsa_key_pool::{Prefill, RsaKeyPool};
use crate::key_workers::thread_pool::{QueueFull, ThreadPool};

/// Maximum number of queued private operations. With two threads and 2 ms per operation, the last
/// one waits for a second.
const PRIVATE_OPERATIONS_QUEUED: usize = 1_024;

/// Maximum number of queued RSA keys. A single thread could not generate more of them before the
/// deadline.
const KEYS_QUEUED: usize = 16;

/// Maximum time that a request waits for an RSA key. It is shorter than the 30 seconds that a
/// forwarded change, the request timeout and the example configuration for HAProxy allow.
const KEY_DEADLINE: Duration = Duration::from_secs(25);

/// How often a caller that has exceeded its share looks for a key in the pool.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Settings of the pool of RSA keys.
#[derive(Clone, Copy, Debug)]
pub struct KeyWorkersConfig {
    /// RSA keys of each size that are generated in advance; 0 disables the pool.
    pub rsa_keys_ahead: usize,
    /// Time at which their generation starts.
    pub filling: Prefill,
}

impl Default for KeyWorkersConfig {
    /// Eight keys of each size, about 50 KiB, after the first request for a key of that size.
    fn default() -> Self {
        Self { rsa_keys_ahead: 8, filling: Prefill::OnDemand }
    }
}

/// Threads for slow work with keys. All nodes of a process share them.
pub struct KeyWorkers {
    private_operations: ThreadPool,
    keys: Arc<ThreadPool>,
    rsa_key_pool: Arc<RsaKeyPool>,
}

impl fmt::Debug for KeyWorkers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyWorkers")
    }
}

impl KeyWorkers {
    /// Starts the threads.
    ///
    /// # Errors
    /// If the operating system cannot start a thread.
    pub fn start(config: KeyWorkersConfig) -> io::Result<Self> {
        Self::start_refilling_with(config, KeyMaterial::generate)
    }

    fn start_refilling_with(
        config: KeyWorkersConfig,
        make: impl Fn(KeySpec) -> Result<KeyMaterial, MaterialError> + Send + 'static,
    ) -> io::Result<Self> {
        let processors = available_parallelism().map_or(1, NonZero::get);
        let stock = Arc::new(RsaKeyPool::new(config.rsa_keys_ahead, config.filling));
        let filled = Arc::clone(&stock);
        let fill = move || {
            process::lower_thread_priority();
            filled.refill(make);
        };
        // Nothing joins this thread: on a busy machine it can need minutes for one key. It ends
        // after that key, which the closed pool wipes, or with the process.
        std::thread::Builder::new().name("rsa-ahead".to_owned()).spawn(fill)?;
        Ok(Self {
            private_operations: ThreadPool::start(
                "private-ops",
                processors,
                PRIVATE_OPERATIONS_QUEUED,
            )?,
            keys: Arc::new(ThreadPool::start("rsa-keys", processors, KEYS_QUEUED)?),
            rsa_key_pool: stock,
        })
    }

    /// Runs a private operation.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        account: AccountId,
        operation: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let (sender, receiver) = oneshot::channel();
        let job = move || {
            if !sender.is_closed() {
                let _ = sender.send(operation()); // the request may have been cancelled
            }
        };
        self.private_operations.submit(account, Box::new(job)).map_err(throttled)?;
        receiver.await.map_err(|_| ServiceError::internal())
    }

    /// Returns new key material of `spec` for a Region in `partition`.
    pub(crate) async fn generate_for(
        &self,
        account: AccountId,
        claim: Claim,
        partition: Partition,
        spec: KeySpec,
    ) -> Result<KeyMaterial, ServiceError> {
        if spec == KeySpec::SymmetricDefault {
            return KeyMaterial::generate_symmetric(partition)
                .map_err(log_internal("generating key material"));
        }
        self.generate(account, claim, spec).await
    }

    /// Returns new key material of any `spec` except `SYMMETRIC_DEFAULT`. RSA keys come from the
    /// pool if it has one.
    pub(crate) async fn generate(
        &self,
        account: AccountId,
        claim: Claim,
        spec: KeySpec,
    ) -> Result<KeyMaterial, ServiceError> {
        if !RsaKeyPool::supports(spec) {
            return KeyMaterial::generate(spec).map_err(log_internal("generating key material"));
        }
        let made = timeout(KEY_DEADLINE, self.await_rsa_key(account, &claim, spec)).await;
        made.unwrap_or_else(|_elapsed| {
            claim.require_share()?;
            Err(ServiceError::key_generation_timed_out(spec))
        })
    }

    /// Takes a key from the pool, or generates one. A caller that has exceeded its share waits for
    /// the pool, which is filled with CPU time that nobody else wants, or for its share to return.
    async fn await_rsa_key(
        &self,
        account: AccountId,
        claim: &Claim,
        spec: KeySpec,
    ) -> Result<KeyMaterial, ServiceError> {
        loop {
            if let Some(material) = self.rsa_key_pool.take(spec) {
                return Ok(material);
            }
            if claim.require_share().is_ok()
                && let Some(material) = self.generate_rsa(account, claim.clone(), spec).await?
            {
                return Ok(material);
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Returns `None` if the caller has exceeded its share by the time that a thread is free.
    async fn generate_rsa(
        &self,
        account: AccountId,
        claim: Claim,
        spec: KeySpec,
    ) -> Result<Option<KeyMaterial>, ServiceError> {
        let (sender, receiver) = oneshot::channel();
        let stock = Arc::clone(&self.rsa_key_pool);
        let job = move || {
            // The share is checked again, because the keys queued earlier have been charged now.
            let is_wanted = !sender.is_closed() && claim.require_share().is_ok();
            let made = is_wanted.then(|| claim.measure(|| KeyMaterial::generate(spec)));
            // A key whose caller timed out goes to the pool.
            if let Err(Some(Ok(unclaimed))) = sender.send(made) {
                stock.put(unclaimed);
            }
        };
        self.keys.submit(account, Box::new(job)).map_err(throttled)?;
        let made = receiver.await.map_err(|_| ServiceError::internal())?;
        made.transpose().map_err(log_internal("generating key material"))
    }

    /// Returns the number of ready keys of `spec`.
    #[must_use]
    pub fn ready_keys(&self, spec: KeySpec) -> usize {
        self.rsa_key_pool.len(spec)
    }

    /// Refuses new work, wipes the pool and waits for the running work of requests. Blocks for up
    /// to some seconds if a request's RSA key is being generated.
    pub fn stop(&self) {
        self.rsa_key_pool.close();
        self.private_operations.stop();
        self.keys.stop();
    }
}

impl Drop for KeyWorkers {
    fn drop(&mut self) {
        self.stop();
    }
}

fn throttled(_: QueueFull) -> ServiceError {
    ServiceError::too_many_operations()
}

#[cfg(test)]
mod tests {
    use meridian_model::ErrorCode;
    use meridian_system::workload::{Lane, Workload};
    use parking_lot::Mutex;

    use super::*;

    fn account() -> AccountId {
        "111122223333".parse().expect("valid")
    }

    fn claim() -> Claim {
        Workload::default().claim(account(), Lane::KeyGeneration, "user")
    }

    const NOTHING_AHEAD: KeyWorkersConfig =
        KeyWorkersConfig { rsa_keys_ahead: 0, filling: Prefill::OnDemand };

    #[tokio::test]
    async fn operations_run_on_other_threads() {
        let key_workers = KeyWorkers::start(NOTHING_AHEAD).expect("threads");
        let here = std::thread::current().id();
        let there =
            key_workers.run(account(), || std::thread::current().id()).await.expect("not full");
        assert_ne!(here, there);
        for spec in [KeySpec::Rsa2048, KeySpec::EccNistP256, KeySpec::Hmac224] {
            assert_eq!(
                key_workers.generate(account(), claim(), spec).await.expect("made").spec(),
                spec
            );
        }
        for (partition, len) in [(Partition::Aws, 32), (Partition::AwsCn, 16)] {
            let material = key_workers
                .generate_for(account(), claim(), partition, KeySpec::SymmetricDefault)
                .await
                .expect("made");
            assert_eq!(
                (material.spec(), material.encode().len()),
                (KeySpec::SymmetricDefault, 1 + len)
            );
        }
    }

    #[tokio::test]
    async fn rsa_keys_beyond_the_share_come_from_the_pool_while_others_use_keys() {
        let config = KeyWorkersConfig { rsa_keys_ahead: 1, filling: Prefill::OnDemand };
        let (release, released) = std::sync::mpsc::channel::<KeyMaterial>();
        let held_up = move |_| released.recv().or_else(|_| KeyMaterial::generate(KeySpec::Hmac256));
        let key_workers = KeyWorkers::start_refilling_with(config, held_up).expect("threads");
        let workload = Workload::default();
        let claim = workload.claim(account(), Lane::KeyGeneration, "user");
        claim.charge(Duration::from_mins(1));
        let alone = key_workers.generate(account(), claim.clone(), KeySpec::Rsa2048).await;

        let later = std::time::Instant::now() + Duration::from_mins(10);
        workload.note_key_use("444455556666".parse().expect("valid"), later);
        claim.charge(Duration::from_mins(1));
        tokio::time::pause();
        let refused = key_workers.generate(account(), claim.clone(), KeySpec::Rsa2048).await;
        assert_eq!(refused.expect_err("the pool stays empty").code, ErrorCode::Throttling);
        key_workers.generate(account(), claim.clone(), KeySpec::EccNistP256).await.expect("cheap");

        let mut waiting = std::pin::pin!(key_workers.generate(account(), claim, KeySpec::Rsa2048));
        assert!(futures::poll!(&mut waiting).is_pending());
        key_workers.rsa_key_pool.put(alone.expect("nobody else used keys"));
        waiting.await.expect("the pool has a key now");
        key_workers.stop();
        drop(release);
    }

    #[tokio::test]
    async fn a_panic_is_an_internal_error() {
        let key_workers = KeyWorkers::start(NOTHING_AHEAD).expect("threads");
        let refused = key_workers.run(account(), || -> u8 { panic!("on purpose") }).await;
        assert_eq!(refused, Err(ServiceError::internal()));
    }

    #[tokio::test]
    async fn stopped_key_workers_refuse_and_keep_nothing() {
        let key_workers =
            KeyWorkers::start(KeyWorkersConfig { rsa_keys_ahead: 1, filling: Prefill::OnDemand })
                .expect("threads");
        key_workers.rsa_key_pool.put(KeyMaterial::generate(KeySpec::Rsa2048).expect("made"));
        key_workers.stop();
        assert_eq!(key_workers.ready_keys(KeySpec::Rsa2048), 0);
        assert_eq!(
            key_workers.run(account(), || 1).await.expect_err("stopped").code,
            ErrorCode::Throttling
        );
    }

    #[test]
    fn stopping_does_not_wait_for_a_key_for_the_pool() {
        let (begun, has_begun) = std::sync::mpsc::channel();
        let (release, released) = std::sync::mpsc::channel();
        let starved = move |_| {
            begun.send(()).expect("the test waits");
            let _ = released.recv_timeout(Duration::from_secs(30));
            KeyMaterial::generate(KeySpec::Hmac256) // quick even at the lowest priority
        };
        let config = KeyWorkersConfig { rsa_keys_ahead: 1, filling: Prefill::FromStart };
        let key_workers = KeyWorkers::start_refilling_with(config, starved).expect("threads");
        has_begun.recv().expect("a key is missing");
        key_workers.stop();
        release.send(()).expect("the thread is still at work");
        assert!(has_begun.recv().is_err(), "it ends instead of beginning another key");
        assert_eq!(key_workers.ready_keys(KeySpec::Hmac256), 0);
    }

    #[tokio::test]
    async fn a_full_queue_throttles() {
        let key_workers = KeyWorkers::start(NOTHING_AHEAD).expect("threads");
        let (release, released) = std::sync::mpsc::channel::<()>();
        let released = Arc::new(Mutex::new(released));
        let threads = available_parallelism().map_or(1, NonZero::get);
        for _ in 0..threads + PRIVATE_OPERATIONS_QUEUED {
            let released = Arc::clone(&released);
            let job = Box::new(move || {
                // Blocks until the sender is dropped.
                let _ = released.lock().recv();
            });
            while key_workers.private_operations.submit(account(), job.clone()).is_err() {
                std::thread::yield_now(); // the threads have not started their jobs yet
            }
        }
        let refused = key_workers.run(account(), || ()).await.expect_err("full");
        assert_eq!(refused.code, ErrorCode::Throttling);
        let message = "You have exceeded the rate at which you may call KMS. Reduce the frequency \
                       of your calls.";
        assert_eq!(refused.message, message);
        drop(release);
    }
}

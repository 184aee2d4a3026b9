//! Threads for slow work with keys: RSA and ML-DSA private operations, and the generation of RSA
//! keys.
//!
//! | threads | work | queue per account | when it is full |
//! |---|---|---|---|
//! | one per processor | private operations, preparing RSA keys: up to some milliseconds each | 1,024 | `ThrottlingException` |
//! | one per two processors | RSA keys that a request waits for: up to some seconds each | 16 | `ThrottlingException` |
//! | one, at the lowest priority | RSA keys for the pool | | |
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
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::key_ring::log_internal;
use crate::key_workers::rsa_key_pool::{Prefill, RsaKeyPool};
use crate::key_workers::thread_pool::{QueueFull, ThreadPool};

/// Maximum number of queued private operations. With two threads and 2 ms per operation, the last
/// one waits for a second.
const PRIVATE_OPERATIONS_QUEUED: usize = 1_024;

/// Maximum number of queued RSA keys. A single thread could not generate more of them before the
/// deadline.
const KEYS_QUEUED: usize = 16;

/// Maximum time that a request waits for an RSA key. It is shorter than the timeout of a forwarded
/// change.
const KEY_DEADLINE: Duration = Duration::from_secs(6);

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
            keys: Arc::new(ThreadPool::start("rsa-keys", processors.div_ceil(2), KEYS_QUEUED)?),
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
        partition: Partition,
        spec: KeySpec,
    ) -> Result<KeyMaterial, ServiceError> {
        if spec == KeySpec::SymmetricDefault {
            return KeyMaterial::generate_symmetric(partition)
                .map_err(log_internal("generating key material"));
        }
        self.generate(account, spec).await
    }

    /// Returns new key material of any `spec` except `SYMMETRIC_DEFAULT`. RSA keys come from the
    /// pool if it has one.
    pub(crate) async fn generate(
        &self,
        account: AccountId,
        spec: KeySpec,
    ) -> Result<KeyMaterial, ServiceError> {
        if !RsaKeyPool::supports(spec) {
            return KeyMaterial::generate(spec).map_err(log_internal("generating key material"));
        }
        match self.rsa_key_pool.take(spec) {
            Some(material) => Ok(material),
            None => self.generate_rsa(account, spec).await,
        }
    }

    async fn generate_rsa(
        &self,
        account: AccountId,
        spec: KeySpec,
    ) -> Result<KeyMaterial, ServiceError> {
        let (sender, receiver) = oneshot::channel();
        let stock = Arc::clone(&self.rsa_key_pool);
        let job = move || {
            if sender.is_closed() {
                return;
            }
            // A key whose caller timed out goes to the pool.
            if let Err(Ok(unclaimed)) = sender.send(KeyMaterial::generate(spec)) {
                stock.put(unclaimed);
            }
        };
        self.keys.submit(account, Box::new(job)).map_err(throttled)?;
        let made = timeout(KEY_DEADLINE, receiver)
            .await
            .map_err(|_elapsed| ServiceError::key_generation_timed_out(spec))?;
        made.map_err(|_| ServiceError::internal())?.map_err(log_internal("generating key material"))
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
    use parking_lot::Mutex;

    use super::*;

    fn account() -> AccountId {
        "111122223333".parse().expect("valid")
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
            assert_eq!(key_workers.generate(account(), spec).await.expect("made").spec(), spec);
        }
        for (partition, len) in [(Partition::Aws, 32), (Partition::AwsCn, 16)] {
            let material = key_workers
                .generate_for(account(), partition, KeySpec::SymmetricDefault)
                .await
                .expect("made");
            assert_eq!(
                (material.spec(), material.encode().len()),
                (KeySpec::SymmetricDefault, 1 + len)
            );
        }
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

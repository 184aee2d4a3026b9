//! Background work for key stores. Every node keeps the connected ones open. The leader finishes
//! connecting and disconnecting, and destroys the backing keys of deleted keys.
//!
//! A job follows from the state alone, so a new leader starts it again. The revision of the key
//! store keeps a late result out of the state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_crypto::identity_secret::generate_password;
use meridian_key_stores::Client;
use meridian_key_stores::hsm::{Login, Passwords, RotationError};
use meridian_model::{
    ConnectionErrorCodeType as Code, KeyArn, KeyStoreId, Operation, ServiceError,
};
use meridian_state::RegionState;
use meridian_state::records::key_stores::{
    Backend, Connection, DeletedHsmKey, HsmBackend, KeyStoreChange, KeyStoreCommand,
    KeyStoreRecord, XksBackend,
};
use meridian_system::pace::paced;
use tokio_util::task::AbortOnDropHandle;

use crate::changes::commit::Rejected;
use crate::key_ring::log_internal;
use crate::kms::Kms;
use crate::kms::operations::key_stores::records;

/// Interval between two comparisons with the state.
const INTERVAL: Duration = Duration::from_millis(100);

/// Pause before a job is repeated whose result could not be stored.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// After this number of wrong passwords, AWS CloudHSM locks `kmsuser` out. It is counted here,
/// because tokens have other limits or none.
const FAILED_LOGINS_MAX: u8 = 5;

/// Deleted keys that are looked at in one round.
const DELETIONS_PER_ROUND: usize = 1_000;

/// The work of the leader for one key store.
enum Job {
    Connect(Arc<KeyStoreRecord>, String),
    Disconnect(Arc<KeyStoreRecord>),
    Destroy(Arc<DeletedHsmKey>),
}

fn due_jobs(state: &RegionState) -> impl Iterator<Item = (KeyStoreId, Job)> {
    let transitions = state.key_stores().filter_map(|store| match &store.connection {
        Connection::Connecting { request_id } => {
            Some((store.id, Job::Connect(Arc::clone(store), request_id.clone())))
        }
        Connection::Disconnecting => Some((store.id, Job::Disconnect(Arc::clone(store)))),
        _ => None,
    });
    let deleted = state.deleted_hsm_keys().take(DELETIONS_PER_ROUND);
    transitions.chain(deleted.map(|key| (key.store, Job::Destroy(Arc::clone(key)))))
}

impl Kms {
    /// Runs until the future is dropped. Each key store has at most one job at a time, in a task of
    /// its own, so that a backend that hangs delays nothing else.
    pub(crate) async fn run_key_stores(&self) {
        let mut jobs: BTreeMap<KeyStoreId, AbortOnDropHandle<()>> = BTreeMap::new();
        let mut applied = self.node.group().applied();
        loop {
            tokio::time::sleep(INTERVAL).await;
            jobs.retain(|_, job| !job.is_finished());
            applied.mark_unchanged();
            let state = self.node.state();
            self.key_stores.close_unused(&state);
            if state.key_stores().next().is_none() && due_jobs(&state).next().is_none() {
                drop(state);
                let _ = applied.changed().await; // fails only when the node stops
                continue;
            }
            // Old state can contain an old password, with which a login would fail.
            if self.node.ring().is_err() || !self.node.is_fresh() {
                continue;
            }
            for store in self.node.state().key_stores().filter(|store| store.is_connected()) {
                // Requests report a backend that is missing in the configuration.
                drop(self.open_key_store(store));
            }
            if self.node.is_leader() {
                for (id, job) in due_jobs(&self.node.state()) {
                    let start =
                        || AbortOnDropHandle::new(self.node.detach(self.clone().run_job(id, job)));
                    jobs.entry(id).or_insert_with(start);
                }
            }
        }
    }

    async fn run_job(self, id: KeyStoreId, job: Job) {
        let done = match job {
            Job::Connect(store, request_id) => self.finish_connecting(&store, &request_id).await,
            Job::Disconnect(store) => self.finish_disconnecting(&store).await,
            Job::Destroy(key) => self.destroy_backing_key(&key).await,
        };
        if let Err(Rejected::Refused(error)) = done
            && error.is_retryable()
        {
            tracing::warn!(key_store = %id, %error, "a key store task failed; retrying");
            tokio::time::sleep(paced(RETRY_PAUSE)).await;
        }
    }

    async fn finish_connecting(
        &self,
        store: &KeyStoreRecord,
        request_id: &str,
    ) -> Result<(), Rejected> {
        let change = match &store.backend {
            Backend::Hsm(backend) => self.connect_hsms(store, backend).await?,
            Backend::Xks(backend) => self.connect_proxy(store, backend, request_id).await,
        };
        self.node.commit(store.command(change.clone()).into()).await?;
        if let KeyStoreChange::Failed(code) = change {
            tracing::warn!(key_store = %store.id, %code, "a key store could not be connected");
        } else {
            tracing::info!(key_store = %store.id, "a key store is connected");
        }
        Ok(())
    }

    async fn connect_proxy(
        &self,
        store: &KeyStoreRecord,
        backend: &XksBackend,
        request_id: &str,
    ) -> KeyStoreChange {
        let unseal = self.unsealer(store.id);
        let health = async {
            let client = self.key_stores.xks_client(store.account, store.id, backend, &unseal)?;
            client.check_health(Operation::ConnectCustomKeyStore.name(), request_id).await
        };
        match health.await {
            Ok(()) => KeyStoreChange::Connected { partly_rotated: None },
            Err(fault) => KeyStoreChange::Failed(fault.connection_code()),
        }
    }

    async fn connect_hsms(
        &self,
        store: &KeyStoreRecord,
        backend: &HsmBackend,
    ) -> Result<KeyStoreChange, Rejected> {
        let Ok(cluster) = self.key_stores.cluster(store.account, &backend.cluster_id) else {
            return Ok(KeyStoreChange::Failed(Code::ClusterNotFound));
        };
        if backend.failed_logins >= FAILED_LOGINS_MAX {
            return Ok(KeyStoreChange::Failed(Code::UserLockedOut));
        }
        let passwords = Passwords::open(backend, &self.unsealer(store.id))?;
        let is_unfinished = backend.rotation.is_some();
        // A key store that shares a token with a seal must not change the PIN of that seal.
        let may_rotate = self.key_stores.require_own_tokens(&cluster).is_ok();
        let login = match Login::begin(&cluster, &passwords).await {
            Ok(login) => login,
            Err(code) => return Ok(KeyStoreChange::Failed(code)),
        };
        if !(is_unfinished || (cluster.rotates_password() && may_rotate)) {
            return Ok(KeyStoreChange::Connected { partly_rotated: None });
        }
        let may_give_up = !cluster.rotates_password();
        Ok(match login.rotate(&self.begin_rotation(store).await?).await {
            Ok(partly_rotated) => KeyStoreChange::Connected { partly_rotated },
            Err(RotationError::Refused) if may_give_up => {
                KeyStoreChange::ConnectedWithFormerPassword
            }
            Err(RotationError::PartlyRefused(tokens)) if may_give_up => {
                KeyStoreChange::Connected { partly_rotated: Some(tokens) }
            }
            Err(RotationError::Refused | RotationError::PartlyRefused(_)) => {
                KeyStoreChange::Failed(Code::InternalError)
            }
            Err(RotationError::Failed(code)) => KeyStoreChange::Failed(code),
        })
    }

    /// Commits a new password. Returns those of the state, where an unfinished rotation wins.
    async fn begin_rotation(&self, store: &KeyStoreRecord) -> Result<Passwords, Rejected> {
        let password = generate_password().map_err(log_internal("generating a password"))?;
        let change = KeyStoreChange::BeginRotation(self.seal_for_key_store(store.id, &password)?);
        self.node.commit(store.command(change).into()).await?;
        match self.node.state().key_store(store.account, store.id).map(Arc::as_ref) {
            Some(KeyStoreRecord { backend: Backend::Hsm(backend), revision, .. })
                if *revision == store.revision =>
            {
                Ok(Passwords::open(backend, &self.unsealer(store.id))?)
            }
            _ => Err(ServiceError::key_store_changed(store.id).into()),
        }
    }

    /// Waits until every node knows of the disconnection or refuses all requests.
    async fn finish_disconnecting(&self, store: &KeyStoreRecord) -> Result<(), Rejected> {
        self.node.await_in_force(self.node.applied_index()).await?;
        self.node.commit(store.command(KeyStoreChange::Disconnected).into()).await?;
        tracing::info!(key_store = %store.id, "a key store is disconnected");
        Ok(())
    }

    /// Makes one attempt, as AWS KMS does, and records the deletion with the result.
    async fn destroy_backing_key(&self, key: &DeletedHsmKey) -> Result<(), Rejected> {
        let DeletedHsmKey { account, key_id, store: id, .. } = *key;
        let state = self.node.state();
        let arn = KeyArn {
            partition: state.partition(),
            region: state.region().clone(),
            account,
            key_id,
        };
        let store = state.key_store(account, id).filter(|store| store.is_connected());
        let open = store.and_then(|store| self.open_key_store(store).ok());
        let is_destroyed = match open.as_ref().map(|open| &open.client) {
            Some(Client::Hsm(hsms)) => hsms.destroy_key(&arn.to_string()).await,
            _ => false,
        };
        if !is_destroyed {
            tracing::warn!(label = %arn, "the backing key of a deleted key may still be in an HSM");
        }
        let data = records::of_deletion(key, is_destroyed);
        self.record_deletion(key.at, account, key_id, Some(&data)).await?;
        let change = KeyStoreChange::ForgetKey(key_id);
        self.node
            .commit(KeyStoreCommand { account, id, revision: 0, change }.into())
            .await
            .map(drop)
    }
}

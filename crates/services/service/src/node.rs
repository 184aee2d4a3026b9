//! The context that the services of one node share: its configuration, Raft group, key ring,
//! clock, audit trail and links. State that only one service needs belongs to that service.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use meridian_audit::Trail;
use meridian_consensus::Group;
use meridian_crypto::{AttestationRoots, RootKey, SecretBytes, UnsealError};
use meridian_failover::Failover;
use meridian_identity::{Caller, CredentialStore};
use meridian_model::{Clock, ErrorCode, Region, ServiceError, Timestamp};
use meridian_replication::{InvalidAddress, PeersChanged, Replicator};
use meridian_state::RegionState;
use meridian_state::records::identities::ClusterRegions;
use meridian_system::workload::{Claim, Lane, Workload, in_current_admission};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::backlog::Backlog;
use crate::configuration::{Configuration, SettingDigests, setting_digest};
use crate::exclusion::Exclusion;
use crate::issuer_keys::IssuerKeys;
use crate::key_ring::KeyRing;
use crate::key_workers::KeyWorkers;
use crate::node::start::{Stage, Start};
use crate::node::steps::Steps;
use crate::refusal_rates::RefusalRates;

mod backup_streams;
mod config;
pub(crate) mod start;
mod steps;

pub use backup_streams::BackupStreams;

pub use config::{FirstAdministrator, OnStale, ServiceConfig};

/// Maximum time that a read, or any request on a stale node, waits for the leader.
const READ_DEADLINE: Duration = Duration::from_secs(3);

/// The parts of a node that all its services use. Cheap to clone.
#[derive(Clone)]
pub struct NodeContext(Arc<Inner>);

/// A weak reference to the context, for objects that can outlive its node.
#[derive(Debug)]
pub(crate) struct WeakNodeContext(Weak<Inner>);

impl WeakNodeContext {
    /// Returns the context if its node still exists.
    pub(crate) fn upgrade(&self) -> Option<NodeContext> {
        self.0.upgrade().map(NodeContext)
    }
}

struct Inner {
    config: ServiceConfig,
    configuration: RwLock<Arc<Configuration>>,
    /// Held while the links are brought in line with the configuration and the state.
    relinking: tokio::sync::Mutex<()>,
    exclusion: Mutex<Exclusion>,
    /// Follows from `exclusion`, so that requests need no lock.
    is_removed: AtomicBool,
    group: Group,
    /// Empty while the node is sealed.
    ring: OnceLock<Arc<KeyRing>>,
    clock: Arc<dyn Clock>,
    trail: Arc<Trail>,
    key_workers: Arc<KeyWorkers>,
    replicator: OnceLock<Replicator>,
    failover: OnceLock<Failover>,
    backup_streams: OnceLock<Weak<dyn BackupStreams>>,
    refusal_rates: RefusalRates,
    workload: Workload,
    steps: Steps,
    backlog: Mutex<Backlog>,
    start: Start,
    /// Runtime of the node.
    runtime: Handle,
}

impl fmt::Debug for NodeContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeContext").field(self.0.group.name()).finish()
    }
}

/// Readiness of a node, with the reason if it is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)] // independent facts, shown one by one
pub struct Readiness {
    /// The node has no root key that opens its data.
    pub is_sealed: bool,
    /// The node knows a leader of its Region.
    pub has_leader: bool,
    /// The node has the Region's data, and that is not older than the allowed staleness.
    pub is_fresh: bool,
    /// Audit records can be written.
    pub can_record: bool,
    /// Other nodes have newer data of the Region.
    pub is_superseded: bool,
    /// The node or its Region has been removed from the cluster.
    pub is_removed: bool,
    /// The node is no longer waiting for the revocations that other Regions made while it was down.
    pub has_greeted: bool,
    /// Clients would refuse the node's API certificate.
    pub has_expired_certificate: bool,
}

impl Readiness {
    /// Returns whether load balancers should send requests to the node.
    #[must_use]
    pub const fn is_ready_for_clients(self) -> bool {
        self.is_ready() && !self.has_expired_certificate
    }

    /// Returns whether the node can handle every kind of request that reaches it.
    #[must_use]
    pub const fn is_ready(self) -> bool {
        !self.is_sealed
            && self.has_leader
            && self.is_fresh
            && self.can_record
            && !self.is_superseded
            && !self.is_removed
            && self.has_greeted
    }
}

impl NodeContext {
    pub(crate) fn new(
        config: ServiceConfig,
        configuration: Configuration,
        group: Group,
        ring: Option<Arc<KeyRing>>,
        clock: Arc<dyn Clock>,
        trail: Arc<Trail>,
        key_workers: Arc<KeyWorkers>,
    ) -> Self {
        if let Some(ring) = &ring {
            require_fitting_root_key(&group, Arc::clone(ring));
        }
        let reader = group.reader().clone();
        trail.record_log_positions(move || {
            // Read first, so that the state is at least as new.
            let index = *reader.applied().borrow();
            Some(reader.state().position_at(index)?.to_string())
        });
        Self(Arc::new(Inner {
            config,
            configuration: RwLock::new(Arc::new(configuration)),
            relinking: tokio::sync::Mutex::default(),
            exclusion: Mutex::default(),
            is_removed: AtomicBool::new(false),
            group,
            ring: ring.map_or_else(OnceLock::new, OnceLock::from),
            clock,
            trail,
            key_workers,
            replicator: OnceLock::new(),
            failover: OnceLock::new(),
            backup_streams: OnceLock::new(),
            refusal_rates: RefusalRates::new(),
            workload: Workload::default(),
            steps: Steps::default(),
            backlog: Mutex::default(),
            start: Start::new(),
            runtime: Handle::current(),
        }))
    }

    pub(crate) fn backup_slot(&self) -> &OnceLock<Weak<dyn BackupStreams>> {
        &self.0.backup_streams
    }

    /// Runs `work` to its end, even if the caller drops the handle. It runs on the runtime of the
    /// node, because the thread of a connection may end earlier.
    pub(crate) fn detach<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.runtime.spawn(self.in_steps(in_current_admission(work)))
    }

    /// Lets Raft go ahead of `work`, which must be all that its task does.
    pub(crate) fn in_steps<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        self.0.steps.clone().run(work)
    }

    pub(crate) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.0.backlog.lock()
    }

    pub(crate) fn workload(&self) -> &Workload {
        &self.0.workload
    }

    /// Returns the share of this node to which a caller's work is charged.
    #[must_use]
    pub fn claim(&self, caller: &Caller, lane: Lane) -> Claim {
        self.0.workload.claim(caller.account, lane, caller.name_for_limits())
    }

    /// Runs `work` with a clone of `service`, on a thread where it may block. This is for the
    /// node's own chores; work that an account causes needs a [`Claim`].
    pub(crate) async fn blocking<S: Clone + Send + 'static, T: Send + 'static>(
        &self,
        service: &S,
        work: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let service = service.clone();
        self.0.runtime.spawn_blocking(move || work(&service)).await.map_err(|error| {
            tracing::debug!(%error, "work on another thread panicked or was cancelled");
            ServiceError::internal()
        })
    }

    pub(crate) fn downgrade(&self) -> WeakNodeContext {
        WeakNodeContext(Arc::downgrade(&self.0))
    }

    /// Connects the service with the links of its node. May be called only once, before the first
    /// request.
    pub fn connect(&self, replicator: Replicator) {
        let failover = Failover::new(self.0.group.clone(), replicator.clone());
        let is_first =
            self.0.replicator.set(replicator).is_ok() && self.0.failover.set(failover).is_ok();
        assert!(is_first, "a node has one replicator");
    }

    /// Unseals the node with the root key of its Region.
    ///
    /// # Errors
    /// `ValidationException` if the node is not sealed, or if the root key belongs to another
    /// Region.
    pub fn unseal(&self, root_key: RootKey) -> Result<(), ServiceError> {
        let invalid = |message| Err(ServiceError::new(ErrorCode::Validation, message));
        let ring = Arc::new(KeyRing::new(root_key, self.0.group.name().region.clone()));
        if !ring.can_open(&self.state()) {
            return invalid(
                "This is not the root key of this Region: it can't decrypt the Region's data.",
            );
        }
        if self.0.ring.set(Arc::clone(&ring)).is_err() {
            return invalid("This node is not sealed.");
        }
        require_fitting_root_key(&self.0.group, ring);
        Ok(())
    }

    /// Waits until this node has data that its root key does not open. That can happen only to a
    /// node that got its root key before it had any data.
    pub async fn root_key_refuted(&self) {
        let mut applied = self.0.group.applied();
        let is_decided = applied.wait_for(|_| self.root_key_fits().is_some()).await.is_ok();
        if !is_decided || self.root_key_fits() == Some(true) {
            std::future::pending::<()>().await;
        }
    }

    /// Returns `None` while the node is sealed or has no data.
    fn root_key_fits(&self) -> Option<bool> {
        let ring = self.0.ring.get()?;
        ring.fits().or_else(|| {
            let state = self.state();
            state.oldest_domain_key().map(|_| ring.can_open(&state))
        })
    }

    /// Opens the private key of the Region, which is sealed with the root key. Returns `None` while
    /// the node is sealed.
    #[must_use]
    pub fn open_region_key(&self, sealed: &[u8]) -> Option<Result<SecretBytes, UnsealError>> {
        self.0.ring.get().map(|ring| ring.open_region_key(sealed))
    }

    /// Returns the readiness of this node.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        let has_leader = self.0.group.leadership().borrow().leader.is_some();
        Readiness {
            is_sealed: self.shared_ring().is_err(),
            has_leader,
            is_fresh: self.root_key_fits().is_some() && self.may_use_state(),
            can_record: self.0.trail.is_healthy(),
            is_superseded: self.0.group.successor().is_some(),
            is_removed: self.is_removed(),
            has_greeted: self.0.start.is_serving(),
            has_expired_certificate: self.0.group.own_report().facts.has_expired_api_certificate,
        }
    }

    /// Returns whether the applied state is not older than the allowed staleness.
    pub(crate) fn is_fresh(&self) -> bool {
        self.0.group.is_fresh()
    }

    /// Returns whether cryptographic operations may use the applied state without asking the
    /// leader. Even `on_stale = "serve"` does not allow a state that the node knows to be wrong.
    pub(crate) fn may_use_state(&self) -> bool {
        let is_only_stale = || self.group().has_intact_state() && !self.group().may_be_foreign();
        self.is_fresh() || self.0.config.on_stale == OnStale::Serve && is_only_stale()
    }

    pub(crate) fn config(&self) -> &ServiceConfig {
        &self.0.config
    }

    pub(crate) fn group(&self) -> &Group {
        &self.0.group
    }

    pub(crate) fn state(&self) -> Arc<RegionState> {
        self.0.group.state()
    }

    /// Returns whether this node is the leader and has applied everything that earlier leaders
    /// acknowledged.
    pub(crate) fn is_leader(&self) -> bool {
        self.0.group.is_established_leader()
    }

    pub(crate) fn replicator(&self) -> Option<&Replicator> {
        self.0.replicator.get()
    }

    /// Returns the part of this node in automatic failover.
    ///
    /// # Errors
    /// Before [`NodeContext::connect`].
    pub fn failover(&self) -> Result<&Failover, ServiceError> {
        self.0.failover.get().ok_or_else(ServiceError::internal)
    }

    /// Returns the witness in the plan of the Region, and whether its loss would be taken over now.
    /// Only the leader knows the latter.
    #[must_use]
    pub fn protection(&self) -> Option<(Region, bool)> {
        let witness = self.state().active_plan()?.plan.terms.witness.clone();
        Some((witness, self.failover().is_ok_and(|failover| failover.blocker().is_none())))
    }

    pub(crate) fn start(&self) -> &Start {
        &self.0.start
    }

    /// Waits until the node has tried to catch up with the other Regions after its start.
    pub(crate) async fn greeted(&self) {
        self.0.start.reached(Stage::Complete).await;
    }

    /// Returns whether clients have to wait, because other Regions may have revoked their access.
    pub(crate) fn is_catching_up(&self) -> bool {
        !self.0.start.is_serving() && self.cluster_regions().regions.len() > 1
    }

    pub(crate) fn refusal_rates(&self) -> &RefusalRates {
        &self.0.refusal_rates
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.0.is_removed.load(Ordering::Relaxed)
    }

    pub(crate) fn exclusion(&self) -> Exclusion {
        self.0.exclusion.lock().clone()
    }

    pub(crate) fn change_exclusion(&self, change: impl FnOnce(&mut Exclusion)) {
        let mut exclusion = self.0.exclusion.lock();
        change(&mut exclusion);
        let refusal = exclusion.refusal();
        let was_removed = self.0.is_removed.swap(refusal.is_some(), Ordering::Relaxed);
        if let Some(refusal) = refusal.filter(|_| !was_removed) {
            tracing::error!("{refusal}");
        }
    }

    pub(crate) fn configured_credentials(&self) -> &Arc<dyn CredentialStore> {
        &self.0.config.credentials
    }

    /// Returns the current time for checks of the age of signatures.
    pub(crate) fn signature_time(&self) -> Timestamp {
        self.0.config.signature_clock.as_ref().map_or_else(|| self.now(), |clock| clock.now())
    }

    /// Returns the Regions of the cluster, and the first identity home of the configuration.
    #[must_use]
    pub fn cluster_regions(&self) -> ClusterRegions {
        let configuration = self.configuration();
        let regions = configuration.regions(&self.state());
        ClusterRegions { home: configuration.identity_home.clone(), regions }
    }

    /// Returns the settings that describe the cluster, as they were last loaded.
    #[must_use]
    pub fn configuration(&self) -> Arc<Configuration> {
        Arc::clone(&self.0.configuration.read())
    }

    /// Returns the keys of the OpenID issuers.
    #[must_use]
    pub fn issuer_keys(&self) -> &dyn IssuerKeys {
        self.0.config.issuer_keys.as_ref()
    }

    /// Returns the settings that must be the same in all Regions.
    pub(crate) fn cluster_settings(&self) -> SettingDigests {
        let mut settings = self.configuration().cluster_settings.clone();
        settings.insert("openid_issuers.keys_file".into(), self.issuer_keys().file_digest());
        settings
    }

    /// Returns the settings that the leader compares, including those whose effect changes without
    /// a reload.
    pub(crate) fn compared_settings(&self) -> SettingDigests {
        let configuration = self.configuration();
        // Once its account has a user, the section has no effect, and may be missing.
        let is_due = |first: &&FirstAdministrator| self.state().lacks_administrator(first.account);
        let administrator = self
            .first_administrator()
            .filter(is_due)
            .map(|first| format!("{} {} {}", first.account, first.user, first.access_key_id));
        let mut settings = configuration.region_settings.clone();
        settings.extend(self.cluster_settings());
        settings.insert("administrator".into(), setting_digest(&administrator.unwrap_or_default()));
        settings
    }

    /// Returns one sentence for each of these settings that the data of the Region overrules.
    #[must_use]
    pub fn overruled_settings(&self) -> Vec<String> {
        self.configuration().overruled_settings(&self.state())
    }

    /// Applies a configuration that was read again. The leader proposes what it adds.
    ///
    /// # Errors
    /// If an address is not valid. Nothing has changed then.
    pub async fn reconfigure(&self, new: Configuration) -> Result<PeersChanged, InvalidAddress> {
        let _relinking = self.0.relinking.lock().await;
        let changed = match self.replicator() {
            Some(replicator) => replicator.set_peers(new.links(&self.state())).await?,
            None => PeersChanged::default(),
        };
        *self.0.configuration.write() = Arc::new(new);
        Ok(changed)
    }

    /// Starts and ends links after the state has gained or lost a Region.
    pub(crate) async fn relink(&self) {
        let _relinking = self.0.relinking.lock().await;
        let Some(replicator) = self.replicator() else { return };
        let links = self.configuration().links(&self.state());
        if !replicator.peers().iter().eq(links.keys())
            && let Err(error) = replicator.set_peers(links).await
        {
            tracing::error!(%error, "the links don't match the Regions of the cluster");
        }
    }

    /// Returns whether this node leads its Region. False for one that returns from an outage and
    /// has not heard of its successor yet.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.0.group.is_confirmed_leader()
    }

    /// Returns the identity home that this node knows, after the generation and number of its term.
    #[must_use]
    pub fn known_home(&self) -> Option<((u32, u32), meridian_model::Region)> {
        let state = self.state();
        let view = state.home_view()?;
        let number = view.record().map_or(0, |record| record.rank.term.number);
        Some(((view.generation(), number), state.identities().regions()?.home.clone()))
    }

    /// Returns the log index of the newest command that this node has applied.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        *self.0.group.applied().borrow()
    }

    pub(crate) fn trail(&self) -> &Trail {
        &self.0.trail
    }

    pub(crate) fn first_administrator(&self) -> Option<&FirstAdministrator> {
        self.0.config.first_administrator.as_ref()
    }

    pub(crate) fn attestation_roots(&self) -> &Arc<AttestationRoots> {
        &self.0.config.attestation_roots
    }

    pub(crate) fn key_workers(&self) -> &KeyWorkers {
        &self.0.key_workers
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.0.clock.now()
    }

    pub(crate) fn has_virtual_clock(&self) -> bool {
        self.0.clock.is_virtual()
    }

    /// Returns the key ring of this node.
    pub(crate) fn ring(&self) -> Result<&KeyRing, ServiceError> {
        self.shared_ring().map(Arc::as_ref)
    }

    /// Returns the key ring of this node, for work on other threads.
    ///
    /// # Errors
    /// If the node is sealed.
    pub fn shared_ring(&self) -> Result<&Arc<KeyRing>, ServiceError> {
        let ring = self.0.ring.get().filter(|_| self.root_key_fits() != Some(false));
        ring.ok_or_else(ServiceError::sealed_node)
    }
}

/// Keeps the node from leading if the root key in `ring` does not open its data.
fn require_fitting_root_key(group: &Group, ring: Arc<KeyRing>) {
    group.set_root_key_check(move |state| ring.can_open(state));
}

/// Returns the time until which a read that starts now may wait for the leader.
pub(crate) fn read_deadline() -> Instant {
    Instant::now() + READ_DEADLINE
}

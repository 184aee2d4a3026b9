//! The services of one node, and how they are put together.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_audit::Trail;
use meridian_consensus::Group;
use meridian_key_stores::KeyStores;
use meridian_model::Clock;

use crate::admin::Admin;
use crate::authenticator::Authenticator;
use crate::configuration::Configuration;
use crate::console::ConsoleBackend;
use crate::exclusion::RemovalFile;
use crate::iam::Iam;
use crate::key_ring::KeyRing;
use crate::key_workers::KeyWorkers;
use crate::kms::Kms;
use crate::monitoring::Monitoring;
use crate::node::{NodeContext, ServiceConfig};
use crate::scheduler::Scheduler;

/// The files of a node that are outside of Raft.
#[derive(Debug)]
pub struct LocalFiles {
    trail: Arc<Trail>,
    /// The folder for metrics, the positions of subscriptions, and unsent uses of credentials.
    monitoring: PathBuf,
    removal: RemovalFile,
}

impl LocalFiles {
    /// Returns the files of the node with this data folder.
    #[must_use]
    pub fn new(trail: Arc<Trail>, data_dir: &Path) -> Self {
        Self {
            trail,
            monitoring: data_dir.join("monitoring"),
            removal: RemovalFile::load(data_dir),
        }
    }
}

/// The services of one node. Each one uses only those above it in this list.
#[derive(Debug)]
pub struct Services {
    /// The context that all of them share.
    pub node: NodeContext,
    /// Access keys and sessions.
    pub authenticator: Authenticator,
    /// IAM and STS.
    pub iam: Iam,
    /// Metrics, alarms, events, quotas and audit search.
    pub monitoring: Arc<Monitoring>,
    /// KMS.
    pub kms: Kms,
    /// Requests of operators.
    pub admin: Arc<Admin>,
    /// Requests of the console.
    pub console: ConsoleBackend,
    /// Background work.
    pub scheduler: Scheduler,
}

impl Services {
    /// Returns the fingerprint of the root key; `None` while the node is sealed.
    #[must_use]
    pub fn root_key_fingerprint(&self) -> Option<String> {
        self.node.ring().ok().map(|ring| ring.root_key_for_backup().fingerprint())
    }

    /// Returns the services of a node. Without a key ring, the node is sealed and refuses every
    /// request until [`NodeContext::unseal`].
    ///
    /// # Panics
    /// If called outside of a Tokio runtime.
    #[must_use]
    pub fn new(
        config: ServiceConfig,
        configuration: Configuration,
        group: Group,
        ring: Option<Arc<KeyRing>>,
        clock: Arc<dyn Clock>,
        files: LocalFiles,
        key_workers: Arc<KeyWorkers>,
    ) -> Self {
        let key_stores = Arc::new(KeyStores::new(
            Arc::clone(&config.key_store_backends),
            group.name().region.clone(),
            Arc::clone(config.signature_clock.as_ref().unwrap_or(&clock)),
        ));
        let node =
            NodeContext::new(config, configuration, group, ring, clock, files.trail, key_workers);
        let remembered = files.removal.exclusion(&node.group().name().region);
        node.change_exclusion(|exclusion| *exclusion = remembered);
        let authenticator = Authenticator::new(node.clone());
        let iam = Iam::new(node.clone(), authenticator.clone());
        let monitoring = Arc::new(Monitoring::new(
            node.clone(),
            iam.clone(),
            Arc::clone(&key_stores),
            &files.monitoring,
        ));
        let kms = Kms::new(
            node.clone(),
            authenticator.clone(),
            iam.clone(),
            monitoring.clone(),
            key_stores,
        );
        let admin =
            Arc::new(Admin::new(node.clone(), iam.clone(), monitoring.clone(), kms.clone()));
        let console = ConsoleBackend::new(
            node.clone(),
            authenticator.clone(),
            iam.clone(),
            monitoring.clone(),
            kms.clone(),
            admin.clone(),
        );
        let scheduler = Scheduler::new(
            node.clone(),
            authenticator.clone(),
            iam.clone(),
            monitoring.clone(),
            kms.clone(),
            admin.clone(),
            Arc::new(files.removal),
        );
        Self { node, authenticator, iam, monitoring, kms, admin, console, scheduler }
    }
}

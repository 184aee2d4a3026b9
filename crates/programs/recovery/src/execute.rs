//! A new Raft group on a stopped node, from a backup or from the data of this node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use meridian_audit::{Trail, TrailConfig};
use meridian_consensus::probe;
use meridian_crypto::backup::RecoveryKey;
use meridian_model::{Clock, NodeId, NodeName, Region, Timestamp};
use meridian_node::config::NodeConfig;
use meridian_node::seal;
use meridian_state::records::restore_proofs::AdmissionPath;
use meridian_storage::{DataDir, StoppedNode, StorageError, Survivor};
use meridian_system::SystemClock;
use serde::Serialize;

use crate::checked::{CheckedBackup, Target};
use crate::checks::{self, Running};
use crate::error::{RecoveryError, Result};
use crate::owner::KeptOwner;
use crate::plan::{Plan, Source};
use crate::proofs::{self, PlainRestore, Reason};
use crate::{Approved, BackupChoice, BackupRequest, Preview, Refusal, continuous};

/// A plan for a stopped node, whose data folder stays locked.
pub struct NewGroup<'a> {
    config: &'a NodeConfig,
    plan: Plan,
    node: LockedNode,
    /// The keys that prove the restore to other Regions, or why an operator has to admit it.
    proving_keys: std::result::Result<&'a [RecoveryKey], Reason>,
}

/// The result of a restore or recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Started {
    /// The folder to which the former Raft data was moved.
    pub former_data: Option<PathBuf>,
    /// The text with which other Regions admit this one.
    pub ticket: String,
    /// Why an operator has to admit the Region; `None` if other Regions may do so by themselves.
    pub manual_admission: Option<String>,
}

impl<'a> NewGroup<'a> {
    /// Plans the restore of a backup.
    ///
    /// # Errors
    /// If a check fails, or a file cannot be read.
    pub async fn restore(
        config: &'a NodeConfig,
        request: BackupRequest<'a>,
        may_replace_data: bool,
    ) -> Result<Self> {
        request.check_header(Some(config))?;
        let node = LockedNode::lock(config)?;
        let has_data = node.data.has_data();
        // The node's own data stays closed: opening it would discard parts that are damaged.
        checks::region_is_lost(has_data, may_replace_data, &running(config, None).await?)?;
        let (keys, is_file) = (request.keys, matches!(request.choice, BackupChoice::File(_)));
        let target =
            Target { config: Some(config), seal: Some(&config.seal), replaces_data: has_data };
        let proving_keys = proofs::keys_for_proofs(&request);
        let mut backup = CheckedBackup::open(request, target).await?;
        if is_file {
            backup = backup.keep_later_keys(config, keys).await?;
        }
        let (source, _) = Source::of_backup(backup)?;
        Ok(Self { config, plan: Plan::new(source, Some(config)), node, proving_keys })
    }

    /// Plans the recovery of a Region from the data of this node.
    ///
    /// # Errors
    /// If a check fails, or a file cannot be read.
    pub async fn recover(config: &'a NodeConfig) -> Result<Self> {
        let node = LockedNode::lock(config)?;
        let survivor = node.read(config).await?.ok_or(Refusal::NoData)?;
        if let Some(root_key) = seal::open_if_clear(&config.seal) {
            checks::root_key_opens(&root_key, &survivor.state)?;
        }
        let running = running(config, Some(&survivor)).await?;
        let may_be_outdated = survivor.must_catch_up || !config.peer_regions.is_empty();
        if survivor.voters.len() == 1 && may_be_outdated {
            // It is a majority, but may need a new group to vote, or to be admitted.
            checks::has_newest_data(survivor.last, &running)?;
        } else {
            let voters = survivor.voters.keys().copied().map(NodeId).collect();
            checks::majority_is_lost(&voters, survivor.last, &running)?;
        }
        let findings = continuous::after_survivor(config, &survivor).await?;
        let source = Source::of_survivor(survivor, config.node.id, findings);
        let plan = Plan::new(source, Some(config));
        Ok(Self { config, plan, node, proving_keys: Err(proofs::RECOVERED) })
    }

    /// Removes `region` from the cluster for good. The configuration must not list that Region.
    pub fn leave_out(&mut self, region: &Region) {
        self.plan.leave_out(region);
    }

    /// Returns the effects of [`Self::start`].
    #[must_use]
    pub const fn preview(&self) -> &Preview {
        &self.plan.preview
    }

    /// Verifies the files of `meridian approval sign`.
    ///
    /// # Errors
    /// If one is not valid, or they are too few.
    pub fn check_approvals(&self, files: &[PathBuf]) -> Result<Approved> {
        let Preview { approvals_needed, region, .. } = self.preview();
        Approved::check(files, &self.plan.action, *approvals_needed, region, self.config)
    }

    /// Records the command, and makes the node the only member of the new group.
    ///
    /// # Errors
    /// If the disk is full, for example. The former data is then unchanged.
    pub async fn start(self, mut approved: Approved) -> Result<Started> {
        let Self { config, plan, node, proving_keys } = self;
        let event = if plan.preview.backup.is_some() { "RestoreRegion" } else { "RecoverRegion" };
        // A node that has kept its data still has the witnessed heads of the other nodes' trails.
        let is_alone = config.members.len() == 1 && plan.preview.expected_nodes.is_empty();
        meridian_audit::note_restore(
            &own_trail(config).directory,
            Timestamp::from_millis(plan.preview.complete_until_ms),
            is_alone || node.data.has_data(),
        )
        .map_err(|error| RecoveryError::Audit(error.into()))?;
        approved.record(own_trail(config), event).await?;
        for region in &plan.removed {
            approved = approved.with("lost", region.as_str().into());
            approved.record(own_trail(config), "RemoveRegion").await?;
        }
        let log_index = plan.log_index;
        let plain = proving_keys.and_then(|key| PlainRestore::of(&plan, key));
        let mut state = plan.into_state(SystemClock.now());
        let admission = match plain {
            Ok(restore) => restore.prove(config, &state).await,
            Err(reason) => AdmissionPath::Manual(reason.to_owned()),
        };
        state.record_admission_path(admission);
        let former_data = node.data.start_group(&state, log_index, &config.peer.advertise).await?;
        node.owner.restore()?;
        // Incarnations count seconds, and the next restore of this node needs a later one.
        tokio::time::sleep(Duration::from_millis(1_000 - SystemClock.now().as_millis() % 1_000))
            .await;
        let manual_admission = match state.admission_path() {
            Some(AdmissionPath::Manual(reason)) => Some(reason.clone()),
            Some(AdmissionPath::Automatic(_)) | None => None,
        };
        let ticket = state.incarnation().ticket(state.region());
        Ok(Started { former_data, ticket, manual_admission })
    }
}

/// The data folder of a stopped node.
pub(crate) struct LockedNode {
    data: StoppedNode,
    owner: KeptOwner,
}

impl LockedNode {
    pub(crate) fn lock(config: &NodeConfig) -> Result<Self> {
        let owner = KeptOwner::of(config);
        let cluster_id = config.cluster_id().map_err(RecoveryError::configuration)?;
        let node = &config.node;
        let data = StoppedNode::lock(&node.data_dir, &cluster_id, &node.region, node.id)?;
        Ok(Self { data, owner })
    }

    /// Returns `None` if the node has never had any data of its Region.
    pub(crate) async fn read(&self, config: &NodeConfig) -> Result<Option<Survivor>> {
        if !self.data.has_data() {
            return Ok(None);
        }
        let survivor = self.data.read(config.node.partition).await?;
        Ok(Some(survivor).filter(|survivor| survivor.state.newest_domain_key().is_some()))
    }
}

/// Asks the configured nodes, and the voters that `survivor` knows.
pub(crate) async fn running(config: &NodeConfig, survivor: Option<&Survivor>) -> Result<Running> {
    let voters = survivor.iter().flat_map(|survivor| &survivor.voters);
    let mut stored: BTreeMap<NodeId, String> =
        voters.map(|(node, address)| (NodeId(*node), address.clone())).collect();
    let mut addresses = stored.clone();
    addresses.extend(config.member_addresses());
    stored.retain(|node, address| addresses[node] != *address);
    let tls = config.peer_tls().map_err(RecoveryError::configuration)?;
    let cluster_id = config.cluster_id().map_err(RecoveryError::configuration)?.into();
    let own = survivor.map(|survivor| &survivor.state);

    // The configuration may name an address to which a node has not moved yet.
    let at_stored = probe(tls.clone(), stored, own, &cluster_id).await;
    let at_configured = probe(tls, addresses, own, &cluster_id).await;
    Ok(at_stored.into_iter().chain(at_configured).collect())
}

/// Returns the settings of the node's audit trail.
fn own_trail(config: &NodeConfig) -> TrailConfig {
    let name = NodeName { region: config.node.region.clone(), node: NodeId(config.node.id) };
    config.audit.trail(&name, &config.node.data_dir)
}

/// Returns whether a process has the data or the audit trail of the node open.
#[must_use]
pub fn is_in_use(config: &NodeConfig) -> bool {
    matches!(DataDir::open(&config.node.data_dir), Err(StorageError::InUse { .. }))
        || Trail::is_in_use(&own_trail(config))
}

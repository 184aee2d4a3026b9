//! The state from which a new group starts. Making a plan changes no data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_backup::{Contents, Header, Store, StoreError, Stored, Summary, names};
use meridian_crypto::{RootKey, WrappedDomainKey};
use meridian_model::{Clock, Region, Timestamp};
use meridian_node::config::{NodeConfig, SealSection};
use meridian_state::RegionState;
use meridian_state::records::command::{Command, Op};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::plans::Terms;
use meridian_state::records::quorum::Action;
use meridian_state::records::recovery::RestorePlan;
use meridian_storage::{DivergenceMark, Survivor};
use meridian_system::SystemClock;
use meridian_system::error_text::with_causes;
use serde::Serialize;

use crate::checks::{self, Place};
use crate::error::{RecoveryError, Result};
use crate::period::MissingPeriod;
use crate::{BackupFile, Keys};

/// The store of backups may be lost together with the Region.
const STORE_TIME_MAX: Duration = Duration::from_secs(10);
/// The time without deletions if there is no configuration.
const DEFAULT_GRACE_HOURS: u64 = 24;

/// A backup to restore, and what the operator allows.
pub struct BackupRequest<'a> {
    /// The backup.
    pub file: BackupFile,
    /// The keys that open it.
    pub keys: Keys<'a>,
    /// True if the node may have another CA and another root key than the backup.
    pub is_new_cluster: bool,
    /// True if the backup may be that of a Region that had lost its data.
    pub allows_fewer_keys: bool,
}

/// The effects of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    /// The Region.
    pub region: Region,
    /// The backup; `None` for the data of the node.
    pub backup: Option<Summary>,
    /// The scheduled backups beside it.
    pub other_backups: OtherBackups,
    /// The number of KMS keys.
    pub keys: usize,
    /// Later changes may be missing. Milliseconds since 1970.
    pub complete_until_ms: u64,
    /// What the status lists until an operator acknowledges it. The first entry names the period
    /// whose changes may be missing.
    pub lost_changes: Vec<String>,
    /// The number of keys that are scheduled for deletion.
    pub pending_deletions: usize,
    /// The number of operators who must approve.
    pub approvals_needed: usize,
    /// The addresses of the nodes that join by themselves, as soon as they run without data.
    pub expected_nodes: BTreeMap<u64, String>,
    /// The Regions that leave the cluster, because the configuration of the node lacks them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out_regions: Vec<Region>,
    /// The configured Regions that stay out of the cluster, because an operator has removed them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removed_regions: Vec<Region>,
    /// The plan for automatic failover that the Region will resume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resumed_plan: Option<Terms>,
}

/// The scheduled backups in the store of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OtherBackups {
    /// The names of those that are newer than the chosen one, oldest first.
    pub newer: Vec<String>,
    /// The reason why the store was not read.
    pub problem: Option<String>,
}

/// A backup that has passed all checks.
pub(crate) struct CheckedBackup {
    pub(crate) contents: Contents,
    /// The root key of the node, if it is not that of the backup.
    new_root_key: Option<RootKey>,
    other_backups: OtherBackups,
}

/// Checks that the backup is for the node with `config`. Needs only its header.
pub(crate) fn check_origin(request: &BackupRequest<'_>, config: &NodeConfig) -> Result<()> {
    let cluster_id = config.cluster_id().map_err(RecoveryError::configuration)?;
    let place = Place {
        region: &config.node.region,
        partition: config.node.partition,
        cluster_id: &cluster_id,
    };
    Ok(checks::origin(request.file.header(), &place, request.is_new_cluster)?)
}

impl CheckedBackup {
    /// Opens the backup for a node with `seal`, and compares it with the others in `store`.
    pub(crate) async fn open(
        request: BackupRequest<'_>,
        seal: Option<&SealSection>,
        store: Option<Store>,
        replaces_data: bool,
    ) -> Result<Self> {
        let BackupRequest { file, keys, is_new_cluster, allows_fewer_keys } = request;
        let recovery_key = file.recovery_key(keys)?;
        let (known, new_root_key) = match keys.root_key_of(seal)? {
            Some(own)
                if checks::has_same_root_key(
                    file.header(),
                    &own.fingerprint(),
                    is_new_cluster,
                )? =>
            {
                (keys.given_root_key()?.or(Some(own)), None)
            }
            own => (keys.given_root_key()?, own),
        };
        let contents = file.decrypt(&recovery_key, known)?;
        let (other_backups, fuller) = match store {
            Some(store) => look_into(&store, &contents).await,
            None => Default::default(),
        };
        if !allows_fewer_keys {
            checks::history(&contents.summary.header, fuller.as_ref(), replaces_data)?;
        }
        Ok(Self { contents, new_root_key, other_backups })
    }

    /// Returns the source of a plan, and the root key with which its node must run.
    pub(crate) fn into_source(self) -> Result<(Source, RootKey)> {
        let Self { contents, new_root_key, other_backups } = self;
        let domain_keys = match &new_root_key {
            Some(root_key) => contents.domain_keys_under(root_key)?,
            None => Vec::new(),
        };
        let Contents { summary, state, root_key, .. } = contents;
        let source = Source {
            state,
            lost_changes: Vec::new(),
            voters: BTreeMap::new(),
            log_index: summary.header.log_index,
            complete_until: Timestamp::from_millis(summary.header.at_ms),
            domain_keys,
            action: Action::Restore(summary.checksum.clone()),
            backup: Some((summary, other_backups)),
        };
        Ok((source, new_root_key.unwrap_or(root_key)))
    }
}

/// Returns the newer backups, and an earlier one with more keys.
async fn look_into(store: &Store, contents: &Contents) -> (OtherBackups, Option<Stored>) {
    let problem = match tokio::time::timeout(STORE_TIME_MAX, compare(store, contents)).await {
        Ok(Ok((newer, fuller))) => return (OtherBackups { newer, problem: None }, fuller),
        Ok(Err(error)) => with_causes(&error),
        Err(_) => "it isn't responding".to_owned(),
    };
    (OtherBackups { newer: Vec::new(), problem: Some(problem) }, None)
}

async fn compare(
    store: &Store,
    Contents { summary, state, .. }: &Contents,
) -> std::result::Result<(Vec<String>, Option<Stored>), StoreError> {
    let header = Header { incarnation: Some(state.incarnation().0), ..summary.header.clone() };
    let stored = store.list(&header.region).await?;
    let history = names::history_of(state).unwrap_or_default();
    let fuller = store.fuller_than(&header, &history, &stored).await?;
    let newer = stored.into_iter().filter(|name| name.at.as_millis() > header.at_ms);
    Ok((newer.map(|name| name.text).collect(), fuller))
}

/// The data from which a new group starts.
pub(crate) struct Source {
    /// `None` for the data of the node.
    backup: Option<(Summary, OtherBackups)>,
    state: RegionState,
    /// Descriptions of changes that the data is known to lack.
    lost_changes: Vec<String>,
    /// The addresses of the voters. A backup has none, because they may be gone for long.
    voters: BTreeMap<u64, String>,
    log_index: u64,
    complete_until: Timestamp,
    /// Empty if the root key stays the same.
    domain_keys: Vec<WrappedDomainKey>,
    action: Action,
}

impl Source {
    pub(crate) fn of_survivor(survivor: Survivor, node: u64) -> Self {
        Self {
            backup: None,
            lost_changes: Vec::new(),
            voters: survivor
                .voters
                .into_iter()
                .chain(survivor.state.expected_nodes().cloned())
                .collect(),
            log_index: survivor.last.1,
            complete_until: survivor.state.clock(),
            state: survivor.state,
            domain_keys: Vec::new(),
            action: Action::Recover(node),
        }
    }
}

/// Everything that is decided before a new group is written.
pub(crate) struct Plan {
    pub(crate) preview: Preview,
    /// The action that operators approve.
    pub(crate) action: Action,
    /// The log of the group continues after this entry.
    pub(crate) log_index: u64,
    state: RegionState,
    domain_keys: Vec<WrappedDomainKey>,
    peers: BTreeSet<Region>,
    node: u64,
    grace: Duration,
    /// The Regions that the operator removes. A new cluster may still restore the others that it
    /// begins without.
    pub(crate) removed: BTreeSet<Region>,
}

impl Plan {
    /// Plans a group for the node with `config`. A drill may have none.
    pub(crate) fn new(source: Source, config: Option<&NodeConfig>) -> Self {
        let Source {
            backup,
            mut state,
            mut lost_changes,
            voters,
            log_index,
            complete_until,
            domain_keys,
            action,
        } = source;
        meridian_state::prepare_restore(&mut state);
        let has_second_history = state.data_losses().next().is_some()
            || config.is_some_and(|config| DivergenceMark::read(&config.node.data_dir).is_set());
        let period = MissingPeriod {
            region: state.region(),
            start: (!has_second_history).then_some(complete_until),
            end: SystemClock.now().max(complete_until),
        };
        lost_changes.insert(0, period.to_string());
        let (backup, other_backups) = backup.unzip();
        let pending = state.keys().filter(|key| key.deletion.is_some());
        let peers = config.iter().flat_map(|config| &config.peer_regions);
        let (removed, peers): (BTreeSet<Region>, _) = peers
            .map(|peer| peer.region.clone())
            .partition(|peer| state.removal_of(peer).is_some());
        let plan = state.active_plan().map(|own| &own.plan).or(state.interrupted_plan());
        let is_left_out = |region: &&Region| config.is_some() && !peers.contains(*region);
        let is_gone = |region: &Region| {
            state.has_removed(region) || state.is_region(region) && is_left_out(&region)
        };
        let preview = Preview {
            region: state.region().clone(),
            backup,
            other_backups: other_backups.unwrap_or_default(),
            keys: state.total_keys(),
            complete_until_ms: complete_until.as_millis(),
            lost_changes,
            pending_deletions: pending.count(),
            approvals_needed: state.quorum_for(&action),
            expected_nodes: config.map(|config| expected_nodes(config, voters)).unwrap_or_default(),
            left_out_regions: state.other_regions().filter(is_left_out).cloned().collect(),
            removed_regions: removed.into_iter().collect(),
            resumed_plan: plan
                .map(|plan| plan.terms.clone())
                .filter(|terms| peers.contains(&terms.standby) && !is_gone(&terms.witness)),
        };
        let hours = config.map_or(DEFAULT_GRACE_HOURS, |it| it.consistency.deletion_grace_hours);
        let grace = Duration::from_hours(hours);
        let node = config.map_or(1, |config| config.node.id);
        Self {
            preview,
            action,
            log_index,
            state,
            domain_keys,
            peers,
            node,
            grace,
            removed: BTreeSet::new(),
        }
    }

    /// Removes `region` from the cluster for good, even if the data doesn't know that Region.
    pub(crate) fn leave_out(&mut self, region: &Region) {
        if !self.preview.left_out_regions.contains(region) {
            self.preview.left_out_regions.push(region.clone());
        }
        self.removed.insert(region.clone());
    }

    /// Returns the first state of the group, which begins at `now`.
    pub(crate) fn into_state(self, now: Timestamp) -> RegionState {
        let Self { preview, mut state, domain_keys, peers, node, grace, removed, .. } = self;
        let complete_until = Timestamp::from_millis(preview.complete_until_ms);
        let deletions_held_until = now.plus(grace);
        let mut missing_changes = preview.lost_changes;
        missing_changes.extend(preview.left_out_regions.iter().map(|region| {
            format!("{region} was left out of the cluster, because [[peer_regions]] lacked it")
        }));
        let listed: BTreeSet<&String> = state.missing_changes().map(|(_, text)| text).collect();
        missing_changes.retain(|text| !listed.contains(text));
        let plan = RestorePlan {
            now,
            complete_until,
            peers,
            deletions_held_until,
            domain_keys,
            node,
            missing_changes,
            expected_nodes: preview.expected_nodes,
        };
        // The restore needs the rows of this format. The conversion comes last, because the other
        // Regions must learn that the copies in an old backup have no records of their own.
        if state.format() < OWNERSHIP_FORMAT {
            let command = Command { at: now, op: Op::RaiseFormat(OWNERSHIP_FORMAT) };
            meridian_state::apply(&mut state, &command);
        }
        for region in &removed {
            meridian_state::record_removal(&mut state, region, now);
        }
        if state.unfinished_removal().is_some() {
            meridian_state::revoke_session_keys(&mut state, now);
        }
        meridian_state::restore(&mut state, plan);
        meridian_state::convert(&mut state, now);
        state
    }
}

/// Returns the other voters of a surviving node, or else the other configured nodes. The
/// configuration may name nodes that were replaced since.
fn expected_nodes(config: &NodeConfig, mut voters: BTreeMap<u64, String>) -> BTreeMap<u64, String> {
    let is_from_backup = voters.is_empty();
    for member in &config.members {
        if is_from_backup || voters.contains_key(&member.id) {
            voters.insert(member.id, member.address.clone());
        }
    }
    voters.remove(&config.node.id);
    voters
}

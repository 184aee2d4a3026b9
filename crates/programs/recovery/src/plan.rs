//! The state from which a new group starts. Making a plan changes no data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_backup::chain::End;
use meridian_backup::{Contents, Summary};
use meridian_crypto::{RootKey, WrappedDomainKey};
use meridian_model::{Clock, Region, Timestamp};
use meridian_node::config::NodeConfig;
use meridian_state::RegionState;
use meridian_state::records::command::{Command, Op};
use meridian_state::records::groups::GroupId;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::plans::Terms;
use meridian_state::records::quorum::Action;
use meridian_state::records::recovery::{BackupPosition, RestorePlan};
use meridian_storage::{DivergenceMark, Survivor};
use meridian_system::SystemClock;
use serde::Serialize;

use crate::checked::{CheckedBackup, Findings, OtherBackups};
use crate::continuous::ChainReport;
use crate::error::Result;
use crate::period::MissingPeriod;

/// The time without deletions if there is no configuration.
const DEFAULT_GRACE_HOURS: u64 = 24;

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
    /// The continuous backup, if the restore has looked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<ChainReport>,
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

/// The data from which a new group starts.
pub(crate) struct Source {
    /// `None` for the data of the node.
    backup: Option<Summary>,
    state: RegionState,
    findings: Findings,
    /// The addresses of the voters. A backup has none, because they may be gone for long.
    voters: BTreeMap<u64, String>,
    log_index: u64,
    complete_until: Timestamp,
    /// Empty if the root key stays the same.
    domain_keys: Vec<WrappedDomainKey>,
    action: Action,
}

impl Source {
    /// Also returns the root key with which the node must run.
    pub(crate) fn of_backup(backup: CheckedBackup) -> Result<(Self, RootKey)> {
        let CheckedBackup { contents, new_root_key, findings } = backup;
        let domain_keys = match &new_root_key {
            Some(root_key) => contents.domain_keys_under(root_key)?,
            None => Vec::new(),
        };
        let Contents { summary, state, root_key, .. } = contents;
        let source = Self {
            state,
            findings,
            voters: BTreeMap::new(),
            log_index: summary.header.log_index,
            complete_until: Timestamp::from_millis(summary.header.at_ms),
            domain_keys,
            action: Action::Restore(summary.checksum.clone()),
            backup: Some(summary),
        };
        Ok((source, new_root_key.unwrap_or(root_key)))
    }

    pub(crate) fn of_survivor(survivor: Survivor, node: u64, findings: Findings) -> Self {
        Self {
            backup: None,
            findings,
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
    /// The end of the continuous backup, if the plan restores all of it.
    pub(crate) chain_end: Option<End>,
    /// The last moment in the data, or in a backup that the operator has been told about.
    known_backups: BackupPosition,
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
            findings: Findings { other_backups, chain, chain_end, mut lost_changes, known_backups },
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
            other_backups,
            chain,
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
        let own = BackupPosition { at: complete_until, index: log_index };
        Self {
            preview,
            action,
            log_index,
            chain_end,
            known_backups: known_backups.map_or(own, |known| known.max(own)),
            state,
            domain_keys,
            peers,
            node,
            grace,
            removed: BTreeSet::new(),
        }
    }

    /// Returns the group that has written the data.
    pub(crate) fn former_group(&self) -> Option<GroupId> {
        self.state.group()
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
        let Self {
            preview,
            mut state,
            domain_keys,
            peers,
            node,
            grace,
            removed,
            known_backups,
            ..
        } = self;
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
            known_backups: Some(known_backups),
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

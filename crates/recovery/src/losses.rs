//! The changes that the data of a new group lacks, according to audit trails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use meridian_audit::changes::{self, Change, Changes, FORWARDED_BY};
use meridian_model::{AccountId, Clock, Region, Timestamp, UniqueId};
use meridian_state::RegionState;
use meridian_state::records::identities::{AccessKeyRecord, AccessKeyStatus};
use meridian_system::SystemClock;
use meridian_system::error_text::with_causes;
use meridian_system::private_files::FileError;
use serde::Serialize;

use crate::Refusal;
use crate::error::Result;
use crate::repetitions::{self, Subject, Value};

/// The audit trails to read.
#[derive(Clone, Debug, Default)]
pub struct Trails {
    /// Folders that the operator has named.
    pub given: Vec<PathBuf>,
    /// The folder of the node's own trail. It may be missing or damaged.
    pub own: Option<PathBuf>,
}

/// The changes in the trails: those that are repeated, and those that are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Losses {
    /// The effects of the changes that are repeated.
    pub repeated: Vec<String>,
    /// The other changes, in the order of their times.
    pub missing_changes: Vec<MissingChange>,
    /// The access keys that were deleted or deactivated.
    pub revoked_access_keys: Vec<String>,
    /// The users, and accounts with their root users, who have no active access key afterwards.
    pub without_access_key: BTreeSet<String>,
    /// The nodes whose changes are unknown, because no trail of the whole time was read.
    pub nodes_without_trail: BTreeSet<u64>,
    /// The reason why the node's own trail was not read.
    pub own_trail_problem: Option<String>,
}

/// A change that an operator must repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MissingChange {
    /// The time in whole seconds, ISO 8601.
    pub time: String,
    /// The event name.
    pub name: String,
    /// False if its outcome is unknown.
    pub is_certain: bool,
    /// The ARNs of its resources.
    pub resources: Vec<String>,
    /// Its other objects, by the name of their member.
    pub objects: BTreeMap<&'static str, String>,
}

impl fmt::Display for MissingChange {
    /// Text from a trail stays on one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, name, is_certain, resources, objects } = self;
        let objects = objects.iter().map(|(member, value)| format!("{member}={value}"));
        let doubt = (!is_certain).then(|| "(outcome unknown)".to_owned());
        let words = [time, name].into_iter().chain(resources).cloned().chain(objects).chain(doubt);
        write!(f, "{}", words.collect::<Vec<_>>().join(" ").escape_debug())
    }
}

impl Losses {
    /// Returns the lines that stay in the status until an operator acknowledges them.
    pub(crate) fn descriptions(&self) -> Vec<String> {
        let unknown = self.nodes_without_trail.iter().map(|node| {
            format!("the changes through node {node}, if there were any: its trail is incomplete")
        });
        unknown.chain(self.missing_changes.iter().map(ToString::to_string)).collect()
    }

    /// Reads the changes after `since`, and repeats in `state` those that take access away.
    pub(crate) fn find_and_repeat(
        trails: &Trails,
        nodes: BTreeSet<u64>,
        state: &mut RegionState,
        since: Timestamp,
    ) -> Result<Self> {
        let region = state.region().clone();
        let mut losses = Self { nodes_without_trail: nodes, ..Self::default() };
        let mut read = Vec::new();
        for folder in &trails.given {
            let found = read_trail(folder, &region, since)?;
            read.push(found.ok_or_else(|| Refusal::NoTrail(folder.clone()))?);
        }
        if let Some(folder) = trails.own.as_ref().filter(|folder| folder.exists()) {
            match read_trail(folder, &region, since) {
                Ok(found) => read.extend(found),
                Err(error) => losses.own_trail_problem = Some(with_causes(&error)),
            }
        }
        for node in read.iter().filter(|trail| trail.is_complete).filter_map(node_of) {
            losses.nodes_without_trail.remove(&node);
        }
        let changes = without_known_forwards(read, &region);
        let settled = losses.repeat(&changes, state, since);
        losses.missing_changes = missing(changes, &settled);
        Ok(losses)
    }

    /// Returns the subjects that have their last value afterwards.
    fn repeat(
        &mut self,
        trails: &[Vec<Change>],
        state: &mut RegionState,
        at: Timestamp,
    ) -> BTreeSet<Subject> {
        let mut settled = BTreeSet::new();
        let mut owners = BTreeSet::new();
        for (subject, last) in repetitions::last_values(trails, self.nodes_without_trail.is_empty())
        {
            if let Subject::AccessKey(id) = &subject
                && last.value != Value::Enabled
            {
                self.revoked_access_keys.push(id.to_string());
                let key = state.identities().access_key(id.as_str()).filter(|key| is_active(key));
                owners.extend(key.map(|key| (key.account, key.user.clone())));
            }
            let mut is_settled = last.is_certain;
            for step in repetitions::steps(&subject, last.value, SystemClock.now()) {
                match meridian_state::repeat(state, &step, at) {
                    Ok(true) => self.repeated.push(step.to_string()),
                    Ok(false) => {}
                    Err(_) => is_settled = false, // its changes are listed as missing
                }
            }
            if is_settled && !repetitions::is_stricter(state, &subject, last.value) {
                settled.insert(subject);
            }
        }
        let locked_out = owners
            .iter()
            .filter_map(|(account, user)| name_if_locked_out(state, *account, user.as_ref()));
        self.without_access_key = locked_out.collect();
        settled
    }
}

fn is_active(key: &AccessKeyRecord) -> bool {
    key.status == AccessKeyStatus::Active
}

/// The successor of a revoked access key is lost if it was created after the backup.
fn name_if_locked_out(
    state: &RegionState,
    account: AccountId,
    user: Option<&UniqueId>,
) -> Option<String> {
    let identities = state.identities();
    if identities.access_keys_of(account, user).any(|key| is_active(key)) {
        return None;
    }
    match user {
        Some(id) => Some(format!("{account}:user/{}", identities.user_by_id(id.as_str())?.name)),
        None => Some(format!("{account}:root")),
    }
}

fn read_trail(folder: &Path, region: &Region, since: Timestamp) -> Result<Option<Changes>> {
    let found =
        changes::since(folder, region, since).map_err(FileError::during("reading", folder))?;
    match found.as_ref().and_then(|trail| trail.node.clone()) {
        Some(node) if node.split('/').next() != Some(region.as_str()) => {
            Err(Refusal::OtherTrail { folder: folder.to_owned(), node }.into())
        }
        Some(_) | None => Ok(found),
    }
}

/// Returns the changes of each trail. A leader's records of forwarded requests stay only if they
/// are the last evidence of them.
fn without_known_forwards(trails: Vec<Changes>, region: &Region) -> Vec<Vec<Change>> {
    let read: BTreeSet<String> = trails.iter().filter_map(|trail| trail.node.clone()).collect();
    let own_nodes = format!("{region}/");
    let is_needed = |change: &Change| {
        let sender = change.objects.get(FORWARDED_BY);
        sender.is_none_or(|sender| sender.starts_with(&own_nodes) && !read.contains(sender))
    };
    trails.into_iter().map(|trail| trail.changes.into_iter().filter(is_needed).collect()).collect()
}

fn node_of(trail: &Changes) -> Option<u64> {
    trail.node.as_ref()?.split_once('/')?.1.parse().ok()
}

fn missing(trails: Vec<Vec<Change>>, settled: &BTreeSet<Subject>) -> Vec<MissingChange> {
    let is_present = |change: &Change| {
        repetitions::effect(change).is_some_and(|(subject, _)| settled.contains(&subject))
    };
    let mut events = BTreeSet::new();
    let mut changes: Vec<Change> = trails.into_iter().flatten().collect();
    changes.retain(|change| !is_present(change) && events.insert(change.event.clone()));
    changes.sort_by(|first, second| first.time.cmp(&second.time));
    let listed = |Change { time, name, is_certain, resources, objects, .. }| MissingChange {
        time,
        name,
        is_certain,
        resources,
        objects,
    };
    changes.into_iter().map(listed).collect()
}

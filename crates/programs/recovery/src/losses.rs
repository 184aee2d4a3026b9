//! The changes that the data of a new group lacks, according to audit trails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use meridian_audit::changes::{self, Change, Changes, FORWARDED_BY, KeptData, REMOVED_DATA};
use meridian_model::{AccountId, Clock, Region, Timestamp, UniqueId};
use meridian_state::RegionState;
use meridian_state::records::identities::{AccessKeyRecord, AccessKeyStatus};
use meridian_state::tables::log_position::LogPosition;
use meridian_system::SystemClock;
use meridian_system::error_text::with_causes;
use meridian_system::private_files::FileError;
use meridian_system::time_text::iso_seconds;
use serde::Serialize;

use crate::Refusal;
use crate::error::Result;
use crate::repetitions::{self, Subject, Value};

pub(crate) const REMOVAL_EVENT: &str = "RemoveRegion";

/// The audit trails to read.
#[derive(Clone, Debug, Default)]
pub struct Trails {
    /// Folders that the operator has named.
    pub given: Vec<PathBuf>,
    /// The folder of the node's own trail. It may be missing or damaged.
    pub own: Option<PathBuf>,
    /// The data directory of that node, which remembers how far its trail has reached.
    pub data_dir: Option<PathBuf>,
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
    /// True if the trails or another Region show a second history. A rolled-back disk has then lost
    /// audit records too, so the list of missing changes may be incomplete.
    pub has_other_history: bool,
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

impl MissingChange {
    /// Returns the Region that this change removes, and when its data began if the record says so.
    /// Records of version 0.3.0 never do.
    fn removal(&self) -> Option<(Region, Option<Timestamp>)> {
        let region = self.objects.get("lost").filter(|_| self.name == REMOVAL_EVENT)?;
        let millis = self.objects.get(REMOVED_DATA).and_then(|text| text.parse().ok());
        let began_at = millis.filter(|millis| *millis > 0).map(Timestamp::from_millis);
        Some((region.parse().ok()?, began_at))
    }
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
        let unrecorded = self.has_other_history.then(|| {
            "the changes of another history whose audit records were lost, if there were any"
                .to_owned()
        });
        let known = self.missing_changes.iter().map(ToString::to_string);
        unknown.chain(unrecorded).chain(known).collect()
    }

    /// Returns the Regions whose removal `state` lacks, each with the times at which the removed
    /// data is known to have begun.
    pub(crate) fn removals_missing_from(
        &self,
        state: &RegionState,
    ) -> BTreeMap<Region, Vec<Timestamp>> {
        let mut missing: BTreeMap<Region, Vec<Timestamp>> = BTreeMap::new();
        for (region, began_at) in self.missing_changes.iter().filter_map(MissingChange::removal) {
            if state.would_undo_removal(&region, began_at) {
                missing.entry(region).or_default().extend(began_at);
            }
        }
        missing
    }

    /// Reads the changes that `state` may lack, which ends at the time `since` and at `log_index`.
    /// Repeats those after that time that take access away.
    pub(crate) fn find_and_repeat(
        trails: &Trails,
        nodes: BTreeSet<u64>,
        state: &mut RegionState,
        since: Timestamp,
        log_index: u64,
    ) -> Result<Self> {
        let region = state.region().clone();
        let mut losses = Self { nodes_without_trail: nodes, ..Self::default() };
        let data = KeptData {
            region: &region,
            time: since,
            lacks: &|change| lacks(state, log_index, change),
            contradicts: &|change| {
                position_of(change).is_some_and(|position| state.contradicts(&position, log_index))
            },
        };
        let mut read = Vec::new();
        for folder in &trails.given {
            let found = read_trail(folder, None, &data)?;
            read.push(found.ok_or_else(|| Refusal::NoTrail(folder.clone()))?);
        }
        if let Some(folder) = trails.own.as_ref().filter(|folder| folder.exists()) {
            match read_trail(folder, trails.data_dir.as_deref(), &data) {
                Ok(found) => read.extend(found),
                Err(error) => losses.own_trail_problem = Some(with_causes(&error)),
            }
        }
        for node in read.iter().filter(|trail| trail.is_complete).filter_map(node_of) {
            losses.nodes_without_trail.remove(&node);
        }
        losses.has_other_history = state.data_losses().next().is_some()
            || read.iter().any(|trail| trail.shows_other_history);
        let changes = without_known_forwards(read, &region);
        let (repeatable, only_listed) = split_repeatable(changes, since, losses.has_other_history);
        let settled = losses.repeat(&repeatable, state, since);
        losses.missing_changes = missing(repeatable, &settled, only_listed);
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
        let mut taken = Vec::new();
        let mut owners = BTreeSet::new();
        let has_all_records = self.nodes_without_trail.is_empty() && !self.has_other_history;
        let times = repetitions::identity_times(trails, SystemClock.now());
        let accounts = repetitions::accounts(trails);
        for (subject, last) in repetitions::last_values(trails, has_all_records) {
            if let Subject::AccessKey(id) = &subject
                && last.value != Value::Enabled
            {
                self.revoked_access_keys.push(id.to_string());
                let key = state.identities().access_key(id.as_str()).filter(|key| is_active(key));
                owners.extend(key.map(|key| (key.account, key.user.clone())));
            }
            let at = times.get(&subject).copied().unwrap_or(at);
            let mut is_settled = last.is_certain;
            let account = accounts.get(&subject).copied();
            for step in repetitions::steps(&subject, account, last.value, SystemClock.now()) {
                match meridian_state::repeat(state, &step, at) {
                    Ok(true) => self.repeated.push(step.to_string()),
                    Ok(false) => {}
                    Err(_) => is_settled = false, // its changes are listed as missing
                }
                taken.push((subject.clone(), step, at));
            }
            if is_settled && !repetitions::is_stricter(state, &subject, last.value) {
                settled.insert(subject);
            }
        }
        // Any later step may have pushed an earlier one out of a full list.
        for (subject, step, at) in taken {
            if meridian_state::is_forgotten(state, &step, at) {
                settled.remove(&subject);
            }
        }
        let locked_out = owners
            .iter()
            .filter_map(|(account, user)| name_if_locked_out(state, *account, user.as_ref()));
        self.without_access_key = locked_out.collect();
        settled
    }
}

fn position_of(change: &Change) -> Option<LogPosition> {
    LogPosition::parse(change.log_position.as_deref()?)
}

fn lacks(state: &RegionState, log_index: u64, change: &Change) -> bool {
    let Some(position) = position_of(change) else { return false };
    state.lacks(&position, log_index)
        || state.replaced_at(&position).is_some_and(|at| change.time > iso_seconds(at))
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

fn read_trail(
    folder: &Path,
    data_dir: Option<&Path>,
    data: &KeptData<'_>,
) -> Result<Option<Changes>> {
    let found = changes::missing_from(data, folder, meridian_audit::noted_end(folder, data_dir))
        .map_err(FileError::during("reading", folder))?;
    match found.as_ref().and_then(|trail| trail.node.clone()) {
        Some(node) if node.split('/').next() != Some(data.region.as_str()) => {
            Err(Refusal::OtherTrail { folder: folder.to_owned(), node }.into())
        }
        Some(_) | None => Ok(found),
    }
}

/// Returns the changes of each trail. A leader's records of forwarded requests stay only if they
/// are the last evidence of them.
fn without_known_forwards(trails: Vec<Changes>, region: &Region) -> Vec<Vec<Change>> {
    // Operator commands have no request ID, so they are matched by name.
    let request = |change: &Change| change.request.as_ref().unwrap_or(&change.name).clone();
    let mut received = BTreeSet::new();
    for trail in &trails {
        let own = trail.changes.iter().filter(|change| !change.objects.contains_key(FORWARDED_BY));
        received.extend(own.filter_map(|change| Some((trail.node.clone()?, request(change)))));
    }
    let own_nodes = format!("{region}/");
    let is_needed = |change: &Change| {
        let sender = change.objects.get(FORWARDED_BY);
        sender.is_none_or(|sender| {
            sender.starts_with(&own_nodes) && !received.contains(&(sender.clone(), request(change)))
        })
    };
    trails.into_iter().map(|trail| trail.changes.into_iter().filter(is_needed).collect()).collect()
}

/// Separates the changes that the kept history may have overruled, and that are therefore only
/// listed: those before `since`, and deletions in another history, which it may have cancelled.
fn split_repeatable(
    mut trails: Vec<Vec<Change>>,
    since: Timestamp,
    has_other_history: bool,
) -> (Vec<Vec<Change>>, Vec<Change>) {
    let start = iso_seconds(since);
    let may_be_overruled = |change: &mut Change| {
        change.time < start || has_other_history && change.name == "DeleteKey"
    };
    let only_listed =
        trails.iter_mut().flat_map(|trail| trail.extract_if(.., may_be_overruled)).collect();
    (trails, only_listed)
}

fn node_of(trail: &Changes) -> Option<u64> {
    trail.node.as_ref()?.split_once('/')?.1.parse().ok()
}

fn missing(
    trails: Vec<Vec<Change>>,
    settled: &BTreeSet<Subject>,
    only_listed: Vec<Change>,
) -> Vec<MissingChange> {
    let is_present = |change: &Change| {
        repetitions::effect(change).is_some_and(|(subject, _)| settled.contains(&subject))
    };
    // If only the first changes of a subject were listed, repeating them could undo a revocation.
    let absent = trails.iter().flatten().filter(|change| !is_present(change));
    let listed_subjects: BTreeSet<Subject> =
        absent.chain(&only_listed).filter_map(repetitions::subject_of).collect();
    let is_listed = |change: &Change| {
        repetitions::subject_of(change).is_none_or(|subject| listed_subjects.contains(&subject))
    };
    let mut events = BTreeSet::new();
    let mut changes = only_listed;
    changes.extend(trails.into_iter().flatten().filter(is_listed));
    changes.retain(|change| events.insert(change.event.clone()));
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

#[cfg(test)]
mod tests {
    use meridian_model::Partition;
    use meridian_state::quotas::REVOCATIONS;
    use meridian_state::records::ownership::OWNERSHIP_FORMAT;
    use meridian_state::{Command, Op};

    use super::*;

    fn change(second: u64, name: &str) -> Change {
        Change {
            event: name.to_owned(),
            request: Some(format!("request {second}")),
            log_position: None,
            time: iso_seconds(Timestamp::from_millis(second * 1_000)),
            name: name.to_owned(),
            is_certain: true,
            account: None,
            resources: Vec::new(),
            objects: BTreeMap::new(),
        }
    }

    const FLOODED: &str = "444455556666";

    fn access_key_change(second: u64, name: &str, number: usize, account: &str) -> Change {
        let objects = [("accessKeyId", format!("AKIA{number:016}")), ("status", "Inactive".into())];
        Change {
            event: format!("event {number}"),
            account: account.parse().ok(),
            objects: objects.into(),
            ..change(second, name)
        }
    }

    /// Repeats `early` and enough later deletions to fill a list. Returns the events that are missing.
    fn missing_after_flood(state: &mut RegionState, mut early: Vec<Change>) -> Vec<String> {
        let deletion = |number| access_key_change(5, "DeleteAccessKey", 10 + number, FLOODED);
        early.extend((0..REVOCATIONS).map(deletion));
        let trails = vec![early];
        let settled = Losses::default().repeat(&trails, state, Timestamp::from_millis(0));
        missing(trails, &settled, Vec::new()).into_iter().map(|change| change.name).collect()
    }

    fn empty_state() -> RegionState {
        RegionState::new("us-east-1".parse().unwrap(), Partition::Aws)
    }

    #[test]
    fn an_account_displaces_only_its_own_revocations_and_these_are_listed() {
        let mut state = empty_state();
        let upgrade = Command { at: Timestamp::default(), op: Op::RaiseFormat(OWNERSHIP_FORMAT) };
        meridian_state::apply(&mut state, &upgrade).outcome.unwrap();
        let early = vec![
            access_key_change(1, "DeleteAccessKey", 0, "111122223333"),
            access_key_change(1, "UpdateAccessKey", 1, "111122223333"),
            access_key_change(1, "UpdateAccessKey", 2, FLOODED),
            change(1, "RenewSessionKeys"),
        ];
        assert_eq!(missing_after_flood(&mut state, early), ["UpdateAccessKey"]);
        assert!(state.is_revoked(&"AKIA0000000000000000".parse().unwrap()));
    }

    #[test]
    fn revocations_that_drop_out_of_the_shared_list_of_an_old_backup_are_listed() {
        let early = vec![
            access_key_change(1, "DeleteAccessKey", 0, "111122223333"),
            access_key_change(2, "UpdateAccessKey", 1, "111122223333"),
            change(3, "RenewSessionKeys"),
        ];
        let missing = missing_after_flood(&mut empty_state(), early);
        assert_eq!(missing, ["DeleteAccessKey", "UpdateAccessKey", "RenewSessionKeys"]);
    }

    #[test]
    fn changes_that_the_kept_history_may_have_overruled_are_only_listed() {
        let only_listed = |has_other_history| {
            let trail =
                vec![change(1, "DisableKey"), change(2, "DisableKey"), change(3, "DeleteKey")];
            split_repeatable(vec![trail], Timestamp::from_millis(2_500), has_other_history).1
        };
        assert_eq!(only_listed(false), [change(1, "DisableKey")]);
        assert_eq!(only_listed(true), [change(1, "DisableKey"), change(3, "DeleteKey")]);
    }

    #[test]
    fn a_revocation_is_listed_whenever_the_change_that_it_undoes_is() {
        let objects = [
            ("keyId", "01234567-89ab-cdef-0123-456789abcdef".to_owned()),
            ("grantId", "a".repeat(64)),
            ("accessKeyId", "AKIAIOSFODNN7EXAMPLE".to_owned()),
        ];
        let change =
            |second, name| Change { objects: objects.clone().into(), ..change(second, name) };
        let listed = |trail: Vec<Change>, only_listed| -> Vec<String> {
            let settled = [repetitions::effect(trail.last().unwrap()).unwrap().0].into();
            let missing = missing(vec![trail], &settled, only_listed);
            missing.into_iter().map(|change| change.name).collect()
        };
        for names in [["CreateGrant", "RevokeGrant"], ["CreateAccessKey", "DeleteAccessKey"]] {
            assert_eq!(listed(vec![change(1, names[0]), change(2, names[1])], vec![]), names);
            assert!(listed(vec![change(2, names[1])], vec![]).is_empty());
        }
        let names = listed(vec![change(2, "DisableKey")], vec![change(1, "EnableKey")]);
        assert_eq!(names, ["EnableKey", "DisableKey"]);
    }

    #[test]
    fn a_removal_counts_even_if_its_record_does_not_identify_the_data() {
        let removal = |began_at: Option<&str>| {
            let members = [("lost", Some("eu-west-1")), (REMOVED_DATA, began_at)].into_iter();
            let objects = members.filter_map(|(name, value)| Some((name, value?.to_owned())));
            let recorded = Change { objects: objects.collect(), ..change(1, REMOVAL_EVENT) };
            missing(Vec::new(), &BTreeSet::new(), vec![recorded])[0].removal()
        };
        let region: Region = "eu-west-1".parse().unwrap();
        assert_eq!(removal(Some("7")), Some((region.clone(), Some(Timestamp::from_millis(7)))));
        assert_eq!(removal(Some("0")), Some((region.clone(), None)));
        assert_eq!(removal(None), Some((region, None)));
    }

    #[test]
    fn a_forwarded_request_stays_if_its_sender_has_lost_the_record() {
        let trail = |node: u64, changes| Changes {
            node: Some(format!("us-east-1/{node}")),
            is_complete: true,
            shows_other_history: false,
            changes,
        };
        let forwarded = |second| Change {
            objects: [(FORWARDED_BY, "us-east-1/2".to_owned())].into(),
            ..change(second, "DisableKey")
        };
        let leader = trail(1, vec![forwarded(1), forwarded(2)]);
        let sender = trail(2, vec![change(2, "DisableKey")]);
        let changes = without_known_forwards(vec![leader, sender], &"us-east-1".parse().unwrap());
        assert_eq!(changes, [[forwarded(1)], [change(2, "DisableKey")]]);
    }
}

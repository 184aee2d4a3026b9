//! Status of a Region: its nodes, its links, pending changes and lost changes.
//!
//! Every node can report it. The leader's report is preferred, because only the leader has links.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_consensus::{GroupStatus, NodeReport};
use meridian_model::{
    ErrorCode, KeyId, KeyState, MultiRegionKeyType, Region, ServiceError, Timestamp,
};
use meridian_replication::{IncomingStatus, KeyLag, LinkStatus, OutgoingStatus};
use meridian_state::{Epoch, KeyRecord, RegionState, ReplicaStatus};
use serde::{Deserialize, Serialize};

use crate::admin::failover::{LostIdentity, LostKeyChange};
use crate::admin::node_status::NodeStatus;
use crate::admin::risks::risks;
use crate::admin::{LISTED_MAX, QuorumStatus, RecoveryStatus};
use crate::node::Service;

/// Status of a Region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegionStatus {
    /// The Region.
    pub region: Region,
    /// The node that made this report.
    pub answered_by: u64,
    /// The leader; `None` if this node knows none that a majority follows.
    pub leader: Option<u64>,
    /// The term of the leader.
    pub term: u64,
    /// The Region in which identities are changed; `None` if this Region does not know it yet.
    pub identity_home: Option<Region>,
    /// No key is deleted before this time, in milliseconds since 1970. Set after a clock was wrong
    /// or the Region was down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletions_held_until_ms: Option<u64>,
    /// Number of keys in the Region.
    pub keys: usize,
    /// All nodes of the Region.
    pub nodes: Vec<Member>,
    /// The links with every other Region. Only the leader has sessions.
    pub links: Vec<Link>,
    /// Sets whose primary is moving to another Region.
    pub pending_primaries: Listed<PendingPrimary>,
    /// Rotations that other Regions have not confirmed.
    pub pending_rotations: Listed<PendingVersion>,
    /// Replicas that were requested from other Regions and not confirmed yet.
    pub reserved_replicas: Listed<ReservedReplica>,
    /// Number of replicas in this Region, by the Region of their primary.
    pub replicas_of: BTreeMap<Region, usize>,
    /// Changes of shared key properties that forced failovers have lost, the newest first.
    pub lost_changes: Listed<LostKeyChange>,
    /// Changes of identities that were lost when their home was moved by force, the newest first.
    pub lost_identities: Listed<LostIdentity>,
    /// The version of commands and rows that the Region uses.
    #[serde(default)]
    pub format: Option<u8>,
    /// The newest backup and restore.
    #[serde(default)]
    pub recovery: RecoveryStatus,
    /// Approvals of irreversible actions.
    #[serde(default)]
    pub quorum: QuorumStatus,
    /// Conditions under which one more failure could stop the Region or lose its data.
    #[serde(default)]
    pub risks: Vec<String>,
    /// Status of the node that received the request. Another node may have made the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_node: Option<NodeStatus>,
}

/// The total number of items, and the first [`LISTED_MAX`] of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Listed<T> {
    /// Total number of items.
    pub count: usize,
    /// The first items.
    pub first: Vec<T>,
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Self { count: 0, first: Vec::new() }
    }
}

impl<T> Listed<T> {
    pub(crate) fn add(&mut self, item: impl FnOnce() -> T) {
        self.count += 1;
        if self.first.len() < LISTED_MAX {
            self.first.push(item());
        }
    }
}

/// One node of a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The node ID.
    pub node: u64,
    /// Its address.
    pub address: String,
    /// True if the node votes.
    pub is_voter: bool,
    /// Log entries that the node is behind the leader, as of its last contact; `None` if the
    /// leader had no contact with it.
    pub behind: Option<u64>,
    /// Time since the node's last response to the leader, in milliseconds; `None` if there was
    /// none, or if another node than the leader made the report.
    #[serde(default)]
    pub last_contact_ms: Option<u64>,
    /// Difference of its clock from the time of the Region, in milliseconds. Negative if the clock
    /// is behind.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// The node's report about itself. Nodes of the first version send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<MemberReport>,
}

/// A node's report about itself to its leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberReport {
    /// The version of its program.
    pub version: String,
    /// The newest version of commands and rows that the node reads.
    pub format: u8,
    /// True if the node has no root key, so that it refuses every request.
    pub is_sealed: bool,
    /// The reason why the node does not vote yet.
    pub catching_up: Option<String>,
    /// Free bytes on the disk of its data.
    pub disk_free_bytes: Option<u64>,
    /// Size of that disk in bytes.
    pub disk_total_bytes: Option<u64>,
    /// True if the node refuses changes because its disk is full.
    pub is_short_of_disk: bool,
    /// True if the node's state differs from that of the majority. It then serves no requests.
    pub has_diverged: bool,
    /// Expiry time of the first of its certificates to expire, in milliseconds since 1970.
    pub certificate_expires_at_ms: Option<u64>,
}

impl From<&NodeReport> for MemberReport {
    fn from(report: &NodeReport) -> Self {
        Self {
            version: report.facts.version.clone(),
            format: report.format,
            is_sealed: report.facts.is_sealed,
            catching_up: report.catching_up.clone(),
            disk_free_bytes: report.disk_free_bytes,
            disk_total_bytes: report.disk_total_bytes,
            is_short_of_disk: report.is_short_of_disk,
            has_diverged: report.has_diverged,
            certificate_expires_at_ms: report
                .facts
                .certificate_expires_at
                .map(Timestamp::as_millis),
        }
    }
}

/// The links with one other Region, one for each direction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Link {
    /// The other Region.
    pub peer: Region,
    /// Number of messages that the other Region has not confirmed.
    pub outbox: u64,
    /// Commit time of the oldest of them, in milliseconds since 1970.
    pub waiting_since_ms: Option<u64>,
    /// The link from this Region to the other one.
    pub outgoing: OutgoingLink,
    /// The link from the other Region to this one.
    pub incoming: IncomingLink,
    /// Results of the comparison of digests.
    pub health: Health,
}

/// Agreement of two Regions, according to the digests that they compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Health {
    /// Number of digests of the other Region that were compared.
    pub compared: u64,
    /// Number of keys that differed and were repaired.
    pub differing_keys: u64,
    /// Number of times that identities differed and were repaired.
    pub differing_identities: u64,
    /// Time of the last difference, in milliseconds since 1970.
    pub last_differed_at_ms: Option<u64>,
    /// Number of times that the outbox was dropped and everything was sent again.
    pub trims: u64,
}

/// The link to another Region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OutgoingLink {
    /// True if there is a session.
    pub connected: bool,
    /// The reason why there is no session.
    pub problem: Option<String>,
    /// The node at the other end of the session.
    pub peer_leader: Option<u64>,
    /// Sequence number of the newest message that the other Region has applied.
    pub last_acked: u64,
    /// Number of messages that were sent and not acknowledged.
    pub in_flight: usize,
    /// Round-trip time in milliseconds.
    pub round_trip_ms: Option<f64>,
}

/// The link from another Region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IncomingLink {
    /// True if there is a session.
    pub connected: bool,
    /// The reason why there is no session, if this Region knows it.
    pub problem: Option<String>,
    /// The node at the other end of the session.
    pub peer_leader: Option<u64>,
    /// Sequence number of the newest message that this Region has applied.
    pub last_applied: u64,
    /// Commit time up to which all messages are applied here, in milliseconds since 1970.
    pub complete_as_of_ms: Option<u64>,
    /// Time from the commit in the other Region until the message was applied here.
    pub lag: Lag,
    /// Number of refused envelopes, by reason.
    pub refused: BTreeMap<String, u64>,
    /// Number of envelopes that had been applied before.
    pub duplicates: u64,
}

/// Statistics of replication lag.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lag {
    /// Number of samples.
    pub samples: usize,
    /// Mean, in milliseconds.
    pub mean_ms: f64,
    /// Median, in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile, in milliseconds.
    pub p99_ms: f64,
}

/// A move of the primary that the new Region has not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingPrimary {
    /// The key ID of the set.
    pub key_id: String,
    /// The Region of the new primary.
    pub to: Region,
    /// The epoch of the change.
    pub epoch: u64,
}

/// A version of key material that other Regions must confirm before it encrypts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingVersion {
    /// The key.
    pub key_id: String,
    /// The key material ID of the version.
    pub key_material_id: String,
    /// The Regions that have not confirmed it.
    pub waiting_for: Vec<Region>,
}

/// A replica that the other Region has not confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReservedReplica {
    /// The key ID of the set.
    pub key_id: String,
    /// The Region of the replica.
    pub region: Region,
}

/// Status of one key set, according to this Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeySetStatus {
    /// The Region that made this report.
    pub region: Region,
    /// The key ID of the set.
    pub key_id: String,
    /// The state of the key in this Region.
    pub key_state: String,
    /// `PRIMARY` or `REPLICA`.
    pub role: String,
    /// The Region of the primary.
    pub primary: Region,
    /// The epoch. The upper 32 bits count the forced failovers, the lower 32 bits the planned
    /// changes of the primary since then.
    pub epoch: u64,
    /// Number of forced failovers.
    pub generation: u32,
    /// The version of the membership within the epoch.
    pub membership_version: u64,
    /// The Regions of the replicas, with the status `Created` or `Reserved`.
    pub replicas: BTreeMap<Region, String>,
    /// The key material ID of the version that encrypts.
    pub current_key_material_id: Option<String>,
    /// Key material IDs of the versions that this Region has not received yet.
    pub missing_key_material_ids: Vec<String>,
    /// The version that will encrypt after the pending rotation.
    pub pending_rotation: Option<PendingVersion>,
    /// Replication lag of the set, by Region. Only the leader knows it.
    pub lag: Vec<KeySetLag>,
}

/// Messages about a set that one other Region has not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeySetLag {
    /// The other Region.
    pub peer: Region,
    /// True if there is a session with the other Region.
    pub connected: bool,
    /// Number of messages about the set that the Region has not confirmed.
    pub unacknowledged: u64,
    /// Commit time of the oldest of them, in milliseconds since 1970.
    pub since_ms: Option<u64>,
}

impl Service {
    /// Returns the status of the Region, according to this node.
    pub(crate) fn region_status(&self) -> RegionStatus {
        let state = self.state();
        let group = self.group().status();
        let mut status = RegionStatus {
            region: group.name.region.clone(),
            answered_by: group.name.node.0,
            leader: group.leadership.leader.filter(|_| group.has_quorum).map(|node| node.0),
            term: group.leadership.term,
            identity_home: state.identities().regions().map(|regions| regions.home.clone()),
            deletions_held_until_ms: state
                .deletions_held_until(self.now())
                .map(Timestamp::as_millis),
            keys: state.total_keys(),
            nodes: members(&group),
            links: self
                .replicator()
                .map(|links| links.status().iter().map(|one| link(&state, one)).collect())
                .unwrap_or_default(),
            pending_primaries: Listed::default(),
            pending_rotations: Listed::default(),
            reserved_replicas: Listed::default(),
            replicas_of: BTreeMap::new(),
            lost_changes: Listed {
                count: state.lost_change_count(),
                first: state
                    .lost_changes()
                    .rev()
                    .take(LISTED_MAX)
                    .map(|lost| LostKeyChange::from(lost.as_ref()))
                    .collect(),
            },
            lost_identities: Listed {
                count: state.lost_identities().len(),
                first: state
                    .lost_identities()
                    .rev()
                    .take(LISTED_MAX)
                    .map(|lost| LostIdentity::from(lost.as_ref()))
                    .collect(),
            },
            format: Some(state.format()),
            recovery: RecoveryStatus::of(&state),
            quorum: QuorumStatus::of(&state, self.now()),
            risks: Vec::new(),
            asked_node: None,
        };
        status.risks = risks(&status, &self.group().configured_members(), self.now());
        state.keys().for_each(|key| add_key(&mut status, &state, key));
        status
    }

    /// Returns the status of the set `key_id`.
    pub(crate) fn key_set_status(&self, key_id: &str) -> Result<KeySetStatus, ServiceError> {
        let state = self.state();
        let parsed: Result<KeyId, _> = key_id.parse();
        let key = parsed.ok().and_then(|key_id| state.key(key_id));
        let of_set = key.and_then(|key| key.multi_region.as_ref().map(|set| (key, set)));
        let Some((key, set)) = of_set else {
            let message =
                format!("{key_id} is not the key ID of a multi-Region key in {}.", state.region());
            return Err(ServiceError::new(ErrorCode::NotFound, message));
        };
        let replicas =
            set.replicas.iter().map(|(region, status)| (region.clone(), format!("{status:?}")));
        Ok(KeySetStatus {
            region: state.region().clone(),
            key_id: key.key_id.to_string(),
            key_state: key.state.to_string(),
            role: set.role(state.region()).to_string(),
            primary: set.primary.clone(),
            epoch: set.epoch,
            generation: Epoch(set.epoch).generation(),
            membership_version: set.version,
            replicas: replicas.collect(),
            current_key_material_id: key.current_material.as_ref().map(ToString::to_string),
            missing_key_material_ids: set
                .missing_materials
                .iter()
                .map(ToString::to_string)
                .collect(),
            pending_rotation: pending_version(&state, key),
            lag: self
                .replicator()
                .map(|links| links.key_lag(key.key_id))
                .unwrap_or_default()
                .iter()
                .map(set_lag)
                .collect(),
        })
    }
}

fn set_lag(lag: &KeyLag) -> KeySetLag {
    KeySetLag {
        peer: lag.peer.clone(),
        connected: lag.connected,
        unacknowledged: lag.unacknowledged,
        since_ms: lag.since.map(Timestamp::as_millis),
    }
}

/// Number of key changes that wait for other Regions, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PendingCounts {
    pub(super) primaries: usize,
    pub(super) rotations: usize,
    pub(super) replicas: usize,
}

impl PendingCounts {
    /// Counts them. Iterates over all keys of the Region.
    pub(super) fn of(state: &RegionState) -> Self {
        let mut pending = Self::default();
        for key in state.keys() {
            let Some(set) = &key.multi_region else { continue };
            pending.primaries += usize::from(key.state == KeyState::Updating);
            pending.rotations += usize::from(pending_version(state, key).is_some());
            pending.replicas +=
                set.replicas.values().filter(|status| **status == ReplicaStatus::Reserved).count();
        }
        pending
    }
}

fn add_key(status: &mut RegionStatus, state: &RegionState, key: &KeyRecord) {
    let Some(set) = &key.multi_region else { return };
    if set.role(state.region()) == MultiRegionKeyType::Replica {
        *status.replicas_of.entry(set.primary.clone()).or_default() += 1;
    }
    if key.state == KeyState::Updating {
        status.pending_primaries.add(|| PendingPrimary {
            key_id: key.key_id.to_string(),
            to: set.primary.clone(),
            epoch: set.epoch,
        });
    }
    if let Some(version) = pending_version(state, key) {
        status.pending_rotations.add(|| version);
    }
    for region in set
        .replicas
        .iter()
        .filter(|(_, status)| **status == ReplicaStatus::Reserved)
        .map(|(region, _)| region)
    {
        let reserved =
            || ReservedReplica { key_id: key.key_id.to_string(), region: region.clone() };
        status.reserved_replicas.add(reserved);
    }
}

fn pending_version(state: &RegionState, key: &KeyRecord) -> Option<PendingVersion> {
    let pending =
        state.rotation(key.key_id)?.pending.as_ref().filter(|pending| pending.started.is_some())?;
    Some(PendingVersion {
        key_id: key.key_id.to_string(),
        key_material_id: pending.material_id.to_string(),
        waiting_for: pending.waiting_for.iter().cloned().collect(),
    })
}

fn members(group: &GroupStatus) -> Vec<Member> {
    let behind = |matched: u64| group.last_log_index.saturating_sub(matched);
    let member = |member: &meridian_consensus::MemberStatus| Member {
        node: member.node.0,
        address: member.address.clone(),
        is_voter: member.is_voter,
        behind: member.matched_index.map(behind),
        last_contact_ms: member
            .last_contact
            .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        clock_ahead_ms: member.clock_ahead_ms,
        report: member.report.as_ref().map(MemberReport::from),
    };
    group.members.iter().map(member).collect()
}

fn link(state: &RegionState, status: &LinkStatus) -> Link {
    let health = state.link_health(&status.peer);
    Link {
        health: Health {
            compared: health.compared,
            differing_keys: health.differing_keys,
            differing_identities: health.differing_identities,
            last_differed_at_ms: health.last_differed_at.map(Timestamp::as_millis),
            trims: health.trims,
        },
        peer: status.peer.clone(),
        outbox: status.outbox,
        waiting_since_ms: status.waiting_since.map(Timestamp::as_millis),
        outgoing: outgoing(&status.outgoing),
        incoming: incoming(&status.incoming),
    }
}

fn outgoing(status: &OutgoingStatus) -> OutgoingLink {
    OutgoingLink {
        connected: status.connected,
        problem: status.problem.as_ref().map(ToString::to_string),
        peer_leader: status.peer_leader.map(|node| node.0),
        last_acked: status.last_acked,
        in_flight: status.in_flight,
        round_trip_ms: status.round_trip.map(millis),
    }
}

fn incoming(status: &IncomingStatus) -> IncomingLink {
    let lag = &status.lag;
    IncomingLink {
        connected: status.connected,
        problem: status.problem.as_ref().map(ToString::to_string),
        peer_leader: status.peer_leader.map(|node| node.0),
        last_applied: status.last_applied,
        complete_as_of_ms: status.complete_as_of.map(Timestamp::as_millis),
        lag: Lag {
            samples: lag.samples,
            mean_ms: millis(lag.mean),
            p50_ms: millis(lag.p50),
            p99_ms: millis(lag.p99),
        },
        refused: status
            .refused
            .iter()
            .map(|(reason, count)| ((*reason).to_owned(), *count))
            .collect(),
        duplicates: status.duplicates,
    }
}

/// Rounds to microseconds, which are precise enough for a status.
fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

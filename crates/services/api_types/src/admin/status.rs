//! The status of a Region and of a key set.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Region;
use meridian_state::records::links::DroppedMessages;
use serde::{Deserialize, Serialize};

use crate::admin::failover::{IdentityStatus, KeySetProgress, LostIdentity, LostKeyChange};
use crate::admin::listed::Listed;
use crate::admin::node_status::NodeStatus;
use crate::admin::plans::FailoverStatus;

/// Status of a Region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegionStatus {
    /// The Region.
    pub region: Region,
    /// The name of its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The node that made this report.
    pub answered_by: u64,
    /// The leader; `None` if this node knows none that a majority follows.
    pub leader: Option<u64>,
    /// The reason why there is no leader, and the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_leader: Option<String>,
    /// The term of the leader.
    pub term: u64,
    /// The Region in which identities are changed; `None` if this Region does not know it yet.
    pub identity_home: Option<Region>,
    /// This Region's copy of the identities.
    #[serde(default, skip_serializing_if = "IdentityStatus::is_empty")]
    pub identities: IdentityStatus,
    /// The state of its multi-Region key sets.
    #[serde(default, skip_serializing_if = "KeySetProgress::is_empty")]
    pub key_sets: KeySetProgress,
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
    /// The number of identity changes that are set aside, wherever they were made.
    #[serde(default, skip_serializing_if = "is_default")]
    pub set_aside_changes: usize,
    /// The version of commands and rows that the Region uses.
    #[serde(default)]
    pub format: Option<u8>,
    /// The newest backup and restore.
    #[serde(default)]
    pub recovery: RecoveryStatus,
    /// Approvals of irreversible actions.
    #[serde(default)]
    pub quorum: QuorumStatus,
    /// Automatic failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverStatus>,
    /// Conditions under which one more failure could stop the Region or lose its data.
    #[serde(default)]
    pub risks: Vec<String>,
    /// Settings that would make the Region safer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<String>,
    /// Status of the node that received the request. Another node may have made the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_node: Option<NodeStatus>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
    /// none. Without a leader, it is 0 for the nodes that respond to the reporting node.
    #[serde(default)]
    pub last_contact_ms: Option<u64>,
    /// Difference of its clock from the time of the Region, in milliseconds. Negative if the clock
    /// is behind.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// True if the other nodes don't count it as a member: it was removed, or not added yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_excluded: bool,
    /// The node's report about itself, if it has sent one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<MemberReport>,
}

/// A node's report about itself to its leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools)] // independent facts, shown one by one
pub struct MemberReport {
    /// The version of its program.
    pub version: String,
    /// The newest version of commands and rows that the node reads.
    pub format: u8,
    /// True if the node has no root key, so that it refuses every request.
    pub is_sealed: bool,
    /// True if the node can't write its audit trail, so that it refuses every request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cannot_record: bool,
    /// True if writes to the node's data disk fail or hang.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failing_disk: bool,
    /// True if its node, Region or API certificate has expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_expired_certificate: bool,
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
    /// The first record after a gap in its audit trail that no operator has acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_gap: Option<u64>,
    /// The files that it needs for a restart, and that are gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_files: Vec<String>,
    /// Expiry time of the first of its certificates to expire, in milliseconds since 1970.
    pub certificate_expires_at_ms: Option<u64>,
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
    /// The nodes that the other Region has reported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_nodes: Vec<u64>,
    /// The ticket with which the other Region was last admitted here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admitted_ticket: Option<String>,
    /// True if the other Region refuses this one until it is admitted there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_admission: bool,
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
    /// The key's aliases, grants and policy in this Region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<crate::admin::KeyAccess>,
    /// What the keys of the set lack for a failover. The client adds it after asking every Region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readiness_gaps: Option<Vec<crate::admin::ReadinessGap>>,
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

/// The newest backup and the newest restore of a Region. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// The time of the backup.
    pub last_backup_at_ms: Option<u64>,
    /// The node that wrote it.
    pub last_backup_by: Option<u64>,
    /// What would be lost right now. `None` without a leader, and in `meridian dev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<super::ContinuousBackup>,
    /// Changes between this time and the restore may be missing.
    pub restored_until_ms: Option<u64>,
    /// The end of each link in the restored data of an identity home without a record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent_before_restore: Vec<DroppedMessages>,
    /// The ticket of the restore.
    pub ticket: Option<String>,
    /// The Regions that have not sent their state since the restore.
    pub awaited: BTreeSet<Region>,
    /// The fingerprint of the recovery key to which backups are encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// True if the Region serves no clients, because other nodes have newer data of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_superseded: bool,
    /// True if the Region serves no clients, because the other Regions have removed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_removed: bool,
    /// True if the Region serves no clients, because it is waiting for the other Regions'
    /// revocations, or for its admission after a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_catching_up: bool,
    /// The nodes that join as soon as they run without data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_nodes: Vec<u64>,
    /// The changes that restores have lost, until an operator acknowledges them.
    #[serde(default, skip_serializing_if = "Listed::is_empty")]
    pub missing_changes: Listed<MissingChange>,
    /// The roles that this Region has taken by force, by the Region that had them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub taken_over: BTreeMap<Region, TakenOver>,
    /// Up to 20 keys for each Region that were promoted here, and that it does not have any more.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub missing_replicas: BTreeMap<Region, Vec<String>>,
}

/// A change that a restore has lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MissingChange {
    /// Its position in the list.
    pub number: u64,
    /// Its time, name and objects.
    pub description: String,
}

/// The roles that a fail-back would return to one Region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TakenOver {
    /// The number of primary keys.
    pub keys: usize,
    /// True for the home of identities.
    pub identities: bool,
}

/// The rules for approvals in a Region, and the open requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QuorumStatus {
    /// The number of operators who must approve irreversible actions.
    pub size: u8,
    /// Actions with approvals that have not expired.
    pub requests: Listed<ActionStatus>,
    /// IDs of the keys whose deletion needs approval.
    pub protected_keys: Listed<String>,
    /// True if the Region accepts a new primary or home only with the signature of an operator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_signatures: bool,
    /// Other Regions in which shared keys have less protection, each with the difference.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub weaker_regions: BTreeMap<Region, String>,
}

/// An action that operators have approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ActionStatus {
    /// The action.
    pub action: String,
    /// The names of the operators.
    pub approved_by: Vec<String>,
}

//! Reports that the nodes of a group send to their leader with every response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{AccountId, NodeId, Partition, Timestamp};
use meridian_storage::{CatchUpReason, StateChecksum};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::group::founding::Founding;
use crate::proto;
use crate::transport::wire;

/// Facts about a node that other parts of the program provide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)] // independent facts, shown one by one
pub struct NodeFacts {
    /// The version of the program.
    pub version: String,
    /// True if the node has no root key that opens its data. It then never leads.
    pub is_sealed: bool,
    /// True if the node can't write its audit trail. It then serves no requests.
    pub cannot_record: bool,
    /// True if writes to its data disk fail or hang.
    pub has_failing_disk: bool,
    /// True if its node or Region certificate has expired, so that other nodes would refuse it.
    pub cannot_sign: bool,
    /// True if its API certificate has expired, so that clients would refuse it.
    pub has_expired_api_certificate: bool,
    /// The earliest expiry of its certificates.
    pub certificate_expires_at: Option<Timestamp>,
    /// The slots of its root key, if it has read them.
    pub slots: Option<SlotFacts>,
    /// The first record after a gap in its audit trail that no operator has acknowledged.
    pub audit_gap: Option<u64>,
    /// The size at which it drops its oldest audit records, if its trail is close to that.
    pub audit_limit_bytes: Option<u64>,
    /// An account that it has lately throttled for writing too many audit records.
    pub throttled_account: Option<AccountId>,
    /// The time between its scheduled backups, if it writes any.
    pub backup_interval: Option<Duration>,
    /// The reason why its last scheduled backup has failed.
    pub backup_failure: Option<String>,
    /// The fingerprint of the public recovery key in its file.
    pub recovery_key: Option<String>,
    /// The files that it needs for a restart, and that are gone.
    pub missing_files: Vec<String>,
    /// Whether it may found a group, while it has no data.
    pub founding: Founding,
}

impl NodeFacts {
    /// Returns whether other nodes or clients would refuse one of its certificates.
    #[must_use]
    pub const fn has_expired_certificate(&self) -> bool {
        self.cannot_sign || self.has_expired_api_certificate
    }
}

/// The slots in a node's file of the root key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotFacts {
    /// Their number; 0 if the file cannot be read.
    pub count: u32,
    /// True if the file alone opens the root key.
    pub is_clear: bool,
    /// The number of slots that open while all nodes of the cluster are sealed.
    pub independent: u32,
}

/// The report of a node about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    /// Facts from other parts of the program.
    pub facts: NodeFacts,
    /// The newest version of commands and rows that the node reads.
    pub format: u8,
    /// The reason why the node must not vote yet; `None` if it may.
    pub catching_up: Option<String>,
    /// Free bytes on the disk of its data.
    pub disk_free_bytes: Option<u64>,
    /// Size of that disk in bytes.
    pub disk_total_bytes: Option<u64>,
    /// True if it refuses changes because its disk is full.
    pub is_short_of_disk: bool,
    /// True if its state differs from its leader's. It then serves no requests.
    pub has_diverged: bool,
    /// The `cluster_id` in its configuration.
    pub cluster_id: Option<Arc<str>>,
    /// The partition in its configuration.
    pub partition: Option<Partition>,
    /// The newest checksum of its state.
    pub(crate) checksum: Option<StateChecksum>,
}

impl NodeReport {
    /// Returns the reason why the node should not lead, or `None` if it may.
    #[must_use]
    pub fn unfit_to_lead(&self) -> Option<&'static str> {
        let reasons = [
            (self.facts.is_sealed, "it is sealed"),
            (self.catching_up.is_some(), "it has not caught up"),
            (self.is_short_of_disk, "its disk is full"),
            (self.facts.has_failing_disk, "its disk is failing"),
            (self.facts.cannot_record, "it can't write its audit trail"),
            (self.facts.cannot_sign, "its certificate has expired"),
            (self.facts.has_expired_api_certificate, "its API certificate has expired"),
            (self.has_diverged, "its state differs from the other nodes'"),
        ];
        reasons.iter().find_map(|(applies, reason)| applies.then_some(*reason))
    }

    /// Returns whether the node may become a candidate. A full disk does not prevent this: if all
    /// disks are full, reads still need a leader. Neither does divergence, because the leader may
    /// be the node that is wrong.
    #[must_use]
    pub const fn may_be_candidate(&self) -> bool {
        self.catching_up.is_none() && !self.facts.is_sealed
    }

    /// Returns the way in which the node has lost data. An unknown reason counts as the worst one.
    pub(crate) fn loss(&self) -> Option<CatchUpReason> {
        let text = self.catching_up.as_deref()?;
        let known = [CatchUpReason::Copied, CatchUpReason::Empty];
        known.into_iter().find(|reason| loss_text(*reason) == text).or(Some(CatchUpReason::Behind))
    }

    pub(crate) fn to_wire(&self, clock: Timestamp) -> proto::NodeReport {
        proto::NodeReport {
            clock_ms: clock.as_millis(),
            format: u32::from(self.format),
            version: self.facts.version.clone(),
            is_sealed: self.facts.is_sealed,
            cannot_record: self.facts.cannot_record,
            has_failing_disk: self.facts.has_failing_disk,
            cannot_sign: self.facts.cannot_sign,
            has_expired_api_certificate: self.facts.has_expired_api_certificate,
            partition: self.partition.map(|partition| partition.to_string()),
            catching_up: self.catching_up.clone().unwrap_or_default(),
            disk_free_bytes: self.disk_free_bytes,
            disk_total_bytes: self.disk_total_bytes,
            is_short_of_disk: self.is_short_of_disk,
            certificate_expires_ms: self.facts.certificate_expires_at.map(Timestamp::as_millis),
            has_diverged: self.has_diverged,
            cluster_id: self.cluster_id.as_deref().map(str::to_owned),
            checksum: self.checksum.map(wire::checksum_out),
            slots: self.facts.slots.map(|SlotFacts { count, is_clear, independent }| {
                proto::SlotFacts { count, is_clear, independent }
            }),
            audit_gap: self.facts.audit_gap,
            audit_limit_bytes: self.facts.audit_limit_bytes,
            throttled_account: self.facts.throttled_account.map(|account| account.to_string()),
            backup_interval_seconds: self.facts.backup_interval.map(|interval| interval.as_secs()),
            backup_failure: self.facts.backup_failure.clone(),
            recovery_key: self.facts.recovery_key.clone(),
            missing_files: self.facts.missing_files.clone(),
            founding: self.facts.founding.to_wire(),
        }
    }

    pub(crate) fn from_wire(report: proto::NodeReport) -> Self {
        Self {
            facts: NodeFacts {
                version: report.version,
                is_sealed: report.is_sealed,
                cannot_record: report.cannot_record,
                has_failing_disk: report.has_failing_disk,
                cannot_sign: report.cannot_sign,
                has_expired_api_certificate: report.has_expired_api_certificate,
                certificate_expires_at: report.certificate_expires_ms.map(Timestamp::from_millis),
                slots: report.slots.map(|proto::SlotFacts { count, is_clear, independent }| {
                    SlotFacts { count, is_clear, independent }
                }),
                audit_gap: report.audit_gap,
                audit_limit_bytes: report.audit_limit_bytes,
                throttled_account: report
                    .throttled_account
                    .and_then(|account| account.parse().ok()),
                backup_interval: report.backup_interval_seconds.map(Duration::from_secs),
                backup_failure: report.backup_failure,
                recovery_key: report.recovery_key,
                missing_files: report.missing_files,
                founding: Founding::from_wire(report.founding),
            },
            format: u8::try_from(report.format).unwrap_or(u8::MAX),
            catching_up: Some(report.catching_up).filter(|reason| !reason.is_empty()),
            disk_free_bytes: report.disk_free_bytes,
            disk_total_bytes: report.disk_total_bytes,
            is_short_of_disk: report.is_short_of_disk,
            has_diverged: report.has_diverged,
            cluster_id: report.cluster_id.map(Arc::from),
            partition: report.partition.and_then(|partition| partition.parse().ok()),
            checksum: report.checksum.map(wire::checksum_in),
        }
    }
}

/// Returns the reason in a report. Other nodes, also of other versions, compare these strings.
pub(crate) const fn loss_text(reason: CatchUpReason) -> &'static str {
    match reason {
        CatchUpReason::Copied => "its data is a copy",
        CatchUpReason::Empty => "it had no data when it started",
        CatchUpReason::Behind => "it lost entries that it had acknowledged",
    }
}

/// The reports that a leader has received, and the facts about its own node.
#[derive(Debug)]
pub(crate) struct Reports {
    own: RwLock<NodeFacts>,
    others: Mutex<BTreeMap<NodeId, Contact>>,
    format_changed: Notify,
}

/// The last response of a node.
#[derive(Clone, Debug)]
struct Contact {
    at: Instant,
    report: NodeReport,
}

impl Reports {
    pub(crate) fn new(own: NodeFacts) -> Self {
        Self { own: RwLock::new(own), others: Mutex::default(), format_changed: Notify::new() }
    }

    pub(crate) fn facts(&self) -> NodeFacts {
        self.own.read().clone()
    }

    pub(crate) fn change_facts(&self, change: impl FnOnce(&mut NodeFacts)) {
        change(&mut self.own.write());
    }

    /// Stores the report in a response of `node`.
    pub(crate) fn on_response(&self, node: NodeId, report: proto::NodeReport) {
        let contact = Contact { at: Instant::now(), report: NodeReport::from_wire(report) };
        let format = contact.report.format;
        let former = self.others().insert(node, contact);
        if former.is_none_or(|former| former.report.format != format) {
            self.format_changed.notify_one();
        }
    }

    /// Waits for the first report of a node, or for one with another storage format.
    pub(crate) async fn format_changed(&self) {
        self.format_changed.notified().await;
    }

    /// Removes the report of a former node with this number.
    pub(crate) fn forget(&self, node: NodeId) {
        self.others().remove(&node);
    }

    /// Returns the time since the last response of `node`, if there was one.
    pub(crate) fn last_contact(&self, node: NodeId) -> Option<Duration> {
        self.others().get(&node).map(|contact| contact.at.elapsed())
    }

    /// Returns the newest report of `node`.
    pub(crate) fn report(&self, node: NodeId) -> Option<NodeReport> {
        Some(self.others().get(&node)?.report.clone())
    }

    /// Returns the checksum in the newest report of `node`.
    pub(crate) fn checksum(&self, node: NodeId) -> Option<StateChecksum> {
        self.others().get(&node)?.report.checksum
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<NodeId, Contact>> {
        self.others.lock()
    }
}

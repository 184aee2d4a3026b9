//! The nodes of a Region or a witness, as the status shows them.

use meridian_api_types::admin::{Member, MemberReport};
use meridian_consensus::{GroupStatus, MemberStatus, NodeReport};
use meridian_model::Timestamp;

/// Describes the members of a group.
#[must_use]
pub fn members(group: &GroupStatus) -> Vec<Member> {
    let behind = |matched: u64| group.last_log_index.saturating_sub(matched);
    let member = |member: &MemberStatus| Member {
        node: member.node.0,
        address: member.address.clone(),
        is_voter: member.is_voter,
        behind: member.matched_index.map(behind),
        last_contact_ms: member
            .last_contact
            .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        clock_ahead_ms: member.clock_ahead_ms,
        is_excluded: false,
        report: member.report.as_ref().map(member_report),
    };
    group.members.iter().map(member).collect()
}

fn member_report(report: &NodeReport) -> MemberReport {
    MemberReport {
        version: report.facts.version.clone(),
        format: report.format,
        is_sealed: report.facts.is_sealed,
        cannot_record: report.facts.cannot_record,
        has_failing_disk: report.facts.has_failing_disk,
        has_expired_certificate: report.facts.has_expired_certificate(),
        catching_up: report.catching_up.clone(),
        disk_free_bytes: report.disk_free_bytes,
        disk_total_bytes: report.disk_total_bytes,
        is_short_of_disk: report.is_short_of_disk,
        has_diverged: report.has_diverged,
        audit_gap: report.facts.audit_gap,
        missing_files: report.facts.missing_files.clone(),
        certificate_expires_at_ms: report.facts.certificate_expires_at.map(Timestamp::as_millis),
    }
}

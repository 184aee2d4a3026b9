//! Risks in the disks and files of the nodes.

use std::collections::BTreeSet;

use meridian_consensus::MemberStatus;

use super::Situation;
use crate::admin::node_list;

pub(super) fn audit_gap(situation: &Situation<'_>) -> Option<String> {
    let nodes = situation.nodes_with(|facts| facts.audit_gap.is_some())?;
    Some(format!(
        "audit files on {nodes} were deleted, moved or damaged. Run `meridian audit verify \
         --audit-trail DIRECTORY` there to see which records are missing, remove the cause (such \
         as logrotate), put any renamed files back, and run `meridian region acknowledge`"
    ))
}

pub(super) fn audit_space(situation: &Situation<'_>) -> Option<String> {
    let dropping = situation.nodes_with(|facts| facts.audit_limit_bytes.is_some()).map(|nodes| {
        let limit = situation.facts().filter_map(|(_, facts)| facts.audit_limit_bytes).min();
        format!(
            "the audit trail on {nodes} is near or at its share of the disk ({} MiB), where its \
             oldest records are dropped. To keep them, enlarge the disk or ship them with \
             [audit.s3]; to let them go, set [audit] retention_days or a lower retention_bytes_max",
            limit.unwrap_or_default() >> 20
        )
    });
    let throttled = situation.facts().find_map(|(_, facts)| facts.throttled_account);
    let throttling = throttled.map(|account| {
        format!(
            "account {account} is being throttled, because its requests would push the last day's \
             records out of the audit trail; find the caller with `meridian audit search --account \
             {account} --since 5m --summary`, or enlarge the disk"
        )
    });
    throttling
        .into_iter()
        .chain(dropping)
        .reduce(|first, second| format!("{first}. Also, {second}"))
}

pub(super) fn missing_files(situation: &Situation<'_>) -> Option<String> {
    let nodes = situation.nodes_with(|facts| !facts.missing_files.is_empty())?;
    let files: BTreeSet<&str> =
        situation.facts().flat_map(|(_, facts)| &facts.missing_files).map(String::as_str).collect();
    let files = Vec::from_iter(files).join(", ").replace(char::is_control, " ");
    Some(format!(
        "{nodes} could not restart, because these files are gone: {files}. Put them back before \
         you stop a node"
    ))
}

pub(super) fn unwritable_nodes(situation: &Situation<'_>) -> Option<String> {
    let is_unwritable = |member: &&MemberStatus| {
        let report = member.report.as_ref();
        report.is_some_and(|report| {
            report.is_short_of_disk || report.facts.has_failing_disk || report.facts.cannot_record
        })
    };
    let nodes =
        node_list(situation.members.iter().filter(is_unwritable).map(|member| member.node))?;
    Some(format!("{nodes} can't write data or audit records; check the disks and the log there"))
}

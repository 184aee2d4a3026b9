//! `meridian region acknowledge`

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use meridian_api_types::admin::{Member, calls};
use serde_json::json;

use crate::connection::RegionConnection;
use crate::output::{Confirmation, Console, Output};

/// Removes only the changes and gaps that it has shown.
pub(super) async fn run(
    place: &RegionConnection,
    confirmation: Confirmation,
    console: Console,
) -> Result<Output> {
    let status = place.call(calls::GetStatus).await?;
    // Only the leader has current reports from all nodes.
    ensure!(status.leader.is_some(), "{} has no leader; see `meridian status`", status.region);
    let missing = status.recovery.missing_changes;
    let gaps: Vec<_> = status.nodes.iter().filter_map(audit_gap).collect();
    let mut value = json!(missing);
    if missing.first.is_empty() && gaps.is_empty() {
        let text = format!(
            "No changes are listed as missing in {}, and none of its nodes reports an audit gap. \
             Nothing was acknowledged.\n",
            status.region
        );
        return Output::new(&value, text);
    }
    let mut lines = String::new();
    for change in &missing.first {
        let _ = writeln!(lines, "- {}", change.description);
    }
    for calls::AcknowledgeAuditGap { node, gap } in &gaps {
        let _ = writeln!(lines, "- The audit trail of node {node} has a gap before record {gap}");
    }
    console.note(&lines);
    confirmation.ask(match (missing.first.is_empty(), gaps.is_empty()) {
        (true, _) => "Have you found the cause?",
        (false, true) => "Have you redone the changes that you need?",
        (false, false) => {
            "Have you redone the changes that you need, and found the cause of the gaps?"
        }
    })?;

    let mut text = String::new();
    if let Some(last) = missing.first.last() {
        place.call(calls::AcknowledgeMissingChanges { through: last.number }).await?;
        text = match missing.count - missing.first.len() {
            0 => "These changes are acknowledged.\n".to_owned(),
            more => {
                format!(
                    "These changes are acknowledged. Run the command again to see {more} more.\n"
                )
            }
        };
    }
    for gap in &gaps {
        place.call(*gap).await?;
    }
    if !gaps.is_empty() {
        text.push_str("The gaps are acknowledged. This doesn't restore any records.\n");
        value["auditGapNodes"] = gaps.iter().map(|gap| gap.node).collect();
    }
    let output = Output::new(&value, text)?;
    if missing.count > missing.first.len() {
        return Ok(output.with_error("more changes are waiting to be acknowledged"));
    }
    Ok(output)
}

fn audit_gap(member: &Member) -> Option<calls::AcknowledgeAuditGap> {
    let gap = member.report.as_ref()?.audit_gap?;
    Some(calls::AcknowledgeAuditGap { node: member.node, gap })
}

//! The notes of the status: problems, operations in progress, lost changes and risks of a Region.

use std::fmt::Write as _;

use meridian_admin::LostChanges;
use meridian_api_types::admin::{
    CertificateStatus, Link, Listed, Loss, NodeStatus, RegionStatus, TakenOver,
};
use meridian_model::{Region, Timestamp};
use meridian_state::Epoch;
use meridian_system::plural::counted;
use meridian_system::time_text::{date, date_and_time};

/// Returns the notes of a Region under its name; an empty text if it has none.
pub(super) fn of(status: &RegionStatus, now: Timestamp) -> String {
    let mut text = String::new();
    if status.leader.is_none() {
        let cause = status
            .no_leader
            .as_deref()
            .unwrap_or("run `meridian status` on the other nodes to find out why");
        let _ = writeln!(text, "  node {} can't find a leader: {cause}", status.answered_by);
    }
    if let Some(until) = status.deletions_held_until_ms {
        let _ = writeln!(
            text,
            "  key deletions are paused until {}, because a clock was wrong or the Region was \
             stopped or restored",
            time(until)
        );
    }
    if let Some(node) = &status.asked_node {
        connected_node(&mut text, node, now);
    }
    for one in &status.links {
        link(&mut text, one);
    }
    operations(&mut text, status);
    losses(&mut text, &status.losses());
    for (primary, count) in &status.replicas_of {
        let _ = writeln!(text, "  replica keys whose primary is in {primary}: {count}");
    }
    status.failover.iter().for_each(|it| super::failover::notes(&mut text, it));
    safety(&mut text, status);
    if text.is_empty() { text } else { format!("Region {}:\n{text}", status.region) }
}

/// Returns the changes that a Region has lost.
pub(crate) fn lost_changes(lost: &LostChanges) -> String {
    let mut text = String::new();
    losses(&mut text, &lost.changes);
    if lost.set_aside_changes > 0 {
        let _ = writeln!(
            text,
            "The cluster has set aside {}. To review and decide, run `meridian region set-aside`.",
            counted(lost.set_aside_changes, "identity change")
        );
    }
    if text.is_empty() {
        text = format!("{} hasn't lost any shared changes so far.\n", lost.region);
    }
    if !lost.not_heard_from.is_empty() {
        let _ = writeln!(
            text,
            "It isn't connected to {}, so it may not know about promotions there. Check again once \
             it has reconnected.",
            names(&lost.not_heard_from)
        );
    }
    text
}

pub(crate) fn names<'a>(regions: impl IntoIterator<Item = &'a Region>) -> String {
    regions.into_iter().map(Region::as_str).collect::<Vec<_>>().join(", ")
}

fn time(at_ms: u64) -> String {
    date_and_time(Timestamp::from_millis(at_ms))
}

/// Adds the state of the node that answered, with everything that needs attention.
fn connected_node(text: &mut String, node: &NodeStatus, now: Timestamp) {
    let ready = if node.is_ready { "ready" } else { "not ready" };
    let _ = writeln!(text, "  connected to node {}, which is {ready}", node.node);
    if node.is_sealed {
        text.push_str("    it is sealed, and rejects all requests until you unseal it\n");
    }
    if !node.is_audit_writable {
        text.push_str("    it can't write to its audit trail\n");
    }
    if node.unlocked_secret_bytes > 0 {
        let bytes = node.unlocked_secret_bytes;
        let _ = writeln!(
            text,
            "    {bytes} bytes of secrets aren't locked in memory and could be swapped to disk"
        );
    }
    let soon = now.plus(CertificateStatus::WARN_BEFORE).as_millis();
    for certificate in node.certificates.iter().filter(|it| it.expires_at_ms < soon) {
        let on = date(Timestamp::from_millis(certificate.expires_at_ms));
        let _ =
            writeln!(text, "    the certificate {} expires on {on}", certificate.file.display());
    }
}

fn link(text: &mut String, Link { peer, outgoing, incoming, health, .. }: &Link) {
    if let Some(problem) = &outgoing.problem {
        let _ = writeln!(text, "  link to {peer}: {problem}");
    }
    if health.differing_keys + health.differing_identities + health.trims > 0 {
        let _ = writeln!(
            text,
            "  link to {peer}: {} and {} in {}; {}",
            counted(health.differing_keys, "key repair"),
            counted(health.differing_identities, "identity repair"),
            counted(health.compared, "comparison"),
            counted(health.trims, "full resync")
        );
    }
    if let Some(problem) = &incoming.problem {
        let _ = writeln!(text, "  link from {peer}: {problem}");
    }
    let refused: u64 = incoming.refused.values().sum();
    if refused > 0 {
        let _ = writeln!(text, "  link from {peer}: {} rejected", counted(refused, "message"));
    }
}

fn operations(text: &mut String, status: &RegionStatus) {
    let what = "primary Region changes in progress";
    listed(text, what, &status.pending_primaries, |pending| {
        format!("{} to {} (epoch {})", pending.key_id, pending.to, Epoch(pending.epoch))
    });
    listed(text, "rotations waiting for other Regions", &status.pending_rotations, |pending| {
        format!("{} is waiting for {}", pending.key_id, names(&pending.waiting_for))
    });
    listed(text, "replicas being created", &status.reserved_replicas, |reserved| {
        format!("{} in {}", reserved.key_id, reserved.region)
    });
}

fn losses(text: &mut String, losses: &Listed<Loss>) {
    listed(text, "lost changes", losses, Loss::to_string);
}

/// Adds restores, approvals and risks.
fn safety(text: &mut String, status: &RegionStatus) {
    let RegionStatus { recovery, quorum, .. } = status;
    if let Some((until, ticket)) = recovery.restored_until_ms.zip(recovery.ticket.as_ref()) {
        let _ = writeln!(text, "  restored to its state as of {}, ticket {ticket}", time(until));
    }
    for node in &recovery.expected_nodes {
        let _ = writeln!(text, "  node {node} will join when you start it without data");
    }
    for (region, TakenOver { keys, identities }) in &recovery.taken_over {
        let home = if *identities { " and the identity home" } else { "" };
        let _ =
            writeln!(text, "  taken over from {region}: {}{home}", counted(keys, "primary key"));
    }
    if quorum.size > 0 {
        let _ = writeln!(text, "  approvals required for irreversible actions: {}", quorum.size);
    }
    listed(text, "approved actions", &quorum.requests, |request| {
        format!("{} by {}", request.action, request.approved_by.join(", "))
    });
    listed(text, "protected keys", &quorum.protected_keys, String::clone);
    for risk in &status.risks {
        let _ = writeln!(text, "  risk: {risk}");
    }
    for advice in &status.advice {
        let _ = writeln!(text, "  advice: {advice}");
    }
}

/// Adds the number of items and the first ones; nothing if there are none.
pub(super) fn listed<T>(
    text: &mut String,
    what: &str,
    listed: &Listed<T>,
    line: impl Fn(&T) -> String,
) {
    if listed.count == 0 {
        return;
    }
    let _ = writeln!(text, "  {what}: {}", listed.count);
    for item in &listed.first {
        let _ = writeln!(text, "    {}", line(item));
    }
    if listed.count > listed.first.len() {
        let _ = writeln!(text, "    and {} more", listed.count - listed.first.len());
    }
}

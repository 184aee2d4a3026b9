//! The tables of the status. A table without rows is an empty text.

use std::collections::BTreeMap;

use meridian_api_types::admin::{
    Link, Member, MemberReport, PlanStatus, RecoveryStatus, RegionStatus,
};
use meridian_model::{Region, Timestamp};
use meridian_system::plural::counted;
use meridian_system::time_text::{date, date_and_time};

use crate::output::Table;

/// The cell for a value that is unknown or does not apply.
const NONE: &str = "-";
const NODE_COLUMNS: usize = 10;

/// A node without contact to its leader for this time is shown as a problem; the leader sends ten
/// heartbeats per second.
const NO_CONTACT_MS_MIN: u64 = 2_000;
/// Smaller clock differences are not shown.
const CLOCK_MS_SHOWN: u64 = 100;

pub(super) fn regions(statuses: &[&RegionStatus]) -> String {
    let mut table =
        Table::new(["REGION", "LEADER", "TERM", "KEYS", "IDENTITY HOME", "FORMAT", "LAST BACKUP"]);
    for status in statuses {
        table.add([
            status.region.to_string(),
            status.leader.map_or_else(|| "none".to_owned(), |node| format!("node {node}")),
            status.term.to_string(),
            status.keys.to_string(),
            cell(status.identity_home.as_ref()),
            cell(status.format),
            cell(last_backup(&status.recovery)),
        ]);
    }
    table.to_string()
}

fn last_backup(recovery: &RecoveryStatus) -> Option<String> {
    if let Some(backup) = recovery.continuous.as_ref().filter(|backup| backup.problem.is_none()) {
        let (seconds, keys) =
            (backup.at_risk_ms.div_ceil(1_000), counted(backup.keys_at_risk, "key"));
        return Some(format!("continuous ({seconds} s and {keys} at risk)"));
    }
    let (at, node) = recovery.last_backup_at_ms.zip(recovery.last_backup_by)?;
    Some(format!("{}, by node {node}", date_and_time(Timestamp::from_millis(at))))
}

pub(super) fn nodes(statuses: &[&RegionStatus]) -> String {
    let mut table = node_table("REGION");
    for status in statuses {
        let recovery = &status.recovery;
        let problem = (recovery.is_superseded || recovery.is_removed)
            .then_some("not serving requests")
            .or(status.leader.is_none().then_some("no leader"))
            .or(recovery.is_catching_up.then_some("waiting for other Regions"));
        for member in &status.nodes {
            table.add(node_row(&status.region, member, status.leader, problem));
        }
    }
    table.to_string()
}

/// Returns the nodes of the witnesses that aren't Regions.
pub(super) fn witnesses(statuses: &[&RegionStatus]) -> String {
    let mut witnesses: BTreeMap<&Region, Option<&PlanStatus>> = BTreeMap::new();
    for status in statuses {
        let Some(plan) = status.failover.as_ref().and_then(|own| own.plan.as_ref()) else {
            continue;
        };
        if status.links.iter().all(|link| link.peer != plan.terms.witness) {
            let reached = witnesses.entry(&plan.terms.witness).or_default();
            *reached = reached.or(plan.reaches_witness.then_some(plan));
        }
    }
    let mut table = node_table("WITNESS");
    for (name, plan) in witnesses {
        let Some(witness) = plan.and_then(|plan| plan.witness.as_ref()) else {
            let mut row = [NONE; NODE_COLUMNS];
            row[0] = name.as_str();
            row[NODE_COLUMNS - 1] = plan.map_or(
                "unreachable, or doesn't have the failover plan",
                |_| "unknown: hasn't reported yet",
            );
            table.add(row.map(str::to_owned));
            continue;
        };
        for member in &witness.nodes {
            table.add(node_row(name, member, Some(witness.leader), witness.obstacle.as_deref()));
        }
    }
    table.to_string()
}

fn node_table(group: &str) -> Table<NODE_COLUMNS> {
    Table::new([
        group,
        "NODE",
        "ADDRESS",
        "ROLE",
        "BEHIND",
        "DISK FREE",
        "VERSION",
        "MAX FORMAT",
        "CERT EXPIRES",
        "STATE",
    ])
}

/// `problem` concerns the whole group, and is shown unless the node has one of its own.
fn node_row(
    group: &Region,
    member: &Member,
    leader: Option<u64>,
    problem: Option<&str>,
) -> [String; NODE_COLUMNS] {
    let report = member.report.as_ref();
    let expiry = report.and_then(|report| report.certificate_expires_at_ms);
    [
        group.to_string(),
        member.node.to_string(),
        member.address.clone(),
        role(member, leader).to_owned(),
        cell(member.behind),
        cell(report.and_then(free_disk)),
        cell(report.map(|report| &report.version)),
        cell(report.map(|report| report.format)),
        cell(expiry.map(|at| date(Timestamp::from_millis(at)))),
        problems(member).unwrap_or_else(|| problem.unwrap_or("ok").to_owned()),
    ]
}

pub(super) fn links(statuses: &[&RegionStatus]) -> String {
    let mut table =
        Table::new(["REGION", "PEER", "SENDING", "WAITING", "RECEIVING", "LAG P50", "LAG P99"]);
    for status in statuses {
        for Link { peer, outbox, outgoing, incoming, .. } in &status.links {
            let lag = |ms: f64| cell((incoming.lag.samples > 0).then(|| format!("{ms:.1} ms")));
            table.add([
                status.region.to_string(),
                peer.to_string(),
                connection(outgoing.connected).to_owned(),
                outbox.to_string(),
                connection(incoming.connected).to_owned(),
                lag(incoming.lag.p50_ms),
                lag(incoming.lag.p99_ms),
            ]);
        }
    }
    table.to_string()
}

pub(super) const fn connection(is_connected: bool) -> &'static str {
    if is_connected { "connected" } else { "not connected" }
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

fn role(member: &Member, leader: Option<u64>) -> &'static str {
    match (leader == Some(member.node), member.is_voter) {
        (true, _) => "leader",
        (false, true) => "follower",
        (false, false) => "learner",
    }
}

fn free_disk(report: &MemberReport) -> Option<String> {
    let (free, total) = report.disk_free_bytes.zip(report.disk_total_bytes)?;
    Some(format!("{} of {} GiB", free >> 30, total >> 30))
}

fn problems(member: &Member) -> Option<String> {
    let mut problems = Vec::new();
    match member.last_contact_ms {
        Some(silence) if silence >= NO_CONTACT_MS_MIN => {
            problems.push(format!("no contact for {} s", silence / 1_000));
        }
        Some(_) => {}
        None => problems.push("no contact".to_owned()),
    }
    let report = member.report.as_ref();
    for (applies, problem) in [
        (report.is_some_and(|report| report.is_sealed), "sealed"),
        (
            report.is_some_and(|report| report.has_diverged),
            "state has diverged from the other nodes",
        ),
        (report.is_some_and(|report| report.is_short_of_disk), "disk full"),
        (report.is_some_and(|report| report.has_failing_disk), "disk failing"),
        (report.is_some_and(|report| report.cannot_record), "can't write its audit trail"),
        (report.is_some_and(|report| report.has_expired_certificate), "certificate expired"),
        (member.is_excluded, "not a member"),
        (!member.is_voter, "does not vote yet"),
    ] {
        if applies {
            problems.push(problem.to_owned());
        }
    }
    if let Some(why) = report.and_then(|report| report.catching_up.as_ref()) {
        problems.push(format!("catching up: {why}"));
    }
    if let Some(ahead) = member.clock_ahead_ms.filter(|ms| ms.unsigned_abs() >= CLOCK_MS_SHOWN) {
        let direction = if ahead < 0 { "behind" } else { "ahead" };
        problems.push(format!("clock {} ms {direction}", ahead.unsigned_abs()));
    }
    (!problems.is_empty()).then(|| problems.join(", "))
}

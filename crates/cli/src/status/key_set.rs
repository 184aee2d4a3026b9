//! The state of one multi-Region key in each Region, and its readiness for a failover.

use std::fmt::Write as _;

use meridian_admin::RegionResult;
use meridian_api_types::admin::{GapKind, KeySetStatus, ReadinessGap};
use meridian_state::Epoch;

use super::notes::names;
use super::tables::connection;

const NOT_FOUND: &str = "\nThe key was not found. Pass its ID (mrk-...), not an ARN or an alias. A \
                         single-Region key can't fail over.\n";

pub(super) fn text(answers: &[RegionResult<KeySetStatus>]) -> String {
    let mut text = String::new();
    for answer in answers {
        match answer {
            RegionResult::Answer(status) => key_set(&mut text, status),
            RegionResult::Failed { region, problem } => {
                let _ = writeln!(text, "{region}: {problem}");
            }
        }
    }
    match gaps(answers) {
        Some(gaps) => readiness(&mut text, gaps),
        None => text.push_str(NOT_FOUND),
    }
    text
}

/// Returns what the key lacks for a failover; `None` if no Region has reported the key.
pub(super) fn gaps(answers: &[RegionResult<KeySetStatus>]) -> Option<&[ReadinessGap]> {
    answers.iter().find_map(|answer| match answer {
        RegionResult::Answer(status) => status.readiness_gaps.as_deref(),
        RegionResult::Failed { .. } => None,
    })
}

fn readiness(text: &mut String, gaps: &[ReadinessGap]) {
    let verdict = if gaps.is_empty() {
        "yes. The key is enabled in all its Regions, with the same aliases, grants, policy and tags."
    } else if gaps.iter().any(|gap| gap.kind == GapKind::Certain) {
        "no."
    } else {
        "unknown."
    };
    let _ = writeln!(text, "\nReady for a failover: {verdict}");
    for gap in gaps {
        let _ = writeln!(text, "  {}: {}", gap.region, gap.problem);
    }
}

fn key_set(text: &mut String, set: &KeySetStatus) {
    let _ = writeln!(
        text,
        "{}: {} is a {} in state {}; the primary is in {}, epoch {}",
        set.region,
        set.key_id,
        set.role.to_lowercase(),
        set.key_state,
        set.primary,
        Epoch(set.epoch)
    );
    for (region, status) in &set.replicas {
        let _ = writeln!(text, "  replica in {region}: {}", status.to_lowercase());
    }
    if let Some(current) = &set.current_key_material_id {
        let _ = writeln!(text, "  current key material: {current}");
    }
    for missing in &set.missing_key_material_ids {
        let _ = writeln!(text, "  missing key material: {missing}");
    }
    if let Some(pending) = &set.pending_rotation {
        let _ = writeln!(
            text,
            "  rotation to key material {} is waiting for {}",
            pending.key_material_id,
            names(&pending.waiting_for)
        );
    }
    for lag in set.lag.iter().filter(|lag| lag.unacknowledged > 0) {
        let state = connection(lag.connected);
        let _ = writeln!(
            text,
            "  unacknowledged messages to {}: {} (the link is {state})",
            lag.peer, lag.unacknowledged
        );
    }
}

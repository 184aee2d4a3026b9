//! The part of the status about automatic failover.

use std::fmt::Write as _;

use meridian_api_types::admin::{FailoverStatus, PlanStatus, RegionStatus, StandbyStatus};
use meridian_model::Region;

use super::notes::listed;
use crate::output::Table;

/// A shorter silence is the time between two heartbeats.
const SILENCE_MS_SHOWN: u64 = 3_000;

/// Returns a row for each Region that has other Regions.
pub(super) fn table(statuses: &[&RegionStatus]) -> String {
    let mut table = Table::new(["REGION", "STANDBY", "WITNESS", "PAIRING", "TAKEOVER IF LOST"]);
    for status in statuses.iter().filter(|status| !status.links.is_empty()) {
        let Some(FailoverStatus { plan, blocker, .. }) = &status.failover else { continue };
        let [standby, witness, mut state, answer] = match plan {
            Some(plan) => [
                plan.terms.standby.to_string(),
                plan.terms.witness.to_string(),
                plan.state.clone(),
                promise(plan),
            ],
            None => ["-"; 4].map(str::to_owned),
        };
        let mut answer = blocker.as_ref().map_or(answer, |blocker| format!("no: {blocker}"));
        // A Region that is cut off does not know of its takeover.
        if state == "paired" && is_taken_over(&status.region, statuses) {
            "replaced".clone_into(&mut state);
            answer = format!("no: {standby} has taken over");
        }
        table.add([status.region.to_string(), standby, witness, state, answer]);
    }
    table.to_string()
}

fn promise(plan: &PlanStatus) -> String {
    let PlanStatus { terms, uncovered_keys, .. } = plan;
    let standby = &terms.standby;
    if plan.standby_would_refuse_changes {
        return format!(
            "partly: {standby} would take over, but its own failover plan would block changes"
        );
    }
    if plan.standby_has_expired_certificate {
        return format!(
            "unknown: {standby} would take over, but clients may reject its expired certificate"
        );
    }
    let exception = if uncovered_keys.count > 0 { ", except for the keys below" } else { "" };
    let condition = if terms.requires_standby { "; changes require the standby" } else { "" };
    format!("yes, after {} s{exception}{condition}", terms.after_seconds)
}

fn is_taken_over(region: &Region, statuses: &[&RegionStatus]) -> bool {
    let mut watches = statuses.iter().flat_map(|it| &it.failover).flat_map(|it| &it.standby_for);
    watches.any(|it| it.region == *region && matches!(&*it.state, "taking over" | "took over"))
}

/// Adds everything that needs attention.
pub(super) fn notes(text: &mut String, status: &FailoverStatus) {
    if let Some(blocked) = &status.blocked_changes {
        let _ = writeln!(text, "  {blocked}");
    }
    if let Some(plan) = &status.plan {
        if !plan.reaches_witness {
            let _ = writeln!(
                text,
                "  the witness {} isn't responding to this Region, or doesn't have the failover \
                 plan",
                plan.terms.witness
            );
        }
        let what =
            format!("keys that can't fail over until you replicate them to {}", plan.terms.standby);
        listed(text, &what, &plan.uncovered_keys, String::clone);
    }
    status.standby_for.iter().for_each(|watch| standby(text, watch));
    if status.refused_decisions > 0 {
        let _ = writeln!(text, "  witness decisions rejected: {}", status.refused_decisions);
    }
}

fn standby(text: &mut String, watch: &StandbyStatus) {
    let StandbyStatus { region, state, silence_ms, blocker, .. } = watch;
    let _ = write!(text, "  standby for {region}: {state}");
    if *silence_ms >= SILENCE_MS_SHOWN {
        let _ = write!(text, "; no contact for {} s", silence_ms / 1_000);
    }
    if let Some(blocker) = blocker {
        let _ = write!(text, "; can't take over because {blocker}");
    }
    text.push('\n');
    let what =
        format!("keys or identities in {region} that an operator must promote after a takeover");
    listed(text, &what, &watch.skipped_roles, String::clone);
}

//! The plans for automatic failover, with their state.

use maud::{Markup, html};
use meridian_api_types::admin::{PlanStatus, StandbyStatus};
use meridian_model::Region;

use crate::context::RequestContext;
use crate::pages::cluster::survey::{Seen, Survey};
use crate::pages::cluster::{operator, or_dash, sentence};
use crate::ui::{self, Tone, format};

/// Returns a table with the plan of each Region.
pub(super) fn content(context: &RequestContext, survey: &Survey) -> Markup {
    let has_plan = |seen: &Seen| plan(seen).is_some() || watch(survey, &seen.region).is_some();
    if !survey.regions.iter().any(has_plan) {
        let text =
            "No Region has a failover plan, so if one is lost, an operator must promote another.";
        return ui::empty("shield", text, "", enabling(context, survey).as_slice());
    }
    let head = html! {
        th { "Region" } th { "Standby" } th { "Witness" } th.number { "Takes over after" }
        th { "State" } th { "Remarks" }
    };
    let rows = html! {
        @for seen in &survey.regions {
            @let terms = plan(seen).map(|plan| &plan.terms);
            @let standby = watch(survey, &seen.region).map(|(standby, _)| standby);
            @let (tone, state) = state(survey, seen);
            tr data-key=(seen.region) {
                td { (survey.label(&seen.region)) }
                td { (or_dash(standby.or(terms.map(|it| &it.standby)).map(Region::as_str))) }
                td { (or_dash(terms.map(|terms| terms.witness.as_str()))) }
                td.number { (or_dash(terms.map(|terms| format!("{} s", terms.after_seconds)))) }
                td { (ui::state(tone, state)) }
                td.wrap.muted { (ui::prose(&remarks(survey, seen).join(" "))) }
            }
        }
    };
    ui::table("Plans", head, rows)
}

/// Returns a command that gives the Region of the page a plan, if there are three Regions.
fn enabling(context: &RequestContext, survey: &Survey) -> Option<String> {
    let mut others =
        survey.regions.iter().map(|it| &it.region).filter(|it| *it != context.region());
    let standby = others.next()?.as_str();
    let witness = others.next()?.as_str();
    let words = ["failover", "enable", "--standby", standby, "--witness", witness];
    Some(operator::command(context, context.region(), &words))
}

fn plan(seen: &Seen) -> Option<&PlanStatus> {
    seen.last()?.failover.as_ref()?.plan.as_ref()
}

/// Returns the standby of a Region, and its report.
fn watch<'a>(survey: &'a Survey, owner: &Region) -> Option<(&'a Region, &'a StandbyStatus)> {
    survey.serving().find_map(|status| {
        let watches = &status.failover.as_ref()?.standby_for;
        Some((&status.region, watches.iter().find(|watch| watch.region == *owner)?))
    })
}

/// Returns the state of a plan. An owner that is cut off does not know of its takeover, so the
/// report of the standby comes first.
fn state(survey: &Survey, seen: &Seen) -> (Tone, &'static str) {
    let watch = watch(survey, &seen.region).map(|(_, watch)| watch);
    let is_protected = seen.fresh().and_then(|it| Some(it.failover.as_ref()?.is_protected));
    match (watch.map(|watch| watch.state.as_str()), is_protected) {
        (Some("taking over"), _) => (Tone::Warn, "Taking over"),
        (Some("took over"), _) => (Tone::Warn, "Taken over"),
        (None, _) if seen.last().is_some() && plan(seen).is_none() => (Tone::Plain, "No plan"),
        (Some(_) | None, Some(true)) => match plan(seen) {
            Some(plan) if plan.standby_has_expired_certificate => {
                (Tone::Warn, "Standby certificate expired")
            }
            Some(_) | None => (Tone::Good, "Protected"),
        },
        (Some(_) | None, Some(false)) => (Tone::Warn, "Not protected"),
        (Some(_) | None, None) => (Tone::Bad, "No response"),
    }
}

fn remarks(survey: &Survey, seen: &Seen) -> Vec<String> {
    let watch = watch(survey, &seen.region).map(|(_, watch)| watch);
    let own = seen.serving().filter(|_| !survey.is_lost(seen));
    let own = own.and_then(|status| status.failover.as_ref()?.blocker.as_deref());
    let blocker = own.or_else(|| watch?.blocker.as_deref()).filter(|_| plan(seen).is_some());
    let silence = watch.filter(|_| survey.is_lost(seen)).map(|watch| watch.silence_ms);
    let skipped = watch.map_or(0, |watch| watch.skipped_roles.count);
    let uncovered = plan(seen).map_or(0, |plan| plan.uncovered_keys.count);
    let remarks = [
        silence.map(|it| format!("Silent for {}.", format::millis(format::real(it)))),
        blocker.map(sentence),
        plan(seen).filter(|plan| plan.standby_would_refuse_changes).map(|_| {
            "The standby's own failover plan would block changes after a takeover.".to_owned()
        }),
        (skipped > 0)
            .then(|| format!("An operator must take over {}.", format::count(skipped, "role"))),
        (uncovered > 0)
            .then(|| format!("The standby has no replica of {}.", format::count(uncovered, "key"))),
        plan(seen)
            .filter(|plan| plan.terms.requires_standby)
            .map(|_| "Changes require the standby.".to_owned()),
    ];
    remarks.into_iter().flatten().collect()
}

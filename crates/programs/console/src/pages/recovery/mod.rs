//! The page Recovery: promotions, plans for automatic failover, backups, approvals and risks.

mod approvals;
pub(super) mod fail_back;
mod plans;
pub(super) mod promotion;
mod set_aside;

use std::collections::BTreeMap;

use maud::{Markup, html};
use meridian_api_types::admin::RegionStatus;
use meridian_model::{Region, Timestamp};

use self::set_aside::SetAside;
use super::cluster::health::roles;
use super::cluster::problems::Problems;
use super::cluster::survey::{Seen, Survey};
use super::cluster::{dash, names, operator, or_dash, sentence};
use crate::context::RequestContext;
use crate::forms::Action;
use crate::page::{self, Outcome};
use crate::ui::{self, Card, Tone, Width, format};

pub(super) async fn page(context: &RequestContext) -> Outcome {
    let survey = Survey::load(context).await?;
    let problems = Problems::of(context, &survey);
    let promote = promotion::action(context, &survey).await;
    let fail_back = fail_back::action(context, &survey);
    let approve = approvals::approve(context, &survey);
    let withdraw = approvals::withdraw(context);
    let set_aside = SetAside::load(context, &survey).await;
    let decide = set_aside.as_ref().map(|it| it.action(context));
    let sentence = "Your options if a Region is lost, and whether they are ready.";
    let markup = html! {
        (ui::heading("Recovery", sentence, page::updated(context)))
        (problems.of_page(context))
        @if let Some((set_aside, decide)) = set_aside.as_ref().zip(decide.as_ref()) {
            (set_aside.card(context, decide))
        }
        (roles_card(&survey, &promote, &fail_back))
        (Card::new("Automatic failover", Width::Full).with(plans::content(context, &survey)))
        (Card::new("Backups", Width::Half).with(backups(context, &survey)))
        (approvals::card(&survey, &approve, &withdraw))
        (Card::new("Risks and advice", Width::Full).with(risks(&survey)))
    };
    let actions = [promote, fail_back, approve, withdraw].into_iter().chain(decide);
    Ok(problems.page("Recovery", markup).actions(actions).into())
}

/// Returns the card with the roles that each Region has shared or lost.
pub(super) fn roles_card(survey: &Survey, promote: &Action, fail_back: &Action) -> Markup {
    let head = html! {
        th { "Region" } th { "State" } th { "Others could take over" } th { "Taken over" }
        th { span.unseen { "Actions" } }
    };
    let rows = html! {
        @for seen in &survey.regions { (roles_row(survey, seen, fail_back)) }
    };
    Card::new("Promotions", Width::Full)
        .links(promote.button())
        .with(ui::table("Roles", head, rows))
}

fn roles_row(survey: &Survey, seen: &Seen, fail_back: &Action) -> Markup {
    let region = &seen.region;
    let taken = survey.taken_from(region);
    let shared = survey.shared_by(region);
    html! {
        tr data-key=(region) {
            td { (survey.label(region)) }
            td { (survey.state(seen)) }
            td { (or_dash(shared.map(roles))) }
            td {
                @for (taker, taken) in &taken { p { (taker) " has " (roles(*taken)) } }
                @if taken.is_empty() { (dash()) }
            }
            td.actions {
                @if !taken.is_empty() && !survey.is_lost(seen) {
                    (fail_back.link_for("Fail back", &[("to", region.as_str())]))
                }
            }
        }
    }
}

fn backups(context: &RequestContext, survey: &Survey) -> Markup {
    let head = html! { th { "Region" } th { "Last backup" } th { "Recovery key" } };
    let rows = html! {
        @for seen in &survey.regions {
            @let recovery = seen.last().map(|status| &status.recovery);
            tr.muted[seen.fresh().is_none()] {
                td { (survey.label(&seen.region)) }
                td {
                    (last_backup(seen, survey.now))
                    @if let Some(node) = recovery.and_then(|it| it.last_backup_by) {
                        span.muted { " · node " (node) }
                    }
                }
                td { code { (or_dash(recovery.and_then(|it| it.recovery_key.as_ref()))) } }
            }
        }
    };
    let file = format!("{}.backup", context.region());
    html! {
        (ui::table("Backups", head, rows))
        (ui::commands(&[operator::command(context, context.region(), &["backup", "create", &file])]))
    }
}

/// Returns the age of the last backup of a Region.
pub(super) fn last_backup(seen: &Seen, now: Timestamp) -> Markup {
    let continuous = seen.last().and_then(|status| status.recovery.continuous.as_ref());
    if continuous.is_some_and(|backup| backup.problem.is_none()) {
        return html! { "Continuous" };
    }
    match seen.last().map(|status| status.recovery.last_backup_at_ms) {
        None => dash(),
        Some(None) => html! { span.muted { "None" } },
        Some(Some(at)) => format::ago(Timestamp::from_millis(at), now),
    }
}

/// Returns everything in a status that bears on a recovery, as sentences.
fn remarks(status: &RegionStatus) -> Vec<(Tone, String)> {
    let time = |at| meridian_system::time_text::date_and_time(Timestamp::from_millis(at));
    let recovery = &status.recovery;
    let mut advice = status.advice.clone();
    advice.extend(recovery.restored_until_ms.map(|at| format!("it was restored to {}", time(at))));
    advice.extend(status.deletions_held_until_ms.map(|at| {
        format!(
            "key deletions are paused until {}, because a clock was wrong or the Region was down",
            time(at)
        )
    }));
    let risks = status.risks.iter().map(|text| (Tone::Warn, sentence(text)));
    risks.chain(advice.iter().map(|text| (Tone::Info, sentence(text)))).collect()
}

fn risks(survey: &Survey) -> Markup {
    let mut grouped: BTreeMap<(Tone, String), Vec<&Region>> = BTreeMap::new();
    for status in survey.last() {
        for remark in remarks(status) {
            grouped.entry(remark).or_default().push(&status.region);
        }
    }
    if grouped.is_empty() {
        return ui::empty("check", "No Region reports a risk.", "", &[]);
    }
    let rows = html! {
        @for ((tone, text), regions) in grouped.into_iter().rev() {
            @let is_of_all = regions.len() > 1 && regions.len() == survey.regions.len();
            tr {
                td { (ui::state(tone, if tone == Tone::Warn { "Risk" } else { "Advice" })) }
                td.wrap { (ui::prose(&text)) }
                td.wrap { @if is_of_all { "All" } @else { (names(regions)) } }
            }
        }
    };
    ui::table("Risks", html! { th { "Kind" } th { "Description" } th { "Regions" } }, rows)
}

/// Returns the Regions as the options of a list.
fn options<'a>(regions: impl IntoIterator<Item = &'a Region>) -> Vec<(String, String)> {
    regions.into_iter().map(|region| (region.to_string(), region.to_string())).collect()
}

//! The page Replication: the links, and the changes that wait or were lost.

use std::cmp::Reverse;

use maud::{Markup, html};
use meridian_api_types::admin::{Loss, RegionStatus};
use meridian_model::{Region, Timestamp};

use super::health::Flow;
use super::problems::Problems;
use super::survey::Survey;
use super::{names, or_dash, sentence};
use crate::context::RequestContext;
use crate::page::{self, Outcome};
use crate::ui::{self, Card, Width, format};

/// The most rows of a list of changes.
const ROWS_MAX: usize = 50;

pub(crate) async fn page(context: &RequestContext) -> Outcome {
    let survey = Survey::load(context).await?;
    let problems = Problems::of(context, &survey);
    let sentence =
        "Each Region sends changes to multi-Region keys and identities to the other Regions.";
    let markup = html! {
        (ui::heading("Replication", sentence, page::updated(context)))
        (problems.of_page(context))
        (Card::new("Links", Width::Full).note("each direction").with(links(&survey)))
        (Card::new("Pending changes", Width::Full)
            .note("not yet confirmed by other Regions")
            .with(pending_changes(&survey)))
        (Card::new("Lost changes", Width::Full)
            .note("in a restore or a forced promotion")
            .with(lost_changes(&survey)))
    };
    Ok(problems.page("Replication", markup).into())
}

fn links(survey: &Survey) -> Markup {
    let regions = survey.names();
    if regions.len() < 2 {
        return ui::empty("link", "There are no other Regions, so there are no links.", "", &[]);
    }
    let head = html! {
        th { "From" } th { "To" } th { "State" } th.number { "Waiting" } th.number { "Oldest" }
        th.number { "Round trip" } th.number { "Median lag" } th.number { "Lag, p99" }
        th { "Remarks" }
    };
    let rows = html! {
        @for from in &regions {
            @for to in regions.iter().filter(|to| *to != from) { (link_row(survey, from, to)) }
        }
    };
    html! {
        (ui::table("Links", head, rows))
        footer { "Lag is the time between committing a change and applying it in the other \
                  Region." }
    }
}

fn link_row(survey: &Survey, from: &Region, to: &Region) -> Markup {
    let direction = survey.direction(from, to);
    let (tone, state) = direction.flow.words();
    html! {
        tr data-key={ (from) " " (to) } {
            td { (survey.label(from)) }
            td { (survey.label(to)) }
            td { (ui::state(tone, state)) }
            td.number { (or_dash(direction.waiting.map(|it| format::count(it, "message")))) }
            td.number { (or_dash(direction.wait.map(format::duration))) }
            td.number { (or_dash(direction.round_trip_ms.map(format::millis))) }
            td.number { (or_dash(direction.lag.map(|lag| format::millis(lag.p50_ms)))) }
            td.number { (or_dash(direction.lag.map(|lag| format::millis(lag.p99_ms)))) }
            td.wrap.muted { (ui::prose(&remarks(survey, from, to).join(" "))) }
        }
    }
}

/// Returns a sentence about each unusual thing in one direction.
fn remarks(survey: &Survey, from: &Region, to: &Region) -> Vec<String> {
    let direction = survey.direction(from, to);
    let mut remarks: Vec<String> = direction.problem.as_deref().map(sentence).into_iter().collect();
    let mut count = |count: u64, noun: &str, text: &str| {
        remarks.extend((count > 0).then(|| format!("{} {text}.", format::count(count, noun))));
    };
    if let Some(sender) = survey.link(from, to) {
        count(sender.health.trims, "time", "everything was sent again");
    }
    if let Some(receiver) = survey.link(to, from) {
        count(receiver.incoming.refused.values().sum(), "message", "refused");
        count(receiver.health.differing_keys, "key", "repaired");
        count(receiver.health.differing_identities, "difference", "of identities repaired");
        let complete = receiver.incoming.complete_as_of_ms.filter(|_| direction.flow == Flow::Down);
        remarks.extend(complete.map(Timestamp::from_millis).map(|at| {
            let date = format::date(at);
            let time = format::clock_with_seconds(at);
            format!("All changes up to {date} {time} UTC have arrived.")
        }));
    }
    remarks
}

/// Returns the key, the change and the awaited Regions of each pending change in a status.
fn pending(status: &RegionStatus) -> impl Iterator<Item = (&str, &'static str, String)> {
    let primaries = status.pending_primaries.first.iter();
    let rotations = status.pending_rotations.first.iter();
    let replicas = status.reserved_replicas.first.iter();
    (primaries.map(|it| (it.key_id.as_str(), "New primary", it.to.to_string())))
        .chain(rotations.map(|it| (it.key_id.as_str(), "Rotation", names(&it.waiting_for))))
        .chain(replicas.map(|it| (it.key_id.as_str(), "New replica", it.region.to_string())))
}

fn pending_changes(survey: &Survey) -> Markup {
    let count = |it: &RegionStatus| {
        it.pending_primaries.count + it.pending_rotations.count + it.reserved_replicas.count
    };
    let total: usize = survey.last().map(count).sum();
    let all = survey.last().flat_map(|status| pending(status).map(|it| (&status.region, it)));
    let head = html! { th { "Region" } th { "Key" } th { "Change" } th { "Waits for" } };
    let rows = html! {
        @for (region, (key_id, change, awaited)) in all.take(ROWS_MAX) {
            tr {
                td { (survey.label(region)) }
                td { (ui::identifier(key_id, "the key ID")) }
                td { (change) }
                td { (awaited) }
            }
        }
    };
    html! {
        @if total == 0 { (ui::empty("check", "No changes are waiting.", "", &[])) }
        @else { (ui::table("Pending changes", head, rows)) }
        (completeness(survey, total))
    }
}

fn lost_changes(survey: &Survey) -> Markup {
    let mut total = 0;
    let mut all: Vec<(&Region, Loss)> = Vec::new();
    for status in survey.last() {
        let losses = status.losses();
        total += losses.count;
        all.extend(losses.first.into_iter().map(|lost| (&status.region, lost)));
    }
    // Those without a time are still waiting for an operator.
    all.sort_by_key(|(_, lost)| Reverse(lost.at_ms.unwrap_or(u64::MAX)));
    let head = html! {
        th { "Detected" } th { "Region" } th { "Account" } th { "Key or identity" } th { "Change" }
    };
    let rows = html! {
        @for (region, lost) in all.iter().take(ROWS_MAX) {
            tr {
                td { @if let Some(at) = lost.at_ms { (format::time(Timestamp::from_millis(at))) } }
                td { (survey.label(region)) }
                td { @if let Some(account) = &lost.account { (format::account(account)) } }
                td { @if let Some(id) = &lost.subject { (ui::identifier(id, "the identifier")) } }
                td.wrap { (sentence(&lost.what)) }
            }
        }
    };
    html! {
        @if total > 0 { (ui::table("Lost changes", head, rows)) }
        @if survey.last().any(|status| status.set_aside_changes > 0) {
            footer { "Some identity changes are set aside. Decide about them on the Recovery page." }
        } @else if total == 0 {
            (ui::empty("check", "No Region has reported lost changes.", "", &[]))
        }
        (completeness(survey, total))
    }
}

/// Returns a footer if a list has more rows than are shown, or may lack those of lost Regions.
fn completeness(survey: &Survey, total: usize) -> Markup {
    let lost = names(survey.regions.iter().filter(|it| survey.is_lost(it)).map(|it| &it.region));
    html! {
        @if total > ROWS_MAX || !lost.is_empty() {
            footer {
                @if total > ROWS_MAX {
                    span { (ROWS_MAX) " of " (format::count(total, "change")) " are shown." }
                }
                @if !lost.is_empty() {
                    span { "More may appear when contact is restored with " (lost) "." }
                }
            }
        }
    }
}

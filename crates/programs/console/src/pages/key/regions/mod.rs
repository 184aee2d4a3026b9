//! The Regions of a key: its replicas, its primary, and the differences between them.

mod actions;
pub(super) mod members;
mod policies;
pub(super) mod readiness;
pub(super) mod replicas;

pub(super) use actions::change_primary;
use maud::{Markup, html};
use meridian_model::Region;

use self::members::{Member, Members, primary_elsewhere};
use super::Key;
use super::material::versions::Versions;
use crate::page::{Outcome, Page, updated};
use crate::ui::{self, Card, Tone, Width};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit, key: &Key) -> Outcome {
    let actions = [actions::replicate(visit, key).await, change_primary(visit, key)];
    let [replicate, change] = &actions;
    let buttons = html! {
        @if key.metadata.multi_region { (change.button()) (replicate.main_button()) }
    };
    if visit.posted.is_some() {
        return Ok(key.page(visit, Some(buttons), html! {}).actions(actions).into());
    }
    let (members, readiness, policies) = tokio::join!(
        Members::load(visit, key),
        readiness::card(visit, key),
        policies::card(visit, key)
    );
    let cards = html! { (table(visit, key, &members)) (readiness) (policies) };
    Ok(page_of(visit, key, &members, buttons, &cards).actions(actions).into())
}

/// Returns a page of the key that refreshes while its set changes.
pub(super) fn page_of(
    visit: &Visit,
    key: &Key,
    members: &Members,
    buttons: Markup,
    cards: &Markup,
) -> Page {
    let is_live = members.is_changing();
    let cards = html! { (cards) @if is_live { div.row.refreshing { (updated(visit)) } } };
    Page { is_live, ..key.page(visit, Some(buttons), cards) }
}

/// Returns a link to a page of the key in a Region; `None` if no console of it is known.
pub(super) fn link_in(
    visit: &Visit,
    region: &Region,
    segments: &[&str],
    text: &str,
) -> Option<Markup> {
    visit.link_in(region, segments).map(|link| html! { a href=(link) { (text) } })
}

fn table(visit: &Visit, key: &Key, members: &Members) -> Markup {
    let versions = Versions::of(&key.metadata, members).ok();
    let head = html! {
        th { "Region" } th { "Role" } th { "State" } th { "Last use" } th { "Key material" }
        th { "ARN" }
    };
    let rows = html! {
        @for (index, member) in members.all.iter().enumerate() {
            @let role = match (key.metadata.multi_region, index) {
                (false, _) => ui::badge(Tone::Plain, "Only Region"),
                (true, 0) => ui::badge(Tone::Info, "Primary"),
                (true, _) => ui::badge(Tone::Plain, "Replica"),
            };
            (row(visit, key, member, &role, versions.as_ref()))
        }
    };
    Card::new("Regions", Width::Full)
        .with(html! { (ui::table("Regions of the key", head, rows)) (footer(visit, key)) })
}

fn row(
    visit: &Visit,
    key: &Key,
    member: &Member,
    role: &Markup,
    versions: Option<&Versions<'_>>,
) -> Markup {
    let region = &member.region;
    let (tone, state) = member.state();
    let link = link_in(visit, region, &["keys", &key.id], region.as_str());
    let arn = arn_in(key, region);
    html! {
        tr data-silent[member.is_silent()] {
            td {
                i.swatch.(ui::region_class(&visit.regions(), region)) {}
                (link.unwrap_or_else(|| html! { (region) }))
                @if region == visit.region() { span.muted { " · this Region" } }
            }
            td { (role) }
            td { (ui::state(tone, state)) }
            td { (member.last_use(visit.now())) }
            td {
                @match versions.and_then(|it| it.summary(member)) {
                    Some((tone, words)) => (ui::state(tone, words)),
                    None => span.muted { "Unknown" },
                }
            }
            td { (ui::copy(&arn, &format!("the ARN in {region}"))) }
        }
    }
}

/// Returns the ARN of the related key in a Region.
pub(super) fn arn_in(key: &Key, region: &Region) -> String {
    let mut parts: Vec<&str> = key.metadata.arn.split(':').collect();
    if let Some(own) = parts.get_mut(3) {
        *own = region.as_str();
    }
    parts.join(":")
}

fn footer(visit: &Visit, key: &Key) -> Markup {
    html! {
        footer {
            @if !key.metadata.multi_region {
                span { "A single-Region key cannot be replicated, or become a multi-Region key." }
                a.push href=(visit.link(&["keys", "new"])) { "Create a key" }
            } @else if let Some(primary) = primary_elsewhere(visit, key) {
                span { "The primary key in " (primary) " manages the replicas." }
                @let segments = ["keys", &key.id, "regions"];
                @if let Some(link) = link_in(visit, &primary, &segments, "Open the primary") {
                    span.push { (link) }
                }
            } @else {
                "Related keys share their material. Each has its own state, policy, grants, "
                "aliases and tags."
            }
        }
    }
}

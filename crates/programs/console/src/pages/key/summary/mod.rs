//! The summary of a key.

mod access;
mod commands;
mod details;
mod map;
pub(super) mod notices;
mod principals;
mod trial;

pub(super) use details::{description_field, tags_of};
use maud::{Markup, html};
use meridian_model::OriginType;

use self::details::Details;
use super::Key;
use super::activity::requests;
use super::material;
use super::material::versions::Versions;
use super::regions::members::{Members, has_versions, primary_elsewhere, regions_of};
use super::regions::{change_primary, page_of};
use crate::metrics::Range;
use crate::page::Outcome;
use crate::ui::{Card, Width, format};
use crate::visit::Visit;

/// The most versions of the material that the summary shows.
const VERSIONS_SHOWN: usize = 4;

pub(super) async fn page(visit: &Visit, key: &Key) -> Outcome {
    let actions = [
        trial::action(visit, key),
        change_primary(visit, key),
        details::edit_description(visit, key),
        details::download_public_key(visit, key),
    ];
    let [test, change, edit, download] = &actions;
    let has_replicas = regions_of(visit, key).len() > 1 && primary_elsewhere(visit, key).is_none();
    let buttons = html! { @if has_replicas { (change.button()) } (test.main_button()) };
    // A form needs none of the cards, and is submitted for each new command that it shows.
    if visit.posted.is_some() {
        return Ok(key.page(visit, Some(buttons), html! {}).actions(actions).into());
    }
    let range = Range::of(visit, "24h");
    let (members, lags, details, sums, access) = tokio::join!(
        Members::load(visit, key),
        map::lags(visit, key),
        Details::load(visit, key),
        requests::by_region(visit, key, range.span),
        access::card(visit, key),
    );
    let chart = Card::new("Requests per second", Width::Seven)
        .note(format!("last {}, by Region", range.text))
        .links(html! { a href=(key.link(visit, "activity")) { "Activity" } })
        .of(&sums, |sums| requests::chart(visit, range, sums));
    let cards = html! {
        (notices::card(visit, key, &members))
        (map::card(visit, key, &members, &lags, &trial::footer(visit, key, test)))
        (details.card(key, &members, edit, download))
        (material_card(visit, key, &members))
        (chart)
        (access)
        (commands::card(visit, key))
    };
    Ok(page_of(visit, key, &members, buttons, &cards).actions(actions).into())
}

fn material_card(visit: &Visit, key: &Key, members: &Members) -> Markup {
    let link = key.link(visit, "material");
    let purpose = if key.metadata.origin == OriginType::External {
        Some("Manage imports")
    } else {
        (has_versions(&key.metadata) && !key.is_managed()).then_some("Rotation settings")
    };
    Card::new("Key material", Width::Full)
        .note(material::note(key))
        .links(html! { @if let Some(text) = purpose { a href=(link) { (text) } } })
        .of(&Versions::of(&key.metadata, members), |versions| {
            let count = versions.all.len();
            html! {
                (versions.table(VERSIONS_SHOWN, None))
                @if count > VERSIONS_SHOWN {
                    footer { a href=(link) { "All " (format::count(count, "version")) } }
                }
            }
        })
}

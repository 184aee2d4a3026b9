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
use super::activity::requests;
use super::material::versions::Versions;
use super::regions::members::{Members, has_versions, primary_elsewhere, regions_of};
use super::regions::{change_primary, page_of};
use super::{Key, material};
use crate::context::RequestContext;
use crate::metrics::Range;
use crate::page::Outcome;
use crate::ui::{Card, Width, format};

/// The most versions of the material that the summary shows.
const VERSIONS_SHOWN: usize = 4;

pub(super) async fn page(context: &RequestContext, key: &Key) -> Outcome {
    let actions = [
        trial::action(context, key),
        change_primary(context, key),
        details::edit_description(context, key),
        details::download_public_key(context, key),
    ];
    let [test, change, edit, download] = &actions;
    let has_replicas =
        regions_of(context, key).len() > 1 && primary_elsewhere(context, key).is_none();
    let buttons = html! { @if has_replicas { (change.button()) } (test.main_button()) };
    // A form needs none of the cards, and is submitted for each new command that it shows.
    if context.posted.is_some() {
        return Ok(key.page(context, Some(buttons), html! {}).actions(actions).into());
    }
    let range = Range::of(context, "24h");
    let (members, lags, details, sums, access) = tokio::join!(
        Members::load(context, key),
        map::lags(context, key),
        Details::load(context, key),
        requests::by_region(context, key, range.span),
        access::card(context, key),
    );
    let chart = Card::new("Requests per second", Width::Seven)
        .note(format!("last {}, by Region", range.text))
        .links(html! { a href=(key.link(context, "activity")) { "Activity" } })
        .of(&sums, |sums| requests::chart(context, range, sums));
    let cards = html! {
        (notices::card(context, key, &members))
        (map::card(context, key, &members, &lags, &trial::footer(context, key, test)))
        (details.card(key, &members, edit, download))
        (material_card(context, key, &members))
        (chart)
        (access)
        (commands::card(context, key))
    };
    Ok(page_of(context, key, &members, buttons, &cards).actions(actions).into())
}

fn material_card(context: &RequestContext, key: &Key, members: &Members) -> Markup {
    let link = key.link(context, "material");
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

//! The way of an event: rules of EventBridge, topics of SNS, and their webhooks.

mod patterns;
mod rule;
mod rules;
mod subscription;
mod subscriptions;
mod targets;
mod topic;
pub(super) mod topics;

use maud::{Markup, Render, html};

use crate::client::Failure;
use crate::listing;
use crate::page::Outcome;
use crate::ui;
use crate::visit::Visit;

const TABS: [(&[&str], &str); 5] = [
    (&["events"], "Rules"),
    (&["events", "topics"], "Topics"),
    (&["events", "subscriptions"], "Subscriptions"),
    (&["events", "deliveries"], "Waiting deliveries"),
    (&["events", "test"], "Pattern test"),
];

pub(super) async fn page(visit: &Visit, rest: &[&str]) -> Outcome {
    let page = match rest {
        [] => rules::page(visit).await,
        ["rules", name] => rule::page(visit, listing::name_in(visit, name)).await?,
        ["topics"] => topics::page(visit).await,
        ["topics", name] => topic::page(visit, name).await?,
        ["topics", topic, id] => subscription::page(visit, topic, id).await?,
        ["subscriptions"] => subscriptions::page(visit).await,
        ["deliveries"] => subscriptions::waiting_page(visit).await,
        ["test"] => patterns::page(visit).await,
        _ => return Err(Failure::no_such_page()),
    };
    Ok(page.into())
}

/// Returns the title and the tabs of the lists.
fn heading(visit: &Visit, buttons: impl Render) -> Markup {
    let sentence = format!(
        "Rules and alarms in {} send messages to topics, and topics to their webhooks.",
        visit.region()
    );
    let tabs =
        TABS.map(|(path, title)| (html! { (title) }, visit.link(path), visit.segments == path));
    html! { (ui::heading("Events", sentence, buttons)) (ui::tabs("Parts of events", tabs)) }
}

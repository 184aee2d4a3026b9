//! The metrics of an account: charts of its requests, the list of all metrics, and a chart of one.

mod catalog;
mod requests;
pub(super) mod series;
mod single;

use maud::{Markup, Render, html};

use crate::page::Outcome;
use crate::ui;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit) -> Outcome {
    let page = match series::in_url(visit, "") {
        Some(metric) => single::page(visit, &metric).await,
        None if is_catalog(visit) => catalog::page(visit).await,
        None => requests::page(visit).await,
    };
    Ok(page.into())
}

fn is_catalog(visit: &Visit) -> bool {
    visit.query("view") == Some("all")
}

fn heading(visit: &Visit, buttons: impl Render) -> Markup {
    let sentence = format!("The values of this account in {}, for 15 days.", visit.region());
    let link = visit.link(&["metrics"]).with("range", visit.query("range").unwrap_or_default());
    let tabs = [
        (html! { "Requests" }, link.clone(), !is_catalog(visit)),
        (html! { "All metrics" }, link.with("view", "all"), is_catalog(visit)),
    ];
    html! { (ui::heading("Metrics", sentence, buttons)) (ui::tabs("Kinds of metrics", tabs)) }
}

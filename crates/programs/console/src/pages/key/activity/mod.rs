//! The requests with a key, and its audit records.

mod records;
pub(super) mod requests;

use maud::{Markup, html};

use super::Key;
use crate::metrics::Range;
use crate::page::Outcome;
use crate::ui::chart::Series;
use crate::ui::{self, Card, Width, format};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit, key: &Key) -> Outcome {
    let range = Range::of(visit, "24h");
    let (sums, records) = tokio::join!(
        requests::by_operation(visit, key, visit.region(), range.span),
        records::card(visit, key, range),
    );
    let chart = Card::new("Requests per second", Width::Seven)
        .note(format!("last {}, by operation", range.text))
        .of(&sums, |sums| requests::chart(visit, range, sums));
    let totals = Card::new("Successful requests", Width::Five)
        .note(format!("in {}", visit.region()))
        .of(&sums, |sums| totals(sums));
    Ok(key.page(visit, Some(range.links(visit)), html! { (chart) (totals) (records) }).into())
}

fn totals(sums: &[Series]) -> Markup {
    let head = html! { th { "Operation" } th.number { "Requests" } };
    let rows = html! {
        @for series in sums {
            tr {
                td { i.swatch.(series.class) {} (series.name) }
                td.number { (format::number(requests::total(series))) }
            }
        }
    };
    ui::table("Requests by operation", head, rows)
}

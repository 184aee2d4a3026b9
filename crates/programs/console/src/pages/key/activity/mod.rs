//! The requests with a key, and its audit records.

mod records;
pub(super) mod requests;

use maud::{Markup, html};

use super::Key;
use crate::context::RequestContext;
use crate::metrics::Range;
use crate::page::Outcome;
use crate::ui::chart::Series;
use crate::ui::{self, Card, Width, format};

pub(super) async fn page(context: &RequestContext, key: &Key) -> Outcome {
    let range = Range::of(context, "24h");
    let (sums, records) = tokio::join!(
        requests::by_operation(context, key, context.region(), range.span),
        records::card(context, key, range),
    );
    let chart = Card::new("Requests per second", Width::Seven)
        .note(format!("last {}, by operation", range.text))
        .of(&sums, |sums| requests::chart(context, range, sums));
    let totals = Card::new("Successful requests", Width::Five)
        .note(format!("in {}", context.region()))
        .of(&sums, |sums| totals(sums));
    Ok(key.page(context, Some(range.links(context)), html! { (chart) (totals) (records) }).into())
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

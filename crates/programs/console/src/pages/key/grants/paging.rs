//! Lists of a key that KMS returns in pages. The parameter `offset` has the marker of the page.

use maud::{Markup, html};

use crate::ui::format;
use crate::visit::Visit;

const OFFSET: &str = "offset";
/// The rows of a page.
pub(crate) const ROWS: u32 = 50;

/// Returns the marker of the page that the address asks for.
pub(crate) fn marker(visit: &Visit) -> Option<String> {
    visit.query(OFFSET).map(str::to_owned)
}

/// Returns the footer of a page with `rows` things. Markers lead only forwards.
pub(crate) fn footer(visit: &Visit, (rows, noun): (usize, &str), next: Option<&str>) -> Markup {
    let is_first = marker(visit).is_none();
    html! {
        footer {
            span { (format::count(rows, noun)) @if !is_first || next.is_some() { " on this page" } }
            span.push {}
            @if !is_first { a href=(visit.here().without(OFFSET)) { "First page" } }
            @if let Some(next) = next {
                a href=(visit.here().with(OFFSET, next)) rel="next" { "Next" }
            }
        }
    }
}

//! Lists of a key that KMS returns in pages. The parameter `offset` has the marker of the page.

use maud::{Markup, html};

use crate::context::RequestContext;
use crate::ui::format;

const OFFSET: &str = "offset";
/// The rows of a page.
pub(crate) const ROWS: u32 = 50;

/// Returns the marker of the page that the address asks for.
pub(crate) fn marker(context: &RequestContext) -> Option<String> {
    context.query(OFFSET).map(str::to_owned)
}

/// Returns the footer of a page with `rows` things. Markers lead only forwards.
pub(crate) fn footer(
    context: &RequestContext,
    (rows, noun): (usize, &str),
    next: Option<&str>,
) -> Markup {
    let is_first = marker(context).is_none();
    html! {
        footer {
            span { (format::count(rows, noun)) @if !is_first || next.is_some() { " on this page" } }
            span.push {}
            @if !is_first { a href=(context.here().without(OFFSET)) { "First page" } }
            @if let Some(next) = next {
                a href=(context.here().with(OFFSET, next)) rel="next" { "Next" }
            }
        }
    }
}

//! Tables, and the links and forms that filter, sort and page them. Their state is in the URL.

use maud::{Markup, Render, html};

use crate::context::{Link, RequestContext};
use crate::ui::icon;

/// The parameter with the position of a page. A new filter or order removes it.
const OFFSET: &str = "offset";

/// Returns a table. `head` has `th` elements, and `rows` has `tr` elements.
pub(crate) fn table(label: &str, head: impl Render, rows: impl Render) -> Markup {
    html! {
        div.scroll tabindex="0" role="group" aria-label=(label) {
            table { thead { tr { (head) } } tbody { (rows) } }
        }
    }
}

/// Returns a `th` that sets the parameter `sort` to `name`, or to `-name` if it has that value.
pub(crate) fn sortable(context: &RequestContext, title: &str, name: &str) -> Markup {
    let (direction, next) = match context.query("sort") {
        Some(sort) if sort == name => (Some("ascending"), format!("-{name}")),
        Some(sort) if sort.strip_prefix('-') == Some(name) => (Some("descending"), name.to_owned()),
        Some(_) | None => (None, name.to_owned()),
    };
    let link = context.here().without(OFFSET).with("sort", next);
    html! { th aria-sort=[direction] { a.sort href=(link) { (title) (icon("down")) } } }
}

/// Returns the tabs of a page: the title, the link, and whether it is the present one.
pub(crate) fn tabs(label: &str, tabs: impl IntoIterator<Item = (Markup, Link, bool)>) -> Markup {
    html! {
        nav.tabs aria-label=(label) {
            @for (title, link, is_current) in tabs {
                a href=(link) aria-current=[is_current.then_some("page")] { (title) }
            }
        }
    }
}

/// Returns links that set a parameter, each with its value and its text.
pub(crate) fn choice(
    context: &RequestContext,
    label: &str,
    (parameter, current): (&str, &str),
    options: &[(&str, &str)],
) -> Markup {
    html! {
        nav.choice aria-label=(label) {
            @for (value, text) in options {
                a href=(context.here().without(OFFSET).with(parameter, value))
                    aria-current=[(*value == current).then_some("true")] { (text) }
            }
        }
    }
}

/// A control that sets one parameter of the URL.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    name: &'static str,
    label: &'static str,
    /// The values and texts of a list; `None` for a text.
    options: Option<Vec<(String, String)>>,
}

impl Filter {
    pub(crate) const fn text(name: &'static str, label: &'static str) -> Self {
        Self { name, label, options: None }
    }

    /// Returns a list of values with their texts. It begins with "All".
    pub(crate) fn list<V: ToString, T: ToString>(
        name: &'static str,
        label: &'static str,
        options: impl IntoIterator<Item = (V, T)>,
    ) -> Self {
        let options =
            options.into_iter().map(|(value, text)| (value.to_string(), text.to_string()));
        Self { name, label, options: Some(options.collect()) }
    }

    fn control(&self, value: &str) -> Markup {
        html! {
            label.filter.wide[self.options.is_none()] {
                span { (self.label) }
                @if let Some(options) = &self.options {
                    select name=(self.name) {
                        option value="" { "All" }
                        @for (own, text) in options {
                            option value=(own) selected[own == value] { (text) }
                        }
                    }
                } @else {
                    input type="search" name=(self.name) value=(value) autocomplete="off";
                }
            }
        }
    }
}

fn unfiltered(context: &RequestContext, filters: &[Filter]) -> Link {
    filters.iter().fold(context.here().without(OFFSET), |link, filter| link.without(filter.name))
}

/// Returns the form of some filters, for the top of a card. It keeps the other parameters.
pub(crate) fn filters(context: &RequestContext, filters: &[Filter]) -> Markup {
    let rest = unfiltered(context, filters);
    html! {
        form.filters method="get" action=(rest.path()) data-filters {
            @for (name, value) in rest.query() { input type="hidden" name=(name) value=(value); }
            @for filter in filters {
                (filter.control(context.query(filter.name).unwrap_or_default()))
            }
            button.button { "Filter" }
        }
    }
}

/// Returns the content of a card in which nothing matches; `None` if no filter is set.
pub(crate) fn no_match(context: &RequestContext, filters: &[Filter]) -> Option<Markup> {
    let set = filters.iter().filter_map(|it| Some((it.label, context.query(it.name)?)));
    let set: Vec<String> = set.map(|(label, value)| format!("{label}: {value}")).collect();
    (!set.is_empty()).then(|| {
        html! {
            div.empty {
                (icon("search"))
                p { "Nothing matches these filters." }
                p { @for filter in &set { code.tag { (filter) } " " } }
                a.button href=(unfiltered(context, filters)) { "Clear filters" }
            }
        }
    })
}

/// Returns the footer of a table with its links to other pages. These set the parameter `offset`.
pub(crate) fn pager(
    context: &RequestContext,
    text: &str,
    previous: Option<String>,
    next: Option<String>,
) -> Markup {
    let link = |offset: String| context.here().with(OFFSET, offset);
    html! {
        footer {
            span { (text) }
            span.push {}
            @if let Some(offset) = previous { a href=(link(offset)) rel="prev" { "Previous" } }
            @if let Some(offset) = next { a href=(link(offset)) rel="next" { "Next" } }
        }
    }
}

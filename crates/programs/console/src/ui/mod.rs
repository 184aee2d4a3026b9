//! The parts that pages are made of. They are pure functions.

mod card;
pub(crate) mod chart;
pub(crate) mod format;
mod lists;
pub(crate) mod verbatim;

pub(crate) use card::{Card, Width, empty, missing, stat};
pub(crate) use lists::{Filter, choice, filters, no_match, pager, sortable, table, tabs};
use maud::{Markup, Render, html};
use meridian_model::{KeyState, Region};

/// The meaning of a colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Plain,
    Info,
    Good,
    Warn,
    Bad,
}

impl Tone {
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Info => "info",
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }

    /// Returns the name of its icon.
    pub(crate) const fn icon(self) -> &'static str {
        match self {
            Self::Plain => "pause",
            Self::Info => "info",
            Self::Good => "ok",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }
}

/// Returns an icon of `assets/icons.svg`.
pub(crate) fn icon(name: &str) -> Markup {
    html! { svg.icon aria-hidden="true" { use href={ "#i-" (name) } {} } }
}

pub(crate) fn badge(tone: Tone, text: impl Render) -> Markup {
    html! { span.badge.(tone.class()) { (text) } }
}

/// Returns a coloured text with the icon of its tone.
pub(crate) fn state(tone: Tone, text: impl Render) -> Markup {
    html! { span.state.(tone.class()) { (icon(tone.icon())) (text) } }
}

/// Returns the tone and the name of the state of a key.
pub(crate) const fn key_state_words(state: KeyState) -> (Tone, &'static str) {
    match state {
        KeyState::Enabled => (Tone::Good, "Enabled"),
        KeyState::Disabled => (Tone::Plain, "Disabled"),
        KeyState::Creating => (Tone::Warn, "Creating"),
        KeyState::Updating => (Tone::Warn, "Updating"),
        KeyState::PendingImport => (Tone::Warn, "Pending import"),
        KeyState::PendingReplicaDeletion => (Tone::Warn, "Pending replica deletion"),
        KeyState::PendingDeletion => (Tone::Bad, "Pending deletion"),
        KeyState::Unavailable => (Tone::Bad, "Unavailable"),
    }
}

pub(crate) fn key_state(state: KeyState) -> Markup {
    let (tone, text) = key_state_words(state);
    badge(tone, text)
}

/// Returns a line with a message, its details and a link. Notices belong into a card.
pub(crate) fn notice(tone: Tone, message: &str, details: &str, link: Option<Markup>) -> Markup {
    html! {
        div.notice.(tone.class()) {
            (icon(tone.icon()))
            p { b { (prose(message)) } " " span.muted { (prose(details)) } }
            @if let Some(link) = link { (link) }
        }
    }
}

/// Returns a card of notices; nothing if there are none.
pub(crate) fn notices(label: &str, notices: &[Markup]) -> Markup {
    html! {
        @if !notices.is_empty() {
            section.card aria-label=(label) { @for notice in notices { (notice) } }
        }
    }
}

/// Returns a text whose parts between backquotes are code.
pub(crate) fn prose(text: &str) -> Markup {
    let has_pairs = text.matches('`').count().is_multiple_of(2);
    html! {
        @if has_pairs {
            @for (index, part) in text.split('`').enumerate() {
                @if index % 2 == 1 { code { (part) } } @else { (part) }
            }
        } @else { (text) }
    }
}

/// Returns a button that copies a text. It needs the script.
pub(crate) fn copy(text: &str, what: &str) -> Markup {
    html! {
        button.copy type="button" data-copy=(text) aria-label={ "Copy " (what) } { (icon("copy")) }
    }
}

/// Returns an identifier with a button that copies it. `what` names it, such as `the key ID`.
pub(crate) fn identifier(text: &str, what: &str) -> Markup {
    html! { span.identifier { code { (text) } (copy(text, what)) } }
}

/// Returns text of several lines, such as a policy. `label` names it for screen readers.
pub(crate) fn code_block(label: &str, text: &str) -> Markup {
    html! { pre.command tabindex="0" role="group" aria-label=(label) { "\n" (text) } }
}

/// Returns commands with a button that copies them.
pub(crate) fn commands(lines: &[String]) -> Markup {
    let text = lines.join("\n");
    html! { div.commands { pre { (text) } (copy(&text, "the command")) } }
}

/// Returns the title of a page, a sentence below it, and its buttons.
pub(crate) fn heading(title: &str, sentence: impl Render, buttons: impl Render) -> Markup {
    html! {
        div.heading { div { h1 { (title) } p.muted { (sentence) } } div.row.push { (buttons) } }
    }
}

/// Returns names with their values.
pub(crate) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, Markup)>) -> Markup {
    html! { dl.facts { @for (name, value) in facts { dt { (name) } dd { (value) } } } }
}

/// Returns a button that opens a list of links.
pub(crate) fn menu(label: impl Render, items: impl Render) -> Markup {
    html! { details.menu { summary.button { (label) (icon("down")) } div.items { (items) } } }
}

/// Returns the class with the colour of the series with this index.
pub(crate) const fn series_class(index: usize) -> &'static str {
    ["s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8"][index % 8]
}

/// Returns the class with the colour of a Region. `regions` is from `RequestContext::regions`.
pub(crate) fn region_class(regions: &[Region], region: &Region) -> &'static str {
    series_class(regions.iter().position(|it| it == region).unwrap_or_default())
}

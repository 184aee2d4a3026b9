//! A page, and its cards and tables.

use maud::{DOCTYPE, Markup, PreEscaped, html};

/// A colour with a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// All is well.
    Good,
    /// Worth a look.
    Warn,
    /// A failure.
    Bad,
    /// No judgement.
    Plain,
    /// The series with this number, from 0.
    Series(usize),
}

impl Tone {
    pub(crate) const fn class(self) -> &'static str {
        const SERIES: [&str; 6] = ["s1", "s2", "s3", "s4", "s5", "s6"];
        match self {
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
            Self::Plain => "plain",
            Self::Series(number) => SERIES[number % SERIES.len()],
        }
    }
}

/// A report.
pub struct Page {
    /// Its name.
    pub title: String,
    /// The description of the run.
    pub description: String,
    /// Facts about the run, such as its date.
    pub facts: Vec<String>,
    /// The result in one sentence, with its tone.
    pub verdict: (Tone, String),
    /// Cards and stats.
    pub content: Markup,
}

impl Page {
    /// Returns the HTML file.
    #[must_use]
    pub fn render(&self) -> String {
        let (tone, verdict) = &self.verdict;
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="Content-Security-Policy"
                        content="default-src 'none'; style-src 'unsafe-inline'";
                    title { (self.title) " · Meridian" }
                    style { (PreEscaped(include_str!("report.css"))) }
                }
                body { main {
                    header.heading {
                        p.brand { "Meridian" }
                        h1 { (self.title) }
                        p.muted { (self.description) }
                    }
                    p.verdict.(tone.class()) { (verdict) }
                    (self.content)
                    footer.muted.small { (self.facts.join(" · ")) }
                } }
            }
        };
        page.into_string()
    }
}

/// Returns the heading of a part of the page, with a sentence about it.
#[must_use]
pub fn part(title: &str, sentence: &str) -> Markup {
    html! { header.part { h2 { (title) } p.muted { (sentence) } } }
}

/// Returns a card over the whole width.
#[must_use]
pub fn card(title: &str, note: &str, content: &Markup) -> Markup {
    html! {
        section.card {
            header { h2 { (title) } span.muted.small { (note) } }
            (content)
        }
    }
}

/// Returns a card with one figure; four fit beside each other.
#[must_use]
pub fn stat(title: &str, figure: &str, note: &str) -> Markup {
    html! {
        section.card.stat { h2 { (title) } strong { (figure) } p.small.muted { (note) } }
    }
}

/// Returns a short, coloured text.
#[must_use]
pub fn badge(tone: Tone, text: &str) -> Markup {
    html! { span.badge.(tone.class()) { (text) } }
}

/// A cell of a table.
pub enum Cell {
    /// Aligned to the left.
    Text(Markup),
    /// Aligned to the right.
    Number(Markup),
}

impl Cell {
    /// Returns a cell with a text.
    #[must_use]
    pub fn text(text: &str) -> Self {
        Self::Text(html! { (text) })
    }

    /// Returns a cell with a number.
    #[must_use]
    pub fn number(text: &str) -> Self {
        Self::Number(html! { (text) })
    }
}

/// Returns a table. The titles are aligned like the first row.
#[must_use]
pub fn table(titles: &[impl AsRef<str>], rows: &[Vec<Cell>]) -> Markup {
    let is_number = |at| matches!(rows.first().and_then(|row| row.get(at)), Some(Cell::Number(_)));
    html! {
        div.scroll { table {
            thead { tr {
                @for (at, title) in titles.iter().enumerate() {
                    th.number[is_number(at)] { (title.as_ref()) }
                }
            } }
            tbody {
                @for row in rows {
                    tr {
                        @for cell in row {
                            @match cell {
                                Cell::Text(text) => td { (text) },
                                Cell::Number(number) => td.number { (number) },
                            }
                        }
                    }
                }
            }
        } }
    }
}

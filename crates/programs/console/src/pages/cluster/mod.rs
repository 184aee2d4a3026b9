//! The pages Regions and Replication, and the parts that all pages about the cluster share.

#[cfg(test)]
pub(super) mod fixtures;
pub(super) mod health;
pub(super) mod map;
pub(super) mod operator;
pub(super) mod problems;
mod regions;
mod replication;
pub(super) mod survey;

use maud::{Markup, html};
use meridian_model::Region;
pub(super) use regions::page as regions;
pub(super) use replication::page as replication;

/// Returns the content of a cell whose value is unknown or does not apply.
pub(super) fn dash() -> Markup {
    html! { span.muted { "–" } }
}

/// Returns a value, or else a dash.
pub(super) fn or_dash(value: Option<impl maud::Render>) -> Markup {
    value.map_or_else(dash, |value| value.render())
}

/// Returns the names of some Regions, separated by commas.
pub(super) fn names<'a>(regions: impl IntoIterator<Item = &'a Region>) -> String {
    regions.into_iter().map(Region::as_str).collect::<Vec<_>>().join(", ")
}

/// Returns a message of a node as a sentence.
pub(super) fn sentence(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    // The name of a Region or a key keeps its case.
    let is_word = first.chars().all(|it| it.is_ascii_alphabetic());
    let (start, rest) = text.split_at(usize::from(is_word && !first.is_empty()));
    format!("{}{}.", start.to_uppercase(), rest.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_become_sentences() {
        let texts = ["it has no leader", "us-east-1 is silent.", "é"];
        assert_eq!(texts.map(sentence), ["It has no leader.", "us-east-1 is silent.", "é."]);
    }
}

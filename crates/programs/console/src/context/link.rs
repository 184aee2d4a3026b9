//! Addresses of pages.

use std::fmt;

use maud::Render;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const IN_SEGMENTS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// The address of a page. All its parts are encoded, so they can contain text of users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    segments: Vec<String>,
    query: Vec<(String, String)>,
}

impl Link {
    pub(super) const fn new(segments: Vec<String>, query: Vec<(String, String)>) -> Self {
        Self { segments, query }
    }

    /// Sets a parameter. An empty value removes it.
    pub(crate) fn with(self, name: &str, value: impl fmt::Display) -> Self {
        self.without(name).and(name, value)
    }

    /// Adds a parameter, even if it has one of this name. An empty value is left out.
    pub(crate) fn and(mut self, name: &str, value: impl fmt::Display) -> Self {
        let value = Some(value.to_string()).filter(|value| !value.is_empty());
        self.query.extend(value.map(|value| (name.to_owned(), value)));
        self
    }

    pub(crate) fn without(mut self, name: &str) -> Self {
        self.query.retain(|(known, _)| known != name);
        self
    }

    /// Returns the parameters, which a form with the method GET must repeat.
    pub(crate) fn query(&self) -> &[(String, String)] {
        &self.query
    }

    pub(crate) fn path(&self) -> String {
        let segments = self.segments.iter().map(|it| utf8_percent_encode(it, IN_SEGMENTS));
        let segments: Vec<String> = segments.map(|it| it.to_string()).collect();
        format!("{}{}", crate::settings::PATH, segments.join("/"))
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = form_urlencoded::Serializer::new(String::new());
        let query = query.extend_pairs(&self.query).finish();
        write!(f, "{}{}{query}", self.path(), if query.is_empty() { "" } else { "?" })
    }
}

impl Render for Link {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_leave_its_part() {
        let link = Link::new(vec!["keys".into(), "/../a?b".into()], Vec::new());
        let link = link.with("q", "old").with("q", "a&b#c").with("empty", "");
        assert_eq!(link.to_string(), "/console/keys/%2F%2E%2E%2Fa%3Fb?q=a%26b%23c");
    }
}

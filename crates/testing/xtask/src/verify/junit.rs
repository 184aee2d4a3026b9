//! The tests in the JUnit reports of pytest. It escapes `<` and `"` in all texts, so no XML parser
//! is needed.

const FAILURE_CHARACTERS_MAX: usize = 1000;

/// A test that has run.
#[derive(Debug, PartialEq)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) seconds: f64,
    /// The beginning of the runner's message, if it has failed.
    pub(super) failure: Option<String>,
}

/// Returns the tests of a report.
pub(super) fn cases(report: &str) -> Vec<Case> {
    report.split("<testcase").skip(1).filter_map(case).collect()
}

fn case(element: &str) -> Option<Case> {
    let failure = element.find("<failure").or_else(|| element.find("<error")).map(|start| {
        let message = unescaped(attribute(&element[start..], "message").unwrap_or_default());
        message.chars().take(FAILURE_CHARACTERS_MAX).collect()
    });
    let name = format!("{} {}", attribute(element, "classname")?, attribute(element, "name")?);
    Some(Case {
        name: unescaped(&name),
        seconds: attribute(element, "time")?.parse().ok()?,
        failure,
    })
}

fn attribute<'a>(element: &'a str, name: &str) -> Option<&'a str> {
    element.split_once(&format!(" {name}=\""))?.1.split('"').next()
}

fn unescaped(text: &str) -> String {
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&#10;", " "),
        ("&amp;", "&"),
    ];
    entities.iter().fold(text.to_owned(), |text, (entity, plain)| text.replace(entity, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_times_and_failures() {
        let report = r#"<testsuite name="all" time="9">
            <testcase classname="test_keys" name="test_one[a&lt;b]" time="0.25" />
            <testcase classname="test_keys" name="test_two" time="2">
                <failure message="1 &lt; 0&#10;here"/></testcase>"#;
        let expected = [
            Case { name: "test_keys test_one[a<b]".to_owned(), seconds: 0.25, failure: None },
            Case {
                name: "test_keys test_two".to_owned(),
                seconds: 2.0,
                failure: Some("1 < 0 here".to_owned()),
            },
        ];
        assert_eq!(cases(report), expected);
    }
}

//! The tests in the JUnit reports of nextest and pytest. Both escape `<` and `"` in all texts, so
//! no XML parser is needed.

const FAILURE_CHARACTERS_MAX: usize = 1000;

/// A test that has run.
#[derive(Debug, PartialEq)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) seconds: f64,
    /// The line with `SKIPPED:` in its output, unless it has failed.
    pub(super) skip_message: Option<String>,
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
    let skip_message = element
        .find("SKIPPED:")
        .filter(|_| failure.is_none())
        .map(|start| unescaped(element[start..].split(['\n', '<']).next().unwrap_or_default()));
    let name = format!("{} {}", attribute(element, "classname")?, attribute(element, "name")?);
    Some(Case {
        name: unescaped(&name),
        seconds: attribute(element, "time")?.parse().ok()?,
        skip_message,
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
    fn reports_of_both_runners() {
        let report = r#"<testsuite name="all" time="9">
            <testcase classname="test_keys" name="test_one[a&lt;b]" time="0.25" />
            <testcase name="disk::full" classname="meridian" timestamp="2026" time="1.5">
                <system-err>SKIPPED: it&apos;s not permitted
            </system-err></testcase>
            <testcase name="two" classname="meridian" time="2">
                <failure message="1 &lt; 0&#10;here"/>
                <system-out>SKIPPED: a part</system-out></testcase>"#;
        let case = |name: &str, seconds, message: Option<&str>| Case {
            name: name.to_owned(),
            seconds,
            skip_message: message.map(str::to_owned),
            failure: None,
        };
        let expected = [
            case("test_keys test_one[a<b]", 0.25, None),
            case("meridian disk::full", 1.5, Some("SKIPPED: it's not permitted")),
            Case { failure: Some("1 < 0 here".to_owned()), ..case("meridian two", 2.0, None) },
        ];
        assert_eq!(cases(report), expected);
    }
}

//! JUnit XML, which CI systems show as test results.

use maud::{PreEscaped, html};

use crate::checks::Verdict;
use crate::render::text::printable;

/// What tells these documents from those of other programs.
pub const SIGN: &str = "?>\n<testsuites><testsuite name=";

/// One test.
#[derive(Clone, Debug)]
pub struct Case {
    /// Its name.
    pub name: String,
    /// Its result. An inconclusive one is an error, because CI servers let skipped tests pass.
    pub verdict: Verdict,
    /// The reasons why it hasn't passed.
    pub reasons: Vec<String>,
}

/// Returns a document with one suite.
#[must_use]
pub fn document(name: &str, seconds: f64, cases: &[Case], output: &str) -> String {
    let count = |verdict| cases.iter().filter(|case| case.verdict == verdict).count();
    let name = printable(name);
    let suites = html! {
        (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
        testsuites {
            testsuite name=(name) tests=(cases.len()) failures=(count(Verdict::Failed))
                errors=(count(Verdict::Inconclusive)) skipped="0" time=(format!("{seconds:.3}")) {
                @for case in cases {
                    testcase classname=(name) name=(printable(&case.name)) time="0" {
                        @if let Some(first) = case.reasons.first() {
                            @let text = printable(&case.reasons.join("\n"));
                            @if case.verdict == Verdict::Inconclusive {
                                error type="inconclusive" message=(printable(first)) { (text) }
                            } @else {
                                failure message=(printable(first)) { (text) }
                            }
                            // GitLab shows only the output of failed cases.
                            system-out { (printable(output)) }
                        }
                    }
                }
                system-out { (printable(output)) }
            }
        }
        "\n"
    };
    suites.into_string()
}

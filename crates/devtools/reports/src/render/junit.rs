//! JUnit XML, which CI systems show as test results.

use maud::{PreEscaped, html};

use crate::render::text::printable;

/// One test.
#[derive(Clone, Debug)]
pub struct Case {
    /// Its name.
    pub name: String,
    /// The reasons why it has failed; empty if it has passed.
    pub failures: Vec<String>,
}

/// Returns a document with one suite.
#[must_use]
pub fn document(name: &str, seconds: f64, cases: &[Case], output: &str) -> String {
    let failed = cases.iter().filter(|case| !case.failures.is_empty()).count();
    let name = printable(name);
    let suites = html! {
        (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
        testsuites {
            testsuite name=(name) tests=(cases.len()) failures=(failed) errors="0" skipped="0"
                time=(format!("{seconds:.3}")) {
                @for case in cases {
                    testcase classname=(name) name=(printable(&case.name)) time="0" {
                        @if let Some(first) = case.failures.first() {
                            failure message=(printable(first)) {
                                (printable(&case.failures.join("\n")))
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

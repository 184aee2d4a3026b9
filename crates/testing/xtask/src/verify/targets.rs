//! Finds tests that never run. A library without tests or examples says `test = false` or
//! `doctest = false`, which saves a program or a pass of rustdoc. Later ones would be ignored.

use anyhow::Result;

use crate::metadata::{self, Target};
use crate::workspace;

/// Returns one sentence for each file with tests that its manifest turns off.
pub(super) fn tests_that_never_run() -> Result<Vec<String>> {
    let mut faults = Vec::new();
    for target in metadata::packages()?.iter().flat_map(|package| &package.targets) {
        let files = match target.kind.first().map(String::as_str) {
            Some("lib") => workspace::rust_files(&target.src_path.with_file_name(""))?,
            Some("bin") => vec![target.src_path.clone()],
            _ => continue,
        };
        for file in files {
            if let Some(setting) = harmful_setting(target, &workspace::read(&file)?) {
                faults.push(format!("{} has tests; remove `{setting}`", file.display()));
            }
        }
    }
    Ok(faults)
}

/// Returns the setting of `target` that turns off tests in `code`.
fn harmful_setting(target: &Target, code: &str) -> Option<&'static str> {
    if !target.test && (code.contains("#[test]") || code.contains("#[tokio::test")) {
        return Some("test = false");
    }
    (target.kind == ["lib"] && !target.doctest && has_example(code)).then_some("doctest = false")
}

/// Returns whether a comment has a block of Rust code.
fn has_example(code: &str) -> bool {
    let comments = code
        .lines()
        .map(str::trim_start)
        .filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));
    let is_rust = |language: &str| {
        ["", "rust", "no_run", "should_panic", "compile_fail"]
            .contains(&language.split(',').next().unwrap_or_default())
    };
    fences.step_by(2).any(is_rust)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_that_are_turned_off_are_found() {
        let library = |on: bool| Target {
            kind: vec!["lib".to_owned()],
            src_path: "lib.rs".into(),
            test: on,
            doctest: on,
        };
        for (code, setting) in [
            ("#[test]\nfn one() {}", Some("test = false")),
            ("#[tokio::test(start_paused = true)]", Some("test = false")),
            ("//! ```\n//! one();\n//! ```", Some("doctest = false")),
            ("/// ```text\n/// ```\n    /// ```no_run\n    /// ```", Some("doctest = false")),
            ("//! ```text\n//! a picture\n//! ```", None),
        ] {
            assert_eq!(harmful_setting(&library(false), code), setting, "{code}");
            assert_eq!(harmful_setting(&library(true), code), None, "{code}");
        }
    }
}

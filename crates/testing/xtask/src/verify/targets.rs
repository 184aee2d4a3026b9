//! Finds tests that never run. A library without tests or examples says `test = false` or
//! `doctest = false`, which saves a program or a pass of rustdoc. Later ones would be ignored.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{command, workspace};

/// Returns one line for each file with tests that its manifest turns off.
pub(super) fn tests_that_never_run() -> Result<String> {
    let arguments = ["metadata", "--no-deps", "--format-version=1", "--locked"];
    let metadata: Value =
        serde_json::from_str(&command::output_of(command::cargo().args(arguments))?)?;
    let packages = metadata["packages"].as_array().context("cargo metadata names no packages")?;
    let targets = packages.iter().filter_map(|package| package["targets"].as_array()).flatten();
    let mut faults = String::new();
    for target in targets {
        let root = Path::new(target["src_path"].as_str().context("a target without a source")?);
        let files = match target["kind"][0].as_str() {
            Some("lib") => rust_files(&root.with_file_name(""))?,
            Some("bin") => vec![root.to_owned()],
            _ => continue,
        };
        for file in files {
            let code =
                std::fs::read_to_string(&file).with_context(|| file.display().to_string())?;
            if let Some(setting) = harmful_setting(target, &code) {
                let file = file.display();
                let _ = writeln!(faults, "{file} has tests; remove `{setting}`"); // cannot fail
            }
        }
    }
    Ok(faults)
}

fn rust_files(folder: &Path) -> Result<Vec<std::path::PathBuf>> {
    let mut files = Vec::new();
    for path in workspace::files_in(folder)? {
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

/// Returns the setting of `target` that turns off tests in `code`.
fn harmful_setting(target: &Value, code: &str) -> Option<&'static str> {
    if target["test"] == false && (code.contains("#[test]") || code.contains("#[tokio::test")) {
        return Some("test = false");
    }
    let is_library = target["kind"][0] == "lib";
    (is_library && target["doctest"] == false && has_example(code)).then_some("doctest = false")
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
    use serde_json::json;

    use super::harmful_setting;

    #[test]
    fn tests_that_are_turned_off_are_found() {
        let library = |on: bool| json!({"kind": ["lib"], "test": on, "doctest": on});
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

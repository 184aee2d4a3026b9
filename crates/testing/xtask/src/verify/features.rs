//! Checks that `cargo dev` and the tests build their dependencies with the same features.
//! Otherwise Cargo would compile most of the workspace twice.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::{command, image};

/// Returns one sentence for each dependency of `cargo dev` that the tests build differently.
pub(super) fn differences() -> Result<Vec<String>> {
    let of_dev = resolved(&["--package=meridian", "--edges=normal,build"])?;
    let of_tests = resolved(&["--workspace", "--edges=normal,build,dev"])?;
    let advice = "add their features to crates/testing/test_features/Cargo.toml";
    let sentence = |line| format!("the tests have other features than {line}; {advice}");
    Ok(of_dev.difference(&of_tests).map(sentence).collect())
}

/// Returns one line for each build of a package, with its version and features.
fn resolved(selection: &[&str]) -> Result<BTreeSet<String>> {
    let mut tree = command::cargo();
    tree.args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]", image::TEST_FEATURES]);
    let lines = command::output_of(tree.args(selection))?;
    Ok(lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

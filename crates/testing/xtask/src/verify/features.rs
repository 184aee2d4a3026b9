//! Checks that `cargo dev` and both build steps build their dependencies with the same features.
//! Otherwise Cargo would compile most of the workspace twice.

use std::collections::BTreeSet;
use std::ffi::OsStr;

use anyhow::Result;

use super::binaries;
use crate::{command, image};

/// Returns one sentence for each dependency that the step `build-all` would compile again.
pub(super) fn differences() -> Result<Vec<String>> {
    let tests = ["--workspace", "--edges=normal,build,dev"].map(str::to_owned);
    let of_all_tests = resolved(&tests)?;
    let mut built_before = resolved(&["--package=meridian", "--edges=normal,build"])?;
    built_before.extend(resolved(&[tests.to_vec(), binaries::exclusions()].concat())?);
    let advice = "add their features to crates/testing/test_features/Cargo.toml";
    let sentence = |line| format!("the tests have other features than {line}; {advice}");
    Ok(built_before.difference(&of_all_tests).map(sentence).collect())
}

/// Returns one line for each build of a package, with its version and features.
fn resolved(selection: &[impl AsRef<OsStr>]) -> Result<BTreeSet<String>> {
    let mut tree = command::cargo();
    tree.args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]", image::TEST_FEATURES]);
    let lines = command::output_of(tree.args(selection))?;
    Ok(lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

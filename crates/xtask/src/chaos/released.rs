//! The binary of the released version, which is built once from the history of the repository.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::{command, image, workspace};

/// The commit of the released version.
const COMMIT: &str = "01280ce";

/// Disables the optimization of the crate that takes longest to optimize. Tests with a few nodes do
/// not need it.
const UNOPTIMIZED: &str = "profile.dev.package.meridian-consensus.opt-level=0";

/// Returns the path of the binary, and builds it if it does not exist. Prints a message and returns
/// `None` if the clone does not have the commit. Afterwards, `selection` is built again, because
/// the build of the released version replaces the binary of this version.
pub(super) fn built(selection: &[&str]) -> Result<Option<PathBuf>> {
    let folder = workspace::target().join("released");
    let binary = folder.join(format!("meridian-{COMMIT}"));
    if binary.exists() {
        return Ok(Some(binary));
    }
    let commit = format!("{COMMIT}^{{commit}}");
    if !command::succeeds_silently(command::command("git").args(["cat-file", "-e", &commit])) {
        println!(
            "this clone does not have the released version, {COMMIT}; get it with \
             `git fetch --unshallow`"
        );
        return Ok(None);
    }
    println!("building the released version, {COMMIT} (once)");
    let source = folder.join("source");
    let archive = folder.join("source.tar");
    std::fs::create_dir_all(&source)
        .with_context(|| format!("cannot create {}", source.display()))?;
    command::succeeds_quietly(
        command::command("git").args(["archive", "--output"]).arg(&archive).arg(COMMIT),
    )?;
    command::succeeds_quietly(
        command::command("tar").arg("-xf").arg(&archive).arg("-C").arg(&source),
    )?;
    let manifest_path = source.join("Cargo.toml");
    let manifest = manifest_path.to_str().context("the path of the target folder is not UTF-8")?;
    let mut cargo = command::cargo();
    // The file names of a compiled crate depend on its profile. With a different profile, the
    // crates of the released version do not replace those of this version, and both versions share
    // their dependencies.
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_TARGET_DIR", workspace::target());
    // CI builds this version without debug information too, but not incrementally.
    cargo.env("CARGO_INCREMENTAL", "1");
    // A test is selected as well, so that Cargo selects the same features of shared dependencies as
    // for the tests of this version.
    let selected = [
        "--workspace",
        "--bin",
        "meridian",
        "--test",
        "decoding",
        "--features=serde_json/alloc,sled/no_metrics",
    ];
    let what = [&selected[..], &["--manifest-path", manifest, "--config", UNOPTIMIZED]].concat();
    let built = image::build_with(cargo, &what)?;
    std::fs::copy(&built, &binary).with_context(|| format!("cannot copy {}", built.display()))?;
    image::build_selection(selection)?;
    Ok(Some(binary))
}

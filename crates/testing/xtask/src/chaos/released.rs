//! The binaries of released versions, which are built once from the history of the repository.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::{cache, command, image};

/// The commit of the last released version, 0.4.0. Only its nodes run beside those of this version.
pub(crate) const LAST: &str = "c261a46a";

/// The environment variable with which the scenario `mixed-versions` finds its binary.
pub(crate) const VARIABLE: &str = "MERIDIAN_CHAOS_RELEASED";

/// Returns the path of the binary of `commit`. Prints a message and returns `None` if neither the
/// cache has the binary nor the clone the commit.
pub(crate) fn built(commit: &str) -> Result<Option<PathBuf>> {
    let name = format!("meridian-{commit}");
    let mut look_up = command::command("git");
    look_up.args(["cat-file", "-e", &format!("{commit}^{{commit}}")]);
    if !cache::folder().join(&name).exists() && !command::succeeds_silently(&mut look_up) {
        println!("this clone lacks the released commit {commit}; run `git fetch --unshallow`");
        return Ok(None);
    }
    cache::file(&name, |scratch| build(commit, scratch)).map(Some)
}

fn build(commit: &str, folder: &Path) -> Result<PathBuf> {
    let archive = folder.join("source.tar");
    command::succeeds_quietly(
        command::command("git").args(["archive", "--output"]).arg(&archive).arg(commit),
    )?;
    command::succeeds_quietly(command::command("tar").current_dir(folder).arg("-xf").arg(archive))?;
    let mut cargo = command::cargo();
    cargo.current_dir(folder).env("CARGO_TARGET_DIR", folder.join("target"));
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
    image::build_with(cargo, &image::BINARY)
}

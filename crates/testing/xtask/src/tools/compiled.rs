//! Programs of crates.io, compiled once for all clones.
//!
//! `cargo install` from a registry ignores the Cargo configuration of the repository, so they are
//! built for the host.

use std::path::PathBuf;

use anyhow::Result;

use crate::{cache, command};

/// Returns the path of the program of the crate `name`.
pub(super) fn install(name: &str, version: &str) -> Result<PathBuf> {
    cache::file(&format!("{name}-{version}"), |scratch| {
        let mut install = command::cargo();
        install.args(["install", name, "--version", version, "--locked", "--quiet", "--root"]);
        // Without optimizations, because the tool runs for seconds, and an optimized build takes
        // twice as long.
        install.arg(scratch).arg("--debug").env_remove("CARGO_TARGET_DIR");
        install.env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
        command::succeeds_quietly(&mut install)?;
        Ok(scratch.join("bin").join(name))
    })
}

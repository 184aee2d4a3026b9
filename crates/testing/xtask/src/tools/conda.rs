//! Packages of conda-forge, installed by micromamba.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::{cache, command, workspace};

/// Installs `packages` into an environment of their own. Returns the paths of `programs`.
pub(super) fn install(packages: &[&str], programs: &[&str]) -> Result<Vec<PathBuf>> {
    let bin = create_environment(programs[0], packages)?;
    Ok(programs.iter().map(|program| bin.join(program)).collect())
}

/// Creates or replaces the environment `name`. Returns the folder of its programs.
pub(super) fn create_environment(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let prefix = super::folder().join("conda").join(name);
    create(&prefix, packages)?;
    Ok(prefix.join("bin"))
}

/// Replaces the folder `prefix` by an environment with `packages`.
pub(crate) fn create(prefix: &Path, packages: &[&str]) -> Result<()> {
    ensure!(super::is_on_machine("micromamba"), "conda-forge has it, but micromamba is missing");
    let _lock = workspace::lock(&cache::folder().join("conda.lock"))?;
    if prefix.exists() {
        std::fs::remove_dir_all(prefix)?;
    }
    let mut create = command::command("micromamba");
    create.args(["create", "--quiet", "--yes", "--override-channels", "--channel=conda-forge"]);
    create.arg("--root-prefix").arg(cache::folder().join("conda")).arg("--prefix").arg(prefix);
    command::succeeds_quietly(create.args(packages))
}

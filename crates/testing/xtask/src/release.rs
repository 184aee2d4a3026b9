//! `cargo make-release`: everything that a release publishes, in `target/release-VERSION`.
//!
//! Always true: that directory gets its name only once it is complete, and no task sees the signing
//! key. `packaging/sign-release.sh` signs the release afterwards.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::command::{command, output_of, succeeds_quietly};
use crate::packages::{self, CHECKSUMS, VERSION};
use crate::platform::Platform;
use crate::workspace::{files_in, make_empty};
use crate::{hsm_agent, image, site, tools, workspace};

const SIGNING_SCRIPT: &str = "packaging/sign-release.sh";

pub(crate) fn run() -> Result<()> {
    // Every dependency's build script would inherit these variables.
    for name in ["COSIGN_PASSWORD", "COSIGN_PRIVATE_KEY"] {
        ensure!(std::env::var_os(name).is_none(), "unset {name}; only {SIGNING_SCRIPT} needs it");
    }
    let commit = clean_commit()?;
    let changelog = workspace::read("CHANGELOG.md")?;
    ensure!(has_section(&changelog, VERSION), "CHANGELOG.md has no section for {VERSION}");
    ensure!(image::has_docker_engine(), "the images need Docker, but `docker version` fails");
    let arm64 = Platform::arm64()?;

    let finished = workspace::root().join(format!("target/release-{VERSION}"));
    let unfinished = workspace::root().join("target/unfinished-release");
    make_empty(&finished)?;
    fs::remove_dir(&finished)?;
    make_empty(&unfinished)?;

    package_chart(&unfinished)?;
    package_site(&unfinished)?;
    for platform in [arm64, Platform::Host] {
        copy_packages(&packages::run(&platform)?, &unfinished)?;
        // `cargo packages` leaves the image out if Docker has stopped in the meantime.
        let image = packages::image_file(&platform);
        ensure!(unfinished.join(&image).exists(), "{image} was not built");
    }
    ensure!(clean_commit()? == commit, "another commit was checked out during the build");
    packages::write_checksums(&unfinished)?;
    fs::rename(unfinished, &finished)?;
    println!("the release is built; sign it with: {SIGNING_SCRIPT} KEY {}", finished.display());
    Ok(())
}

/// Signs a copy of the checksums of `packages` with a new key. Returns the copy's directory.
pub(crate) fn test_signature(packages: &Path) -> Result<PathBuf> {
    let directory = workspace::target().join("test-signature");
    make_empty(&directory)?;
    hsm_agent::copy(&packages.join(CHECKSUMS), &directory.join(CHECKSUMS))?;
    let mut generate = command(tools::COSIGN.path()?);
    generate.arg("generate-key-pair");
    let mut sign = command(workspace::root().join(SIGNING_SCRIPT));
    sign.args(["cosign.key", "."]).envs(tools::variables()?);
    for mut step in [generate, sign] {
        succeeds_quietly(step.current_dir(&directory).env("COSIGN_PASSWORD", "test"))?;
    }
    Ok(directory)
}

/// Returns the current commit, if the files are exactly those of that commit.
fn clean_commit() -> Result<String> {
    let changes = output_of(command("git").args(["status", "--porcelain"]))?;
    ensure!(changes.is_empty(), "commit or remove these changes first:\n{changes}");
    output_of(command("git").args(["rev-parse", "HEAD"]))
}

fn has_section(changelog: &str, version: &str) -> bool {
    let mut headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    headings.any(|heading| heading.split_whitespace().next() == Some(version))
}

fn package_chart(output: &Path) -> Result<()> {
    let mut helm = command(tools::HELM.path()?);
    helm.args(["package", "deploy/helm/meridian", "--version", VERSION, "--app-version", VERSION]);
    succeeds_quietly(helm.arg("--destination").arg(output))
}

fn package_site(output: &Path) -> Result<()> {
    let html = site::build()?;
    packages::archive(&html, &format!("meridian-{VERSION}-manual"), output)
}

fn copy_packages(packages: &Path, output: &Path) -> Result<()> {
    for file in files_in(packages)? {
        if let Some(name) = file.file_name().filter(|name| *name != CHECKSUMS) {
            hsm_agent::copy(&file, &output.join(name))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changelog_must_name_exactly_this_version() {
        let changelog = "# Changelog\n## 0.4.10 (May)\nSee 0.5.0.\n## 0.3.0\n";
        for (version, expected) in
            [("0.4.10", true), ("0.3.0", true), ("0.4.1", false), ("0.5.0", false)]
        {
            assert_eq!(has_section(changelog, version), expected, "{version}");
        }
    }
}

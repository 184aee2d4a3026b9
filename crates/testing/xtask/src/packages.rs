//! `cargo packages`: all packages, in `target/packages`.
//!
//! The files that they install are first collected in `target/packaging/usr`. Both paths ignore
//! `CARGO_TARGET_DIR`, because the manifest of the Debian package names the second one.
//!
//! Always true: all packages contain the same binary.

mod contents;

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::command::{command, output_of, succeeds_quietly};
use crate::image::{self, Profile};
use crate::workspace::{files_in, make_empty};
use crate::{notices, python, tools, workspace};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Builds the optimized binary and its packages.
pub(crate) fn run() -> Result<()> {
    println!("building the optimized binary");
    let output = workspace::root().join("target/packages");
    let binary = image::binary(Profile::Release)?;
    build(&binary, Profile::Release, &format!("meridian:{VERSION}"), &output)
}

/// Replaces `output` by the packages of `binary`.
pub(crate) fn build(binary: &Path, profile: Profile, tag: &str, output: &Path) -> Result<()> {
    // All users may read installed files.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let stage = workspace::root().join("target/packaging");
    make_empty(&stage)?;
    make_empty(output)?;
    let stripped = contents::collect(binary, profile, &stage.join("usr"))?;
    archive(&stage, output)?;
    debian(profile, output)?;
    let documents = stage.join("wheel-data/data/share/doc/meridian");
    notices::write(&documents)?;
    let copied = ["deploy", "docs/examples"].map(|name| workspace::root().join(name));
    succeeds_quietly(command("cp").arg("-R").args(copied).arg(documents))?;
    wheel(&stripped, output)?;
    sbom(&stage, output)?;
    container_image(&stripped, profile, tag, output)?;
    let files = files_in(output)?;
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output_of(command("sha256sum").current_dir(output).args(names))?;
    fs::write(output.join("SHA256SUMS"), sums)?;
    for file in files {
        println!("{:>7} kB  {}", file.metadata()?.len() / 1_000, file.display());
    }
    Ok(())
}

fn archive(stage: &Path, output: &Path) -> Result<()> {
    let name = format!("meridian-{VERSION}-linux-{ARCH}");
    let mut tar = command("tar");
    tar.current_dir(stage).args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0"]);
    tar.arg(format!("--transform=s/^usr/{name}/"))
        .arg("--file")
        .arg(output.join(format!("{name}.tar.gz")));
    succeeds_quietly(tar.arg("usr"))
}

fn debian(profile: Profile, output: &Path) -> Result<()> {
    let mut deb = command(tools::DEB.path()?);
    deb.args(["--package=meridian", "--locked", "--no-build", "--no-strip", "--compress-system"]);
    if matches!(profile, Profile::Dev) {
        deb.args(["--fast", "--compress-type=gz"]);
    }
    succeeds_quietly(deb.arg("--output").arg(output.join("")))?;
    // If dpkg-shlibdeps fails, cargo-deb only warns, and the package declares no libraries.
    let package = file_with_ending(output, "deb")?;
    let depends = output_of(command("dpkg-deb").arg("--field").arg(package).arg("Depends"))?;
    ensure!(
        depends.contains("libc6"),
        "the Debian package does not declare libc6; it needs a working dpkg-shlibdeps (dpkg-dev)"
    );
    Ok(())
}

fn file_with_ending(folder: &Path, ending: &str) -> Result<PathBuf> {
    let has_ending = |file: &PathBuf| file.extension().is_some_and(|found| found == ending);
    let file = files_in(folder)?.into_iter().find(has_ending);
    file.with_context(|| format!("no .{ending} file was built"))
}

fn wheel(binary: &Path, output: &Path) -> Result<()> {
    let project = workspace::root().join("packaging/python");
    let environment = workspace::target().join("tools/maturin");
    python::install(&environment, &project.join("requirements.txt"))?;
    let mut maturin = command(environment.join("bin/maturin"));
    maturin.current_dir(&project).args(["build", "--locked", "--out"]).arg(output);
    // The binary is static, so it runs with every glibc.
    maturin.args(["--compatibility=manylinux2014", "--auditwheel=skip"]);
    maturin
        .env("CARGO", project.join("prebuilt-cargo.sh"))
        .env("REAL_CARGO", crate::command::cargo().get_program())
        .env("PREBUILT_MESSAGE", artifact_message(binary)?);
    succeeds_quietly(&mut maturin)
}

/// Returns the message with which Cargo would report a copy of `binary`. maturin moves that file.
fn artifact_message(binary: &Path) -> Result<String> {
    let copy = workspace::root().join("target/packaging/wheel/meridian");
    crate::hsm_agent::copy(binary, &copy)?;
    let id = output_of(crate::command::cargo().args(["pkgid", "meridian"]))?;
    let message = serde_json::json!({
        "reason": "compiler-artifact",
        "package_id": id.trim(),
        "target": {"name": "meridian", "kind": ["bin"], "crate_types": ["bin"], "src_path": ""},
        "profile": {
            "opt_level": "3", "debug_assertions": false, "overflow_checks": false, "test": false,
        },
        "features": [],
        "filenames": [copy],
        "executable": copy,
        "fresh": true,
    });
    Ok(message.to_string())
}

/// Copies the CycloneDX document that maturin has put into the wheel.
fn sbom(stage: &Path, output: &Path) -> Result<()> {
    let wheel = file_with_ending(output, "whl")?;
    let mut unzip = command(workspace::target().join("tools/maturin/bin/python"));
    succeeds_quietly(unzip.args(["-m", "zipfile", "--extract"]).arg(wheel).arg(stage))?;
    crate::hsm_agent::copy(
        &stage.join(format!("meridian_kms-{VERSION}.dist-info/sboms/meridian.cyclonedx.json")),
        &output.join(format!("meridian-{VERSION}.cdx.json")),
    )
}

fn container_image(binary: &Path, profile: Profile, tag: &str, output: &Path) -> Result<()> {
    if !image::has_docker_engine() {
        println!("SKIPPED: the container image needs a running Docker engine");
        return Ok(());
    }
    image::package(
        binary,
        &image::Options { profile, tag: tag.to_owned(), hsm_module: Vec::new() },
    )?;
    let file = output.join(format!("meridian-{VERSION}-image-{ARCH}.tar"));
    succeeds_quietly(command("docker").args(["save", tag, "--output"]).arg(file))
}

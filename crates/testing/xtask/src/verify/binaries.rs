//! The steps `build` and `build-all`, and the paths that they pass on. Tests do not call Cargo, so
//! they never wait for its lock while clippy holds it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::outcome::Ending;
use crate::platform::Platform;
use crate::{chaos, command, hsm_agent, image, metadata, tools};

/// Everything that the tests need. Another selection would choose other features of shared
/// dependencies, and compile these again.
const SELECTION: [&str; 4] = ["--workspace", "--bins", "--tests", image::TEST_FEATURES];

/// The packages that only `build-all` compiles. They bring the AWS SDK and the model checker.
pub(super) const EXTENDED_PACKAGES: [&str; 5] = [
    "meridian-chaos",
    "meridian-fixture",
    "meridian-protocol-model",
    "meridian-sdk-tests",
    "meridian-simulation",
];

/// The programs under test.
#[derive(Serialize, Deserialize)]
pub(super) struct Binaries {
    pub(super) meridian: PathBuf,
    pub(super) tests: Vec<TestProgram>,
    dynamic: Option<PathBuf>,
    hsm_agent: Option<PathBuf>,
}

/// A program with Rust tests.
#[derive(Serialize, Deserialize)]
pub(super) struct TestProgram {
    pub(super) package: String,
    /// The name of an integration test, or `None` for unit tests.
    pub(super) name: Option<String>,
    pub(super) path: PathBuf,
    /// The directory of the package.
    pub(super) directory: PathBuf,
}

/// A message of Cargo about something that it has built. Other messages lack these fields.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    target: ArtifactTarget,
    profile: ArtifactProfile,
    executable: PathBuf,
}

#[derive(Deserialize)]
struct ArtifactTarget {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct ArtifactProfile {
    test: bool,
}

/// Builds the binary and the tests of the standard tier.
pub(super) fn build() -> Result<Ending> {
    compile(&exclusions())?.save()
}

/// Builds all tests, and all binaries that they start.
pub(super) fn build_all() -> Result<Ending> {
    let mut binaries = compile(&[])?;
    let meridian = &binaries.meridian;
    binaries.dynamic = Some(chaos::dynamic::built(meridian, &SELECTION)?);
    binaries.hsm_agent =
        Some(hsm_agent::build_beside(meridian, image::Profile::Dev, &Platform::Host)?);
    binaries.save()
}

/// Returns Cargo's options that leave out [`EXTENDED_PACKAGES`].
pub(super) fn exclusions() -> Vec<String> {
    EXTENDED_PACKAGES.iter().map(|package| format!("--exclude={package}")).collect()
}

fn compile(exclusions: &[String]) -> Result<Binaries> {
    let mut cargo = command::cargo();
    cargo.args(["build", "--locked", "--quiet", "--message-format=json-render-diagnostics"]);
    let messages = command::output_of(cargo.args(SELECTION).args(exclusions))?;
    let packages = metadata::packages()?;

    let mut meridian = None;
    let mut tests = Vec::new();
    for artifact in messages.lines().filter_map(|line| serde_json::from_str(line).ok()) {
        let Artifact { manifest_path, target, profile, executable } = artifact;
        if profile.test {
            let package = packages.iter().find(|package| package.manifest_path == manifest_path);
            tests.push(TestProgram {
                package: package.context("a test is outside the workspace")?.name.clone(),
                name: (target.kind == ["test"]).then_some(target.name),
                path: executable,
                directory: manifest_path.with_file_name(""),
            });
        } else if target.name == "meridian" {
            meridian = Some(executable);
        }
    }
    // Cargo reports programs as they finish, but tests should start in the same order each time.
    tests.sort_by(|one, other| (&one.package, &one.name).cmp(&(&other.package, &other.name)));
    let meridian = meridian.context("Cargo built no binary `meridian`")?;
    Ok(Binaries { meridian, tests, dynamic: None, hsm_agent: None })
}

impl Binaries {
    /// Returns what the last build step of this run has built.
    pub(super) fn load() -> Result<Self> {
        let text = fs::read(binaries_file()).context("no build step has run")?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Gives a test runner the paths of the binaries and of the installed tools.
    pub(super) fn pass_to(&self, runner: &mut Command) -> Result<()> {
        runner.envs(tools::variables()?).env("MERIDIAN_BIN", &self.meridian);
        runner.envs(self.dynamic.iter().map(|path| (chaos::DYNAMIC, path)));
        runner.envs(self.hsm_agent.iter().map(|path| (chaos::HSM_AGENT, path)));
        Ok(())
    }

    fn save(&self) -> Result<Ending> {
        fs::write(binaries_file(), serde_json::to_vec(self)?)?;
        Ok(Ending::Passed)
    }
}

fn binaries_file() -> PathBuf {
    super::folder().join("built-binaries.json")
}

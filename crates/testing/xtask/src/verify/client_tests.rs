//! The steps that use the binary as its users do: with clients, in containers, and from packages.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;

use super::binaries::Binaries;
use super::outcome::{Ending, Findings};
use super::plan::Tier;
use crate::chaos::released;
use crate::counts::Runner;
use crate::image::{self, Profile};
use crate::platform::Platform;
use crate::{clients, command, packages, python, release, tools, workspace};

const RUNBOOK: &str = "tests/compose/test_disaster_recovery.py";
const FAILOVER: &str = "tests/compose/test_automatic_failover.py";
const README_USE: &str = "tests/compose/test_readme_use.py";
const SCENARIOS: &str = "tests/compose/test_scenarios.py";
const ARM64: &str = "tests/packages/test_arm64.py";
const CARGO_INSTALL: &str = "tests/packages/test_cargo_install.py";
const SOURCE_IMAGE: &str = "tests/packages/test_source_image.py";
const KUBERNETES: [&str; 4] = [
    "tests/packages/test_helm.py",
    "tests/packages/test_manifests.py",
    "tests/packages/test_node_updates.py",
    "tests/packages/test_secrets_encryption.py",
];

/// The tests of `tests/python` that one step runs. `support/groups.py` there assigns each test to
/// exactly one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Group {
    Shared,
    Recovery,
    Deployments,
    Browser,
    Slow,
    Timed,
    Released,
}

impl Group {
    pub(super) fn run(self, tier: Tier, findings: &mut Findings) -> Result<Ending> {
        let mut pytest = python::pytest("tests/python")?;
        pytest.arg(format!("--group={}", self.name()));
        if tier != Tier::Long {
            pytest.args(["-m", "not long"]);
        }
        match self {
            Self::Shared => {}
            Self::Recovery | Self::Deployments => {
                tools::provide(&[&tools::SOFTHSM, &tools::OPENSC, &tools::STRACE]);
                pytest.arg("--numprocesses=3"); // they often wait
            }
            Self::Browser => {
                tools::provide(&[&tools::CHROMIUM, &tools::CHROMEDRIVER]);
                tools::provide(&[&tools::SOFTHSM, &tools::OPENSC]);
                // Chromium cancels its requests whenever an address of the machine changes, and
                // other steps start containers all the time.
                match command::in_own_network(&pytest) {
                    Some(isolated) => pytest = isolated,
                    None => println!("without a network namespace, a container may fail a test"),
                }
            }
            Self::Slow => {
                tools::provide(&[&tools::MINIO, &tools::SOFTHSM, &tools::OPENSC, &tools::VAULT]);
                tools::provide(&[&tools::HAPROXY, &tools::NGINX, &tools::CADDY]);
                pytest.arg("--numprocesses=4"); // they mostly wait
            }
            Self::Timed => {
                tools::provide(&[&tools::SEAWEEDFS, &tools::SOFTHSM, &tools::OPENSC]);
                pytest.arg("--numprocesses=1"); // two clusters would delay each other
            }
            Self::Released => {
                let Some(binary) = released::built(released::LAST)? else {
                    return Ok(Ending::Skipped("this clone lacks the last release".to_owned()));
                };
                pytest.env(released::VARIABLE, binary).arg("--numprocesses=1");
            }
        }
        run(pytest, findings)
    }

    fn name(self) -> String {
        self.to_possible_value().expect("no group is hidden").get_name().to_owned()
    }
}

pub(super) fn programs(selection: clients::Selection, findings: &mut Findings) -> Result<Ending> {
    let results = clients::test_selection(selection, &Binaries::load()?.meridian)?;
    findings.counts = results.counts;
    findings.skipped = results.skipped;
    findings.times = results.times;
    Ok(Ending::of(findings.counts.failed == 0))
}

pub(super) fn compose(findings: &mut Findings) -> Result<Ending> {
    tools::provide(&[&tools::SOFTHSM, &tools::OPENSC]);
    let mut pytest = python::pytest("tests/compose")?;
    for file in [RUNBOOK, FAILOVER, README_USE, SCENARIOS] {
        pytest.args(["--ignore", file]);
    }
    run_with_image(pytest, findings)
}

pub(super) fn runbook(findings: &mut Findings) -> Result<Ending> {
    run_with_image(python::pytest(RUNBOOK)?, findings)
}

pub(super) fn compose_uses(findings: &mut Findings) -> Result<Ending> {
    let mut pytest = python::pytest(README_USE)?;
    pytest.arg(FAILOVER);
    run_with_image(pytest, findings)
}

pub(super) fn compose_scenarios(findings: &mut Findings) -> Result<Ending> {
    run_with_image(python::pytest(SCENARIOS)?, findings)
}

fn run_with_image(mut pytest: Command, findings: &mut Findings) -> Result<Ending> {
    if !image::has_docker_engine() {
        return Ok(Ending::Skipped("no Docker engine answers".to_owned()));
    }
    let Some(compose) = compose_command() else {
        let reason = "neither `docker compose` nor `docker-compose` is installed";
        return Ok(Ending::Skipped(reason.to_owned()));
    };
    // Uses the same binary as the tests, because a build with the release profile takes many
    // minutes.
    let options = image::Options {
        profile: Profile::Dev,
        tag: "meridian:verify".to_owned(),
        hsm_module: Vec::from_iter(tools::softhsm_module()),
    };
    image::package(&Binaries::load()?.meridian, &options, &Platform::Host)?;
    // One cluster at a time. All containers together may get only as much CPU time as one
    // other program, and nodes that lack it keep losing their leaders.
    pytest.arg("--numprocesses=1");
    pytest.env("MERIDIAN_IMAGE", options.tag).env("MERIDIAN_COMPOSE", compose);
    run(pytest, findings)
}

fn compose_command() -> Option<&'static str> {
    if command::succeeds_silently(command::command("docker").args(["compose", "version"])) {
        return Some("docker compose");
    }
    command::succeeds_silently(command::command("docker-compose").arg("version"))
        .then_some("docker-compose")
}

pub(super) fn packages(findings: &mut Findings) -> Result<Ending> {
    test_packages(&build_tested_packages()?, findings)
}

pub(super) fn oldest_kubernetes(findings: &mut Findings) -> Result<Ending> {
    if !tools::is_on_machine("micromamba") {
        return Ok(Ending::Skipped("it needs micromamba".to_owned()));
    }
    tools::provide(&tools::of_package_tests());
    let mut pytest = python::pytest(KUBERNETES[0])?;
    pytest
        .args(&KUBERNETES[1..])
        .env("PATH", tools::path_with_oldest_kubernetes()?)
        .env("MERIDIAN_PACKAGES", build_tested_packages()?);
    run_as_it_is(pytest, findings)
}

/// Packages the binary of the build step, and returns the folder.
fn build_tested_packages() -> Result<PathBuf> {
    // Not target/packages, because the binary of the tests must not be taken for a release.
    let output = workspace::target().join("tested-packages");
    let binary = Binaries::load()?.meridian;
    packages::build(&binary, Profile::Dev, &Platform::Host, "meridian:tested", &output)?;
    Ok(output)
}

pub(super) fn release_packages(findings: &mut Findings) -> Result<Ending> {
    test_packages(&packages::run(&Platform::Host)?, findings)
}

pub(super) fn arm64_packages(findings: &mut Findings) -> Result<Ending> {
    let platform = match Platform::arm64() {
        Ok(platform) => platform,
        Err(error) => return Ok(Ending::Skipped(format!("{error:#}"))),
    };
    let mut pytest = python::pytest(ARM64)?;
    pytest.env("MERIDIAN_PACKAGES", packages::run(&platform)?).envs(tools::variables()?);
    pytest.env("QEMU_LD_PREFIX", tools::arm64::library_root());
    run_as_it_is(pytest, findings)
}

pub(super) fn source_image(findings: &mut Findings) -> Result<Ending> {
    let Some(compose) = compose_command().filter(|_| image::has_docker_engine()) else {
        return Ok(Ending::Skipped("it needs Docker with docker-compose".to_owned()));
    };
    tools::provide(&tools::of_package_tests());
    let mut pytest = python::pytest(SOURCE_IMAGE)?;
    pytest.envs(tools::variables()?).env("MERIDIAN_COMPOSE", compose);
    run_as_it_is(pytest, findings)
}

pub(super) fn cargo_install(findings: &mut Findings) -> Result<Ending> {
    run_as_it_is(python::pytest(CARGO_INSTALL)?, findings)
}

fn test_packages(folder: &Path, findings: &mut Findings) -> Result<Ending> {
    tools::provide(&tools::of_package_tests());
    let mut pytest = python::pytest("tests/packages")?;
    pytest.envs(tools::variables()?).env("MERIDIAN_PACKAGES", folder);
    match tools::COSIGN.path() {
        Ok(_) => {
            pytest.env("MERIDIAN_SIGNATURE", release::test_signature(folder)?);
        }
        Err(error) => println!("{error:#}"), // the test of the signature is then skipped
    }
    for file in [SOURCE_IMAGE, CARGO_INSTALL, ARM64] {
        pytest.args(["--ignore", file]);
    }
    run_as_it_is(pytest, findings)
}

/// Runs pytest with the binaries of the build step.
fn run(mut pytest: Command, findings: &mut Findings) -> Result<Ending> {
    Binaries::load()?.pass_to(&mut pytest)?;
    run_as_it_is(pytest, findings)
}

fn run_as_it_is(mut pytest: Command, findings: &mut Findings) -> Result<Ending> {
    let report = super::folder().join(format!("pytest-{}.xml", std::process::id()));
    let ending = findings.run(Runner::Pytest, pytest.arg("--junit-xml").arg(&report))?;
    findings.read_report(&report)?;
    Ok(ending)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pytest_has_the_same_groups() {
        let names: Vec<_> = Group::value_variants().iter().map(|group| group.name()).collect();
        let plugin = workspace::read(format!("{}/groups.py", python::SUPPORT)).unwrap();
        assert!(plugin.contains(&format!("\nGROUPS = {names:?}\n")), "{names:?}");
    }
}

//! The steps of `cargo verify`, in three groups. The steps of a group run in their order.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, bail, ensure};

use crate::counts::{Counts, Runner};
use crate::{
    alerts, chaos, clients as programs, command, dependency_order, hsm_agent, image, layers,
    python, tools,
};

/// The result of a step.
pub(super) enum StepResult {
    Passed,
    Failed,
    /// The step could not run, with the reason. Only for requirements that the repository cannot
    /// provide.
    Skipped(String),
}

/// The results of the tests of a step.
#[derive(Default)]
pub(super) struct TestResults {
    pub(super) counts: Counts,
    /// The messages of tests that could not run.
    pub(super) skipped: Vec<String>,
}

/// A step: its name, its purpose, advice after a failure, and the function that runs it.
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) advice: &'static str,
    pub(super) run: fn(&mut TestResults) -> Result<StepResult>,
}

/// Returns the steps of all groups.
pub(super) fn all() -> impl Iterator<Item = &'static Step> {
    FIRST.iter().chain(&ANALYSES).chain(&TESTS)
}

/// Quick checks, and the build.
pub(super) static FIRST: [Step; 6] = [
    Step {
        name: "toolchain",
        about: "the installed version of Rust is new enough",
        advice: "install a stable version of Rust that is not older than `rust-version` in \
                 Cargo.toml",
        run: toolchain,
    },
    Step {
        name: "format",
        about: "all code is formatted by rustfmt",
        advice: "run `cargo fmt --all`",
        run: format,
    },
    Step {
        name: "arrows",
        about: "crates use only crates that are before them in the order of the design",
        advice: "move the shared code into the lower crate, or replace the dependency by a trait \
                 that the lower crate owns",
        run: arrows,
    },
    Step {
        name: "scripts",
        about: "Python code passes ruff, and shell code shellcheck",
        advice: "`target/venv/bin/ruff check --fix` corrects some faults; see ruff.toml",
        run: scripts,
    },
    Step {
        name: "alerts",
        about: "every alert rule of deploy/prometheus fires at the right time",
        advice: "the message names the rule; its test case is in deploy/prometheus/alerts.test.yml",
        run: alerts,
    },
    Step {
        name: "build",
        about: "the tests compile, and the binaries that they start",
        advice: "fix the cause of the first message",
        run: build,
    },
];

/// Slow checks without deadlines, which run in parallel with [`TESTS`]. Those that lock the target
/// folder are last, so that they do not delay the start of the tests.
pub(super) static ANALYSES: [Step; 5] = [
    Step {
        name: "tools",
        about: "cargo-deb is installed, so that the step `packages` need not wait for it",
        advice: "check the access to the registry of crates",
        run: |_| tools::DEB.path().map(|_| StepResult::Passed),
    },
    Step {
        name: "deny",
        about: "licences, banned crates and sources of all dependencies",
        advice: "see deny.toml: each rule states its reason; change the dependency rather than \
                 the rule",
        run: deny,
    },
    Step {
        name: "advisories",
        about: "no dependency has an open security advisory",
        advice: "update the crate; an advisory that does not affect this project can be listed \
                 in deny.toml, with the reason",
        run: advisories,
    },
    Step {
        name: "clippy",
        about: "clippy (pedantic) has no warnings",
        advice: "fix the cause of the first message; `cargo clippy --fix` fixes some automatically",
        run: clippy,
    },
    Step {
        name: "links",
        about: "comments link to types, functions and modules that exist (rustdoc)",
        advice: "write the current name, or remove the link",
        run: links,
    },
];

/// Steps that often wait for servers, and leave processor time unused.
pub(super) static TESTS: [Step; 5] = [
    Step {
        name: "tests",
        about: "unit and integration tests of all crates (nextest)",
        advice: "repeat one test with `cargo test -p <crate> <name>`; a failing simulation prints \
                 its seed",
        run: tests,
    },
    Step {
        name: "doctests",
        about: "examples in the documentation of all crates",
        advice: "repeat with `cargo test --doc -p <crate>`",
        run: doctests,
    },
    Step {
        name: "clients",
        about: "boto3, AWS CLI, AWS Encryption SDK and small programs against a local cluster",
        advice: "the log of the cluster is shown above; repeat one with `cargo verify --only \
                 clients`, or a program with `cargo clients NAME`",
        run: clients,
    },
    Step {
        name: "compose",
        about: "three Regions of three nodes in containers, with nodes and a Region killed",
        advice: "repeat with `cargo verify --only compose`; logs of all containers are shown above",
        run: compose,
    },
    Step {
        name: "packages",
        about: "every package in a clean container; manifests and plugin with a real API server",
        advice: "repeat with `cargo verify --only packages`",
        run: packages,
    },
];

fn toolchain(_: &mut TestResults) -> Result<StepResult> {
    let version = command::output_of(command::cargo().arg("--version"))?;
    print!("{version}");
    let installed = version.split_whitespace().nth(1).and_then(release);
    let needed = release(env!("CARGO_PKG_RUST_VERSION"));
    ensure!(needed.is_some(), "Cargo.toml names no rust-version");
    Ok(ended(installed >= needed))
}

/// Parses a version such as `1.95.0` or `1.97.0-nightly` into numbers that can be compared.
fn release(version: &str) -> Option<[u32; 3]> {
    let mut numbers = version.split(['.', '-']).map(str::parse);
    let mut next = || numbers.next().and_then(Result::ok);
    Some([next()?, next()?, next()?])
}

fn format(_: &mut TestResults) -> Result<StepResult> {
    run(command::cargo().args(["fmt", "--all", "--check"]))
}

fn arrows(_: &mut TestResults) -> Result<StepResult> {
    let faults = dependency_order::forbidden_dependencies()? + &layers::forbidden_dependencies()?;
    print!("{faults}");
    Ok(ended(faults.is_empty()))
}

fn clippy(_: &mut TestResults) -> Result<StepResult> {
    run(command::cargo().args([
        "clippy",
        "--workspace",
        "--all-targets",
        "--locked",
        "--quiet",
        "--",
        "-D",
        "warnings",
    ]))
}

fn scripts(found: &mut TestResults) -> Result<StepResult> {
    if !command::succeeds(python::tool("ruff")?.args(["check", "--no-cache", "--quiet"]))? {
        return Ok(StepResult::Failed);
    }
    if !command::succeeds_silently(command::command("shellcheck").arg("--version")) {
        found.skipped.push("SKIPPED: scripts: shellcheck is missing; install it".to_owned());
        return Ok(StepResult::Passed);
    }
    let files = command::output_of(command::command("git").args([
        "ls-files",
        "*.sh",
        ".ci/run",
        "packaging/debian/p*",
    ]))?;
    run(command::command("shellcheck").args(files.lines()))
}

fn links(_: &mut TestResults) -> Result<StepResult> {
    // Private items are documented as well, so links to them work.
    let flags = "-D warnings -A rustdoc::private_intra_doc_links";
    let arguments = ["--workspace", "--no-deps", "--document-private-items", "--locked", "--quiet"];
    run(command::cargo().arg("doc").args(arguments).env("RUSTDOCFLAGS", flags))
}

fn deny(_: &mut TestResults) -> Result<StepResult> {
    run(command::command(tools::DENY.path()?)
        .args(["--locked", "check", "licenses", "bans", "sources"]))
}

fn advisories(_: &mut TestResults) -> Result<StepResult> {
    let deny = tools::DENY.path()?;
    // A separate command fetches the database, so that a network error is not reported as an open
    // advisory.
    if !command::succeeds_silently(command::command(&deny).args(["fetch", "db"])) {
        return Ok(StepResult::Skipped(
            "the advisory database cannot be fetched from here".to_owned(),
        ));
    }
    run(command::command(&deny).args(["--locked", "check", "--disable-fetch", "advisories"]))
}

fn alerts(_: &mut TestResults) -> Result<StepResult> {
    let untested = alerts::untested()?;
    ensure!(untested.is_empty(), "alerts.test.yml has no test case for {}", untested.join(", "));
    let Some(promtool) = alerts::promtool() else {
        return Ok(StepResult::Skipped(
            "promtool is missing; install Debian's package `prometheus`".to_owned(),
        ));
    };
    run(command::command(promtool).args(["test", "rules", alerts::TESTS]))
}

fn build(_: &mut TestResults) -> Result<StepResult> {
    test_binaries().map(|_| StepResult::Passed)
}

/// Builds the tests. Returns the environment variables that name their additional binaries.
fn test_binaries() -> Result<Vec<(&'static str, PathBuf)>> {
    chaos::additional_binaries(&image::tested_binary()?, &image::TEST_SELECTION, &[])
}

fn tests(found: &mut TestResults) -> Result<StepResult> {
    let mut nextest = command::command(tools::NEXTEST.path()?);
    nextest.args([
        "nextest",
        "run",
        "--workspace",
        "--locked",
        "--no-fail-fast",
        "--status-level",
        "slow",
    ]);
    nextest.args(["--final-status-level", "fail", "--cargo-quiet"]);
    nextest.envs(test_binaries()?);
    run_tests(Runner::Nextest, &mut nextest, found)
}

fn doctests(found: &mut TestResults) -> Result<StepResult> {
    let arguments = ["test", "--doc", "--workspace", "--locked", "--quiet", "--no-fail-fast"];
    run_tests(Runner::Libtest, command::cargo().args(arguments), found)
}

fn clients(found: &mut TestResults) -> Result<StepResult> {
    let binary = image::tested_binary()?;
    hsm_agent::build_beside(&binary, image::Profile::Dev)?;
    let mut pytest = python::pytest("tests/python")?;
    let result = run_tests(Runner::Pytest, pytest.env("MERIDIAN_BIN", &binary), found)?;
    let mut results = programs::test_quick(&binary)?;
    found.counts = found.counts.plus(results.counts);
    found.skipped.append(&mut results.skipped);
    Ok(if results.counts.failed > 0 { StepResult::Failed } else { result })
}

fn compose(found: &mut TestResults) -> Result<StepResult> {
    if !image::has_docker_engine() {
        return Ok(StepResult::Skipped("no Docker engine answers".to_owned()));
    }
    let Some(compose) = compose_command() else {
        return Ok(StepResult::Skipped(
            "neither `docker compose` nor `docker-compose` is installed".to_owned(),
        ));
    };
    // Uses the same binary as the tests, because a build with the release profile takes many
    // minutes.
    let tag = "meridian:verify";
    let hsm_module =
        Vec::from_iter(Some(PathBuf::from(hsm_agent::SOFTHSM)).filter(|module| module.exists()));
    image::package(
        &image::tested_binary()?,
        &image::Options { profile: image::Profile::Dev, tag: tag.to_owned(), hsm_module },
    )?;
    let mut pytest = python::pytest("tests/compose")?;
    run_tests(
        Runner::Pytest,
        pytest.env("MERIDIAN_IMAGE", tag).env("MERIDIAN_COMPOSE", compose),
        found,
    )
}

fn packages(found: &mut TestResults) -> Result<StepResult> {
    // Not target/packages, because the binary of the tests must not be taken for a release.
    let output = crate::workspace::target().join("tested-packages");
    let binary = image::tested_binary()?;
    crate::packages::build(&binary, image::Profile::Dev, "meridian:tested", &output)?;
    let mut pytest = python::pytest("tests/packages")?;
    run_tests(Runner::Pytest, pytest.env("MERIDIAN_PACKAGES", output), found)
}

fn compose_command() -> Option<&'static str> {
    if command::succeeds_silently(command::command("docker").args(["compose", "version"])) {
        return Some("docker compose");
    }
    command::succeeds_silently(command::command("docker-compose").arg("version"))
        .then_some("docker-compose")
}

fn run(command: &mut Command) -> Result<StepResult> {
    Ok(ended(command::succeeds(command)?))
}

/// Runs a test runner, and collects its counts and the messages of skipped tests.
fn run_tests(runner: Runner, command: &mut Command, found: &mut TestResults) -> Result<StepResult> {
    let succeeded = command::tee(command, |line| {
        found.counts = found.counts.plus(Counts::of_line(runner, line));
        if line.trim_start().starts_with("SKIPPED") {
            found.skipped.push(line.trim().to_owned());
        }
    })?;
    if succeeded && found.counts.failed > 0 {
        bail!("the runner reports success and {} failed tests", found.counts.failed);
    }
    Ok(ended(succeeded))
}

fn ended(succeeded: bool) -> StepResult {
    if succeeded { StepResult::Passed } else { StepResult::Failed }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{all, release};

    #[test]
    fn versions_compare_as_numbers() {
        assert!(release("1.100.0") > release("1.95.0"));
        assert_eq!(release("1.97.0-nightly"), Some([1, 97, 0]));
        assert_eq!(release("stable"), None);
    }

    #[test]
    fn names_are_unique() {
        assert_eq!(all().map(|step| step.name).collect::<BTreeSet<_>>().len(), all().count());
    }
}

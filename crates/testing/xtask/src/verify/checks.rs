//! The steps that read the code and do not run it.

use anyhow::{Result, ensure};

use super::outcome::Ending;
use super::{features, targets};
use crate::{alerts, command, dependency_order, image, layers, python, tools, workspace};

const LINES_MAX: usize = 600;

pub(super) fn toolchain() -> Result<Ending> {
    let version = command::output_of(command::cargo().arg("--version"))?;
    print!("{version}");
    let installed = version.split_whitespace().nth(1).and_then(release);
    let needed = release(env!("CARGO_PKG_RUST_VERSION"));
    ensure!(needed.is_some(), "Cargo.toml names no rust-version");
    Ok(Ending::of(installed >= needed))
}

/// Parses a version such as `1.95.0` or `1.97.0-nightly` into numbers that can be compared.
fn release(version: &str) -> Option<[u32; 3]> {
    let mut numbers = version.split(['.', '-']).map(str::parse);
    let mut next = || numbers.next().and_then(Result::ok);
    Some([next()?, next()?, next()?])
}

pub(super) fn format() -> Result<Ending> {
    Ending::of_command(command::cargo().args(["fmt", "--all", "--check"]))
}

pub(super) fn arrows() -> Result<Ending> {
    let faults = [dependency_order::forbidden_dependencies()?, layers::forbidden_dependencies()?];
    Ok(Ending::of_faults(&faults.concat()))
}

pub(super) fn targets() -> Result<Ending> {
    Ok(Ending::of_faults(&[targets::tests_that_never_run()?, features::differences()?].concat()))
}

pub(super) fn lengths() -> Result<Ending> {
    let mut faults = Vec::new();
    for file in workspace::source_files(&["*.rs", "*.py", "*.js", "*.sh", "*.c"])? {
        let lines = workspace::read(&file)?.lines().count();
        if lines > LINES_MAX {
            faults.push(format!("{file} has {lines} lines, but the limit is {LINES_MAX}"));
        }
    }
    Ok(Ending::of_faults(&faults))
}

/// Installs the tools of later steps while the build runs. The step that needs a missing tool
/// reports that.
pub(super) fn tools() -> Ending {
    tools::provide(&[&tools::FAKETIME, &tools::SOFTHSM, &tools::OPENSC, &tools::STRACE]);
    Ending::Passed
}

pub(super) fn scripts() -> Result<Ending> {
    if !command::succeeds(python::linter("ruff")?.args(["check", "--no-cache", "--quiet"]))? {
        return Ok(Ending::Failed);
    }
    let shellcheck = match tools::SHELLCHECK.path() {
        Ok(path) => path,
        Err(error) => return Ok(Ending::Skipped(format!("{error:#}"))),
    };
    let files = workspace::source_files(&["*.sh", ".ci/run", "packaging/debian/p*"])?;
    Ending::of_command(command::command(shellcheck).args(files))
}

pub(super) fn javascript() -> Result<Ending> {
    let found = tools::TYPESCRIPT.path().and_then(|tsc| Ok((tsc, tools::BIOME.path()?)));
    let (tsc, biome) = match found {
        Ok(programs) => programs,
        Err(error) => return Ok(Ending::Skipped(format!("{error:#}"))),
    };
    let folder = workspace::root().join("crates/programs/console");
    let mut types = command::command(&tsc);
    types.args(["--project", "jsconfig.json"]).current_dir(&folder).envs(tools::variables()?);
    // The script of conda-forge finds the compiler through this variable.
    types.envs(tsc.canonicalize()?.ancestors().nth(2).map(|prefix| ("CONDA_PREFIX", prefix)));
    if !command::succeeds(&mut types)? {
        return Ok(Ending::Failed);
    }
    Ending::of_command(
        command::command(biome).args(["ci", "--error-on-warnings"]).current_dir(folder),
    )
}

pub(super) fn alerts() -> Result<Ending> {
    let untested = alerts::untested()?;
    ensure!(untested.is_empty(), "alerts.test.yml has no test case for {}", untested.join(", "));
    match tools::PROMTOOL.path() {
        Ok(path) => {
            Ending::of_command(command::command(path).args(["test", "rules", alerts::TESTS]))
        }
        Err(error) => Ok(Ending::Skipped(format!("{error:#}"))),
    }
}

pub(super) fn deny() -> Result<Ending> {
    let arguments = ["--locked", "check", "licenses", "bans", "sources"];
    Ending::of_command(command::command(tools::DENY.path()?).args(arguments))
}

pub(super) fn advisories() -> Result<Ending> {
    let deny = tools::DENY.path()?;
    // A separate command fetches the database, so that a network error is not reported as an open
    // advisory.
    if !command::succeeds_silently(command::command(&deny).args(["fetch", "db"])) {
        return Ok(Ending::Skipped("the advisory database cannot be fetched from here".to_owned()));
    }
    let arguments = ["--locked", "check", "--disable-fetch", "advisories"];
    Ending::of_command(command::command(&deny).args(arguments))
}

pub(super) fn clippy() -> Result<Ending> {
    let arguments = ["--workspace", "--all-targets", "--locked", "--quiet", "--", "-D", "warnings"];
    Ending::of_command(command::cargo().args(["clippy", image::TEST_FEATURES]).args(arguments))
}

pub(super) fn links() -> Result<Ending> {
    let mut doc = command::cargo();
    doc.args(["doc", "--no-deps", "--document-private-items", "--locked", "--quiet"]);
    // With examples, dependencies have the same features as for clippy, which has checked them.
    doc.args(["--workspace", "--lib", "--bin=xtask", "--examples", image::TEST_FEATURES]);
    // Private items are documented as well, so links to them work.
    Ending::of_command(doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))
}

#[cfg(test)]
mod tests {
    use super::release;

    #[test]
    fn versions_compare_as_numbers() {
        assert!(release("1.100.0") > release("1.95.0"));
        assert_eq!(release("1.97.0-nightly"), Some([1, 97, 0]));
        assert_eq!(release("stable"), None);
    }
}

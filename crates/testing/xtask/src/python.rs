//! Python environments below `target/`, each with the pinned packages of one file of requirements.
//!
//! An environment is created again when its requirements change. An incomplete one is never used.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{command, workspace};

/// The modules that all Python tests and benchmarks share.
pub(crate) const SUPPORT: &str = "tests/python/support";

/// Returns a command that runs pytest on a folder or file of the repository, in the environment of
/// the client tests. The caller adds the environment variables that the tests need.
pub(crate) fn pytest(folder: &str) -> Result<Command> {
    let mut pytest = tool("python")?;
    pytest.args(["-m", "pytest", folder, "-ra", "--color=no", "-p", "no:cacheprovider"]);
    // Most tests wait for servers. The files `conftest.py` group those that share one.
    pytest.args(["--numprocesses=2", "--dist=loadgroup"]);
    // Otherwise an AWS client without credentials asks the metadata address of EC2 for some.
    pytest.env("AWS_EC2_METADATA_DISABLED", "true");
    pytest.env("PYTHONUNBUFFERED", "1");
    cache_bytecode(&mut pytest);
    Ok(pytest)
}

/// Makes Python keep bytecode in the target directory, so that the source tree stays clean.
pub(crate) fn cache_bytecode(command: &mut Command) {
    command.env("PYTHONPYCACHEPREFIX", workspace::target().join("pycache"));
    // Many container images set this. Every process would then compile all its imports again.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
}

/// Returns a command for a program in the environment of the client tests.
pub(crate) fn tool(name: &str) -> Result<Command> {
    let environment = workspace::target().join("venv");
    install(&environment, &workspace::root().join("tests/python/requirements.txt"))?;
    Ok(command::command(environment.join("bin").join(name)))
}

/// Returns a command for ruff or mypy, which `cargo verify` doesn't need.
pub(crate) fn linter(name: &str) -> Result<Command> {
    let environment = workspace::target().join("linters");
    install(&environment, &workspace::root().join(".config/python-linters.txt"))?;
    Ok(command::command(environment.join("bin").join(name)))
}

/// Makes `folder` an environment with the packages of `requirements`. A package without a version
/// is updated each time.
pub(crate) fn install(folder: &Path, requirements: &Path) -> Result<()> {
    let wanted = std::fs::read_to_string(requirements)
        .with_context(|| format!("cannot read {}", requirements.display()))?;
    let _lock = workspace::lock(&folder.with_extension("lock"))?; // steps run side by side
    let installed = folder.join("installed-requirements.txt");
    let is_made = std::fs::read_to_string(&installed).is_ok_and(|text| text == wanted);
    if is_made && is_pinned(&wanted) {
        return Ok(());
    }
    if !is_made {
        println!("creating the Python environment {} (once)", folder.display());
        make(folder)?;
    }
    install_packages(folder, requirements)?;
    std::fs::write(&installed, wanted)
        .with_context(|| format!("cannot write {}", installed.display()))
}

/// Returns whether all packages of a file of requirements have a version.
fn is_pinned(requirements: &str) -> bool {
    let mut packages = requirements.lines().filter(|line| !line.starts_with('#'));
    packages.all(|package| package.contains("=="))
}

fn make(folder: &Path) -> Result<()> {
    let python = INTERPRETERS
        .into_iter()
        .find(|python| is_usable(python))
        .context("needs Python 3.11 or newer with the modules venv and ensurepip")?;
    let made =
        command::succeeds(command::command(python).args(["-m", "venv", "--clear"]).arg(folder))?;
    ensure!(made, "{python} cannot create {}", folder.display());
    Ok(())
}

fn install_packages(folder: &Path, requirements: &Path) -> Result<()> {
    let mut pip = command::command(folder.join("bin/python"));
    pip.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
        "--no-input",
        "--no-compile",
        "--upgrade",
        "--requirement",
    ]);
    ensure!(
        command::succeeds(pip.arg(requirements))?,
        "pip cannot install {}",
        requirements.display()
    );
    Ok(())
}

fn is_usable(python: &str) -> bool {
    let question = "import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 11))";
    command::succeeds_silently(command::command(python).args(["-c", question]))
}

/// The Python of the distribution is first, because it is faster than one that pyenv has compiled.
const INTERPRETERS: [&str; 5] =
    ["/usr/bin/python3", "python3", "python3.13", "python3.12", "python3.11"];

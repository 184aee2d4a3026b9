//! Packages of a client program: those of PyPI and of conda-forge in environments below
//! `target/clients`, and those of Debian on the machine.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::program::Program;
use crate::{command, python, tools};

/// Installs what is missing. Returns an error that states the reason if that is not possible.
pub(super) fn install(program: &Program) -> Result<()> {
    let of_debian = program.folder.join("packages.txt");
    if of_debian.exists() {
        install_debian(&of_debian)?;
    }
    let of_conda = program.folder.join("conda.txt");
    if of_conda.exists() {
        install_conda(&of_conda, &program.output().join("conda"))?;
    }
    let of_python = program.folder.join("requirements.txt");
    if of_python.exists() {
        fs::create_dir_all(program.output())?;
        python::install(&program.output().join("venv"), &of_python)?;
    }
    Ok(())
}

/// Installs the packages of a list with lines such as `vault=2.0.1`, unless it is unchanged.
fn install_conda(list: &Path, prefix: &Path) -> Result<()> {
    let text = fs::read_to_string(list).with_context(|| list.display().to_string())?;
    let installed = prefix.join("installed-packages.txt");
    if fs::read_to_string(&installed).is_ok_and(|earlier| earlier == text) {
        return Ok(());
    }
    tools::conda::create(prefix, &text.lines().collect::<Vec<_>>())?;
    fs::write(&installed, text).with_context(|| installed.display().to_string())
}

/// Installs the packages of a list with lines such as `ruby=1:3.1`.
fn install_debian(list: &Path) -> Result<()> {
    let text = fs::read_to_string(list).with_context(|| list.display().to_string())?;
    let wanted = text.lines().filter(|line| !line.starts_with('#'));
    let missing: Vec<&str> = wanted.filter(|package| !is_installed(package)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.join(" ");
    let is_root = command::output_of(command::command("id").arg("-u"))?.trim() == "0";
    let has_apt = command::succeeds_silently(command::command("apt-get").arg("--version"));
    ensure!(has_apt, "needs packages of Debian: {names}");
    ensure!(is_root, "run `apt-get install {names}` as root");
    println!("installing {names}");
    command::succeeds_quietly(command::command("apt-get").args(["update", "--quiet"]))?;
    let mut install = command::command("apt-get");
    install.args(["install", "--quiet", "--yes", "--no-install-recommends"]).args(missing);
    command::succeeds_quietly(install.env("DEBIAN_FRONTEND", "noninteractive"))
}

fn is_installed(package: &str) -> bool {
    let (name, version) = package.split_once('=').unwrap_or((package, ""));
    let mut query = command::command("dpkg-query");
    query.args(["--show", "--showformat=${db:Status-Status} ${Version}", name]);
    let found = query.output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&found)
        .strip_prefix("installed ")
        .is_some_and(|installed| version.is_empty() || installed == version)
}

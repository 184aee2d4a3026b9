//! `cargo chaos`: builds the `meridian` binary and the program that causes the faults, and runs
//! that program.

mod dynamic;
mod released;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
pub(crate) use dynamic::{OUTPUT, compile};

use crate::{command, hsm_agent, image};

/// The arguments of the program. `cargo chaos --help` lists them.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Runs the scenarios. Returns whether there were no violations.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let selection = ["--package", "meridian", "--package", "meridian-chaos", "--bins"];
    let binary = image::build_selection(&selection)?;
    let further = additional_binaries(&binary, &selection, &options.arguments)?;
    let mut chaos = command::command(binary.with_file_name("meridian-chaos"));
    command::succeeds(chaos.args(&options.arguments).envs(further))
}

/// Builds the additional binaries that the scenarios in `arguments` need. Cargo has built `binary`
/// from `selection`. Returns environment variables with the paths of the new binaries.
pub(crate) fn additional_binaries(
    binary: &Path,
    selection: &[&str],
    arguments: &[OsString],
) -> Result<Vec<(&'static str, PathBuf)>> {
    let mut chaos = command::command(binary.with_file_name("meridian-chaos"));
    // Invalid arguments are ignored here and reported when the scenarios start.
    let listed = chaos.arg("--list-binaries").args(arguments).output()?;
    let mut further = Vec::new();
    for name in String::from_utf8_lossy(&listed.stdout).lines().filter(|_| listed.status.success())
    {
        match name {
            "dynamic" => {
                further.push(("MERIDIAN_CHAOS_DYNAMIC", dynamic::built(binary, selection)?));
            }
            "hsm-agent" => {
                let agent = hsm_agent::build_beside(binary, image::Profile::Dev)?;
                further.push(("MERIDIAN_CHAOS_HSM_AGENT", agent));
            }
            "released" => further
                .extend(released::built(selection)?.map(|path| ("MERIDIAN_CHAOS_RELEASED", path))),
            _ if arguments.is_empty() => bail!("no such binary: {name}"),
            _ => {} // the text of --help
        }
    }
    Ok(further)
}

//! The `meridian` binary, linked dynamically, so that `LD_PRELOAD` can load libfaketime.
//!
//! Only the last step of the build, the linking, differs. Cargo repeats this step with this program
//! as its compiler wrapper. The wrapper links twice: first as usual, so that the static binary
//! stays in its place, then dynamically.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{command, image, workspace};

/// Environment variable that makes this program act as Cargo's compiler wrapper. Its value is the
/// path of the dynamic binary.
pub(crate) const OUTPUT: &str = "XTASK_DYNAMIC_BINARY";

/// Returns the path of the dynamic binary. Links it again if it is older than `binary`, which Cargo
/// has built from `selection`.
pub(crate) fn built(binary: &Path, selection: &[&str]) -> Result<PathBuf> {
    let folder = workspace::target().join("dynamic");
    let dynamic = folder.join("meridian");
    let built_at = |path: &Path| path.metadata().and_then(|metadata| metadata.modified());
    let needed = built_at(binary)
        .with_context(|| format!("cannot read the metadata of {}", binary.display()))?;
    if built_at(&dynamic).is_ok_and(|built| built >= needed) {
        return Ok(dynamic);
    }
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot create {}", folder.display()))?;
    remove_hard_link(binary)?;
    // This program. Not by `current_exe`, because a build of the whole workspace replaces the file
    // from which it was started.
    let wrapper = binary.with_file_name("xtask");
    let mut cargo = command::cargo();
    cargo.env("RUSTC_WRAPPER", wrapper).env(OUTPUT, &dynamic);
    image::build_with(cargo, selection)?;
    Ok(dynamic)
}

/// Removes the hard link of `binary` in Cargo's `deps` folder, so that Cargo links again.
fn remove_hard_link(binary: &Path) -> Result<()> {
    let inode = binary
        .metadata()
        .with_context(|| format!("cannot read the metadata of {}", binary.display()))?
        .ino();
    let folder = binary.with_file_name("deps");
    let entries =
        std::fs::read_dir(&folder).with_context(|| format!("cannot read {}", folder.display()))?;
    for entry in entries
        .flatten()
        .filter(|entry| entry.metadata().is_ok_and(|metadata| metadata.ino() == inode))
    {
        std::fs::remove_file(entry.path())
            .with_context(|| format!("cannot remove {}", entry.path().display()))?;
    }
    Ok(())
}

/// Runs the compiler with the arguments from Cargo. Links the `meridian` binary a second time,
/// dynamically, into `output`. Returns whether both succeeded.
pub(crate) fn compile(output: &OsStr) -> Result<bool> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (compiler, arguments) = arguments.split_first().context("Cargo names no compiler")?;
    let run = |arguments: &[OsString]| command::succeeds(Command::new(compiler).args(arguments));
    let succeeded = run(arguments)?;
    if succeeded && is_binary(arguments) {
        run(&linked_dynamically(arguments, output))
    } else {
        Ok(succeeded)
    }
}

fn is_binary(arguments: &[OsString]) -> bool {
    let has = |name: &str, value: &str| {
        arguments.windows(2).any(|pair| pair[0] == name && pair[1] == value)
    };
    has("--crate-name", "meridian") && has("--crate-type", "bin")
}

fn linked_dynamically(arguments: &[OsString], output: &OsStr) -> Vec<OsString> {
    let changed = |argument: &OsString| match argument.to_str() {
        Some("target-feature=+crt-static") => "target-feature=-crt-static".into(),
        Some(text) if text.starts_with("--emit=") => {
            let mut emit = OsString::from("--emit=link=");
            emit.push(output);
            emit
        }
        _ => argument.clone(),
    };
    arguments.iter().map(changed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_binary_is_linked_again() {
        let arguments = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let binary = arguments(
            "--crate-name meridian --crate-type bin --emit=dep-info,link -C \
             target-feature=+crt-static",
        );
        assert!(is_binary(&binary));
        assert!(!is_binary(&arguments("--crate-name meridian --crate-type lib")));
        let expected =
            "--crate-name meridian --crate-type bin --emit=link=/out -C target-feature=-crt-static";
        assert_eq!(linked_dynamically(&binary, OsStr::new("/out")), arguments(expected));
    }
}

//! Cargo tools that the checks need. Missing ones are installed into `target/tools` on first use.
//!
//! `cargo install` from a registry ignores the Cargo configuration of the repository, so the tools
//! are built for the host.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::{command, workspace};

/// A Cargo subcommand from the registry.
pub(crate) struct Tool {
    name: &'static str,
    version: &'static str,
}

/// Checks licences, bans, sources and advisories of all dependencies. `.ci/run` installs the same
/// version.
pub(crate) const DENY: Tool = Tool { name: "cargo-deny", version: "0.19.0" };
/// The test runner, which starts a process for each test.
pub(crate) const NEXTEST: Tool = Tool { name: "cargo-nextest", version: "0.9.151" };

/// Builds the Debian package.
pub(crate) const DEB: Tool = Tool { name: "cargo-deb", version: "3.8.0" };

impl Tool {
    /// Returns the path of the tool: the one of the machine, or the one in `target/tools`, which is
    /// installed if necessary.
    pub(crate) fn path(&self) -> Result<PathBuf> {
        let root = workspace::target().join("tools");
        let own = root.join("bin").join(self.name);
        for path in [PathBuf::from(self.name), own.clone()] {
            if self.is_compatible(&path) {
                return Ok(path);
            }
        }
        println!("installing {} {} into {} (once)", self.name, self.version, root.display());
        let mut install = command::cargo();
        install.args([
            "install",
            self.name,
            "--version",
            self.version,
            "--locked",
            "--quiet",
            "--force",
            "--root",
        ]);
        // Without optimizations, because the tool runs for seconds, and an optimized build takes
        // twice as long.
        install
            .arg(&root)
            .arg("--debug")
            .env("CARGO_PROFILE_DEV_DEBUG", "0")
            .env_remove("CARGO_TARGET_DIR");
        ensure!(command::succeeds(&mut install)?, "cannot install {} {}", self.name, self.version);
        Ok(own)
    }

    /// Returns whether `path` is the tool in a compatible version, such as `0.9.143` for `0.9.151`.
    fn is_compatible(&self, path: &Path) -> bool {
        let (series, _) = self.version.rsplit_once('.').expect("a version has three numbers");
        let version = command::output_of(command::command(path).arg("--version"));
        version.is_ok_and(|text| text.starts_with(&format!("{} {series}.", self.name)))
    }
}

//! mypy for Python source files, except tests and the files that are older than this check.

use anyhow::{Result, ensure};

use super::outcome::Ending;
use crate::{python, workspace};

const OLDER_FILES: [&str; 4] = [
    "packaging/python/meridian_kms/__init__.py",
    "packaging/python/meridian_kms/cluster.py",
    "packaging/python/meridian_kms/program.py",
    "packaging/python/meridian_kms/pytest_plugin.py",
];

/// Code that only the strict settings refuse.
const UNTYPED: &str = "def untyped(value): return value";

pub(super) fn check() -> Result<Ending> {
    let mypy = || {
        let mut mypy = python::linter("mypy")?;
        mypy.args(["--config-file=mypy.ini", "--cache-dir"]).arg(workspace::target().join("mypy"));
        // The checked files import packages from the environment of the tests.
        mypy.arg("--python-executable").arg(python::tool("python")?.get_program());
        anyhow::Ok(mypy)
    };
    let refusal = mypy()?.args(["--command", UNTYPED]).output()?.stdout;
    let refusal = String::from_utf8_lossy(&refusal);
    ensure!(refusal.contains("[no-untyped-def]"), "mypy accepts code without types: {refusal}");

    let mut files = workspace::source_files(&["*.py"])?;
    files.retain(|file| is_checked(file));
    if files.is_empty() {
        println!("all Python files are tests, or older than this check");
        return Ok(Ending::Passed);
    }
    Ending::of_command(mypy()?.args(files))
}

fn is_checked(file: &str) -> bool {
    let is_test = file.split('/').any(|part| part == "tests");
    !is_test && !OLDER_FILES.contains(&file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_source_files_are_checked() {
        for (file, expected) in [
            ("packaging/python/meridian_kms/faults.py", true),
            ("tools/cluster.py", true),
            ("tools/tests_of_speed.py", true),
            ("packaging/python/meridian_kms/cluster.py", false),
            ("tests/python/support/local_cluster.py", false),
            ("packaging/python/tests/test_faults.py", false),
        ] {
            assert_eq!(is_checked(file), expected, "{file}");
        }
    }

    #[test]
    fn the_older_files_exist() {
        for file in OLDER_FILES {
            assert!(workspace::root().join(file).exists(), "{file}");
        }
    }
}

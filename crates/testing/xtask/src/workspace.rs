//! The root of the repository, and the folder for the output of tasks.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::command;

/// Root of the workspace, three directories above this crate.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(3)
        .expect("this crate is in crates/testing/xtask")
}

/// The target folder of Cargo. It also contains installed tools and the Python environment, so that
/// its removal restores a clean clone.
pub(crate) fn target() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(folder) => root().join(folder),
        None => root().join("target"),
    }
}

/// Returns the entries of `folder`, sorted.
pub(crate) fn files_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries =
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

/// Returns the Rust files in `folder` and below it, sorted.
pub(crate) fn rust_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in files_in(folder)? {
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

/// Returns the files of the repository that match one of the patterns, including new ones. The
/// paths begin at its root.
pub(crate) fn source_files(patterns: &[&str]) -> Result<Vec<String>> {
    let list = ["ls-files", "--cached", "--others", "--exclude-standard"];
    let files = command::output_of(command::command("git").args(list).args(patterns))?;
    Ok(files.lines().filter(|file| root().join(file).exists()).map(str::to_owned).collect())
}

/// Reads a text file. A relative path begins at the root of the repository.
pub(crate) fn read(file: impl AsRef<Path>) -> Result<String> {
    let file = root().join(file);
    fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
}

/// Creates `folder`, or removes its content.
pub(crate) fn make_empty(folder: &Path) -> Result<()> {
    let removed = if folder.exists() { fs::remove_dir_all(folder) } else { Ok(()) };
    removed
        .and_then(|()| fs::create_dir_all(folder))
        .with_context(|| format!("cannot replace {}", folder.display()))
}

/// Waits until no other process holds the lock `path`, and holds it until the result is dropped.
pub(crate) fn lock(path: &Path) -> Result<File> {
    let lock = || {
        fs::create_dir_all(path.with_file_name(""))?;
        let file = File::create(path)?;
        file.lock().map(|()| file)
    };
    lock().with_context(|| format!("cannot lock {}", path.display()))
}

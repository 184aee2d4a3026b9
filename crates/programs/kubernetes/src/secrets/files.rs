//! A folder as the data of a Secret. Keys cannot contain `/`, so paths have `__` instead.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use meridian_system::private_files::ownership::IGNORE_FILE;
use meridian_system::private_files::{private_folder, replace};

const SEPARATOR: &str = "__";

/// Contents by key.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// Returns the names in `folder`.
pub(super) fn names(folder: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Reads all files below `folder`, except former versions and the list for Git.
pub(super) fn read(folder: &Path) -> Result<Files> {
    let mut files = Files::new();
    for name in names(folder)? {
        let path = folder.join(&name);
        if path.is_dir() {
            let below = read(&path)?.into_iter();
            files.extend(below.map(|(key, content)| (format!("{name}{SEPARATOR}{key}"), content)));
        } else if name != IGNORE_FILE && path.extension().is_none_or(|ending| ending != "old") {
            files.insert(name, content(&path)?);
        }
    }
    Ok(files)
}

/// Reads the files of `subfolder` in the Secret that is mounted at `secret`.
pub(super) fn read_mounted(secret: &Path, subfolder: &str) -> Result<Files> {
    let mut files = Files::new();
    for name in names(secret)? {
        if let Some(key) = name.strip_prefix(&format!("{subfolder}{SEPARATOR}")) {
            files.insert(key.to_owned(), content(&secret.join(&name))?);
        }
    }
    Ok(files)
}

fn content(file: &Path) -> Result<Vec<u8>> {
    fs::read(file).with_context(|| format!("reading {}", file.display()))
}

/// Writes `files` below `folder`, for this user only.
pub(super) fn write(folder: &Path, files: &Files) -> Result<()> {
    for (key, content) in files {
        ensure!(
            key.split(SEPARATOR).all(is_name),
            "the Secret key {key:?} is not a valid file name"
        );
        let file = folder.join(key.replace(SEPARATOR, "/"));
        private_folder(file.parent().unwrap_or(folder))?;
        replace(&file, content)?;
    }
    Ok(())
}

/// Returns whether `text` names something inside a folder.
pub(super) fn is_name(text: &str) -> bool {
    !matches!(text, "" | "." | "..") && !text.contains('/')
}

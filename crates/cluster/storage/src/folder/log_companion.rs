//! Small JSON files that lie next to the Raft log, and are valid only together with it.

use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::StorageError;
use crate::folder::data_dir::{private_file, remove_if_present, report_restored, sync_folder};

/// Returns `None` if the file is missing or damaged. Without a log, removes the file.
pub(super) fn read<T: DeserializeOwned>(
    folder: &Path,
    name: &str,
    has_log: bool,
) -> Result<Option<T>, StorageError> {
    let path = folder.join(name);
    if !has_log {
        remove_if_present(&path).map_err(|source| StorageError::io("remove", &path, source))?;
    }
    let warn = |error: &serde_json::Error| {
        tracing::warn!(path = %path.display(), %error, "the file is damaged and ignored");
    };
    match std::fs::read(&path) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes).inspect_err(warn).ok()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(StorageError::io("read", &path, source)),
    }
}

/// Writes the file again unless it has this content.
pub(super) fn restore<T>(folder: &Path, name: &str, content: &T) -> io::Result<()>
where
    T: Serialize + DeserializeOwned + PartialEq,
{
    let path = folder.join(name);
    let stored = std::fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
    if stored.as_ref() != Some(content) {
        write(folder, name, content)?;
        report_restored(&path);
    }
    Ok(())
}

/// Replaces the file atomically and durably.
pub(super) fn write(folder: &Path, name: &str, content: &impl Serialize) -> io::Result<()> {
    let draft = folder.join(name).with_extension("part");
    let mut file = private_file().create(true).truncate(true).open(&draft)?;
    file.write_all(&serde_json::to_vec(content)?)?;
    file.sync_all()?;
    std::fs::rename(draft, folder.join(name))?;
    sync_folder(folder)
}

//! Creates files so that a killed command leaves either the whole file or none.
//!
//! The content is first written to a hidden draft, which the next attempt replaces.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use meridian_system::private_files::{FileError, draft_of, read_text, write_new};

use crate::error::{DeploymentError, Result};

/// Creates `file`, which must not exist.
pub(crate) fn create(file: &Path, content: &[u8]) -> Result<()> {
    write_draft(file, content)?;
    publish_draft(file)
}

/// Returns the content of `file`. If it doesn't exist, creates it with the result of `make`.
pub(crate) fn read_or_create(file: &Path, make: impl FnOnce() -> Result<String>) -> Result<String> {
    if !file.exists() {
        create(file, make()?.as_bytes())?;
    }
    Ok(read_text(file)?)
}

pub(crate) fn require_absent(file: &Path) -> Result<()> {
    if file.exists() { Err(DeploymentError::Exists(file.to_owned())) } else { Ok(()) }
}

pub(crate) fn write_draft(file: &Path, content: &[u8]) -> Result<()> {
    require_absent(file)?;
    let draft = draft_of(file);
    match fs::remove_file(&draft) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(FileError::during("removing", &draft)(error).into())
        }
        Ok(()) | Err(_) => Ok(write_new(&draft, content)?),
    }
}

pub(crate) fn publish_draft(file: &Path) -> Result<()> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    fs::rename(draft_of(file), file)
        .and_then(|()| File::open(folder.unwrap_or(Path::new(".")))?.sync_all())
        .map_err(|error| FileError::during("writing", file)(error).into())
}

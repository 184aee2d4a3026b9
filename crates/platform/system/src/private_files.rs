//! Files with secrets: created with mode 0600, and replaced by renaming.

pub mod ownership;

use std::ffi::OsString;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use crate::text_file;

/// Far more than any secret needs.
const SECRET_MEBIBYTES_MAX: u64 = 1;
/// Mode of files that only their owner can read.
const PRIVATE: u32 = 0o600;
/// Mode of folders that only their owner can open.
const PRIVATE_FOLDER: u32 = 0o700;

/// A failed operation on a file or folder.
#[derive(Debug, thiserror::Error)]
#[error("{action} {}", path.display())]
pub struct FileError {
    /// The operation, as the words before the path: `reading`.
    pub action: &'static str,
    /// The file or folder.
    pub path: PathBuf,
    /// The error of the system.
    pub source: io::Error,
}

impl FileError {
    /// Returns a function for `map_err` that names the operation and its path.
    pub fn during(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self { action, path: path.to_owned(), source }
    }
}

/// Creates `folder` and missing parent folders; only the owner can open `folder`.
///
/// # Errors
/// Names the folder.
pub fn private_folder(folder: &Path) -> Result<(), FileError> {
    if folder.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(folder).map_err(FileError::during("creating the directory", folder))?;
    // A path such as `new/..` leads to a folder that existed before.
    if folder.file_name().is_none() {
        return Ok(());
    }
    fs::set_permissions(folder, Permissions::from_mode(PRIVATE_FOLDER))
        .map_err(FileError::during("setting the permissions of the directory", folder))
}

/// Reads a secret that an operator has put into `file`. Logs a warning if other users have access:
/// platforms that mount secrets often do not set the mode, so this is not an error.
///
/// # Errors
/// Those of [`text_file::read`].
pub fn read_secret(file: &Path) -> io::Result<String> {
    let metadata = fs::metadata(file)?;
    let mode = metadata.mode() & 0o7777;
    if metadata.is_file() && mode & 0o077 != 0 {
        tracing::warn!(
            file = %file.display(),
            "this file contains a secret, but mode {mode:04o} gives other users access; set it to \
             0600"
        );
    }
    text_file::read(file, SECRET_MEBIBYTES_MAX)
}

/// Creates a file and syncs it to disk.
///
/// # Errors
/// Names the file; returns an error if it exists.
pub fn write_new(file: &Path, content: &[u8]) -> Result<(), FileError> {
    let write = || -> io::Result<()> {
        let mut handle =
            OpenOptions::new().write(true).create_new(true).mode(PRIVATE).open(file)?;
        handle.write_all(content)?;
        handle.sync_all()
    };
    write().map_err(FileError::during("writing", file))
}

/// Replaces the content of `file`, and moves the former content to `file.old`. The file is complete
/// at any time, and keeps its owner.
///
/// # Errors
/// Names the file.
pub fn replace_keeping_old(file: &Path, content: &[u8]) -> Result<(), FileError> {
    let new = prepare_replacement(file, content)?;
    if file.exists() {
        let old = former_version(file, 0);
        // It may be the user's own copy, so it gets a number instead of being deleted.
        let free = former_version(file, former_versions(file).count());
        if free != old {
            fs::rename(&old, free).map_err(FileError::during("renaming", &old))?;
        }
        fs::hard_link(file, old).map_err(FileError::during("replacing", file))?;
    }
    rename_durably(&new, file)
}

/// Returns the existing files among `file.old`, `file.1.old`, `file.2.old` and so on, up to the
/// first missing one.
pub fn former_versions(file: &Path) -> impl Iterator<Item = PathBuf> {
    let all = (0..usize::MAX).map(|number| former_version(file, number));
    all.take_while(|path| path.symlink_metadata().is_ok())
}

fn former_version(file: &Path, number: usize) -> PathBuf {
    match number {
        0 => file.with_added_extension("old"),
        _ => file.with_added_extension(format!("{number}.old")),
    }
}

/// Like [`replace_keeping_old`], but doesn't keep the former content.
///
/// # Errors
/// Names the file.
pub fn replace(file: &Path, content: &[u8]) -> Result<(), FileError> {
    rename_durably(&prepare_replacement(file, content)?, file)
}

/// Returns the hidden file to which the content of `file` is written first.
#[must_use]
pub fn draft_of(file: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(file.file_name().unwrap_or_default());
    name.push(".draft");
    file.with_file_name(name)
}

/// Writes the draft of `file` with the owner of `file`, and returns its path.
fn prepare_replacement(file: &Path, content: &[u8]) -> Result<PathBuf, FileError> {
    let new = draft_of(file);
    remove_if_exists(&new)?; // left by an interrupted run
    write_new(&new, content)?;
    let keep_owner = || {
        let Ok(before) = fs::metadata(file) else { return Ok(()) };
        let made = fs::metadata(&new)?;
        if (made.uid(), made.gid()) == (before.uid(), before.gid()) {
            return Ok(());
        }
        chown(&new, Some(before.uid()), Some(before.gid()))
    };
    keep_owner().map_err(FileError::during("replacing", file))?;
    Ok(new)
}

fn rename_durably(new: &Path, file: &Path) -> Result<(), FileError> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    fs::rename(new, file)
        .and_then(|()| fs::File::open(folder.unwrap_or(Path::new(".")))?.sync_all())
        .map_err(FileError::during("replacing", file))
}

fn remove_if_exists(file: &Path) -> Result<(), FileError> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(FileError::during("removing", file)(error))
        }
        _ => Ok(()),
    }
}

/// Returns the content of `file`. If it does not exist, creates it with the result of `make`.
///
/// # Errors
/// Names the file.
pub fn read_or_make<E: From<FileError>>(
    file: &Path,
    make: impl FnOnce() -> Result<String, E>,
) -> Result<String, E> {
    if !file.exists() {
        write_new(file, make()?.as_bytes())?;
    }
    Ok(read_text(file)?)
}

/// Returns the content of a text file.
///
/// # Errors
/// Names the file.
pub fn read_text(file: &Path) -> Result<String, FileError> {
    text_file::decode(&read_bytes(file)?).map_err(FileError::during("reading", file))
}

/// Returns the content of a file.
///
/// # Errors
/// Names the file.
pub fn read_bytes(file: &Path) -> Result<Vec<u8>, FileError> {
    fs::read(file).map_err(FileError::during("reading", file))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o777
    }

    #[test]
    fn new_files_are_private_and_replace_nothing() {
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path().join("a/b");
        let file = folder.join("key");
        private_folder(&folder).unwrap();
        write_new(&file, b"first").unwrap();
        assert_eq!((mode(&folder), mode(&file)), (0o700, 0o600));
        let error = write_new(&file, b"second").unwrap_err();
        assert_eq!(error.to_string(), format!("writing {}", file.display()));
        assert_eq!(error.source.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(read_text(&file).unwrap(), "first");
    }

    #[test]
    fn the_former_content_is_kept_only_on_request() {
        let temp = tempfile::tempdir().unwrap();
        let (file, old) = (temp.path().join("a.key"), temp.path().join("a.key.old"));
        write_new(&file, b"first").unwrap();
        write_new(&draft_of(&file), b"interrupted").unwrap();
        replace_keeping_old(&file, b"second").unwrap();
        assert_eq!([read_text(&file).unwrap(), read_text(&old).unwrap()], ["second", "first"]);
        replace(&file, b"third").unwrap();
        assert_eq!(read_text(&file).unwrap(), "third");
        replace_keeping_old(&file, b"fourth").unwrap();
        let former: Vec<_> = former_versions(&file).map(|path| read_text(&path).unwrap()).collect();
        assert_eq!(former, ["third", "first"]);
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 3);
    }
}

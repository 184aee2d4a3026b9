//! Tells the files that Meridian has generated from those of its user.
//!
//! A directory with generated secrets has a `.gitignore` that lists them by name. The list keeps
//! them out of `git add` without hiding anything else, and shows a later run which files it may
//! replace. Reports have no such list, and are recognized by their content.
//!
//! Always true: a `.gitignore` of the user's only gets more lines, after its own.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::{FileError, PRIVATE, private_folder};

/// The name of the file that lists the generated files of a directory.
pub const IGNORE_FILE: &str = ".gitignore";
const HEADING: &str = "# Meridian has generated these files. Some of them contain secrets.\n";
/// Every report shows what it is within this many bytes, even if it lists its cases first.
const REPORT_BYTES_MAX: u64 = 16 << 20;

/// Checks that `folder` has no file of the user's under one of these names.
///
/// # Errors
/// Names the first such file.
pub fn check_names_are_free(folder: &Path, names: &[&str]) -> Result<(), FileError> {
    let listed = own_list(folder).unwrap_or_default();
    let mut unlisted = names.iter().filter(|name| !lists(&listed, name));
    match unlisted.find(|name| folder.join(name).symlink_metadata().is_ok()) {
        Some(name) => Err(foreign(&folder.join(name))),
        None => Ok(()),
    }
}

/// Creates `folder` if it is missing, and lists `names` as generated. Call this before writing the
/// files, so that an interrupted command can be retried.
///
/// # Errors
/// Names the file or folder.
pub fn list_as_generated(folder: &Path, names: &[&str]) -> Result<(), FileError> {
    private_folder(folder)?;
    let file = folder.join(IGNORE_FILE);
    let own = own_list(folder);
    let mut added = match &own {
        Some(_) => String::new(),
        None if file.exists() => format!("\n{HEADING}"),
        None => format!("{HEADING}/{IGNORE_FILE}\n"),
    };
    for name in names.iter().filter(|name| !own.as_ref().is_some_and(|own| lists(own, name))) {
        // Former versions and drafts of a file contain secrets too.
        let _ = writeln!(added, "/{name}\n/{name}.old\n/{name}.*.old\n/.{name}.draft");
    }
    if added.is_empty() {
        return Ok(());
    }
    // Git doesn't follow this link, and its target may be any file.
    if file.is_symlink() {
        return Err(foreign(&file));
    }
    let append = || {
        let mut list = File::options().append(true).create(true).mode(PRIVATE).open(&file)?;
        list.write_all(added.as_bytes())?;
        list.sync_all()
    };
    append().map_err(FileError::during("writing", &file))
}

/// Lists a secret whose name the user has chosen.
///
/// # Errors
/// Names the file or folder.
pub fn list_file_as_generated(file: &Path) -> Result<(), FileError> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    let mut pattern = String::new();
    for character in file.file_name().unwrap_or_default().to_string_lossy().chars() {
        match character {
            '*' | '?' | '[' | '\\' | ' ' => pattern.extend(['\\', character]),
            '\n' | '\r' | char::REPLACEMENT_CHARACTER => pattern.push('*'),
            _ => pattern.push(character),
        }
    }
    list_as_generated(folder.unwrap_or(Path::new(".")), &[&pattern])
}

/// Checks that `file` is absent, empty, a device or pipe, or an earlier report: one that contains
/// any of `signs`.
///
/// # Errors
/// Names the file.
pub fn check_report_file(file: &Path, signs: &[&str]) -> Result<(), FileError> {
    if !file.metadata().is_ok_and(|found| found.is_file() && found.len() > 0) {
        return Ok(());
    }
    let mut content = Vec::new();
    File::open(file)
        .and_then(|opened| opened.take(REPORT_BYTES_MAX).read_to_end(&mut content))
        .map_err(FileError::during("reading", file))?;
    let content = String::from_utf8_lossy(&content);
    if signs.iter().any(|sign| content.contains(sign)) { Ok(()) } else { Err(foreign(file)) }
}

/// Writes a report to `file`, if [`check_report_file`] allows it or nothing would change.
///
/// # Errors
/// Names the file.
pub fn write_report(file: &Path, content: &str, signs: &[&str]) -> Result<(), FileError> {
    if file.is_file() && fs::read(file).is_ok_and(|existing| existing == content.as_bytes()) {
        return Ok(());
    }
    check_report_file(file, signs)?;
    fs::write(file, content).map_err(FileError::during("writing", file))
}

/// Returns the error for a file of the user's that is in the way.
#[must_use]
pub fn foreign(file: &Path) -> FileError {
    let reason = "Meridian didn't create this file; move it away, or choose another location";
    FileError::during("refusing to replace", file)(io::Error::new(
        io::ErrorKind::AlreadyExists,
        reason,
    ))
}

fn own_list(folder: &Path) -> Option<String> {
    let content = fs::read(folder.join(IGNORE_FILE)).ok()?;
    String::from_utf8_lossy(&content).split_once(HEADING).map(|(_, own)| own.to_owned())
}

fn lists(list: &str, name: &str) -> bool {
    list.lines().any(|line| line.strip_prefix('/') == Some(name))
}

//! Files of a trail: their names, their order, and how their content is read.
//!
//! A file is named after its first record, `audit-<sequence number>.jsonl`. A closed file may be
//! compressed: its name then ends in `.jsonl.gz`. Always true: while both forms of a file exist,
//! only the uncompressed one is read, so no record is read twice.
//!
//! Each file can have [`Companion`] files with the same number. They contain no records.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;

/// The sequence numbers that one file must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// A file that says something about the trail file with the same number, and is deleted with it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Companion {
    /// The index.
    Index,
    /// The index while it is written.
    UnfinishedIndex,
    /// An empty mark: the file has been shipped.
    Shipped,
    /// An empty mark: the damage of the file is accepted.
    Damaged,
}

impl Companion {
    /// The end of the name, after the number.
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Index => ".index",
            Self::UnfinishedIndex => ".index.new",
            Self::Shipped => ".shipped",
            Self::Damaged => ".damaged",
        }
    }

    pub(crate) fn path(self, directory: &Path, first: u64) -> PathBuf {
        directory.join(format!("{PREFIX}{first:020}{}", self.suffix()))
    }

    pub(crate) fn exists(self, directory: &Path, first: u64) -> bool {
        self.path(directory, first).exists()
    }

    /// Creates the file without content, and syncs it.
    pub(crate) fn mark(self, directory: &Path, first: u64) -> io::Result<()> {
        append_options().create(true).open(self.path(directory, first))?.sync_all()?;
        sync_directory(directory)
    }
}

/// Removes the companions of the file `current` and of later files. Only closed files have any, so
/// they are left from files that no longer exist or that are continued.
pub(crate) fn remove_companions_from(directory: &Path, current: u64) -> io::Result<()> {
    let suffixes =
        [Companion::Index, Companion::Shipped, Companion::Damaged].map(Companion::suffix);
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = parse_file_name(&path);
        if name.is_some_and(|(first, rest)| first >= current && suffixes.contains(&rest)) {
            std::fs::remove_file(&path)?;
            sync_directory(directory)?;
        }
    }
    Ok(())
}

/// The files before the file `current`, oldest first. Each must reach up to the next one.
pub(crate) fn closed_extents(directory: &Path, current: u64) -> io::Result<Vec<Extent>> {
    let mut firsts = BTreeSet::new();
    // A listing can miss both forms of a file that is compressed meanwhile. The second one then has
    // the compressed form.
    for _ in 0..2 {
        for entry in std::fs::read_dir(directory)? {
            firsts.extend(first_sequence(&entry?.path()).filter(|first| *first < current));
        }
    }
    let nexts = firsts.iter().skip(1).chain([&current]);
    Ok(firsts.iter().zip(nexts).map(|(&first, next)| Extent { first, last: next - 1 }).collect())
}

/// The files of the trail in `directory`, oldest first.
pub(crate) fn list_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if first_sequence(&path).is_some() {
            files.push(path);
        }
    }
    files.sort(); // the compressed form of a file follows the uncompressed one
    files.dedup_by_key(|path| first_sequence(path));
    Ok(files)
}

/// The name of the file whose first record has the number `first`; names sort like numbers.
pub(crate) fn file_name(first: u64) -> String {
    format!("{PREFIX}{first:020}{SUFFIX}")
}

/// The number of the first record of the trail file `path`; `None` for any other file.
pub(crate) fn first_sequence(path: &Path) -> Option<u64> {
    let (first, rest) = parse_file_name(path)?;
    [SUFFIX, COMPRESSED_SUFFIX].contains(&rest).then_some(first)
}

/// The number in the name of a trail file, or of a file that was derived from one, and the rest of
/// the name.
pub(crate) fn parse_file_name(path: &Path) -> Option<(u64, &str)> {
    let digits_and_rest = path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
    let (digits, rest) = digits_and_rest.split_at_checked(DIGITS)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    let first = digits.parse().ok().filter(|_| is_number)?;
    Some((first, rest))
}

/// Returns whether `path` names the compressed form of a file.
pub(crate) fn is_compressed(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "gz")
}

/// `path` with `suffix` at its end.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name: OsString = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Opens the content of a trail file, compressed or not. Also finds a file that was compressed
/// after it was listed.
pub(crate) fn open_content(path: &Path) -> io::Result<Box<dyn Read>> {
    if is_compressed(path) {
        return Ok(Box::new(MultiGzDecoder::new(File::open(path)?)));
    }
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            open_content(&with_suffix(path, GZIP))
        }
        opened => Ok(Box::new(opened?)),
    }
}

/// Opens the trail file `first` in the form in which it is stored, and returns it with its path.
pub(crate) fn open_stored(directory: &Path, first: u64) -> io::Result<(PathBuf, File)> {
    let plain = directory.join(file_name(first));
    match File::open(&plain) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let compressed = with_suffix(&plain, GZIP);
            File::open(&compressed).map(|file| (compressed, file))
        }
        opened => Ok((plain, opened?)),
    }
}

/// Returns whether an error of a gzip decoder is caused by the content of its file.
pub(crate) fn is_damaged_compression(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
}

pub(crate) fn append_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.append(true).mode(0o600);
    options
}

/// Makes created, renamed and removed names of `directory` durable.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// The suffix that is added to the name of a compressed file.
pub(crate) const GZIP: &str = ".gz";
const PREFIX: &str = "audit-";
const DIGITS: usize = 20;
const SUFFIX: &str = ".jsonl";
const COMPRESSED_SUFFIX: &str = ".jsonl.gz";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_once_each_and_oldest_first() {
        let directory = tempfile::tempdir().unwrap();
        let names = [
            "audit-00000000000000000010.jsonl",
            "audit-00000000000000000002.jsonl.gz",
            "audit-00000000000000000002.jsonl",
            "audit-00000000000000000001.jsonl.gz",
            "audit-00000000000000000010.jsonl.gz.new",
            "audit-00000000000000000010.jsonl.torn-7",
            "audit-+0000000000000000003.jsonl",
            "lock",
        ];
        for name in names {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        let files = list_files(directory.path()).unwrap();
        let listed: Vec<&str> =
            files.iter().map(|path| path.file_name().unwrap().to_str().unwrap()).collect();
        assert_eq!(listed, [names[3], names[2], names[0]]);
    }
}

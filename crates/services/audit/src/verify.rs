//! Verification of a trail: reads it from its first file to its last and checks the hash chain.
//!
//! A node may write to the trail at the same time. An incomplete last line of the newest file is
//! reported in the result, not as a fault, because the response of its request has not been sent.
//! Compressed files are read like others.

use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use crate::chain::{Head, Header, Line};
use crate::files::{is_compressed, is_damaged_compression, list_files, open_content};
use crate::gaps::GapReport;
use crate::retention;

/// The result of a verification that has reached the end of the trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The node that the trail belongs to.
    pub node: String,
    /// The number of files read.
    pub files: usize,
    /// The number of records read.
    pub records: u64,
    /// The position before the first record read. Its sequence number is 0 unless older files were
    /// deleted by retention or moved elsewhere.
    pub start: Head,
    /// The position after the last record read.
    pub head: Head,
    /// The length in bytes of an incomplete line at the end.
    pub unfinished_bytes: u64,
    /// The breaks in the chain that the node has recorded. The trail is unbroken only without any.
    pub gaps: Vec<Gap>,
}

/// A break in the chain that the node has recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The number of the last intact record before the gap.
    pub after: u64,
    /// The file in which the trail resumes.
    pub file: PathBuf,
    /// What the node has recorded.
    pub report: GapReport,
}

impl Gap {
    pub(crate) const fn contains(&self, sequence: u64) -> bool {
        self.after < sequence && sequence <= self.report.resumes_after.sequence
    }
}

/// The first place where the chain is broken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}, line {line}: {fault}", file.display())]
pub struct ChainBreak {
    /// The file.
    pub file: PathBuf,
    /// The number of the line; the header is line 1.
    pub line: u64,
    /// The fault in this line.
    pub fault: Fault,
}

/// A fault that the verification found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The file does not begin with a header of a supported version.
    #[error("the trail's header is missing or not supported")]
    BadHeader,
    /// The header does not continue the chain of the previous file.
    #[error("the file continues after {found}, but the previous file ends at {expected}")]
    Discontinuous {
        /// The end of the previous file.
        expected: Head,
        /// The position in the header.
        found: Head,
    },
    /// The line does not have the format of a record line.
    #[error("not a record line")]
    MalformedLine,
    /// Records are missing or in the wrong order.
    #[error("found record {found}, but expected record {expected}")]
    WrongSequence {
        /// The expected sequence number.
        expected: u64,
        /// The sequence number that was found.
        found: u64,
    },
    /// The record, or the chain before it, was changed.
    #[error("the hash of record {sequence} does not match")]
    WrongHash {
        /// The sequence number of the record.
        sequence: u64,
    },
    /// The first files are missing, and retention did not delete them.
    #[error(
        "the records up to {start} are missing, and no record says that retention deleted them"
    )]
    BeginningMissing {
        /// The position at which the trail begins.
        start: Head,
    },
    /// The expected position is in files that no longer exist.
    #[error("the trail begins after {start}, so it is unknown whether it contained {expected}")]
    HeadDeleted {
        /// The expected position.
        expected: Head,
        /// The position at which the trail begins.
        start: Head,
    },
    /// The node has recorded a gap before this file.
    #[error("the trail has a gap after record {after}")]
    RecordedGap {
        /// The number of the last intact record before the gap.
        after: u64,
    },
    /// A compressed file was changed or truncated.
    #[error("the compressed file is damaged")]
    DamagedCompression,
    /// The trail does not contain the expected position: its end was cut off, or it was rewritten.
    #[error("the trail ends at {found} and does not contain {expected}")]
    HeadMissing {
        /// The expected position.
        expected: Head,
        /// The position at which the trail ends.
        found: Head,
    },
}

/// The error of a verification.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The chain is broken.
    #[error("the trail is broken")]
    Broken(#[source] ChainBreak),
    /// A file or directory cannot be read.
    #[error("cannot read {}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// There is no trail in the directory.
    #[error("{} contains no trail", directory.display())]
    Empty {
        /// The directory.
        directory: PathBuf,
    },
}

/// Returns the node that the trail in `directory` claims to belong to.
///
/// # Errors
/// If the directory can't be read, or none of its files has a header.
pub fn node_of(directory: &Path) -> Result<String, VerifyError> {
    let files = list_files(directory).map_err(|source| io_error(directory, source))?;
    let header = files.iter().find_map(|path| header_of(path));
    header.map(|header| header.node).ok_or_else(|| empty(directory))
}

/// Verifies the trail in `directory`, and that it contains `noted`, a position that was stored
/// earlier.
///
/// # Errors
/// [`VerifyError::Broken`] with the first fault, [`VerifyError::Io`] if a file cannot be read, and
/// [`VerifyError::Empty`] if there is no trail.
pub fn verify(directory: &Path, noted: Option<Head>) -> Result<Verified, VerifyError> {
    read(directory, noted, |_| ())
}

/// Verifies the trail like [`verify`], and calls `visit` with each record after its line is
/// verified.
///
/// # Errors
/// As [`verify`].
pub fn read(
    directory: &Path,
    noted: Option<Head>,
    visit: impl FnMut(&Line<'_>),
) -> Result<Verified, VerifyError> {
    let verified = verify_from(directory, None, noted, visit)?;
    match verified.gaps.first() {
        Some(gap) => Err(broken(&gap.file, 1, Fault::RecordedGap { after: gap.after })),
        None => Ok(verified),
    }
}

/// Verifies the trail like [`read`], and that it continues after `start`, the end of files that are
/// stored elsewhere. It reads on after a recorded gap, so that a gap can't hide later faults. The
/// caller must check [`Verified::gaps`].
///
/// # Errors
/// As [`verify`].
pub fn verify_from(
    directory: &Path,
    start: Option<Head>,
    noted: Option<Head>,
    mut visit: impl FnMut(&Line<'_>),
) -> Result<Verified, VerifyError> {
    let files = list_files(directory).map_err(|source| io_error(directory, source))?;
    let newest = files.last().ok_or_else(|| empty(directory))?;
    let mut reading = VerifyState {
        noted,
        is_noted_head_found: noted.is_none(),
        deleted_through: None,
        first_file: None,
        is_after_damage: false,
        verified: None,
    };
    for (position, path) in files.iter().enumerate() {
        match reading.read_file(path, path == newest, &mut visit) {
            Err(VerifyError::Broken(_)) if is_before_gap(&files[position + 1..]) => {
                reading.is_after_damage = true;
            }
            read => read?,
        }
    }
    let (Some(mut verified), Some(oldest)) = (reading.verified, reading.first_file) else {
        return Err(empty(directory));
    };
    if let Err(error) = check_start(&oldest, verified.start, start, reading.deleted_through) {
        match GapReport::read(&oldest) {
            Some(report) => {
                let after = start.or(reading.deleted_through).map_or(0, |head| head.sequence);
                verified.gaps.insert(0, Gap { after, file: oldest, report });
            }
            // The record of retention may have been lost in a gap, which fails by itself.
            None if start.is_none() && !verified.gaps.is_empty() => {}
            None => return Err(error),
        }
    }
    match noted {
        Some(expected) if !reading.is_noted_head_found => {
            Err(broken(newest, 0, missing_head(&verified, expected)))
        }
        _ => Ok(verified),
    }
}

/// Returns whether the first of the `later` files reports a gap. Files without a header are
/// skipped, because repeated truncations leave several of them.
fn is_before_gap(later: &[PathBuf]) -> bool {
    let next = later.iter().find(|path| header_of(path).is_some());
    next.is_some_and(|path| GapReport::read(path).is_some())
}

fn header_of(path: &Path) -> Option<Header> {
    FileReader::open(path).ok()?.read_header().ok()?
}

/// The state of a verification after some of the files.
struct VerifyState {
    noted: Option<Head>,
    is_noted_head_found: bool,
    /// The end of the files that retention deleted, from the newest retention record.
    deleted_through: Option<Head>,
    /// The oldest file with a header.
    first_file: Option<PathBuf>,
    /// True if the previous file was damaged.
    is_after_damage: bool,
    /// The result so far; `None` before the first file.
    verified: Option<Verified>,
}

impl VerifyState {
    fn read_file(
        &mut self,
        path: &Path,
        is_newest: bool,
        visit: &mut impl FnMut(&Line<'_>),
    ) -> Result<(), VerifyError> {
        let mut reader = match FileReader::open(path) {
            // Retention deleted the file after the files were listed.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    && self.verified.is_none()
                    && !is_newest =>
            {
                return Ok(());
            }
            opened => opened.map_err(|source| io_error(path, source))?,
        };
        let Some(header) = reader.read_header().map_err(|source| read_error(path, 1, source))?
        else {
            let is_begun = !reader.ends_without_line_break() || !is_newest;
            return if is_begun { Err(broken(path, 1, Fault::BadHeader)) } else { Ok(()) };
        };
        let is_after_damage = std::mem::take(&mut self.is_after_damage);
        let total = match &mut self.verified {
            Some(total) => {
                check_junction(path, &header, total, is_after_damage)?;
                total
            }
            none => none.insert(begin(path, header)?),
        };
        self.first_file.get_or_insert_with(|| path.to_owned());
        self.is_noted_head_found |= self.noted == Some(total.head);
        read_records(&mut reader, total, |line| {
            self.is_noted_head_found |= self.noted == Some(line.head);
            let through = retention::deletion(line.record).map(|(through, _)| through);
            self.deleted_through = through.or(self.deleted_through);
            visit(line);
        })?;
        if total.unfinished_bytes > 0 && !is_newest {
            return Err(broken(path, reader.line + 1, Fault::MalformedLine));
        }
        Ok(())
    }
}

/// Checks that no records are missing before `found`, the position at which the trail begins. It
/// must be the given position or the start of the chain, or retention must have deleted the files
/// before it.
fn check_start(
    oldest: &Path,
    found: Head,
    given: Option<Head>,
    deleted_through: Option<Head>,
) -> Result<(), VerifyError> {
    match given {
        Some(expected) if found != expected => {
            Err(broken(oldest, 1, Fault::Discontinuous { expected, found }))
        }
        None if found.sequence > 0 && !retention::allows_start(deleted_through, found) => {
            Err(broken(oldest, 1, Fault::BeginningMissing { start: found }))
        }
        _ => Ok(()),
    }
}

fn missing_head(verified: &Verified, expected: Head) -> Fault {
    if expected.sequence < verified.start.sequence {
        Fault::HeadDeleted { expected, start: verified.start }
    } else {
        Fault::HeadMissing { expected, found: verified.head }
    }
}

/// Checks the header of the first file.
fn begin(path: &Path, header: Header) -> Result<Verified, VerifyError> {
    let Header { node, previous: found } = header;
    let genesis = Head::genesis(&node);
    if found.sequence == 0 && found != genesis {
        return Err(broken(path, 1, Fault::Discontinuous { expected: genesis, found }));
    }
    Ok(Verified {
        node,
        files: 1,
        records: 0,
        start: found,
        head: found,
        unfinished_bytes: 0,
        gaps: Vec::new(),
    })
}

/// Checks that a file continues the chain in `total`, or reports a gap.
fn check_junction(
    path: &Path,
    header: &Header,
    total: &mut Verified,
    is_after_damage: bool,
) -> Result<(), VerifyError> {
    let (expected, found) = (total.head, header.previous);
    let is_same_node = header.node == total.node;
    if found != expected || !is_same_node || is_after_damage {
        let Some(report) = GapReport::read(path).filter(|_| is_same_node) else {
            return Err(broken(path, 1, Fault::Discontinuous { expected, found }));
        };
        total.gaps.push(Gap { after: expected.sequence, file: path.to_owned(), report });
    }
    total.files += 1;
    total.head = found;
    total.unfinished_bytes = 0;
    Ok(())
}

fn read_records(
    reader: &mut FileReader,
    total: &mut Verified,
    mut visit: impl FnMut(&Line<'_>),
) -> Result<(), VerifyError> {
    loop {
        let path = reader.path.clone();
        let line = reader.line + 1;
        match reader.next(total.head).map_err(|source| read_error(&path, line, source))? {
            NextLine::Record(line) => {
                visit(&line);
                total.head = line.head;
                total.records += 1;
            }
            NextLine::Fault(fault) => return Err(broken(&path, reader.line, fault)),
            NextLine::Unfinished(bytes) => {
                total.unfinished_bytes = bytes;
                return Ok(());
            }
            NextLine::End => return Ok(()),
        }
    }
}

/// The next line of a file, or its end.
pub(crate) enum NextLine<'a> {
    Record(Line<'a>),
    Fault(Fault),
    /// The file ends with this number of bytes without a line break.
    Unfinished(u64),
    End,
}

/// Reads one file of a trail line by line.
pub(crate) struct FileReader {
    path: PathBuf,
    reader: BufReader<Box<dyn Read>>,
    buffer: Vec<u8>,
    /// The number of the line read last; the header is line 1.
    pub(crate) line: u64,
    /// The offset of the line read last.
    pub(crate) offset: u64,
    next_offset: u64,
}

impl FileReader {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let reader = BufReader::with_capacity(READ_BYTES, open_content(path)?);
        Ok(Self {
            path: path.to_owned(),
            reader,
            buffer: Vec::new(),
            line: 0,
            offset: 0,
            next_offset: 0,
        })
    }

    /// Reads the header. Returns `None` if the first line is not a header.
    pub(crate) fn read_header(&mut self) -> io::Result<Option<Header>> {
        let read = self.read_line()?;
        Ok(if read == LineRead::Line { Header::parse(&self.buffer) } else { None })
    }

    /// Returns whether the file ended before a line break was found.
    pub(crate) fn ends_without_line_break(&self) -> bool {
        self.buffer.last() != Some(&b'\n') && (self.buffer.len() as u64) < LINE_BYTES_MAX
    }

    /// Reads the next line, which must continue the chain after `head`.
    pub(crate) fn next(&mut self, head: Head) -> io::Result<NextLine<'_>> {
        match self.read_line()? {
            LineRead::End if self.buffer.is_empty() => return Ok(NextLine::End),
            LineRead::End => return Ok(NextLine::Unfinished(self.buffer.len() as u64)),
            LineRead::TooLong => return Ok(NextLine::Fault(Fault::MalformedLine)),
            LineRead::Line => {}
        }
        let text = &self.buffer[..self.buffer.len() - 1];
        let Some(line) = Line::parse(text) else {
            return Ok(NextLine::Fault(Fault::MalformedLine));
        };
        let expected = head.next(line.record);
        if line.head.sequence != expected.sequence {
            return Ok(NextLine::Fault(Fault::WrongSequence {
                expected: expected.sequence,
                found: line.head.sequence,
            }));
        }
        if line.head.hash != expected.hash {
            return Ok(NextLine::Fault(Fault::WrongHash { sequence: expected.sequence }));
        }
        Ok(NextLine::Record(line))
    }

    /// The position that the line read last states, if it has the format of a record line. The hash
    /// is not checked.
    pub(crate) fn stated_head(&self) -> Option<Head> {
        Line::parse(self.buffer.strip_suffix(b"\n")?).map(|line| line.head)
    }

    /// Reads the next line without checking it. Returns false at the end of the file.
    pub(crate) fn skip_line(&mut self) -> io::Result<bool> {
        Ok(self.read_line()? != LineRead::End)
    }

    fn read_line(&mut self) -> io::Result<LineRead> {
        self.buffer.clear();
        let read =
            (&mut self.reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut self.buffer)? as u64;
        self.offset = self.next_offset;
        self.next_offset += read;
        if self.buffer.last() != Some(&b'\n') && read < LINE_BYTES_MAX {
            return Ok(LineRead::End);
        }
        self.line += 1;
        Ok(if self.buffer.last() == Some(&b'\n') { LineRead::Line } else { LineRead::TooLong })
    }
}

/// The kind of a line that was read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LineRead {
    /// A complete line, with its line break.
    Line,
    /// The first [`LINE_BYTES_MAX`] bytes of a line that is too long.
    TooLong,
    /// The end of the file. There may be bytes before it without a line break.
    End,
}

fn broken(path: &Path, line: u64, fault: Fault) -> VerifyError {
    VerifyError::Broken(ChainBreak { file: path.to_owned(), line, fault })
}

fn empty(directory: &Path) -> VerifyError {
    VerifyError::Empty { directory: directory.to_owned() }
}

/// Distinguishes a damaged compressed file from a file that cannot be read.
fn read_error(path: &Path, line: u64, source: io::Error) -> VerifyError {
    if is_damaged_compression(&source) && is_compressed(path) {
        return broken(path, line, Fault::DamagedCompression);
    }
    io_error(path, source)
}

fn io_error(path: &Path, source: io::Error) -> VerifyError {
    VerifyError::Io { path: path.to_owned(), source }
}

/// Longer than any record that the trail accepts.
pub(crate) const LINE_BYTES_MAX: u64 = 4 << 20;
const READ_BYTES: usize = 256 << 10;

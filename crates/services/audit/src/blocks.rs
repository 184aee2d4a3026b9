//! Blocks: runs of about 1 MiB of whole lines, the unit in which files are indexed, compressed and
//! searched. [`crate::source`] reads them from a file.
//!
//! Always true: the blocks of a file cover all of its bytes and all of its sequence numbers, also
//! if it is damaged. So a missing record makes some block damaged.

use std::io::{self, BufRead, Read};

use meridian_model::Timestamp;

use crate::chain::{Head, Header, Line, split_line};
use crate::fields::Fields;
use crate::verify::LINE_BYTES_MAX;

/// A place between two lines of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    /// The offset in the uncompressed content.
    pub(crate) offset: u64,
    /// The end of the chain before this place.
    pub(crate) head: Head,
}

impl Cut {
    /// The beginning or end of a file. No hash is needed there: the header of a file states the
    /// hash for its first record.
    pub(crate) fn without_hash(offset: u64, sequence: u64) -> Self {
        Self { offset, head: Head { sequence, hash: [0; 32] } }
    }
}

/// The beginning of a gzip member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    /// The offset in the compressed file.
    pub(crate) file_offset: u64,
    /// The offset in the uncompressed content.
    pub(crate) content_offset: u64,
}

/// The place of a block in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) start: Cut,
    pub(crate) end: Cut,
    /// The member in which the block begins, if the file is compressed.
    pub(crate) member: Member,
}

/// The readable records of a block, in ascending order.
pub(crate) struct Parsed<'a> {
    pub(crate) records: Vec<Record<'a>>,
    /// False if a line is unreadable, changed, missing or in the wrong place.
    pub(crate) is_intact: bool,
    /// The time of the last record before any such line.
    pub(crate) intact_until: Option<Timestamp>,
    /// The time of the first intact record after all such lines; `None` if the damage reaches the end.
    pub(crate) resumes_at: Option<Timestamp>,
}

/// One readable record.
pub(crate) struct Record<'a> {
    pub(crate) sequence: u64,
    pub(crate) time: Timestamp,
    pub(crate) text: &'a str,
    pub(crate) fields: Fields<'a>,
    line: &'a [u8],
    end_offset: u64,
}

impl Record<'_> {
    /// The place after this record.
    pub(crate) fn end(&self) -> Option<Cut> {
        Line::parse(self.line).map(|line| Cut { offset: self.end_offset, head: line.head })
    }
}

impl Block {
    pub(crate) fn bytes(&self) -> u64 {
        self.end.offset - self.start.offset
    }

    /// The lowest sequence number.
    pub(crate) fn first(&self) -> u64 {
        self.start.head.sequence + 1
    }

    /// The highest sequence number; below [`Self::first`] if the block has no records.
    pub(crate) fn last(&self) -> u64 {
        self.end.head.sequence
    }

    /// Splits `content`, the bytes of this block, into records.
    pub(crate) fn records<'a>(&self, content: &'a [u8]) -> Parsed<'a> {
        let mut records = Vec::with_capacity(content.len() / LINE_BYTES_TYPICAL);
        let mut is_intact = true;
        let mut intact_until = None;
        let mut resumes_at = None;
        let mut head = self.start.head;
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', content) {
            let line = &content[start..end];
            let is_first_of_file = self.start.offset == 0 && start == 0;
            start = end + 1;
            if is_first_of_file && let Some(header) = Header::parse(line) {
                head.hash = header.previous.hash;
                continue;
            }
            let end_offset = self.start.offset + start as u64;
            let Some((record, follows)) = self.record(line, end_offset, &mut head) else {
                is_intact = false;
                resumes_at = None;
                continue;
            };
            is_intact &= follows;
            if is_intact {
                intact_until = Some(record.time);
            }
            resumes_at = resumes_at.or(Some(record.time)).filter(|_| follows);
            records.push(record);
        }
        if start as u64 != self.bytes() || head.sequence != self.last() {
            is_intact = false;
            resumes_at = None;
        }
        if !is_intact {
            records.sort_by_key(|record| record.sequence);
            records.dedup_by_key(|record| record.sequence);
        }
        Parsed { records, is_intact, intact_until, resumes_at }
    }

    /// Reads one line and moves `head` to it. Also returns whether the line continues the chain.
    fn record<'a>(
        &self,
        line: &'a [u8],
        end_offset: u64,
        head: &mut Head,
    ) -> Option<(Record<'a>, bool)> {
        let (sequence, _, bytes) = split_line(line)?;
        if !(self.first()..=self.last()).contains(&sequence) {
            return None;
        }
        let previous = *head;
        head.sequence = sequence;
        *head = Line::parse(line)?.head;
        let follows = *head == previous.next(bytes);
        let text = str::from_utf8(bytes).ok()?;
        let fields = if follows { Fields::of(text) } else { Fields::parse(text) }?;
        Some((Record { sequence, time: fields.time()?, text, fields, line, end_offset }, follows))
    }
}

/// Appends the rest of a block to `content`. `reader` is [`BLOCK_BYTES`] after the start of the
/// block, which follows `start`; `last` is the highest sequence number of the file.
///
/// The block ends after the next whole record line, whose head is returned. `None` means that it
/// ends with the file.
pub(crate) fn read_to_cut(
    reader: impl BufRead,
    content: &mut Vec<u8>,
    start: Head,
    last: u64,
) -> io::Result<Option<Head>> {
    let mut reader = Read::take(reader, 2 * LINE_BYTES_MAX);
    reader.read_until(b'\n', content)?;
    loop {
        let line_start = content.len();
        if reader.read_until(b'\n', content)? == 0 {
            // A long run of unreadable bytes is divided too, so that blocks have a maximum size.
            return Ok((reader.limit() == 0).then_some(start));
        }
        let line = content[line_start..].strip_suffix(b"\n").and_then(Line::parse);
        let is_in_range = |head: &Head| start.sequence < head.sequence && head.sequence <= last;
        if let Some(head) = line.map(|line| line.head).filter(is_in_range) {
            return Ok(Some(head));
        }
    }
}

/// The size after which a block ends with the next whole line.
pub(crate) const BLOCK_BYTES: u64 = 1 << 20;
const LINE_BYTES_TYPICAL: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::write_line;

    const RECORD: &[u8] = br#"{"eventTime":"2022-08-10T22:38:27Z"}"#;

    fn lines() -> [String; 3] {
        let mut head = Head::genesis("n");
        [(); 3].map(|()| {
            let mut line = Vec::new();
            head = head.next(RECORD);
            write_line(&mut line, head, RECORD);
            String::from_utf8(line).unwrap()
        })
    }

    #[test]
    fn every_damage_is_noticed_and_readable_lines_are_kept() {
        let [one, two, three] = lines();
        let changed = two.replace("27Z", "28Z");
        for (content, is_intact, expected) in [
            (format!("{one}{two}{three}"), true, vec![1, 2, 3]),
            (format!("{one}{changed}{three}"), false, vec![1, 2, 3]),
            (format!("{two}{one}{three}{three}"), false, vec![1, 2, 3]),
            (format!("{one}\0{two}{three}"), false, vec![1, 3]),
            (format!("{one}{three}"), false, vec![1, 3]),
            (format!("{one}{two}"), false, vec![1, 2]),
            (format!("{one}{two}{}", three.trim_end()), false, vec![1, 2]),
        ] {
            let block = Block {
                start: Cut { offset: 1, head: Head::genesis("n") },
                end: Cut::without_hash(1 + content.len() as u64, 3),
                member: Member::default(),
            };
            let read = block.records(content.as_bytes());
            let sequences: Vec<u64> = read.records.iter().map(|record| record.sequence).collect();
            assert_eq!((read.is_intact, sequences), (is_intact, expected), "{content}");
        }
    }

    #[test]
    fn a_block_ends_after_the_next_whole_record_line() {
        let [one, two, three] = lines();
        let cut = |text: String| {
            let head = read_to_cut(text.as_bytes(), &mut Vec::new(), Head::genesis("n"), 3);
            head.unwrap().map(|head| head.sequence)
        };
        assert_eq!(cut(format!("{one}{two}{three}")), Some(2));
        assert_eq!(cut(format!("{one}junk\n{three}")), Some(3));
        assert_eq!(cut(format!("{one}junk\n")), None);
        assert_eq!(cut("\0".repeat(9 << 20)), Some(0));
    }
}

//! The text of seed files and key files.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, ensure};

const MEBIBYTES_MAX: u64 = 64;
/// Shorter than any key in hexadecimal digits, and longer than the name of any setting.
const WORD_LENGTH_MAX: usize = 24;

/// Reads UTF-8, or UTF-16 with a byte order mark.
pub(super) fn read(file: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    let mut limited = File::open(file)?.take(MEBIBYTES_MAX << 20);
    limited.read_to_end(&mut bytes)?;
    ensure!(limited.limit() > 0, "it must be smaller than {MEBIBYTES_MAX} MiB");
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => str::from_utf8(rest).ok().map(str::to_owned),
    };
    let text = text.filter(|text| !text.contains('\0'));
    let text = text.context("its encoding is not supported; save it as UTF-8")?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

/// Removes long words from the message of a parser, which may quote a misplaced key.
pub(super) fn hide_material(message: &str) -> String {
    let ends_word = |sign: char| !sign.is_ascii_alphanumeric() && !"+/=\\".contains(sign);
    let words = message.split_inclusive(ends_word);
    words.map(|word| if word.len() > WORD_LENGTH_MAX { "... " } else { word }).collect()
}

//! The text of seed files and key files.

use std::path::Path;

use anyhow::Result;
use meridian_system::text_file;

/// Enough for 20,000 symmetric keys. The parsers need about 20 times as much memory.
pub(super) const SEED_MEBIBYTES_MAX: u64 = 8;
/// Far more than any private key needs.
pub(super) const KEY_MEBIBYTES_MAX: u64 = 1;
/// Shorter than any key in hexadecimal digits, and longer than the name of any setting.
const WORD_LENGTH_MAX: usize = 24;

/// Returns the text of a file, with line feeds as its line endings.
pub(super) fn read(file: &Path, mebibytes_max: u64) -> Result<String> {
    let text = text_file::read(file, mebibytes_max)?;

    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Removes long words from the message of a parser, which may quote a misplaced key.
pub(super) fn hide_material(message: &str) -> String {
    let ends_word = |sign: char| !sign.is_ascii_alphanumeric() && !"+/=\\".contains(sign);
    let words = message.split_inclusive(ends_word);
    words.map(|word| if word.len() > WORD_LENGTH_MAX { "... " } else { word }).collect()
}

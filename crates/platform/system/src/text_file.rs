//! Text files as editors and shells save them.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The invisible character with which some programs begin a file.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reads UTF-8, or UTF-16 with a byte order mark. The mark is not part of the result.
///
/// # Errors
/// Those of [`read_verbatim`].
pub fn read(file: &Path, mebibytes_max: u64) -> io::Result<String> {
    Ok(read_verbatim(file, mebibytes_max)?.trim_start_matches(BYTE_ORDER_MARK).to_owned())
}

/// Like [`read`], but keeps the byte order mark.
///
/// # Errors
/// If the file cannot be read, is too large, or has another encoding.
pub fn read_verbatim(file: &Path, mebibytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut limited = File::open(file)?.take(mebibytes_max << 20);
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        let message = format!("it must be smaller than {mebibytes_max} MiB");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    decode(bytes).ok_or_else(unsupported_encoding)
}

/// Refuses UTF-16 without a byte order mark, which is also valid as UTF-8.
///
/// # Errors
/// If the text has a zero character.
pub fn check_encoding(text: &str) -> io::Result<()> {
    if text.contains('\0') { Err(unsupported_encoding()) } else { Ok(()) }
}

fn unsupported_encoding() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "its encoding is not supported; save it as UTF-8")
}

fn decode(bytes: Vec<u8>) -> Option<String> {
    match bytes[..] {
        [0xff, 0xfe, ..] => utf16(&bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(&bytes, u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings() {
        let cases: [(&[u8], Option<&str>); 6] = [
            (b"a\xc3\xa4", Some("a\u{e4}")),
            (b"\xef\xbb\xbfa", Some("\u{feff}a")),
            (b"\xff\xfea\0\xe4\0", Some("\u{feff}a\u{e4}")),
            (b"\xfe\xff\0a", Some("\u{feff}a")),
            (b"\xff\xfea", None),
            (b"a\xe4", None),
        ];
        for (bytes, expected) in cases {
            assert_eq!(decode(bytes.to_vec()).as_deref(), expected, "{bytes:?}");
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        let error = read(Path::new("/dev/zero"), 1).unwrap_err();
        assert_eq!(error.to_string(), "it must be smaller than 1 MiB");
    }
}

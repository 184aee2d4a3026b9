//! Text files as editors and shells save them.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads a file, and [`decode`]s it.
///
/// # Errors
/// If the file cannot be read, is too large, or has another encoding.
pub fn read(file: &Path, mebibytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut limited = File::open(file)?.take(mebibytes_max << 20);
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        let message = format!("it must be smaller than {mebibytes_max} MiB");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    decode(&bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The mark is not part of the result.
///
/// # Errors
/// If the bytes have another encoding.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let message = "its encoding is not supported; save it as UTF-8";
        return Err(io::Error::new(ErrorKind::InvalidData, message));
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings() {
        let cases: [(&[u8], Option<&str>); 6] = [
            (b"a\xc3\xa4", Some("a\u{e4}")),
            (b"\xef\xbb\xbfa", Some("a")),
            (b"\xff\xfea\0\xe4\0", Some("a\u{e4}")),
            (b"\xfe\xff\0a", Some("a")),
            (b"\xff\xfea", None),
            (b"a\xe4", None),
        ];
        for (bytes, expected) in cases {
            assert_eq!(decode(bytes).ok().as_deref(), expected, "{bytes:?}");
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        let error = read(Path::new("/dev/zero"), 1).unwrap_err();
        assert_eq!(error.to_string(), "it must be smaller than 1 MiB");
    }
}

//! The warnings that a browser has dismissed. A cookie keeps them, so they stay away on every node.

use sha2::{Digest as _, Sha256};

/// The name of the cookie, of the page that adds to it, and of its form's field.
pub(crate) const DISMISS: &str = "dismiss";
/// The hexadecimal digits of one warning's code.
const CODE_LENGTH: usize = 16;
const CODES_MAX: usize = 32;

/// The codes of the dismissed warnings, the newest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dismissed(Vec<String>);

impl Dismissed {
    /// Reads codes that follow each other without a separator, and skips anything else.
    pub(crate) fn parse(text: &str) -> Self {
        let codes = text.as_bytes().chunks_exact(CODE_LENGTH);
        let codes = codes.filter(|code| code.iter().all(u8::is_ascii_hexdigit)).take(CODES_MAX);
        Self(codes.map(|code| String::from_utf8_lossy(code).into_owned()).collect())
    }

    /// Returns the code of a warning. `identity` must change whenever there is something new.
    pub(crate) fn code(identity: &str) -> String {
        hex::encode(&Sha256::digest(identity)[..CODE_LENGTH / 2])
    }

    pub(crate) fn contains(&self, code: &str) -> bool {
        self.0.iter().any(|known| known == code)
    }

    /// Returns the value of the cookie with one more code.
    pub(crate) fn cookie_with(&self, code: &str) -> String {
        let added = Self::parse(code).0;
        added.iter().chain(&self.0).take(CODES_MAX).map(String::as_str).collect()
    }
}

//! Spellings of a passphrase: texts that look the same, but have different bytes.
//!
//! A new slot gets the [`canonical`] spelling. Slots of earlier versions have the bytes of their
//! file, so a slot is opened with each spelling in turn.

use meridian_crypto::SecretBytes;

use unicode_normalization::UnicodeNormalization;
use zeroize::Zeroizing;

/// The invisible character with which some programs begin a file.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the text without a byte order mark and without white space at its end, with composed
/// accents (Unicode NFC).
#[must_use]
pub fn canonical(text: &str) -> String {
    text.trim_start_matches(BYTE_ORDER_MARK).trim_end().nfc().collect()
}

/// Returns the spellings with which a slot may have been created, the most likely one first.
pub(crate) fn spellings(given: &SecretBytes) -> Vec<SecretBytes> {
    let Ok(text) = str::from_utf8(given.expose()) else {
        return vec![SecretBytes::copy_from(given.expose())];
    };
    let composed = Zeroizing::new(canonical(text));
    let unmarked = [
        text.trim_start_matches(BYTE_ORDER_MARK).to_owned(),
        composed.to_string(),
        composed.nfd().collect(),
    ];
    let marked = unmarked.clone().map(|text| format!("{BYTE_ORDER_MARK}{text}"));
    let mut all: Vec<SecretBytes> = Vec::new();
    for spelling in [text.to_owned()].into_iter().chain(unmarked).chain(marked) {
        let spelling = SecretBytes::take(spelling.into_bytes());
        if all.iter().all(|known| known.expose() != spelling.expose()) {
            all.push(spelling);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spellings_of(text: &str) -> Vec<String> {
        let all = spellings(&SecretBytes::copy_from(text.as_bytes()));
        all.iter().map(|it| String::from_utf8(it.expose().to_vec()).unwrap()).collect()
    }

    #[test]
    fn texts_that_look_the_same_have_one_canonical_spelling() {
        for text in ["m\u{fc}de", "mu\u{308}de", "\u{feff}m\u{fc}de", "m\u{fc}de \r\n"] {
            assert_eq!(canonical(text), "m\u{fc}de", "{text:?}");
            assert!(spellings_of(text).contains(&canonical(text)), "{text:?}");
            assert_eq!(spellings_of(text)[0], text);
        }
    }

    #[test]
    fn typed_text_has_the_spellings_of_files() {
        let expected = ["\u{fc}", "u\u{308}", "\u{feff}\u{fc}", "\u{feff}u\u{308}"];
        assert_eq!(spellings_of("\u{fc}"), expected);
        assert_eq!(spellings_of("plain"), ["plain", "\u{feff}plain"]);
    }
}

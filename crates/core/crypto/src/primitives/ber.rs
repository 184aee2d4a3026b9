//! Conversion of private keys from BER to DER, the only encoding that the key parsers accept.
//!
//! PKCS #11 guarantees only BER for a private key that a hardware module wraps
//! ("Wrapping/unwrapping private keys"). The owner of the key cannot encode it again, because the
//! key never leaves the module in clear. The conversion normalises lengths, and joins strings that
//! consist of segments. It does not check the values; the parser of the result does that.
//!
//! Always true: input that is already DER is returned unchanged.

use zeroize::Zeroizing;

/// Converts PKCS #8 from BER to DER, including the key inside, which has its own encoding.
///
/// Returns `None` if the bytes are not BER, or are nested deeper than any private key.
pub(crate) fn pkcs8_to_der(ber: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    to_der(ber, 0)
}

/// Converts the elements of `ber`, which follow one another.
fn to_der(ber: &[u8], depth: u8) -> Option<Zeroizing<Vec<u8>>> {
    // Below 64 KiB, the DER of an element is never longer than its BER. The buffer therefore never
    // grows; otherwise, a copy of the key would remain in freed memory.
    let mut der = Zeroizing::new(Vec::with_capacity(ber.len()));
    let mut rest = ber;
    while !rest.is_empty() {
        let (ber_tag, ber_content, after) = split(rest, depth)?;
        let (tag, content) = match ber_tag {
            CONSTRUCTED_OCTET_STRING => (OCTET_STRING, join_segments(ber_content, depth + 1)?),
            _ if ber_tag & CONSTRUCTED != 0 => (ber_tag, to_der(ber_content, depth + 1)?),
            _ => (ber_tag, Zeroizing::new(ber_content.to_vec())),
        };
        let is_key = (tag, depth) == (OCTET_STRING, KEY_DEPTH);
        let content = if is_key { to_der(&content, depth + 1)? } else { content };
        der.push(tag);
        match u16::try_from(content.len()).ok()?.to_be_bytes() {
            [0, short @ ..LONG_LENGTH] => der.push(short),
            [0, long] => der.extend([LONG_LENGTH + 1, long]),
            [high, low] => der.extend([LONG_LENGTH + 2, high, low]),
        }
        der.extend_from_slice(&content);
        rest = after;
    }
    Some(der)
}

/// Joins the segments of an octet string.
fn join_segments(mut pieces: &[u8], depth: u8) -> Option<Zeroizing<Vec<u8>>> {
    let mut octets = Zeroizing::new(Vec::with_capacity(pieces.len()));
    while !pieces.is_empty() {
        let (tag, content, after) = split(pieces, depth)?;
        if tag != OCTET_STRING {
            return None; // nested segments are valid BER, but no encoder writes them
        }
        octets.extend_from_slice(content);
        pieces = after;
    }
    Some(octets)
}

/// Splits `ber` into the tag and content of its first element, and the remaining bytes.
fn split(ber: &[u8], depth: u8) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, length], rest) = ber.split_first_chunk()?;
    if tag == END_OF_CONTENTS[0] || tag & LONG_TAG == LONG_TAG || depth > DEPTH_MAX {
        return None;
    }
    if length == LONG_LENGTH {
        let mut end = rest;
        while !end.starts_with(&END_OF_CONTENTS) {
            end = split(end, depth + 1)?.2;
        }
        let is_constructed = tag & CONSTRUCTED != 0;
        return is_constructed
            .then(|| (tag, &rest[..rest.len() - end.len()], &end[END_OF_CONTENTS.len()..]));
    }
    let (length, rest) = if length < LONG_LENGTH {
        (usize::from(length), rest)
    } else {
        let (digits, rest) = rest.split_at_checked(usize::from(length - LONG_LENGTH))?;
        let value = digits
            .iter()
            .try_fold(0_u32, |sum, digit| Some(sum.checked_mul(256)? + u32::from(*digit)));
        (usize::try_from(value?).ok()?, rest)
    };
    let (content, after) = rest.split_at_checked(length)?;
    Some((tag, content, after))
}

const OCTET_STRING: u8 = 0x04;
const CONSTRUCTED_OCTET_STRING: u8 = OCTET_STRING | CONSTRUCTED;
const CONSTRUCTED: u8 = 0x20;
/// These bits mark a tag of several bytes. Private keys contain no such tags.
const LONG_TAG: u8 = 0x1f;
/// The first byte of a long length is this value plus the number of length bytes. This value alone
/// means an indefinite length: the content ends with [`END_OF_CONTENTS`].
const LONG_LENGTH: u8 = 0x80;
const END_OF_CONTENTS: [u8; 2] = [0, 0];
/// Depth of the elements in the outermost sequence. The octet string at this depth contains the
/// key.
const KEY_DEPTH: u8 = 1;
/// Maximum depth: more than twice that of private keys.
const DEPTH_MAX: u8 = 12;

#[cfg(test)]
mod tests {
    use meridian_model::KeySpec;
    use proptest::prelude::*;

    use super::*;
    use crate::keys::material::KeyMaterial;

    /// The encoding of lengths.
    #[derive(Clone, Copy)]
    enum Lengths {
        /// In four bytes, even if one byte is enough.
        Padded,
        /// Indefinite, where that is possible.
        Indefinite,
    }

    /// Encodes `der` like an encoder that does not follow the rules of DER.
    fn encode_as_ber(der: &[u8], lengths: Lengths, depth: u8) -> Vec<u8> {
        let mut ber = Vec::new();
        let mut rest = der;
        while !rest.is_empty() {
            let (tag, content, after) = split(rest, depth).expect("own encoding");
            let is_nested = tag & CONSTRUCTED != 0 || (tag, depth) == (OCTET_STRING, KEY_DEPTH);
            let content = if is_nested {
                encode_as_ber(content, lengths, depth + 1)
            } else {
                content.to_vec()
            };
            let padded = [
                &[tag, 0x84][..],
                &u32::try_from(content.len()).expect("short").to_be_bytes(),
                &content,
            ];
            match (lengths, tag) {
                (Lengths::Indefinite, OCTET_STRING) => {
                    let middle = content.len() / 2;
                    let pieces = [&content[..middle], &content[middle..]];
                    let piece = |piece: &[u8]| {
                        let length = u16::try_from(piece.len()).expect("short").to_be_bytes();
                        [&[OCTET_STRING, 0x82][..], &length, piece].concat()
                    };
                    ber.extend(
                        [
                            &[CONSTRUCTED_OCTET_STRING, LONG_LENGTH][..],
                            &pieces.map(piece).concat(),
                            &END_OF_CONTENTS,
                        ]
                        .concat(),
                    );
                }
                (Lengths::Indefinite, _) if tag & CONSTRUCTED != 0 => {
                    ber.extend([&[tag, LONG_LENGTH][..], &content, &END_OF_CONTENTS].concat());
                }
                _ => ber.extend(padded.concat()),
            }
            rest = after;
        }
        ber
    }

    #[test]
    fn every_encoding_of_a_key_is_the_same_der() {
        for spec in
            [KeySpec::Rsa2048, KeySpec::EccNistP256, KeySpec::EccNistP521, KeySpec::EccSecgP256k1]
        {
            let key = KeyMaterial::generate(spec)
                .expect("a generator")
                .private_key_pkcs8()
                .expect("a private key");
            let der = key.expose();
            assert_eq!(*pkcs8_to_der(der).expect("DER is BER"), der, "{spec}");
            for lengths in [Lengths::Padded, Lengths::Indefinite] {
                let ber = encode_as_ber(der, lengths, 0);
                assert_ne!(ber, der);
                assert_eq!(*pkcs8_to_der(&ber).expect("BER"), der, "{spec}");
                assert!(
                    (1..ber.len()).all(|end| pkcs8_to_der(&ber[..end]).is_none()),
                    "{spec}: cut"
                );
            }
        }
    }

    #[test]
    fn what_is_nested_for_ever_is_refused() {
        assert!(pkcs8_to_der(&[0x30, LONG_LENGTH].repeat(3_000)).is_none());
        let deep = (0..DEPTH_MAX + 2).fold(Vec::new(), |inner, _| {
            [&[0x30, LONG_LENGTH][..], &inner, &END_OF_CONTENTS].concat()
        });
        assert!(pkcs8_to_der(&deep).is_none());
    }

    proptest! {
        #[test]
        fn der_comes_out_as_it_went_in(
            ber in prop::collection::vec(
                prop::sample::select(vec![0, 1, 2, 4, 0x24, 0x30, 0x80, 0x81]),
                0..60,
            ),
        ) {
            if let Some(der) = pkcs8_to_der(&ber) {
                prop_assert!(der.len() <= ber.len());
                prop_assert_eq!(pkcs8_to_der(&der), Some(der));
            }
        }
    }
}

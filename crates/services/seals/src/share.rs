//! The text of a share: `meridian-share-1-`, then in hexadecimal the ID of its slot (4 bytes), its
//! number (1), its value (32) and a checksum (4).

use meridian_crypto::Secret;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::ShareError;

const PREFIX: &str = "meridian-share-1-";

/// One share of the key of a slot.
#[derive(Debug)]
pub struct Share {
    pub(crate) slot: [u8; 4],
    pub(crate) number: u8,
    pub(crate) value: Secret<32>,
}

impl Share {
    /// Parses the result of [`Self::text`], in any letter case and with any white space.
    ///
    /// # Errors
    /// If it is no share, or has a typing error.
    pub fn parse(text: &str) -> Result<Self, ShareError> {
        let text: Zeroizing<String> = Zeroizing::new(
            text.chars().filter(char::is_ascii_graphic).map(|it| it.to_ascii_lowercase()).collect(),
        );
        let digits = text.strip_prefix(PREFIX).ok_or(ShareError::NoShare)?;
        Self::decode(digits).ok_or(ShareError::Mistyped)
    }

    fn decode(digits: &str) -> Option<Self> {
        let bytes = Zeroizing::new(hex::decode(digits).ok()?);
        let (body, _) = bytes.split_last_chunk().filter(|(body, sum)| short_hash(body) == **sum)?;
        let (slot, rest) = body.split_first_chunk()?;
        let (number, value) = rest.split_first().filter(|(_, value)| value.len() == 32)?;
        Some(Self {
            slot: *slot,
            number: *number,
            value: Secret::init(|it| it.copy_from_slice(value)),
        })
    }

    /// Returns the text for its holder.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        let body = Zeroizing::new([&self.slot[..], &[self.number], self.value.expose()].concat());
        Zeroizing::new(format!("{PREFIX}{}{}", hex::encode(&body), hex::encode(short_hash(&body))))
    }
}

pub(crate) fn short_hash(bytes: &[u8]) -> [u8; 4] {
    let hash = Sha256::digest(bytes);
    std::array::from_fn(|index| hash[index])
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;

    use super::*;

    #[test]
    fn hostile_text_is_refused_or_is_the_share() {
        let share = Share { slot: [1, 2, 3, 4], number: 7, value: Secret::init(|it| it.fill(9)) };
        let valid = share.text();
        let campaign = Campaign::new("shares").inputs([valid.as_str()]);
        campaign.words(&[PREFIX, " ", "\r\n", "\u{feff}", "00"]).run(|input| {
            if let Ok(parsed) = Share::parse(&String::from_utf8_lossy(input)) {
                assert_eq!(parsed.text(), valid);
            }
        });
    }
}

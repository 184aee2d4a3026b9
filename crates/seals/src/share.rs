//! The text of a share: `meridian-share-1-`, then in hexadecimal the ID of its slot (4 bytes), its
//! number (1), its value (32) and a checksum (4).

use anyhow::{Context, Result};
use meridian_crypto::Secret;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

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
    pub fn parse(text: &str) -> Result<Self> {
        let text: Zeroizing<String> = Zeroizing::new(
            text.chars().filter(char::is_ascii_graphic).map(|it| it.to_ascii_lowercase()).collect(),
        );
        let digits =
            text.strip_prefix(PREFIX).with_context(|| format!("a share begins with {PREFIX}"))?;
        Self::decode(digits).context("the share is incomplete or has a typing error")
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

//! The file `root.key`: JSON with named slots. The binary files of `meridian deployment init` are
//! read as one slot, named `file` or `passphrase`.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use meridian_crypto::passphrase::is_sealed_by_passphrase;
use meridian_crypto::{RootKey, SecretBytes};
use meridian_key_stores::hsm::TokenPlace;
use meridian_storage::vault::FileSeal;
use meridian_system::private_files::FileError;
use meridian_system::text_file;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::error::SLOTS_MAX;
use crate::{Cause, ContentError, NewSlot, SealError, SealingKms, Share, Slot, SlotError, Unlock};

const FORMAT: u32 = 1;
/// Far more than [`SLOTS_MAX`] slots need.
const BYTES_MAX: u64 = 1 << 20;

/// The slots of a root key.
#[derive(Clone, Serialize, Deserialize)]
pub struct SealFile {
    format: u32,
    /// The fingerprint of the root key; `None` for a binary file.
    root_key: Option<String>,
    slots: BTreeMap<String, Slot>,
}

#[derive(Deserialize)]
struct Version {
    format: u32,
}

/// Returns whether the content of a file is JSON with slots.
#[must_use]
pub fn has_slots(content: &[u8]) -> bool {
    text_file::decode(content)
        .map(Zeroizing::new)
        .is_ok_and(|text| text.trim_start().starts_with('{'))
}

fn is_valid_name(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_plain && (1..=64).contains(&name.len())
}

impl SealFile {
    /// Reads the file.
    ///
    /// # Errors
    /// If it is damaged or newer, or if it has a slot `file` and other users can read it.
    pub fn read(path: &Path) -> Result<Self, SealError> {
        let metadata = std::fs::metadata(path).map_err(FileError::during("reading", path))?;
        if !metadata.is_file() {
            return Err(SealError::NotRegular(path.to_owned()));
        }
        if metadata.len() > BYTES_MAX {
            return Err(SealError::TooLarge(path.to_owned()));
        }
        let content = std::fs::read(path).map_err(FileError::during("reading", path))?;
        let content = Zeroizing::new(content);
        if is_sealed_by_passphrase(&content) {
            return Ok(Self::single("passphrase", Slot::of_passphrase(&content)));
        }
        if !has_slots(&content) {
            let (slot, _) = Slot::create(&FileSeal::at(path).open()?, NewSlot::File)?;
            return Ok(Self::single("file", slot));
        }
        let file = Self::parse(&content)
            .map_err(|source| SealError::Content { path: path.to_owned(), source })?;
        if metadata.mode() & 0o077 != 0 && file.is_clear() {
            return Err(SealError::Shared(path.to_owned()));
        }
        Ok(file)
    }

    fn single(name: &str, slot: Slot) -> Self {
        Self { format: FORMAT, root_key: None, slots: [(name.to_owned(), slot)].into() }
    }

    /// The errors of the parser are left out, because they could quote a key.
    fn parse(content: &[u8]) -> Result<Self, ContentError> {
        let json =
            text_file::decode(content).map(Zeroizing::new).map_err(|_| ContentError::Damaged)?;
        let Version { format } = serde_json::from_str(&json).map_err(|_| ContentError::Damaged)?;
        if format != FORMAT {
            return Err(ContentError::Newer(format));
        }
        let file: Self = serde_json::from_str(&json).map_err(|_| ContentError::Damaged)?;
        if !(1..=SLOTS_MAX).contains(&file.slots.len()) {
            return Err(ContentError::SlotCount(file.slots.len()));
        }
        if !file.slots.keys().all(|name| is_valid_name(name)) {
            return Err(ContentError::Damaged);
        }
        Ok(file)
    }

    /// Returns the content of the file.
    ///
    /// # Errors
    /// If a path is not UTF-8.
    pub fn content(&self) -> Result<Zeroizing<Vec<u8>>, SealError> {
        serde_json::to_vec_pretty(self).map(Zeroizing::new).map_err(SealError::Encoding)
    }

    /// Returns the slots by name.
    #[must_use]
    pub const fn slots(&self) -> &BTreeMap<String, Slot> {
        &self.slots
    }

    /// Returns whether the file names `root_key` as its content.
    #[must_use]
    pub fn is_for(&self, root_key: &RootKey) -> bool {
        self.root_key == Some(root_key.fingerprint())
    }

    /// Returns whether the file names a root key whose fingerprint differs from this one.
    #[must_use]
    pub fn is_for_another(&self, fingerprint: &str) -> bool {
        self.root_key.as_ref().is_some_and(|named| named != fingerprint)
    }

    /// Returns the tokens of the slots.
    #[must_use]
    pub fn tokens(&self) -> Vec<TokenPlace> {
        self.slots.values().filter_map(Slot::token).map(crate::Token::place).collect()
    }

    /// Returns whether the file alone opens the root key.
    #[must_use]
    pub fn is_clear(&self) -> bool {
        self.slots.values().any(Slot::is_clear)
    }

    /// Returns the number of slots that certainly open while all nodes of `cluster` are sealed. May
    /// ask the KMS of a slot for the name of its cluster.
    #[must_use]
    pub fn count_independent_of(&self, cluster: &SealingKms) -> usize {
        self.slots.values().filter(|slot| slot.is_independent_of(cluster)).count()
    }

    /// Returns whether a slot has a passphrase.
    #[must_use]
    pub fn has_passphrase(&self) -> bool {
        self.slots.values().any(Slot::needs_passphrase)
    }

    /// Returns whether there is a slot for `unlock`.
    #[must_use]
    pub fn accepts(&self, unlock: &Unlock) -> bool {
        self.slots.values().any(|slot| slot.accepts(unlock))
    }

    /// Returns whether `share` belongs to the slot `name`.
    #[must_use]
    pub fn has_share(&self, name: &str, share: Share) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.missing(&[share]).is_some())
    }

    /// Returns the number of missing shares; `None` if none of `shares` belongs to a slot.
    #[must_use]
    pub fn missing_shares(&self, shares: &[Share]) -> Option<usize> {
        self.slots.values().filter_map(|slot| slot.missing(shares)).min()
    }

    /// Opens the root key with the first slot that works.
    ///
    /// # Errors
    /// Names the reason for each slot.
    pub fn open(&self, unlock: &Unlock) -> Result<RootKey, SealError> {
        let mut failures = Vec::new();
        for (name, slot) in self.slots.iter().filter(|(_, slot)| slot.accepts(unlock)) {
            match slot.open(unlock) {
                Ok(key) if self.root_key.is_none() || self.is_for(&key) => return Ok(key),
                Ok(_) => failures.push((name.clone(), SlotError::OtherRootKey)),
                Err(error) => failures.push((name.clone(), error)),
            }
        }
        Err(match unlock {
            _ if !failures.is_empty() => SealError::NotOpened(failures),
            Unlock::Automatic | Unlock::Kms => SealError::NeedsOperator,
            Unlock::Passphrase(_) => SealError::NoPassphraseSlot,
            Unlock::Shares(_) => SealError::ForeignShares,
        })
    }

    /// Adds or replaces a slot for `root_key`, the result of [`Self::open`]. Returns its shares.
    ///
    /// # Errors
    /// If the new slot cannot be created or opened, or would replace a slot although it may depend
    /// on `cluster`. Nothing is changed then.
    pub fn set(
        &mut self,
        name: &str,
        root_key: &RootKey,
        new: NewSlot,
        cluster: &SealingKms,
    ) -> Result<Vec<Share>, SealError> {
        if !is_valid_name(name) {
            return Err(SealError::InvalidName);
        }
        let is_replacement = self.slots.contains_key(name);
        if !is_replacement && self.slots.len() >= SLOTS_MAX {
            return Err(SealError::Full);
        }
        let (slot, unlock) = Slot::create(root_key, new)?;
        slot.open(&unlock).map_err(SealError::NewSlotClosed)?;
        if is_replacement && !slot.is_independent_of(cluster) {
            return Err(SealError::ReplacedByDependent(name.to_owned()));
        }
        self.slots.insert(name.to_owned(), slot);
        self.root_key = Some(root_key.fingerprint());
        Ok(if let Unlock::Shares(shares) = unlock { shares } else { Vec::new() })
    }

    /// Removes the slots that store `root_key` in plaintext. Unless `passphrase` opens one of the
    /// others, it gets a new slot, which replaces none.
    ///
    /// # Errors
    /// If the new slot cannot be created or opened.
    pub fn without_plaintext(
        mut self,
        root_key: &RootKey,
        passphrase: &SecretBytes,
    ) -> Result<Self, SealError> {
        let copy = || SecretBytes::copy_from(passphrase.expose());
        self.slots.retain(|_, slot| !slot.is_clear());
        self.root_key = Some(root_key.fingerprint());
        if self.open(&Unlock::Passphrase(copy())).is_ok() {
            return Ok(self);
        }
        let numbered = (2..=SLOTS_MAX).map(|number| format!("passphrase-{number}"));
        let mut names = ["passphrase".to_owned()].into_iter().chain(numbered);
        let free = names.find(|name| !self.slots.contains_key(name));
        let name = free.filter(|_| self.slots.len() < SLOTS_MAX).ok_or(SealError::Full)?;
        let (slot, unlock) = Slot::create(root_key, NewSlot::Passphrase(copy()))?;
        slot.open(&unlock).map_err(SealError::NewSlotClosed)?;
        self.slots.insert(name, slot);
        Ok(self)
    }

    /// Removes a slot. `open` gets the other slots that do not depend on `cluster`, and must open
    /// the root key with one of them.
    ///
    /// # Errors
    /// If there is no such slot, or no other one opens.
    pub fn without(
        mut self,
        name: &str,
        cluster: &SealingKms,
        open: impl FnOnce(&Self) -> Result<RootKey, Cause>,
    ) -> Result<(Self, RootKey), SealError> {
        if self.slots.remove(name).is_none() {
            return Err(SealError::NoSuchSlot(name.to_owned()));
        }
        if self.slots.is_empty() {
            return Err(SealError::OnlySlot(name.to_owned()));
        }
        let mut independent = self.clone();
        independent.slots.retain(|_, slot| slot.is_independent_of(cluster));
        if independent.slots.is_empty() {
            return Err(SealError::OnlyIndependentSlot(name.to_owned()));
        }
        let root_key = open(&independent).map_err(SealError::OthersClosed)?;
        Ok((self, root_key))
    }
}

#[cfg(test)]
mod tests;

//! Reading a backup. All functions block the thread.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};

use meridian_crypto::backup::{ContentKey, RecoveryKey};
use meridian_crypto::{RootKey, SealedEnvelope, Secret};
use meridian_state::records::rows::ROW_FORMAT;
use meridian_storage::{Moment, read_encoded_rows, read_rows};
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::ReadError;
use crate::contents::Contents;
use crate::format::{FRAME_BYTES_MAX, Header, MAGIC, VERSION};
use crate::key_files::fingerprint;

/// A backup whose checksum is right.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Its header.
    #[serde(flatten)]
    pub header: Header,
    /// Its checksum, hexadecimal.
    pub checksum: String,
}

/// A backup whose header was read, but not verified.
pub struct Backup<R> {
    frames: Frames<R>,
    header: Header,
    header_text: Vec<u8>,
    keys: SealedEnvelope,
}

impl<R: Read + Send> Backup<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// If the input is not a backup, or has a newer format.
    pub fn begin(input: R) -> Result<Self, ReadError> {
        let mut frames = Frames { input, hash: Sha256::new() };
        for expected in MAGIC {
            if frames.bytes(1)? != [*expected] {
                return Err(ReadError::NotABackup);
            }
        }
        let version = frames.bytes(1)?[0];
        if version != VERSION {
            return Err(ReadError::NewerFormat(version));
        }
        let header_text = frames.next()?;
        let header = serde_json::from_slice(&header_text).map_err(|_| ReadError::Modified)?;
        let keys = SealedEnvelope { encapsulated_key: frames.next()?, ciphertext: frames.next()? };
        Ok(Self { frames, header, header_text, keys })
    }

    /// Returns the header.
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// Verifies the checksum, which detects damage but no forgery.
    ///
    /// # Errors
    /// If the backup is incomplete or damaged.
    pub fn check(mut self) -> Result<Summary, ReadError> {
        while !self.frames.next()?.is_empty() {}
        Ok(Summary { checksum: self.frames.finish(None)?, header: self.header })
    }

    /// Checks by the header alone that this version and this key can open the backup.
    ///
    /// # Errors
    /// If the backup is newer, or needs another key.
    pub fn accepts(&self, recovery_key: &RecoveryKey) -> Result<(), ReadError> {
        self.choose_key(std::slice::from_ref(recovery_key)).map(drop)
    }

    /// Returns the one of `recovery_keys` that opens the backup.
    ///
    /// # Errors
    /// See [`Self::accepts`].
    pub fn choose_key<'a>(
        &self,
        recovery_keys: &'a [RecoveryKey],
    ) -> Result<&'a RecoveryKey, ReadError> {
        if self.header.row_format > ROW_FORMAT {
            return Err(ReadError::NewerRows(self.header.row_format));
        }
        let needed = &self.header.recovery_key;
        let given: Vec<String> =
            recovery_keys.iter().map(|key| fingerprint(key.public())).collect();
        let position = given.iter().position(|fingerprint| fingerprint == needed);
        position.map(|position| &recovery_keys[position]).ok_or_else(|| {
            ReadError::WrongRecoveryKey { needed: needed.clone(), given: given.join(" or ") }
        })
    }

    /// Decrypts the backup, and authenticates it with `root_key`. Without one, the backup must
    /// contain its root key, and a forgery is not detected.
    ///
    /// # Errors
    /// If a key is wrong, or the backup is incomplete, modified or newer.
    pub fn open(
        self,
        recovery_key: &RecoveryKey,
        root_key: Option<RootKey>,
    ) -> Result<Contents, ReadError> {
        let Header { region, partition, keys, .. } = self.header.clone();
        let (summary, state, root_key) =
            self.decrypt(recovery_key, root_key, |rows| read_rows(rows, &region, partition))?;
        if state.total_keys() != keys {
            return Err(ReadError::Modified);
        }
        Contents::new(summary, state, root_key)
    }

    /// Like [`Self::open`], but leaves the rows encoded, so that later changes can be applied.
    pub(crate) fn open_encoded(
        self,
        recovery_key: &RecoveryKey,
        root_key: Option<&RootKey>,
    ) -> Result<EncodedContents, ReadError> {
        let copy = |key: &RootKey| {
            RootKey::from_seal(Secret::init(|copy| *copy = *key.expose_to_seal().expose()))
        };
        let (summary, rows, root_key) =
            self.decrypt(recovery_key, root_key.map(copy), |rows| read_encoded_rows(rows))?;
        Ok(EncodedContents { summary, rows: rows.into_iter().collect(), root_key })
    }

    /// Verifies that a node with `root_key` has written the backup, without decrypting it.
    pub(crate) fn authenticate(mut self, root_key: &RootKey) -> Result<(), ReadError> {
        while !self.frames.next()?.is_empty() {}
        self.frames.finish(Some(root_key)).map(drop)
    }

    fn decrypt<T>(
        mut self,
        recovery_key: &RecoveryKey,
        root_key: Option<RootKey>,
        read: impl FnOnce(&mut Decrypted<'_, R>) -> io::Result<T>,
    ) -> Result<(Summary, T, RootKey), ReadError> {
        self.accepts(recovery_key)?;
        let (key, included) =
            recovery_key.open(&self.keys, &self.header_text).map_err(|_| ReadError::Modified)?;
        let root_key = choose_root_key(&self.header, included, root_key)?;
        let frames = &mut self.frames;
        let mut content =
            Decrypted { frames, key: Some(key), chunk: Cursor::default(), failure: None };
        let rows = read(&mut content);
        let rows = content.failure.map_or_else(|| rows.map_err(ReadError::Rows), Err)?;
        let checksum = self.frames.finish(Some(&root_key))?;
        Ok((Summary { header: self.header, checksum }, rows, root_key))
    }
}

/// An authentic backup whose rows are still encoded.
pub(crate) struct EncodedContents {
    pub(crate) summary: Summary,
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) root_key: RootKey,
}

impl EncodedContents {
    pub(crate) fn is_at(&self, moment: Moment) -> bool {
        let Header { log_index, at_ms, .. } = self.summary.header;
        moment == Moment { index: log_index, at_ms }
    }
}

/// Returns the root key, if the header, the key in the backup and the given one agree.
fn choose_root_key(
    header: &Header,
    included: Option<RootKey>,
    given: Option<RootKey>,
) -> Result<RootKey, ReadError> {
    let is_named = |key: &RootKey| key.fingerprint() == header.root_key;
    if included.is_some() != header.has_root_key || !included.iter().all(is_named) {
        return Err(ReadError::Modified);
    }
    match (given, included) {
        (Some(given), _) if is_named(&given) => Ok(given),
        (Some(_), Some(_)) => Err(ReadError::OtherRootKey),
        (Some(given), None) => Err(ReadError::WrongRootKey {
            needed: header.root_key.clone(),
            given: given.fingerprint(),
        }),
        (None, Some(included)) => Ok(included),
        (None, None) => Err(ReadError::NoRootKey),
    }
}

struct Frames<R> {
    input: R,
    hash: Sha256,
}

impl<R: Read> Frames<R> {
    fn bytes(&mut self, length: usize) -> Result<Vec<u8>, ReadError> {
        let mut bytes = vec![0; length];
        self.input.read_exact(&mut bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => ReadError::Incomplete,
            _ => ReadError::Io(error),
        })?;
        self.hash.update(&bytes);
        Ok(bytes)
    }

    fn next(&mut self) -> Result<Vec<u8>, ReadError> {
        let length = self.bytes(4)?.into_iter().fold(0, |sum, byte| (sum << 8) | usize::from(byte));
        if length > FRAME_BYTES_MAX {
            return Err(ReadError::Modified);
        }
        self.bytes(length)
    }

    /// Verifies the end of the file, and returns the checksum.
    fn finish(mut self, root_key: Option<&RootKey>) -> Result<String, ReadError> {
        let tagged = self.hash.clone().finalize();
        let tag = self.bytes(32)?;
        let checksum = self.hash.clone().finalize();
        if self.bytes(32)? != checksum.as_slice()
            || self.input.read(&mut [0]).map_err(ReadError::Io)? > 0
        {
            return Err(ReadError::Modified);
        }
        if root_key.is_some_and(|key| !key.backup_tag_key().verify(&[&tagged], &tag)) {
            return Err(ReadError::NotAuthentic);
        }
        Ok(hex::encode(checksum))
    }
}

struct Decrypted<'a, R> {
    frames: &'a mut Frames<R>,
    /// `None` after the last chunk.
    key: Option<ContentKey>,
    chunk: Cursor<Vec<u8>>,
    /// The cause of a failed read, which the reader of rows cannot pass on.
    failure: Option<ReadError>,
}

impl<R: Read> Decrypted<'_, R> {
    fn fill(&mut self) -> Result<(), ReadError> {
        while let Some(key) = &mut self.key
            && self.chunk.position() == self.chunk.get_ref().len() as u64
        {
            let frame = self.frames.next()?;
            if frame.is_empty() {
                self.key = None;
            } else {
                self.chunk = Cursor::new(key.open(frame).map_err(|_| ReadError::Modified)?);
            }
        }
        Ok(())
    }
}

impl<R: Read> Read for Decrypted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Err(error) = self.fill() {
            self.failure.get_or_insert(error);
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.chunk.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::header;

    #[test]
    fn the_header_the_included_and_the_given_root_key_must_agree() {
        let key = |byte: u8| RootKey::from_seal(meridian_crypto::Secret::init(|it| it.fill(byte)));
        // The header names key 1.
        for (has_root_key, included, given, expected) in [
            (true, Some(1), None, "Ok"),
            (true, Some(1), Some(1), "Ok"),
            (false, None, Some(1), "Ok"),
            (false, None, None, "Err(NoRootKey"),
            (false, None, Some(2), "Err(WrongRootKey"),
            (true, Some(1), Some(2), "Err(OtherRootKey"),
            (false, Some(1), Some(2), "Err(Modified"),
            (false, Some(1), None, "Err(Modified"),
            (true, None, Some(1), "Err(Modified"),
            (true, Some(2), Some(1), "Err(Modified"),
        ] {
            let header = Header { has_root_key, root_key: key(1).fingerprint(), ..header() };
            let chosen = choose_root_key(&header, included.map(key), given.map(key)).map(drop);
            let case = format!("{has_root_key} {included:?} {given:?}: {chosen:?}");
            assert!(format!("{chosen:?}").starts_with(expected), "{case}");
        }
    }
}

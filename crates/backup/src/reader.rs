//! Reading a backup. All functions block the thread.

use std::io::{self, Cursor, Read};

use anyhow::{Context, Result, ensure};
use meridian_crypto::backup::{ContentKey, RecoveryKey};
use meridian_crypto::{RootKey, SealedEnvelope};
use meridian_state::records::rows::ROW_FORMAT;
use meridian_storage::read_rows;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::contents::Contents;
use crate::format::{FRAME_BYTES_MAX, Header, MAGIC, VERSION};
use crate::key_files::fingerprint;

const MODIFIED: &str = "the backup is damaged or was modified";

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
    pub fn begin(input: R) -> Result<Self> {
        let mut frames = Frames { input, hash: Sha256::new() };
        ensure!(frames.bytes(MAGIC.len())? == MAGIC, "the file is not a backup of Meridian");
        let version = frames.bytes(1)?[0];
        ensure!(
            version == VERSION,
            "the backup has format {version}; use a newer version of Meridian"
        );
        let header_text = frames.next()?;
        let header = serde_json::from_slice(&header_text).ok().context(MODIFIED)?;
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
    pub fn check(mut self) -> Result<Summary> {
        while !self.frames.next()?.is_empty() {}
        Ok(Summary { checksum: self.frames.finish(None)?, header: self.header })
    }

    /// Decrypts and authenticates the backup. Calls `root_key` unless the backup contains it.
    ///
    /// # Errors
    /// If a key is wrong, or the backup is incomplete, modified or newer.
    pub fn open(
        mut self,
        recovery_key: &RecoveryKey,
        root_key: impl FnOnce() -> Result<RootKey>,
    ) -> Result<Contents> {
        let header = self.header;
        let format = header.row_format;
        ensure!(
            format <= ROW_FORMAT,
            "the backup has rows of format {format}; use a newer version of Meridian"
        );
        require_key("recovery", &header.recovery_key, &fingerprint(recovery_key.public()))?;
        let (key, included) =
            recovery_key.open(&self.keys, &self.header_text).ok().context(MODIFIED)?;
        let root_key = included.map_or_else(root_key, Ok)?;
        require_key("root", &header.root_key, &root_key.fingerprint())?;
        let content =
            Decrypted { frames: &mut self.frames, key: Some(key), chunk: Cursor::default() };
        let state = read_rows(content, &header.region, header.partition)?;
        let checksum = self.frames.finish(Some(&root_key))?;
        Contents::new(Summary { header, checksum }, state, root_key)
    }
}

fn require_key(kind: &str, needed: &str, given: &str) -> Result<()> {
    ensure!(
        needed == given,
        "the backup needs the {kind} key {}, but this is {given}",
        needed.escape_debug()
    );
    Ok(())
}

struct Frames<R> {
    input: R,
    hash: Sha256,
}

impl<R: Read> Frames<R> {
    fn bytes(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.input.read_exact(&mut bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => io::Error::other("the backup is incomplete"),
            _ => error,
        })?;
        self.hash.update(&bytes);
        Ok(bytes)
    }

    fn next(&mut self) -> io::Result<Vec<u8>> {
        let length = self.bytes(4)?.into_iter().fold(0, |sum, byte| (sum << 8) | usize::from(byte));
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other(MODIFIED));
        }
        self.bytes(length)
    }

    /// Verifies the end of the file, and returns the checksum.
    fn finish(mut self, root_key: Option<&RootKey>) -> Result<String> {
        let tagged = self.hash.clone().finalize();
        let tag = self.bytes(32)?;
        let checksum = self.hash.clone().finalize();
        ensure!(
            self.bytes(32)? == checksum.as_slice() && self.input.read(&mut [0])? == 0,
            MODIFIED
        );
        let is_authentic = root_key.is_none_or(|key| key.backup_tag_key().verify(&[&tagged], &tag));
        ensure!(is_authentic, "the backup was not written by a node of this Region");
        Ok(hex::encode(checksum))
    }
}

struct Decrypted<'a, R> {
    frames: &'a mut Frames<R>,
    /// `None` after the last chunk.
    key: Option<ContentKey>,
    chunk: Cursor<Vec<u8>>,
}

impl<R: Read> Read for Decrypted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(key) = &mut self.key
            && self.chunk.position() == self.chunk.get_ref().len() as u64
        {
            let frame = self.frames.next()?;
            if frame.is_empty() {
                self.key = None;
            } else {
                self.chunk = Cursor::new(key.open(frame).map_err(|_| io::Error::other(MODIFIED))?);
            }
        }
        self.chunk.read(buffer)
    }
}

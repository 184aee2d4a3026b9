//! A backup, and the keys that open it.

use std::io::Read;
use std::path::{Path, PathBuf};

use meridian_backup::{Backup, Contents, Header, ReadError, Summary, key_files};
use meridian_crypto::RootKey;
use meridian_crypto::backup::RecoveryKey;
use meridian_node::config::SealSection;

use crate::error::{Cause, RecoveryError, Result};

/// Opens root keys with the means that the operator has given, or asks for them.
pub trait SealOpener {
    /// Opens a file `root.key`.
    ///
    /// # Errors
    /// If no slot opens.
    fn open_file(&self, file: &Path) -> std::result::Result<RootKey, Cause>;

    /// Opens the root key of a node.
    ///
    /// # Errors
    /// If no slot opens.
    fn open_seal(&self, seal: &SealSection) -> std::result::Result<RootKey, Cause>;
}

/// The keys that an operator has named.
#[derive(Clone, Copy)]
pub struct Keys<'a> {
    /// The files with the private halves of recovery keys.
    pub recovery_keys: &'a [PathBuf],
    /// The `root.key` of the backup's Region.
    pub root_key: Option<&'a Path>,
    /// The means to open root keys.
    pub opener: &'a dyn SealOpener,
}

impl Keys<'_> {
    pub(crate) fn read_recovery_keys(&self) -> Result<Vec<RecoveryKey>> {
        self.recovery_keys.iter().map(|file| Ok(key_files::read_private(file)?)).collect()
    }

    pub(crate) fn given_root_key(&self) -> Result<Option<RootKey>> {
        let opened = self.root_key.map(|file| self.opener.open_file(file));
        opened.transpose().map_err(RecoveryError::RootKey)
    }

    pub(crate) fn root_key_of(&self, seal: Option<&SealSection>) -> Result<Option<RootKey>> {
        seal.map(|seal| self.opener.open_seal(seal)).transpose().map_err(RecoveryError::RootKey)
    }
}

/// A backup whose header was read. It is read only once, so it can come from a pipe.
pub struct BackupFile {
    name: PathBuf,
    backup: Backup<Box<dyn Read + Send>>,
}

impl BackupFile {
    /// Reads the header from `input`. Errors contain `name`.
    ///
    /// # Errors
    /// If the input is no backup.
    pub fn begin(name: &Path, input: Box<dyn Read + Send>) -> Result<Self> {
        Ok(Self { name: name.to_owned(), backup: Backup::begin(input).map_err(named(name))? })
    }

    /// Verifies the checksum.
    ///
    /// # Errors
    /// If the backup is incomplete or damaged.
    pub fn inspect(self) -> Result<Summary> {
        self.backup.check().map_err(named(&self.name))
    }

    /// Decrypts the backup. Authenticates it with the given root key, or else with that of `seal`.
    ///
    /// # Errors
    /// If a key is wrong or missing, or the backup is damaged.
    pub fn open(self, keys: Keys<'_>, seal: Option<&SealSection>) -> Result<Contents> {
        let recovery_keys = keys.read_recovery_keys()?;
        self.choose_key(&recovery_keys)?;
        let root_key = match keys.given_root_key()? {
            Some(given) => Some(given),
            None => keys.root_key_of(seal)?,
        };
        self.decrypt(&recovery_keys, root_key)
    }

    pub(crate) fn name(&self) -> &Path {
        &self.name
    }

    pub(crate) const fn header(&self) -> &Header {
        self.backup.header()
    }

    /// Compares the recovery keys, before anybody is asked for a passphrase.
    pub(crate) fn choose_key<'a>(&self, keys: &'a [RecoveryKey]) -> Result<&'a RecoveryKey> {
        self.backup.choose_key(keys).map_err(named(&self.name))
    }

    pub(crate) fn decrypt(
        self,
        recovery_keys: &[RecoveryKey],
        root_key: Option<RootKey>,
    ) -> Result<Contents> {
        let recovery_key = self.choose_key(recovery_keys)?;
        self.backup.open(recovery_key, root_key).map_err(named(&self.name))
    }
}

fn named(name: &Path) -> impl FnOnce(ReadError) -> RecoveryError {
    move |source| RecoveryError::Backup { name: name.to_owned(), source }
}

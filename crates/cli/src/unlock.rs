//! The means with which a command opens a root key.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result};
use meridian_admin::Passphrase;
use meridian_crypto::RootKey;
use meridian_deployment::{Cause, RootKeyOpener};
use meridian_node::config::SealSection;
use meridian_node::seal;
use meridian_recovery::SealOpener;
use meridian_seals::{SealFile, Share, Unlock};
use meridian_system::text_file;

/// Without any of these, a command uses a slot that needs no operator, or asks for the passphrase.
#[derive(Debug, clap::Args)]
pub(crate) struct UnlockArguments {
    /// File with the passphrase of the root key; if left out, the command asks for it when needed.
    #[arg(long, global = true, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// File with a share of the root key; give it once for each share.
    #[arg(long, global = true, value_name = "FILE")]
    share_file: Vec<PathBuf>,
    #[arg(skip)]
    typed: OnceLock<Passphrase>,
}

impl UnlockArguments {
    pub(crate) fn open(&self, file: &SealFile) -> Result<RootKey> {
        self.open_with(file, self.passphrase_file.as_deref())
    }

    fn open_with(&self, file: &SealFile, passphrase_file: Option<&Path>) -> Result<RootKey> {
        let shares =
            Unlock::Shares(self.share_file.iter().map(|it| read_share(it)).collect::<Result<_>>()?);
        if file.accepts(&shares) {
            return Ok(file.open(&shares)?);
        }
        let passphrase = match passphrase_file.filter(|_| file.has_passphrase()) {
            Some(path) => seal::read_passphrase(path)?,
            None if file.accepts(&Unlock::Automatic) => return Ok(file.open(&Unlock::Automatic)?),
            None if file.has_passphrase() => {
                let typed = self.typed.get().cloned().map_or_else(seal::ask_passphrase, Ok)?;
                self.typed.get_or_init(|| typed).clone()
            }
            None => anyhow::bail!("give shares of this root key with --share-file"),
        };
        Ok(file.open(&Unlock::Passphrase(passphrase.to_secret()))?)
    }
}

impl RootKeyOpener for UnlockArguments {
    fn is_given(&self) -> bool {
        self.passphrase_file.is_some() || !self.share_file.is_empty()
    }

    fn open(&self, file: &SealFile) -> Result<RootKey, Cause> {
        Ok(self.open_with(file, self.passphrase_file.as_deref())?)
    }
}

impl SealOpener for UnlockArguments {
    fn open_file(&self, file: &Path) -> Result<RootKey, Cause> {
        let opened = self.open(&SealFile::read(file)?);
        Ok(opened.with_context(|| format!("opening {}", file.display()))?)
    }

    fn open_seal(&self, seal: &SealSection) -> Result<RootKey, Cause> {
        let passphrase_file = self.passphrase_file.as_deref().or(seal.passphrase_file());
        let opened = self.open_with(&SealFile::read(seal.path())?, passphrase_file);
        Ok(opened.with_context(|| format!("opening {}", seal.path().display()))?)
    }
}

pub(crate) fn read_share(file: &Path) -> Result<Share> {
    let read = || anyhow::Ok(Share::parse(&text_file::read(file, 1)?)?);
    read().with_context(|| format!("reading {}", file.display()))
}

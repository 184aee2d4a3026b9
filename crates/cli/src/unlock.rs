//! The means with which a command opens a root key.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result, ensure};
use meridian_admin::Passphrase;
use meridian_crypto::RootKey;
use meridian_deployment::{Cause, RootKeyOpener};
use meridian_node::config::SealSection;
use meridian_node::seal;
use meridian_recovery::SealOpener;
use meridian_seals::{SealFile, Share, Unlock};
use meridian_system::error_text::with_causes;
use meridian_system::text_file;

use crate::output::print_stderr;

/// Without any of these, a command uses a slot that needs no operator, or asks for the passphrase.
#[derive(Debug, clap::Args)]
pub(crate) struct UnlockArguments {
    /// File containing the root key's passphrase. If you omit it, you are prompted when the
    /// passphrase is needed.
    #[arg(long, global = true, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// File containing a root key share. Pass one for each share.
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
        let with =
            |passphrase: Passphrase| Ok(file.open(&Unlock::Passphrase(passphrase.to_secret()))?);
        if let Some(path) = passphrase_file.filter(|_| file.has_passphrase()) {
            return with(seal::read_passphrase(path)?);
        }
        if file.accepts(&Unlock::Automatic) {
            match file.open(&Unlock::Automatic) {
                // A KMS or a token may be lost in the same disaster.
                Err(error) if file.has_passphrase() => {
                    print_stderr(&format!(
                        "Falling back to the passphrase: {}\n",
                        with_causes(&error)
                    ));
                }
                opened => return Ok(opened?),
            }
        }
        let outdated = if self.share_file.is_empty() {
            ""
        } else {
            "; the shares that you passed don't belong to it"
        };
        ensure!(file.has_passphrase(), "pass this root key's shares with --share-file{outdated}");
        if !self.share_file.is_empty() {
            print_stderr(
                "Falling back to the passphrase, because the shares don't match any usable slot\n",
            );
        }
        // The root keys of two deployments can have different passphrases.
        if let Some(Ok(root_key)) = self.typed.get().cloned().map(with) {
            return Ok(root_key);
        }
        let typed = seal::ask_passphrase()?;
        self.typed.get_or_init(|| typed.clone());
        with(typed)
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

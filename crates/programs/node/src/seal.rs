//! Access to the root key of a Region (`[seal]`), and input of its passphrase.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use meridian_admin::Passphrase;
use meridian_crypto::{RootKey, SecretBytes};
use meridian_seals::{SealFile, Unlock, passphrase};
use meridian_system::error_text::with_causes;
use meridian_system::private_files::read_secret;

use crate::config::SealSection;

/// With this environment variable, a node opens no slot by itself.
pub const START_SEALED: &str = "MERIDIAN_START_SEALED";

/// Opens the root key; logs the reason and returns `None` if the node must start sealed.
///
/// # Errors
/// Returns an error if the file is damaged or does not match the configuration, or if the
/// configured passphrase is wrong.
pub(crate) fn open_at_start(seal: &SealSection) -> Result<Option<RootKey>> {
    let path = seal.path();
    if !path.exists() {
        tracing::error!(
            file = %path.display(),
            "there is no root key, so the node starts sealed and refuses all requests"
        );
        return Ok(None);
    }
    if std::env::var_os(START_SEALED).is_some() {
        tracing::warn!(
            "an operator has sealed this node; it refuses all requests until you run `meridian \
             node unseal`"
        );
        return Ok(None);
    }
    let file = SealFile::read(path).context("opening the seal")?;
    ensure!(
        matches!(seal, SealSection::File { .. }) || !file.is_clear() || file.has_passphrase(),
        "opening the seal: {} is not a root key sealed by a passphrase",
        path.display()
    );
    if let Some(passphrase_file) = seal.passphrase_file().filter(|_| file.has_passphrase()) {
        let opened = file.open(&Unlock::Passphrase(read_passphrase(passphrase_file)?.to_secret()));
        return opened.with_context(|| format!("opening the seal: {}", path.display())).map(Some);
    }
    let opened = file.open(&Unlock::Automatic).inspect_err(|error| {
        tracing::warn!(
            reason = with_causes(error),
            "the node starts sealed and refuses all requests until you run `meridian node unseal`"
        );
    });
    Ok(opened.ok())
}

/// Returns the root key if its file alone opens it.
#[must_use]
pub fn open_if_clear(seal: &SealSection) -> Option<RootKey> {
    SealFile::read(seal.path()).ok().filter(SealFile::is_clear)?.open(&Unlock::Automatic).ok()
}

/// Reads the passphrase in a file.
///
/// # Errors
/// Names the file.
pub fn read_passphrase(file: &Path) -> Result<Passphrase> {
    let text = read(file)?;
    // In a slot of an earlier version, a byte order mark may have counted towards the length.
    let marked = format!("{}{text}", passphrase::BYTE_ORDER_MARK);
    let parsed = Passphrase::parse(text).or_else(|_| Passphrase::parse(marked));
    parsed.with_context(|| file.display().to_string())
}

/// Reads the passphrase for a new slot, in the spelling that every similar text has.
///
/// # Errors
/// Names the file.
pub fn read_new_passphrase(file: &Path) -> Result<SecretBytes> {
    let text = passphrase::canonical(&read(file)?);
    let name = || file.display().to_string();
    // Nobody could type such a passphrase again.
    ensure!(!text.contains('\0'), "{}: it contains a zero character; save it as UTF-8", name());
    Ok(Passphrase::parse(text).with_context(name)?.to_secret())
}

fn read(file: &Path) -> Result<String> {
    read_secret(file).with_context(|| format!("reading {}", file.display()))
}

/// Asks for the passphrase on the terminal, without echo.
///
/// # Errors
/// Returns an error if there is no terminal.
pub fn ask_passphrase() -> Result<Passphrase> {
    let typed = rpassword::prompt_password("Passphrase for the Region's root key: ");
    Ok(Passphrase::parse(
        typed.context("there is no terminal to ask for the passphrase; use --passphrase-file")?,
    )?)
}

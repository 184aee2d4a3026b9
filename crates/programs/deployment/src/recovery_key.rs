//! The key pair for which backups are encrypted.

use std::path::{Path, PathBuf};

use meridian_system::private_files::{read_bytes, write_new};

use crate::error::{DeploymentError, Result};

/// Returns the public half of the recovery key. Operators move the private half elsewhere.
pub(crate) fn load_or_make_recovery_key(folder: &Path) -> Result<Vec<u8>> {
    let public = folder.join("recovery.pub");
    if !public.exists() {
        create_recovery_key(&folder.join("recovery.key"))?;
    }
    Ok(read_bytes(&public)?)
}

/// Writes a new recovery key to `file`, and its public half beside it. Returns the second file.
///
/// # Errors
/// If one of the files exists.
pub fn create_recovery_key(file: &Path) -> Result<PathBuf> {
    let beside = file.with_extension("pub");
    if beside == file {
        return Err(DeploymentError::RecoveryKeyName);
    }
    if beside.exists() {
        return Err(DeploymentError::RecoveryKeyExists(beside));
    }
    let (private, public) = meridian_backup::key_files::generate()?;
    write_new(file, private.as_bytes())?;
    write_new(&beside, public.as_bytes())?;
    Ok(beside)
}

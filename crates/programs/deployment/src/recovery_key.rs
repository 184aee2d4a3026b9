//! The key pair for which backups are encrypted.

use std::path::{Path, PathBuf};

use meridian_backup::key_files;
use meridian_system::private_files::ownership::list_file_as_generated;
use meridian_system::private_files::{draft_of, read_bytes};

use crate::error::{DeploymentError, Result};
use crate::new_files::{create, publish_draft, require_absent, write_draft};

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
    require_absent(&beside)?;
    if !is_interrupted(file, &beside) {
        require_absent(file)?;
        list_file_as_generated(file)?;
        let (private, public) = key_files::generate()?;
        write_draft(&beside, public.as_bytes())?;
        create(file, private.as_bytes())?;
    }
    publish_draft(&beside)?;
    Ok(beside)
}

/// Returns whether an earlier run has written the private half, but only drafted the public one.
fn is_interrupted(private: &Path, public: &Path) -> bool {
    let drafted = key_files::read_public(&draft_of(public)).ok();
    let halves = key_files::read_private(private).ok().zip(drafted);
    halves.is_some_and(|(private, public)| private.public().as_bytes() == public.as_bytes())
}

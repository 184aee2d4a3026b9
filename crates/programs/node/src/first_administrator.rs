//! File with the secret of the first administrator. It is needed once, and is a risk afterwards.

use std::io::ErrorKind;

use anyhow::{Context, Result};
use meridian_consensus::Group;
use meridian_service::FirstAdministrator;
use meridian_system::private_files::read_secret;

use crate::config::AdministratorSection;

/// Returns the first administrator, or `None` if the file with the secret does not exist, as after
/// the first start.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub(crate) fn load(section: &AdministratorSection) -> Result<Option<FirstAdministrator>> {
    let file = &section.secret_access_key_file;
    let secret = match read_secret(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            tracing::info!(
                file = %file.display(),
                "the first administrator's secret is missing, so no administrator will be created, \
                 even if the account has no users"
            );
            return Ok(None);
        }
        read => read.with_context(|| {
            format!("reading the secret in [administrator] from {}", file.display())
        })?,
    };
    Ok(Some(FirstAdministrator {
        account: section.account,
        user: section.user.clone(),
        access_key_id: section.access_key_id.clone(),
        secret: secret.trim().into(),
    }))
}

/// Returns whether the node has deleted the file with the secret, or someone else has.
pub(crate) fn is_used_up(section: &AdministratorSection) -> bool {
    section.delete_secret_file && !section.secret_access_key_file.exists()
}

/// Waits until the administrator exists, then deletes the file with the secret if the configuration
/// allows it.
pub(crate) async fn delete_secret(group: Group, section: AdministratorSection) {
    let file = &section.secret_access_key_file;
    let mut applied = group.applied();
    while group.state().lacks_administrator(section.account) {
        if applied.changed().await.is_err() {
            return;
        }
    }
    if !file.exists() {
        return;
    }
    if !section.delete_secret_file {
        tracing::warn!(
            file = %file.display(),
            "the administrator has been created; delete this file, which contains its secret"
        );
        return;
    }
    if let Err(error) = std::fs::remove_file(file) {
        tracing::warn!(
            file = %file.display(), %error,
            "delete this file: it contains an administrator's secret"
        );
    }
}

//! Download of a backup.

use meridian_api_types::admin::Request;
use meridian_api_types::admin::calls::RecordBackup;
use meridian_backup::{Destination, Header, StoreError, Summary};
use meridian_model::Region;
use meridian_system::error_text::with_causes;
use serde::Serialize;

use crate::client::{AdminClient, ClientError};

/// A backup that is stored completely, with the right checksum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredBackup {
    /// Its header and checksum.
    #[serde(flatten)]
    pub summary: Summary,
    /// The size of the file.
    pub bytes: u64,
    /// The reason why the Region has not recorded the backup, so that its status does not show it.
    pub not_recorded: Option<String>,
}

/// Progress of [`back_up`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupEvent {
    /// A part was written.
    Received {
        /// The size of all parts so far.
        bytes: u64,
    },
    /// All parts are written, and the checksum is verified.
    Verifying,
}

/// Reasons why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The node did not send the whole backup.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The backup cannot be written, or is damaged.
    #[error(transparent)]
    Destination(#[from] StoreError),
}

/// Writes a backup of the Region to `destination`. The Region records a file, but nothing that
/// went into a pipe, which may lead nowhere.
///
/// # Errors
/// [`BackupError`]. A backup that is complete but not recorded is not an error.
pub async fn back_up(
    client: &AdminClient,
    region: Option<&Region>,
    mut destination: Destination,
    with_root_key: bool,
    mut progress: impl FnMut(BackupEvent),
) -> Result<StoredBackup, BackupError> {
    let mut answer = client.begin(region, Request::Backup { with_root_key }).await?;
    let mut bytes = 0;
    while let Some(part) = answer.next().await? {
        destination.write(&part).await?;
        bytes += part.len() as u64;
        progress(BackupEvent::Received { bytes });
    }
    progress(BackupEvent::Verifying);
    let is_file = destination.is_file();
    let summary = destination.finish().await?;
    if !is_file {
        return Ok(StoredBackup { summary, bytes, not_recorded: None });
    }
    let Header { at_ms, node, .. } = summary.header;
    let recorded = client.call(region, RecordBackup { at_ms, node }).await;
    let not_recorded = recorded.err().map(|error| with_causes(&error));
    Ok(StoredBackup { summary, bytes, not_recorded })
}

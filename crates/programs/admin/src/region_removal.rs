//! Removal of a lost Region from the records of another one.

use meridian_api_types::admin::calls::RemoveRegion;
use meridian_model::Region;
use serde::Serialize;

use crate::client::{AdminClient, ClientError};

/// The result of [`remove_region`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RegionRemoval {
    /// The removed Region.
    pub lost: Region,
    /// Number of sets that no longer have a replica there.
    pub changed: usize,
    /// Number of replicas whose primary is in the removed Region. They must be promoted.
    pub orphans: usize,
}

/// Progress of [`remove_region`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalEvent {
    /// Some sets were changed, and more remain.
    Changed {
        /// Number of sets that were changed so far.
        sets: usize,
    },
}

/// Removes `lost` from the records of `region`.
///
/// # Errors
/// [`ClientError`]. The removal can be repeated.
pub async fn remove_region(
    client: &AdminClient,
    region: Option<&Region>,
    lost: &Region,
    mut progress: impl FnMut(RemovalEvent),
) -> Result<RegionRemoval, ClientError> {
    let mut changed = 0;
    loop {
        let step = client.call(region, RemoveRegion { lost: lost.clone() }).await?;
        changed += step.changed;
        if !step.remaining {
            return Ok(RegionRemoval { lost: lost.clone(), changed, orphans: step.orphans });
        }
        progress(RemovalEvent::Changed { sets: changed });
    }
}

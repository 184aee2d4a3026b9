//! Where a Region's continuous backup goes, and where a restore looks for it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use meridian_backup::Store;
use meridian_backup::chain::{Place, Shelf, Shelter, Shelves};
use meridian_model::Region;
use meridian_replication::backup_calls::BackupCaller;
use meridian_system::fault_gate::NoFaults;

use super::calls::place_of;
use crate::config::NodeConfig;
use crate::node::peer_addresses;

/// Two Regions can fail without any loss, and no Region has to keep more than two others' backups.
const DEFAULT_REGIONS_MAX: usize = 2;
/// Scheduled backups go to the same directory, and other Regions may share it.
const PERCENT_OF_BACKUP_DISK: u64 = 50;

/// Returns every place that may have the backup of the node's Region: the node itself, its
/// directory or bucket, and all nodes of all other Regions.
///
/// # Errors
/// If the node's certificate can't be used.
pub fn places(config: &NodeConfig) -> Result<Vec<Place>> {
    let mut places = own_places(config);
    for peer in &config.peer_regions {
        let tls = config.peer_tls()?;
        for node in peer_addresses(&peer.members) {
            let caller = BackupCaller::new(&tls, &peer.region, &node, Arc::new(NoFaults))?;
            places.push(place_of(caller));
        }
    }
    Ok(places)
}

/// Returns those of the [`places`] that aren't in another Region.
pub(crate) fn own_places(config: &NodeConfig) -> Vec<Place> {
    std::iter::once(own_copy(config)).chain(own_store(config)).collect()
}

/// Returns the place beside the audit trail, for a Region that has no destination.
pub(super) fn own_copy(config: &NodeConfig) -> Place {
    let root = config.audit.directory.as_ref().unwrap_or(&config.node.data_dir);
    Place::Folder(Shelves::new(root, config.backup.history()).of(&config.node.region))
}

/// Returns the configured directory or bucket.
pub(super) fn own_store(config: &NodeConfig) -> Option<Place> {
    let region = config.node.region.clone();
    let retention = (config.backup.keep > 0).then(|| config.backup.history());
    Some(match config.backup.store()? {
        Store::Bucket(bucket) => Place::Bucket { bucket, region, retention },
        Store::Folder(root) => {
            let path = Place::path_of(&region);
            Place::Folder(Shelf::new(&root, Path::new(&path), PERCENT_OF_BACKUP_DISK, retention))
        }
    })
}

/// Returns how well the configured directory or bucket protects the Region. Blocks the thread.
pub(super) fn shelter_of_store(config: &NodeConfig) -> Shelter {
    let Some(directory) = &config.backup.directory else { return Shelter::Elsewhere };
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    // This also notices a disk for backups that isn't mounted.
    if device(directory) == device(&config.node.data_dir) {
        Shelter::None
    } else {
        Shelter::OtherDisk
    }
}

/// Returns the Regions that keep the backup of `own`. By default these are the next ones in
/// alphabetical order, which spreads the backups evenly. `peers` is sorted.
pub(super) fn keepers(own: &Region, peers: &[Region], chosen: Option<&[Region]>) -> Vec<Region> {
    let (before, after) = peers.split_at(peers.partition_point(|peer| peer < own));
    let in_turn = after.iter().chain(before).cloned();
    match chosen {
        Some(chosen) => in_turn.filter(|peer| chosen.contains(peer)).collect(),
        None => in_turn.take(DEFAULT_REGIONS_MAX).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_goes_to_the_next_two_regions_unless_others_are_chosen() {
        let regions = |names: &[&str]| -> Vec<Region> {
            names.iter().map(|name| name.parse().unwrap()).collect()
        };
        let own = "us-east-1".parse().unwrap();
        let peers = regions(&["ap-south-1", "eu-west-1", "us-west-2"]);
        assert_eq!(keepers(&own, &peers, None), regions(&["us-west-2", "ap-south-1"]));
        assert_eq!(keepers(&own, &peers, Some(&peers[1..2])), regions(&["eu-west-1"]));
        assert_eq!(keepers(&own, &peers, Some(&[])), []);
    }
}

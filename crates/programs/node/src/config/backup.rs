//! `[backup]`

use std::path::PathBuf;
use std::time::Duration;

use meridian_backup::{Bucket, BucketSection, Store};
use meridian_model::Region;
use meridian_system::time_text::parse_duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::PeerRegionSection;

/// `[backup]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupSection {
    /// The public recovery key.
    pub recovery_key: PathBuf,
    /// The directory for the continuous backup and scheduled backups.
    pub directory: Option<PathBuf>,
    /// The bucket for the continuous backup and scheduled backups.
    pub s3: Option<BucketSection>,
    /// The time between scheduled backups, such as `1h`.
    pub interval: String,
    /// The number of scheduled backups to keep, or 0 to keep them all.
    pub keep: usize,
    /// Includes the root key in the backups in the directory or bucket.
    pub with_root_key: bool,
    /// The other Regions that keep this Region's continuous backup. Default: up to two. With an
    /// empty list, no backup leaves the Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<String>>")]
    pub regions: Option<Vec<Region>>,
    /// How many days back the continuous backups that this node stores can be restored.
    pub history_days: u16,
}

impl Default for BackupSection {
    fn default() -> Self {
        Self {
            recovery_key: "recovery.pub".into(),
            directory: None,
            s3: None,
            interval: "1h".to_owned(),
            keep: 168,
            with_root_key: false,
            regions: None,
            history_days: 7,
        }
    }
}

impl BackupSection {
    /// Returns the place for scheduled backups, if there are any.
    #[must_use]
    pub fn store(&self) -> Option<Store> {
        let bucket = || self.s3.clone().map(Bucket::new).map(Store::Bucket);
        self.directory.clone().map(Store::Folder).or_else(bucket)
    }

    pub(crate) fn interval(&self) -> Option<Duration> {
        parse_duration(&self.interval).ok().filter(|interval| interval.as_secs() > 0)
    }

    pub(crate) fn history(&self) -> Duration {
        Duration::from_hours(24 * u64::from(self.history_days))
    }

    pub(super) fn check(&self, peers: &[PeerRegionSection], check: &mut impl FnMut(bool, String)) {
        check(self.history_days > 0, "backup.history_days: must be at least 1".to_owned());
        for region in self.regions.iter().flatten() {
            let is_peer = peers.iter().any(|peer| peer.region == *region);
            check(is_peer, format!("backup.regions: [[peer_regions]] doesn't list {region}"));
        }
        let text = "backup.interval: must be a positive number with a unit, such as 15m, 1h or 1d";
        check(self.interval().is_some(), text.to_owned());
        check(
            self.directory.is_none() || self.s3.is_none(),
            "backup: set either directory or s3, not both".to_owned(),
        );
        if let Some(Err(mistake)) = self.s3.as_ref().map(BucketSection::check_address) {
            check(false, format!("backup.s3: {mistake}"));
        }
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let of_bucket = self.s3.iter_mut().flat_map(BucketSection::paths);
        of_bucket.chain(&mut self.directory).chain([&mut self.recovery_key])
    }
}

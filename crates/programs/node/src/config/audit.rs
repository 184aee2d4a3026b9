//! `[audit]`: location and retention of the audit trail of a node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_audit::TrailConfig;
use meridian_backup::BucketSection;
use meridian_model::NodeName;
use meridian_system::pace::paced;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[audit]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AuditSection {
    /// Directory for the audit trail. Default: `audit` in the data directory.
    pub directory: Option<PathBuf>,
    /// Size at which a file is closed and the next one is created. Small disks get smaller files.
    pub file_bytes_max: u64,
    /// Compresses closed files.
    pub compress: bool,
    /// Closed files are deleted after this many days. 0 means no age limit.
    pub retention_days: u32,
    /// The oldest files are deleted when the trail grows beyond this size. Default: a share of the
    /// disk. With 0, nothing is deleted to save space, and a full disk makes the node refuse
    /// requests.
    pub retention_bytes_max: Option<u64>,
    /// Requests are refused when the disk has fewer free bytes than this. The default depends on
    /// the size of the disk.
    pub free_bytes_min: Option<u64>,
    /// The bucket to which closed files are copied.
    pub s3: Option<BucketSection>,
}

impl Default for AuditSection {
    fn default() -> Self {
        Self {
            directory: None,
            file_bytes_max: 256 << 20,
            compress: true,
            retention_days: 0,
            retention_bytes_max: None,
            free_bytes_min: None,
            s3: None,
        }
    }
}

impl AuditSection {
    /// Returns the settings of the audit trail of the node `name`, whose data folder is `data_dir`.
    #[must_use]
    pub fn trail(&self, name: &NodeName, data_dir: &Path) -> TrailConfig {
        let directory = self.directory.clone().unwrap_or_else(|| data_dir.join("audit"));
        let age = Duration::from_secs(u64::from(self.retention_days) * SECONDS_PER_DAY);
        let defaults = TrailConfig::new(directory, name.region.clone(), name.node.0);
        TrailConfig {
            anchor: Some(data_dir.join(meridian_audit::ANCHOR_FILE)),
            rotate_bytes: self.file_bytes_max,
            compress: self.compress,
            retention_age: Some(age).filter(|age| !age.is_zero()),
            retention_bytes_max: self.retention_bytes_max.filter(|bytes| *bytes > 0),
            fits_disk: self.retention_bytes_max != Some(0),
            notice_min: paced(defaults.notice_min),
            free_bytes_min: self.free_bytes_min,
            rotate_age: self.s3.is_some().then_some(SHIPPED_AFTER),
            keeps_unshipped: self.s3.is_some(),
            ..defaults
        }
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        self.s3.iter_mut().flat_map(BucketSection::paths).chain(&mut self.directory)
    }

    pub(super) fn check(&self, check: &mut impl FnMut(bool, String)) {
        let text = format!("audit.file_bytes_max: must be {FILE_BYTES_MIN} or more");
        check(self.file_bytes_max >= FILE_BYTES_MIN, text);
        let is_possible =
            self.retention_bytes_max.is_none_or(|bytes| bytes == 0 || bytes > self.file_bytes_max);
        let text = "audit.retention_bytes_max: must be either 0 or more than file_bytes_max, \
                    because the newest file is always kept";
        check(is_possible, text.to_owned());
        if let Some(Err(mistake)) = self.s3.as_ref().map(BucketSection::check_address) {
            check(false, format!("audit.s3: {mistake}"));
        }
    }
}

/// The longest time for which a file stays open if files are shipped.
const SHIPPED_AFTER: Duration = Duration::from_mins(5);
const SECONDS_PER_DAY: u64 = 24 * 60 * 60;
/// Room for some fifty records: smaller files only make the trail slow.
const FILE_BYTES_MIN: u64 = 64 << 10;

//! Copies the closed files of the audit trail to a bucket.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use meridian_audit::search::TrailReader;
use meridian_audit::{Trail, TrailConfig};
use meridian_backup::{Bucket, BucketSection};
use meridian_system::pace::paced;
use meridian_system::private_files::{FileError, read_or_make};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::task::spawn_blocking;

/// Interval of the looks for closed files.
const INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(30);

/// Ships the trail of one node.
pub(crate) struct Shipping {
    bucket: Bucket,
    reader: TrailReader,
    /// Region and number of the node.
    node: String,
    /// The file with the ID of the trail. A node that has lost its trail numbers its files from the
    /// start again, and must not replace the earlier ones in the bucket.
    id_file: PathBuf,
    failures: Counter,
}

impl Shipping {
    /// Returns the shipping that the settings ask for. Its metric exists without one too.
    pub(crate) fn new(
        section: Option<BucketSection>,
        trail: &Trail,
        config: &TrailConfig,
        registry: &mut Registry,
    ) -> Option<Self> {
        let failures = Counter::default();
        let help = "Failed uploads of closed audit files";
        registry.register("audit_shipping_failures", help, failures.clone());
        Some(Self {
            bucket: Bucket::new(section?),
            reader: trail.reader(),
            node: config.node.clone(),
            id_file: config.directory.join("trail-id"),
            failures,
        })
    }

    /// Ships until the future is dropped.
    pub(crate) async fn run(self) {
        loop {
            match self.ship_next().await {
                Ok(true) => {}
                Ok(false) => tokio::time::sleep(paced(INTERVAL)).await,
                Err(error) => {
                    self.failures.inc();
                    let error = format!("{error:#}");
                    tracing::error!(error, "an audit file could not be copied to [audit.s3]");
                    tokio::time::sleep(paced(PAUSE)).await;
                }
            }
        }
    }

    /// Ships the oldest file that waits. Returns false if there is none.
    async fn ship_next(&self) -> Result<bool> {
        let reader = self.reader.clone();
        let Some(closed) = spawn_blocking(move || reader.next_unshipped()).await?? else {
            return Ok(false);
        };
        let id_file = self.id_file.clone();
        let new_id = || Ok::<_, FileError>(meridian_audit::ids::unique_id().to_string());
        let id = spawn_blocking(move || read_or_make(&id_file, new_id)).await??;
        let name = format!("{}/{}/{}", self.node, id.trim(), closed.name);
        ensure!(self.bucket.put_file(&name, closed.file).await?, "{name} differs from the file");
        let reader = self.reader.clone();
        spawn_blocking(move || reader.mark_shipped(closed.first)).await??;
        Ok(true)
    }
}

//! Watches the files that the next start needs. Raft data is written again. The configuration and
//! the files that it names are reported, because only an operator can put them back.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_consensus::Group;
use meridian_system::pace::paced;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::config::{ConfigError, NodeConfig, WitnessConfig};

/// A crash between a deletion and its repair loses the node's data, so this is short.
const DATA_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after a repair has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const CONFIGURATION_INTERVAL: Duration = Duration::from_secs(2);
/// The list is part of every response to a heartbeat.
const REPORTED_MAX: usize = 16;

/// The configuration file of a process.
#[derive(Clone, Debug)]
pub(crate) enum ConfigFile {
    Node(PathBuf),
    Witness(PathBuf),
}

impl ConfigFile {
    fn path(&self) -> &Path {
        let (Self::Node(path) | Self::Witness(path)) = self;
        path
    }

    fn needed_files(&self) -> Result<BTreeSet<PathBuf>, ConfigError> {
        match self {
            Self::Node(path) => NodeConfig::load(path).map(NodeConfig::into_needed_files),
            Self::Witness(path) => WitnessConfig::load(path).map(WitnessConfig::into_needed_files),
        }
    }
}

/// Repairs the Raft data until the future is dropped. Reports whether the node lacks some.
pub(crate) async fn keep_data(group: &Group, data_dir: &Path, report: impl Fn(bool)) {
    let data_dir = data_dir.display();
    let mut failures = 0_u32;
    loop {
        let Err(error) = group.repair_files().await else {
            if std::mem::take(&mut failures) > 1 {
                tracing::info!(%data_dir, "the Raft data is complete again");
                report(false);
            }
            sleep(DATA_INTERVAL).await;
            continue;
        };
        failures = failures.saturating_add(1);
        // The first attempt often meets a deletion that is still going on.
        if failures == 2 {
            tracing::error!(
                %data_dir, error = &error as &dyn std::error::Error,
                "Raft data is gone, and can't be written again yet; don't stop this node, because \
                 it may hold the only copy"
            );
            report(true);
        }
        sleep(if failures == 1 { DATA_INTERVAL } else { RETRY_PAUSE }).await;
    }
}

/// Reports which of the configured files a start wouldn't find, until the future is dropped.
pub(crate) async fn watch_configuration(file: ConfigFile, report: impl Fn(Vec<String>)) {
    let mut watch = ConfigWatch { file, version: None, is_valid: true, named: BTreeSet::new() };
    let (mut suspected, mut reported) = (BTreeSet::new(), Vec::new());
    loop {
        let Ok(looked) = spawn_blocking(move || (watch.missing(), watch)).await else { return };
        let missing;
        (missing, watch) = looked;
        // Editors and Kubernetes take a file away for a moment while they replace it.
        let confirmed: Vec<String> =
            missing.intersection(&suspected).take(REPORTED_MAX).cloned().collect();
        suspected = missing;
        if confirmed != reported {
            log_change(&confirmed);
            report(confirmed.clone());
            reported = confirmed;
        }
        sleep(paced(CONFIGURATION_INTERVAL)).await;
    }
}

fn log_change(missing: &[String]) {
    if missing.is_empty() {
        tracing::info!("all files that a restart needs are back");
    } else {
        let files = missing.join(", ");
        tracing::error!(files, "this node could not restart, because files are gone");
    }
}

/// What is known about the configuration that the next start would read. It may differ from the one
/// that the process runs with.
struct ConfigWatch {
    file: ConfigFile,
    /// The inode of the file that was read last, and the time of its last change.
    version: Option<(u64, i64, i64)>,
    is_valid: bool,
    /// The files that the last valid configuration names.
    named: BTreeSet<PathBuf>,
}

impl ConfigWatch {
    fn missing(&mut self) -> BTreeSet<String> {
        let path = self.file.path();
        let version =
            std::fs::metadata(path).ok().map(|it| (it.ino(), it.ctime(), it.ctime_nsec()));
        if version != self.version || !self.is_valid {
            self.is_valid = self.file.needed_files().map(|named| self.named = named).is_ok();
            self.version = version;
        }
        let invalid = || (!self.is_valid).then(|| format!("{} (invalid)", path.display()));
        let named = self.named.iter().filter_map(|file| loss_of(file));
        named.chain(loss_of(path).or_else(invalid)).collect()
    }
}

/// Names the file if a start couldn't read anything from it. Follows symbolic links.
fn loss_of(file: &Path) -> Option<String> {
    let name = file.display();
    let Ok(found) = std::fs::metadata(file) else { return Some(name.to_string()) };
    // Opening a named pipe would wait for a writer.
    if !found.is_file() {
        return None;
    }
    if found.len() == 0 {
        return Some(format!("{name} (empty)"));
    }
    let error = File::open(file).err()?;
    (error.kind() == std::io::ErrorKind::PermissionDenied).then(|| format!("{name} (unreadable)"))
}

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
use crate::{node, witness};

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

    /// Returns whether a start would accept the certificates and their keys.
    fn has_usable_certificates(&self) -> bool {
        match self {
            Self::Node(path) => NodeConfig::load(path)
                .is_ok_and(|config| node::certificate_results(&config).iter().all(Result::is_ok)),
            Self::Witness(path) => {
                WitnessConfig::load(path).is_ok_and(|config| witness::has_credentials(&config))
            }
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

/// Fails if the node has stopped without its Raft data, so that a rolling restart ends here.
pub(crate) fn check_after_stop(group: &Group) -> anyhow::Result<()> {
    anyhow::ensure!(
        !group.has_lost_files(),
        "the node has stopped without its Raft data; keep the other nodes running until this one \
         has caught up again"
    );
    Ok(())
}

/// Reports which of the configured files a start wouldn't find, until the future is dropped.
pub(crate) async fn watch_configuration(file: ConfigFile, report: impl Fn(Vec<String>)) {
    let mut watch = ConfigWatch::new(file);
    let mut suspected = BTreeSet::new();
    let mut reported = Vec::new();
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
    /// The version of the file that was read last.
    version: Option<Version>,
    is_valid: bool,
    /// The files that the last valid configuration names.
    named: BTreeSet<PathBuf>,
    /// The versions of those files with which the certificates were last usable.
    usable_versions: Vec<Option<Version>>,
}

impl ConfigWatch {
    const fn new(file: ConfigFile) -> Self {
        Self {
            file,
            version: None,
            is_valid: true,
            named: BTreeSet::new(),
            usable_versions: Vec::new(),
        }
    }

    fn missing(&mut self) -> BTreeSet<String> {
        let path = self.file.path();
        let version = version_of(path);
        if version != self.version || !self.is_valid {
            self.is_valid = self.file.needed_files().map(|named| self.named = named).is_ok();
            self.version = version;
        }
        let invalid = (!self.is_valid).then(|| format!("{} (invalid)", path.display()));
        let named = self.named.iter().filter_map(|file| loss_of(file));
        let mut missing: BTreeSet<String> = named.chain(loss_of(path).or(invalid)).collect();
        if missing.is_empty() && !self.has_usable_certificates() {
            missing.insert("a valid certificate or key (see `meridian config check`)".to_owned());
        }
        missing
    }

    /// Reads private keys only after a file has changed.
    fn has_usable_certificates(&mut self) -> bool {
        let versions: Vec<_> = self.named.iter().map(|file| version_of(file)).collect();
        let is_usable = versions == self.usable_versions || self.file.has_usable_certificates();
        if is_usable {
            self.usable_versions = versions;
        }
        is_usable
    }
}

/// The inode of a file, and the time of its last change.
pub(crate) type Version = (u64, i64, i64);

pub(crate) fn version_of(path: &Path) -> Option<Version> {
    let found = std::fs::metadata(path).ok()?;
    Some((found.ino(), found.ctime(), found.ctime_nsec()))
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

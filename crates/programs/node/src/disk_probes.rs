//! Regular test writes to a node's disks. A disk that hangs returns no error, and an idle node
//! wouldn't notice a read-only disk until a takeover depends on it.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_audit::Trail;
use meridian_consensus::Group;
use meridian_system::pace::paced;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::needed_files::{ConfigFile, keep_data, watch_configuration};

const INTERVAL: Duration = Duration::from_secs(2);
/// A write hangs once it has taken this many intervals. They are counted one by one, so that a
/// paused process doesn't blame its disk.
const INTERVALS_MAX: u32 = 5;

/// What is wrong with the disks and files of a node.
#[derive(Default)]
struct Findings {
    is_data_disk_failing: bool,
    lacks_data: bool,
    missing_configuration: Vec<String>,
}

/// Reports the health of the data disk and the audit disk, and looks after the files that a restart
/// needs, until the future is dropped.
pub(crate) async fn run(group: Group, data_dir: PathBuf, trail: Arc<Trail>, config: ConfigFile) {
    let findings = Mutex::new(Findings::default());
    let report = |change: &dyn Fn(&mut Findings)| {
        let mut found = findings.lock();
        change(&mut found);
        let data = found.lacks_data.then(|| format!("the Raft data in {}", data_dir.display()));
        group.change_facts(|facts| {
            // Without its files, a node acknowledges nothing, as if its disk hung.
            facts.has_failing_disk = found.is_data_disk_failing || found.lacks_data;
            facts.missing_files = found.missing_configuration.iter().cloned().chain(data).collect();
        });
    };
    tokio::join!(
        watch(&data_dir, |is_failing| report(&|found| found.is_data_disk_failing = is_failing)),
        watch(trail.directory(), |is_failing| trail.set_disk_failing(is_failing)),
        keep_data(&group, &data_dir, |lacks_data| report(&|found| found.lacks_data = lacks_data)),
        watch_configuration(config, |missing| {
            report(&|found| found.missing_configuration.clone_from(&missing));
        }),
    );
}

async fn watch(directory: &Path, report: impl Fn(bool)) {
    let mut was_failing = false;
    let mut conclude = |fault: Option<&io::Error>| {
        let directory = directory.display();
        match fault {
            Some(error) if !was_failing => tracing::error!(%directory, %error, "a disk is failing"),
            None if was_failing => tracing::info!(%directory, "the disk works again"),
            Some(_) | None => {}
        }
        was_failing = fault.is_some();
        report(was_failing);
    };
    let mut file = None;
    loop {
        let written = probe(directory, file, || conclude(Some(&ErrorKind::TimedOut.into()))).await;
        conclude(written.as_ref().err().filter(|error| is_disk_fault(error)));
        file = written.ok();
        sleep(paced(INTERVAL)).await;
    }
}

/// Waits for the write however long it takes, so that a hanging disk blocks only one thread.
async fn probe(directory: &Path, file: Option<File>, on_hang: impl FnOnce()) -> io::Result<File> {
    let directory = directory.to_owned();
    let mut writing = spawn_blocking(move || write_and_sync(&directory, file));
    for _ in 0..INTERVALS_MAX {
        if let Ok(written) = timeout(INTERVAL, &mut writing).await {
            return written?;
        }
    }
    on_hang();
    writing.await?
}

/// The file has no name, so nothing else that reads the directory has to know about it.
fn write_and_sync(directory: &Path, file: Option<File>) -> io::Result<File> {
    let file = file.map_or_else(|| tempfile::tempfile_in(directory), Ok)?;
    file.write_all_at(&[0], 0)?;
    file.sync_data()?;
    Ok(file)
}

/// Full disks and deleted directories have their own checks and remedies.
fn is_disk_fault(error: &io::Error) -> bool {
    !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::NotFound)
}

//! Control of the virtual clock of a local cluster by another process, over a socket that only its
//! owner can use.
//!
//! A request is one line with the milliseconds to advance; the response is one line with the new
//! time in milliseconds since the epoch.

use std::fs::Permissions;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use meridian_model::clock::VirtualClock;
use meridian_model::{Clock, Timestamp};
use meridian_node::endpoint::RegionEndpoint;
use meridian_system::time_text::DURATION_MAX;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::net::UnixListener;

/// Longest wait for the work that a step makes due.
const DUE_WORK_LIMIT: Duration = Duration::from_secs(15);
/// Name of the socket in the cluster's folder.
const SOCKET: &str = "clock.sock";

/// Creates the socket for the virtual clock in `folder`.
///
/// # Errors
/// Returns an error if the socket cannot be created.
pub fn listen(folder: &Path) -> Result<UnixListener> {
    let path = folder.join(SOCKET);
    // left over from a crash: this process holds the lock of the folder
    if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket()) {
        let _ = std::fs::remove_file(&path);
    }
    let listener =
        UnixListener::bind(&path).with_context(|| format!("creating {}", path.display()))?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Advances `clock` on request, and responds when `regions` have done the work that became due.
/// Handles one connection at a time.
pub async fn serve(
    listener: UnixListener,
    clock: Arc<VirtualClock>,
    regions: Vec<Arc<RegionEndpoint>>,
) {
    loop {
        let Ok((stream, _)) = listener.accept().await else { return };
        let (reader, mut writer) = stream.into_split();
        let mut lines = tokio::io::BufReader::new(reader).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let step = line
                .trim()
                .parse()
                .ok()
                .map(Duration::from_millis)
                .filter(|step| *step <= DURATION_MAX);
            let Some(step) = step else { break };
            clock.advance(step);
            if tokio::time::timeout(DUE_WORK_LIMIT, finish_due_work(&regions, clock.now()))
                .await
                .is_err()
            {
                tracing::warn!(
                    "the clock was advanced, but some scheduled work hasn't finished yet"
                );
            }
            if writer.write_all(format!("{}\n", clock.now().as_millis()).as_bytes()).await.is_err()
            {
                break;
            }
        }
    }
}

async fn finish_due_work(regions: &[Arc<RegionEndpoint>], time: Timestamp) {
    for region in regions {
        for (_, services) in region.nodes().iter() {
            services.scheduler.finish_due_work(time).await;
        }
    }
}

/// Advances the clock of the cluster in `folder` and returns the new time.
///
/// # Errors
/// Returns an error if no cluster with a virtual clock runs there.
pub fn advance(folder: &Path, step: Duration) -> Result<Timestamp> {
    let path = folder.join(SOCKET);
    let stream = UnixStream::connect(&path).with_context(|| {
        format!(
            "no cluster with a virtual clock is running in {}; check --data-dir, or start one with \
             `meridian dev --clock virtual`",
            folder.display()
        )
    })?;
    stream.set_read_timeout(Some(2 * DUE_WORK_LIMIT))?;
    writeln!(&stream, "{}", step.as_millis())?;
    let mut response = String::new();
    BufReader::new(&stream).read_line(&mut response).context("reading the response")?;
    match response.trim().parse() {
        Ok(millis) => Ok(Timestamp::from_millis(millis)),
        Err(_) => bail!("the cluster refused to advance its clock by {step:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_on_the_socket_advances_the_clock() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let clock = Arc::new(VirtualClock::starting_at(Timestamp::from_millis(1_000)));
        let serving = tokio::spawn(serve(
            listen(folder.path()).expect("a socket"),
            Arc::clone(&clock),
            Vec::new(),
        ));
        let path = folder.path().to_owned();
        let advanced = tokio::task::spawn_blocking(move || advance(&path, Duration::from_secs(2)))
            .await
            .expect("no panic");
        assert_eq!(advanced.expect("advanced"), Timestamp::from_millis(3_000));
        assert_eq!(clock.now(), Timestamp::from_millis(3_000));
        serving.abort();
    }
}

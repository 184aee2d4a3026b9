//! Old copies of data folders, as after the restore of a backup or of a virtual machine snapshot.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meridian_fuzz_support::Seed;
use tokio::time::sleep;

use crate::clients::Clients;
use crate::cluster::{Cluster, Place};
use crate::scenarios::{RECOVERY, WRITES_BETWEEN};

/// Time in which two nodes would elect a leader, and clients would read from them.
const HOLD: Duration = Duration::from_secs(5);

/// Replaces the data of a node by an old copy, while the only other node with the newest
/// acknowledged writes cannot be reached.
///
/// The three nodes are the leader, the restored node, and a node that is isolated while clients
/// write. The last two must not form a majority, because they would lack those writes.
///
/// # Errors
/// If clients cannot write with the leader and the node that is restored, or a file cannot be
/// copied.
pub(crate) async fn restore_old_copy(
    cluster: &mut Cluster,
    clients: &mut Clients,
    seed: &mut Seed,
) -> Result<()> {
    let leader = cluster.await_leader(1, None).await?;
    let mut followers: Vec<Place> =
        cluster.nodes(1).into_iter().filter(|place| *place != leader).collect();
    let restored = followers.swap_remove(usize::try_from(seed.below(2))?);
    let behind = followers[0];
    let data = cluster.data(restored);
    let copy = data.with_extension("copy");
    cluster.freeze(restored)?; // so that the copy is consistent, like a snapshot of a disk
    let copied = copy_folder(&data, &copy);
    cluster.thaw(restored)?;
    copied?;
    let held_back = cluster.network.held_back();
    cluster.network.isolate(behind);
    clients.await_writes(WRITES_BETWEEN, RECOVERY).await.context("while one node is isolated")?;
    ensure!(cluster.network.held_back() > held_back, "nothing was held back");
    let is_killed = seed.below(2) == 0;
    cluster.kill(restored)?;
    if is_killed {
        cluster.kill(leader)?;
    }
    std::fs::remove_dir_all(&data)
        .and_then(|()| std::fs::rename(&copy, &data))
        .context("restoring the copy")?;
    // Also if it was killed, because data on its way must not arrive.
    cluster.network.isolate(leader);
    cluster.network.set(behind, restored, true);
    cluster.network.set(restored, behind, true);
    cluster.start_node(restored)?;
    sleep(HOLD).await;
    if is_killed { cluster.start_node(leader) } else { Ok(()) }
}

/// Copies the files and folders in `from`, but no sockets.
pub(crate) fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to).with_context(|| format!("creating {}", to.display()))?;
    let permissions = std::fs::metadata(from).context("reading permissions")?.permissions();
    std::fs::set_permissions(to, permissions).context("copying permissions")?;
    for entry in std::fs::read_dir(from).with_context(|| format!("reading {}", from.display()))? {
        let entry = entry.context("reading a folder")?;
        let kind = entry.file_type().context("reading a folder")?;
        let target = to.join(entry.file_name());
        if kind.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else if kind.is_file() {
            std::fs::copy(entry.path(), &target)
                .with_context(|| format!("copying {}", entry.path().display()))?;
        }
    }
    Ok(())
}

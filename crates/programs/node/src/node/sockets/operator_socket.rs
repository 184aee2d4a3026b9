//! Serves the Unix socket for operators, and creates it again if it is deleted. By default it is in
//! the data folder, and operators need it most after something has happened there.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_admin::{AdminListener, Administrator};
use meridian_system::pace::paced;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(1);

/// Serves `listener`, which is bound to `path`, and its successors until `stop`.
pub(super) async fn serve(
    mut listener: AdminListener,
    path: PathBuf,
    administrator: Arc<dyn Administrator>,
    stop: CancellationToken,
) {
    loop {
        let retire = stop.child_token();
        let watching = async {
            retire.run_until_cancelled(deletion_of(&path)).await;
            retire.cancel();
        };
        // A listener removes the path when it ends, so its successor has to wait for that.
        tokio::join!(listener.serve(Arc::clone(&administrator), retire.clone()), watching);
        let Some(next) = stop.run_until_cancelled(bind_again(&path)).await else { return };
        tracing::warn!(path = %path.display(), "the admin socket was deleted, and created again");
        listener = next;
    }
}

async fn deletion_of(path: &Path) {
    while tokio::fs::try_exists(path).await.unwrap_or(true) {
        tokio::time::sleep(paced(INTERVAL)).await;
    }
}

async fn bind_again(path: &Path) -> AdminListener {
    loop {
        tokio::time::sleep(paced(INTERVAL)).await;
        // A socket that is there by now belongs to another process.
        if !tokio::fs::try_exists(path).await.unwrap_or(true)
            && let Ok(listener) = AdminListener::unix(path)
        {
            return listener;
        }
    }
}

//! The state that all requests and running stacks share, and its start and end.

use std::path::PathBuf;
use std::sync::Arc;

use meridian_server::Handler;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::bootstrap::Assets;
use crate::client::Api;
use crate::engine;
use crate::stacks::store::{Opened, Store, StoreError};

/// The settings of CloudFormation.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The directory for the stacks. It is created if it is missing.
    pub directory: PathBuf,
    /// True if the parts of a template that Meridian doesn't have are skipped instead of refused.
    pub skips_unsupported: bool,
}

/// CloudFormation for all Regions of a cluster. Clones share everything.
#[derive(Clone)]
pub struct CloudFormation(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) assets: Mutex<Assets>,
    /// Reaches every Region.
    pub(crate) api: Arc<dyn Api>,
    pub(crate) skips_unsupported: bool,
    tasks: TaskTracker,
    runtime: Handle,
    stop: CancellationToken,
}

impl CloudFormation {
    /// Reads the stacks, and resumes those that were interrupted. Their requests go to `api`.
    ///
    /// The returned future completes once `stop` is cancelled and all work has ended. Until then,
    /// it keeps other processes out of the directory.
    ///
    /// # Errors
    /// If the directory can't be used, or a file in it is damaged.
    pub fn start<H: Handler>(
        settings: &Settings,
        api: Arc<H>,
        stop: CancellationToken,
    ) -> Result<(Self, impl Future<Output = ()> + Send + use<H>), StoreError> {
        let Opened { store, lock, interrupted } = Store::open(&settings.directory)?;
        let tasks = TaskTracker::new();
        let shared = Arc::new(Shared {
            store,
            assets: Mutex::default(),
            api,
            skips_unsupported: settings.skips_unsupported,
            tasks: tasks.clone(),
            runtime: Handle::current(),
            stop: stop.clone(),
        });
        for place in interrupted {
            tracing::info!(stack = place.stack_id, "resuming a stack");
            shared.spawn(engine::drive(Arc::clone(&shared), place));
        }
        let stopped = async move {
            stop.cancelled().await;
            tasks.close();
            tasks.wait().await;
            drop(lock);
        };
        Ok((Self(shared), stopped))
    }
}

impl Shared {
    /// Runs work that must not end when a client disconnects. A shutdown ends it like a crash.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        self.tasks.spawn_on(self.stop.clone().run_until_cancelled_owned(work), &self.runtime)
    }

    /// Runs work that writes files or evaluates a template.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self.tasks.spawn_blocking_on(work, &self.runtime).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => std::future::pending().await, // the runtime is about to drop this task too
        }
    }
}

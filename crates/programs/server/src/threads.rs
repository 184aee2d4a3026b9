//! Threads for client connections: one per core, each with its own event loop.
//!
//! A typical request takes about 30 microseconds of processor time. On a runtime with work
//! stealing, each request also wakes another thread that looks for work, which costs the same
//! amount again. Here, a connection stays on one thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, thread};

use meridian_system::capacity::Capacity;
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The threads. Dropping this value ends them, and all connections that still run on them.
#[derive(Debug)]
pub struct ConnectionThreads {
    threads: Vec<ConnectionThread>,
    _end: DropGuard,
}

#[derive(Debug)]
struct ConnectionThread {
    runtime: Handle,
    connections: Arc<AtomicUsize>,
}

impl ConnectionThreads {
    /// Starts one thread for each core that this process may use.
    ///
    /// # Errors
    /// If the operating system cannot create a thread or a file descriptor.
    pub fn start() -> io::Result<Self> {
        let end = CancellationToken::new();
        let count = Capacity::of_process().listener_threads();
        let threads =
            (0..count).map(|_| ConnectionThread::start(end.clone())).collect::<io::Result<_>>()?;
        Ok(Self { threads, _end: end.drop_guard() })
    }

    /// Runs `connection` on the thread that has the fewest connections.
    pub fn spawn<T: Send + 'static>(
        &self,
        connection: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let load = |thread: &&ConnectionThread| thread.connections.load(Ordering::Relaxed);
        let thread = self.threads.iter().min_by_key(load).expect("there is at least one thread");
        let place = ConnectionCounter::add(&thread.connections);
        thread.runtime.spawn(async move {
            let _place = place;
            connection.await
        })
    }
}

impl ConnectionThread {
    fn start(end: CancellationToken) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let name = "connections".to_owned();
        thread::Builder::new().name(name).spawn(move || runtime.block_on(end.cancelled()))?;
        Ok(Self { runtime: handle, connections: Arc::default() })
    }
}

/// Counts one connection of a thread until it is dropped, which also happens if the connection
/// panics.
struct ConnectionCounter(Arc<AtomicUsize>);

impl ConnectionCounter {
    fn add(connections: &Arc<AtomicUsize>) -> Self {
        connections.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(connections))
    }
}

impl Drop for ConnectionCounter {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

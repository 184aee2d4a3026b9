//! Keeps changes from crowding out Raft's tasks, which run on the same threads.
//!
//! The runtime runs tasks in the order in which they become ready. Hundreds of changes can become
//! ready at once, and one with a large policy takes milliseconds, so a heartbeat behind them would
//! be late enough for an election. Therefore only a few changes are ready at any time. A change
//! that waits, for a disk or another Region, doesn't count.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

/// Enough to fill the threads, and to let changes share a sync.
const READY_MAX: usize = 32;

/// The places for changes that are ready to run.
#[derive(Clone, Debug)]
pub(crate) struct Steps(Arc<Semaphore>);

impl Default for Steps {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(READY_MAX)))
    }
}

impl Steps {
    /// Awaits `work`, which needs a place for everything that it does between two waits. The result
    /// must be a task of its own, because a future that nobody polls would keep its place.
    pub(crate) async fn run<T>(self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        let wakeup = Arc::new(Wakeup(Notify::new()));
        let waker = Waker::from(Arc::clone(&wakeup));
        loop {
            let place = self.await_place().await;
            if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(&waker)) {
                return result;
            }
            drop(place);
            wakeup.0.notified().await;
        }
    }

    /// Returns no place if there is one for every change, because a lone change would pay for it.
    async fn await_place(&self) -> Option<SemaphorePermit<'_>> {
        let changes_in_progress = Arc::strong_count(&self.0) - 1; // the node has one reference
        if changes_in_progress <= READY_MAX {
            return None;
        }
        let place = self.0.acquire().await.expect("the semaphore is never closed");
        // Sockets, timers and all other tasks go first.
        tokio::task::yield_now().await;
        Some(place)
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::Barrier;
    use tokio::task::JoinSet;

    use super::*;

    const CHANGES: usize = 1_000;

    #[tokio::test]
    async fn another_task_does_not_wait_for_all_changes() {
        let steps = Steps::default();
        let done = Arc::new(AtomicUsize::new(0));
        // All of them wait at once, which they couldn't if waiting took a place.
        let commit = Arc::new(Barrier::new(CHANGES + 1));
        let mut changes = JoinSet::new();
        for _ in 0..CHANGES {
            let (done, commit) = (Arc::clone(&done), Arc::clone(&commit));
            changes.spawn(steps.clone().run(async move {
                commit.wait().await;
                done.fetch_add(1, Ordering::Relaxed);
            }));
        }
        commit.wait().await;
        let heartbeat = tokio::spawn(async move { done.load(Ordering::Relaxed) });
        assert!(heartbeat.await.unwrap() < CHANGES / 2);
        assert_eq!(changes.join_all().await.len(), CHANGES);
    }
}

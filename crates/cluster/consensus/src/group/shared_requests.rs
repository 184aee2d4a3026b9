//! Shared requests: one response is returned to all callers that were waiting when the request was
//! sent.
//!
//! Always true: a caller gets the response to a request that was sent after its call began. Read
//! indexes require this, because an older response could miss a write that the caller already
//! knows.

use std::future::Future;

use tokio::sync::{mpsc, oneshot};

/// Maximum number of callers that wait for the next round. Further callers wait until there is
/// space.
const WAITING_MAX: usize = 4096;

/// The queue of a task that sends one request per round.
#[derive(Debug)]
pub(crate) struct SharedRequests<T> {
    sender: mpsc::Sender<oneshot::Sender<T>>,
}

impl<T: Clone + Send + 'static> SharedRequests<T> {
    /// Starts the task, which ends when this is dropped.
    pub(crate) fn start<F>(ask: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = T> + Send,
    {
        let (sender, mut waiting) = mpsc::channel::<oneshot::Sender<T>>(WAITING_MAX);
        tokio::spawn(async move {
            let mut round = Vec::new();
            while waiting.recv_many(&mut round, WAITING_MAX).await > 0 {
                let answer = ask().await;
                for caller in round.drain(..) {
                    // The caller may have stopped waiting.
                    let _ = caller.send(answer.clone());
                }
            }
        });
        Self { sender }
    }

    /// Waits for the response of the next round. Returns `None` if the task has ended.
    pub(crate) async fn ask(&self) -> Option<T> {
        // Other requests that have arrived on this thread get as far as this one first, so that
        // they share its round.
        tokio::task::yield_now().await;
        let (sender, answer) = oneshot::channel();
        self.sender.send(sender).await.ok()?;
        answer.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[tokio::test]
    async fn callers_share_rounds_that_began_after_them() {
        let asked = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&asked);
        let rounds = Arc::new(SharedRequests::start(move || {
            let counter = Arc::clone(&counter);
            async move {
                let number = counter.fetch_add(1, Ordering::SeqCst);
                tokio::task::yield_now().await;
                number
            }
        }));
        let calls = (0..100).map(|_| {
            let rounds = Arc::clone(&rounds);
            let asked = Arc::clone(&asked);
            tokio::spawn(async move {
                let before = asked.load(Ordering::SeqCst);
                assert!(
                    rounds.ask().await.unwrap() >= before,
                    "the request was sent before the call"
                );
            })
        });
        for call in calls.collect::<Vec<_>>() {
            call.await.unwrap();
        }
        assert!(asked.load(Ordering::SeqCst) < 50, "too few callers shared a round");
    }
}

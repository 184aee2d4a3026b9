//! The choice of a server for each call.
//!
//! Servers are asked in their order. The next one is asked as soon as an attempt fails, or in
//! parallel if it takes too long. A refusal by the first Region is final, so that a disabled key or
//! a removed permission there has an effect.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;

use super::server::{Failure, Server};

pub(super) struct Servers {
    all: Vec<Server>,
    timeout: Duration,
    /// The server of the last successful call, for the log.
    used: AtomicUsize,
}

impl Servers {
    pub(super) const fn new(all: Vec<Server>, timeout: Duration) -> Self {
        Self { all, timeout, used: AtomicUsize::new(0) }
    }

    /// Returns the first result of `attempt`.
    pub(super) async fn ask<'a, T, F>(
        &'a self,
        attempt: impl Fn(&'a Server) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let deadline = Instant::now() + self.timeout;
        // The last server still has half of the time.
        let delay = self.timeout / 2 / u32::try_from(self.all.len()).unwrap_or(u32::MAX);
        let mut reasons = vec!["no response in time".to_owned(); self.all.len()];
        let mut untried = self.all.iter().enumerate();
        let mut running = FuturesUnordered::new();
        loop {
            if let Some((index, server)) = untried.next() {
                running.push(attempt(server).map(move |result| (index, result)));
            }
            let ended = tokio::select! {
                ended = running.next() => ended,
                () = sleep(delay) => continue,
                () = sleep_until(deadline) => None,
            };
            match ended {
                Some((index, Ok(result))) => {
                    self.note_use(index, &reasons);
                    return Ok(result);
                }
                Some((index, Err(Failure { is_refusal, reason }))) => {
                    if is_refusal && self.all[index].region == self.all[0].region {
                        return Err(Status::failed_precondition(reason));
                    }
                    reasons[index] = reason;
                }
                None => return Err(Status::unavailable(self.describe(&reasons))),
            }
        }
    }

    fn note_use(&self, index: usize, reasons: &[String]) {
        if self.used.swap(index, Ordering::Relaxed) == index {
            return;
        }
        let Server { region, url, .. } = &self.all[index];
        if index == 0 {
            tracing::info!(%region, url, "using the first server again");
        } else {
            let reasons = self.describe(&reasons[..index]);
            tracing::warn!(%region, url, reasons, "using another server");
        }
    }

    fn describe(&self, reasons: &[String]) -> String {
        let line = |(server, reason): (&Server, &String)| {
            format!("{} at {}: {reason}", server.region, server.url)
        };
        self.all.iter().zip(reasons).map(line).collect::<Vec<_>>().join("; ")
    }
}

//! Waits for events in other processes by polling, because they send no notification.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};

/// Time limit of every wait. Longer than any event takes on a busy machine.
pub(crate) const WAIT_MAX: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Calls `look` until it returns a value. `what` names the event in the message of a failure.
///
/// # Errors
/// If there is no value within the time limit.
pub(crate) async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(seen) = look().await {
            return Ok(seen);
        }
        ensure!(Instant::now() < deadline, "{what}: not within {WAIT_MAX:?}");
        sleep(POLL_INTERVAL).await;
    }
}

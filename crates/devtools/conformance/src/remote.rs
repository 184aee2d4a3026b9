//! The service in one Region, as the cases see it.

use std::time::Duration;

use anyhow::Result;
use meridian_client::{HttpResponse, LastingConnection, Signer, UnsignedCall};
use meridian_model::{Clock, Region};
use meridian_system::SystemClock;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::compare::Answer;
use crate::stop::Stop;

/// Longer than the service takes for any request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Errors after which clients are to repeat a request.
const TEMPORARY: [&str; 3] =
    ["DependencyTimeoutException", "KMSInternalException", "ThrottlingException"];
/// Repetitions after a temporary error, before it counts as the response.
const REPETITIONS_MAX: u32 = 7;

/// Sends requests to one Region.
pub(crate) struct Remote {
    pub(crate) region: Region,
    signer: Signer,
    connection: LastingConnection,
    /// Shortest time between two requests.
    interval: Duration,
    next: Instant,
    /// Consecutive requests without a response.
    pub(crate) silent: usize,
}

impl Remote {
    pub(crate) fn new(
        region: Region,
        signer: Signer,
        connection: LastingConnection,
        interval: Duration,
    ) -> Self {
        let connection = connection.with_time_limit(TIMEOUT);
        Self { region, signer, connection, interval, next: Instant::now(), silent: 0 }
    }

    /// Calls an operation. Repeats the request after temporary errors, such as those of rate
    /// limits.
    ///
    /// # Errors
    /// If there is no response, or the run ends before the request is sent.
    pub(crate) async fn call(
        &mut self,
        operation: &str,
        request: &Value,
        stop: &Stop,
    ) -> Result<Answer> {
        let call = UnsignedCall::new(operation, request.to_string())?;
        let mut repetitions = 0;
        loop {
            stop.pause(self.next.saturating_duration_since(Instant::now())).await;
            if let Some(reason) = stop.reason() {
                anyhow::bail!("{reason}");
            }
            self.next = Instant::now() + self.interval;
            let answer = answer(&self.send(&call).await?);
            let is_temporary = matches!(
                &answer,
                Answer::Error { code, .. } if TEMPORARY.contains(&code.as_str())
            );
            if !is_temporary || repetitions == REPETITIONS_MAX {
                return Ok(answer);
            }
            self.next = Instant::now() + Duration::from_millis(250 << repetitions);
            repetitions += 1;
        }
    }

    async fn send(&mut self, call: &UnsignedCall) -> Result<HttpResponse> {
        self.silent += 1;
        let response = self.signer.call_raw(&mut self.connection, call, SystemClock.now()).await?;
        self.silent = 0;
        Ok(response)
    }
}

fn answer(response: &HttpResponse) -> Answer {
    match response.refusal() {
        Some(refusal) => Answer::Error { code: refusal.name(), message: refusal.message },
        None if response.body.is_empty() => Answer::Success(Value::Object(Map::new())),
        None => Answer::Success(
            // A body that is not JSON has none of the expected members.
            serde_json::from_slice(&response.body)
                .unwrap_or_else(|_| String::from_utf8_lossy(&response.body).into()),
        ),
    }
}

/// Returns whether repeating the request can do something twice.
pub(crate) fn changes(operation: &str) -> bool {
    const READS: [&str; 14] = [
        "Decapsulate",
        "Decrypt",
        "Derive",
        "Describe",
        "Encapsulate",
        "Encrypt",
        "Generate",
        "GetKey",
        "GetParameters",
        "GetPublic",
        "List",
        "ReEncrypt",
        "Sign",
        "Verify",
    ];
    !READS.iter().any(|start| operation.starts_with(start))
}

#[cfg(test)]
mod tests {
    use meridian_model::Operation;

    use super::changes;

    #[test]
    fn operations_that_change_something() {
        let reads = Operation::ALL.iter().filter(|operation| !changes(operation.name()));
        let names: Vec<_> = reads.map(|operation| operation.name()).collect();
        assert_eq!(names.len(), 29, "{names:?}");
        for name in ["CreateKey", "DisableKey", "EnableKeyRotation", "RetireGrant", "Unknown"] {
            assert!(changes(name), "{name}");
        }
    }
}

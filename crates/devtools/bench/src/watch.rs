//! Polls a Region until it shows a change.
//!
//! A change is observed late by up to the time between two polls, which is recorded with it.

use std::time::{Duration, Instant};

use meridian_client::CallError;
use meridian_model::{
    DescribeKeyRequest, GetKeyRotationStatusRequest, KeyMetadata, KeyState, Region, Request,
    Response,
};

use super::client::KmsClient;

/// Conditions to wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// The key is `Enabled`.
    Enabled,
    /// The key's set has a replica in this Region.
    ReplicaIn(Region),
    /// Automatic rotation of the key is on.
    Rotation,
}

impl Condition {
    fn request(&self, key_id: &str) -> Request {
        let key_id = key_id.to_owned();
        match self {
            Self::Enabled | Self::ReplicaIn(_) => {
                DescribeKeyRequest { key_id, ..DescribeKeyRequest::default() }.into()
            }
            Self::Rotation => GetKeyRotationStatusRequest { key_id }.into(),
        }
    }

    fn is_shown_by(&self, response: &Response) -> bool {
        match (self, response) {
            (Self::Enabled, Response::DescribeKey(described)) => {
                described.key_metadata.key_state == KeyState::Enabled
            }
            (Self::ReplicaIn(region), Response::DescribeKey(described)) => {
                has_replica(&described.key_metadata, region)
            }
            (Self::Rotation, Response::GetKeyRotationStatus(status)) => status.key_rotation_enabled,
            _ => false,
        }
    }
}

fn has_replica(key: &KeyMetadata, region: &Region) -> bool {
    let set = key.multi_region_configuration.as_ref();
    set.is_some_and(|set| set.replica_keys.iter().any(|replica| replica.region == region.as_str()))
}

/// Interval and time limit of polls.
#[derive(Clone, Copy, Debug)]
pub(super) struct PollOptions {
    /// Interval between the starts of two polls; longer if a response takes more time.
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

/// An observed change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// Time of the response that shows the change.
    pub(super) at: Instant,
    /// Maximum delay of the observation: the time from the start of the previous poll until `at`,
    /// or from the start of the first poll.
    pub(super) granularity: Duration,
    /// Number of polls.
    pub(super) looks: u32,
}

/// Reasons why a change was not observed.
#[derive(Debug, thiserror::Error)]
pub(super) enum WatchError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("not observed within {} s, in {looks} polls", .after.as_secs())]
    Timeout { after: Duration, looks: u32 },
}

/// Polls the Region of `client` until it shows `sight` for the key. A missing key is not an error,
/// because its replica may not exist yet.
pub(super) async fn watch(
    client: &mut KmsClient,
    key_id: &str,
    sight: &Condition,
    pace: PollOptions,
) -> Result<Observation, WatchError> {
    let started = Instant::now();
    let mut looks = 0;
    let mut last_look = None;
    loop {
        let look = Instant::now();
        let shown = match client.call(sight.request(key_id)).await {
            Ok(response) => sight.is_shown_by(&response),
            Err(error) if error.has_code("NotFoundException") => false,
            Err(error) => return Err(error.into()),
        };
        let at = Instant::now();
        looks += 1;
        if shown {
            return Ok(Observation { at, granularity: at - last_look.unwrap_or(look), looks });
        }
        if at - started > pace.timeout {
            return Err(WatchError::Timeout { after: pace.timeout, looks });
        }
        last_look = Some(look);
        // the timer has a resolution of 1 ms, and is rather late than early
        tokio::time::sleep_until((look + pace.interval).into()).await;
    }
}

#[cfg(test)]
mod tests {
    use meridian_aws_protocol::sigv4::ClientCredentials;

    use super::*;
    use crate::test_server::{KEY_ID, TestServer};

    fn client(server: &TestServer) -> KmsClient {
        let region = "us-west-2".parse().expect("a Region");
        KmsClient::new(server.endpoint(), ClientCredentials::new("test", "test"), region)
    }

    const PACE: PollOptions =
        PollOptions { interval: Duration::from_millis(1), timeout: Duration::from_secs(30) };

    #[tokio::test]
    async fn a_change_is_seen_when_it_is_shown() {
        let server = TestServer::start().await;
        let mut client = client(&server);
        let first = watch(&mut client, KEY_ID, &Condition::Enabled, PACE).await.expect("seen");
        assert_eq!(first.looks, 1);
        server.show_replicas_after(3);
        let replica = Condition::ReplicaIn("eu-west-1".parse().expect("a Region"));
        let later = watch(&mut client, KEY_ID, &replica, PACE).await.expect("seen");
        assert_eq!(later.looks, 4);
        assert!(later.granularity >= PACE.interval);
        assert_eq!(server.connections(), 1);
    }

    #[tokio::test]
    async fn a_key_that_does_not_exist_is_awaited_until_the_timeout() {
        let server = TestServer::start().await;
        let pace = PollOptions { timeout: Duration::from_secs(2), ..PACE };
        let unseen = watch(&mut client(&server), "absent", &Condition::Enabled, pace)
            .await
            .expect_err("never");
        assert!(matches!(unseen, WatchError::Timeout { looks, .. } if looks > 1), "{unseen}");
    }

    #[tokio::test]
    async fn other_errors_end_the_watch() {
        let server = TestServer::start().await;
        let unseen = watch(&mut client(&server), KEY_ID, &Condition::Rotation, PACE)
            .await
            .expect_err("unknown there");
        assert_eq!(
            unseen.to_string(),
            "GetKeyRotationStatus: UnsupportedOperationException: no such operation"
        );
    }
}

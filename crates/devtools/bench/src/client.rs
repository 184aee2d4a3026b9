//! A client of the service: sends signed requests over one kept-alive HTTP/1.1 connection, and
//! decodes the responses.
//!
//! Nothing is retried, so that a benchmark counts every failure.

use std::time::Duration;

use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::{CallError, Endpoint, LastingConnection, Signer, TransportError};
use meridian_model::{Clock, KmsRequest, Region};
use meridian_system::SystemClock;

/// Longer than the server's time limit for any request, ReplicateKey included.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Returns the name under which an error is counted: the code of the service, or the kind of
/// failure.
pub(super) fn failure_name(error: &CallError) -> String {
    match error {
        CallError::Refused { refusal, .. } => refusal.name(),
        CallError::Transport { source: TransportError::Timeout(_), .. } => "timeout".to_owned(),
        CallError::Transport { .. }
        | CallError::InvalidResponse { .. }
        | CallError::Sign { .. } => "no response".to_owned(),
    }
}

/// Calls operations of one Region, one after the other; reconnects after a failed connection.
pub(super) struct KmsClient {
    signer: Signer,
    connection: LastingConnection,
}

impl KmsClient {
    pub(super) fn new(endpoint: Endpoint, credentials: ClientCredentials, region: Region) -> Self {
        let signer = Signer::new(credentials, region, &endpoint);
        Self { signer, connection: LastingConnection::new(endpoint).with_time_limit(TIMEOUT) }
    }

    /// Calls an operation and decodes its response.
    pub(super) async fn call<R: KmsRequest>(
        &mut self,
        request: R,
    ) -> Result<R::Response, CallError> {
        self.signer.call(&mut self.connection, request, SystemClock.now()).await
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use http::StatusCode;
    use meridian_client::Connection;
    use meridian_model::DescribeKeyRequest;

    use super::*;
    use crate::test_server::{KEY_ID, TestServer};

    fn client(server: &TestServer, access_key: &str) -> KmsClient {
        let region = "us-east-1".parse().expect("a Region");
        KmsClient::new(server.endpoint(), ClientCredentials::new(access_key, "test"), region)
    }

    fn describe(key_id: &str) -> DescribeKeyRequest {
        DescribeKeyRequest { key_id: key_id.to_owned(), ..DescribeKeyRequest::default() }
    }

    #[tokio::test]
    async fn calls_share_a_connection_and_are_decoded() {
        let server = TestServer::start().await;
        let mut client = client(&server, "test");
        for _ in 0..3 {
            let answer = client.call(describe(KEY_ID)).await.expect("answered");
            assert_eq!(answer.key_metadata.key_id, KEY_ID);
        }
        assert_eq!(server.connections(), 1);
    }

    #[tokio::test]
    async fn a_refusal_tells_code_and_message() {
        let server = TestServer::start().await;
        let error = client(&server, "test").call(describe("absent")).await.expect_err("refused");
        assert_eq!(error.to_string(), "DescribeKey: NotFoundException: no such key");
        assert!(error.has_code("NotFoundException"));
        let error = client(&server, "stranger").call(describe(KEY_ID)).await.expect_err("refused");
        assert!(
            error.to_string().contains(" UnrecognizedClientException:"),
            "without a namespace: {error}"
        );
    }

    #[tokio::test]
    async fn no_server_is_a_fault_that_names_it() {
        let server = TestServer::start().await;
        let mut client = client(&server, "test");
        server.stop().await;
        let error = client.call(describe(KEY_ID)).await.expect_err("no server");
        let source = error.source().and_then(Error::source).map(ToString::to_string);
        assert!(
            source.is_some_and(|text| text.starts_with("connecting to 127.0.0.1:")),
            "{error:?}"
        );
    }

    #[tokio::test]
    async fn the_last_answer_of_a_connection_is_read() {
        let server = TestServer::start().await;
        let mut connection = Connection::open(&server.endpoint()).await.expect("connected");
        let answer = connection.exchange(server.get("/healthz?last")).await.expect("answered");
        assert_eq!(answer.status, StatusCode::OK);
        assert!(
            connection.exchange(server.get("/healthz")).await.is_err(),
            "the server has closed it"
        );
    }

    #[tokio::test]
    async fn errors_without_a_code_are_counted_by_status() {
        let server = TestServer::start().await;
        let mut connection = Connection::open(&server.endpoint()).await.expect("connected");
        for (path, code) in [
            ("/healthz", None),
            ("/refused", Some("ThrottlingException")),
            ("/nameless", Some("HTTP 502")),
        ] {
            let answer = connection.exchange(server.get(path)).await.expect("answered");
            assert_eq!(answer.error_code().as_deref(), code, "{path}");
        }
    }
}

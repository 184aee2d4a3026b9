//! A small server for tests: it creates and removes keys and aliases, and gives wrong responses to
//! everything else. It stops when dropped.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::{Endpoint, LastingConnection, Signer};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::remote::Remote;

/// Requests that the server has received: operations and bodies.
type Received = Arc<Mutex<Vec<(String, Value)>>>;

/// A server on a port that the system chooses.
pub(crate) struct TestServer {
    address: SocketAddr,
    received: Received,
    task: JoinHandle<()>,
}

impl TestServer {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let received = Received::default();
        let task = tokio::spawn(accept(listener, Arc::clone(&received)));
        Self { address, received, task }
    }

    /// Returns a client of the server.
    pub(crate) fn remote(&self) -> Remote {
        let endpoint = Endpoint::parse(&format!("http://{}", self.address), None).expect("a URL");
        let region: meridian_model::Region = "us-east-1".parse().expect("a Region");
        let credentials = ClientCredentials::new("test", "test");
        let signer = Signer::new(credentials, region.clone(), &endpoint);
        Remote::new(region, signer, LastingConnection::new(endpoint), Duration::ZERO)
    }

    /// Returns the bodies of all requests for `operation`.
    pub(crate) fn received(&self, operation: &str) -> Vec<Value> {
        let received = self.received.lock();
        let bodies = received.iter().filter(|(name, _)| name == operation);
        bodies.map(|(_, body)| body.clone()).collect()
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, received: Received) {
    let mut connections = JoinSet::new(); // aborts its tasks when this task ends
    while let Ok((stream, _)) = listener.accept().await {
        let received = Arc::clone(&received);
        connections.spawn(async move {
            let service = service_fn(|request| respond(request, &received));
            // A client may close the connection at any time.
            let _ = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}

async fn respond(
    request: Request<Incoming>,
    received: &Received,
) -> Result<Response<Full<Bytes>>, std::io::Error> {
    let target = request.headers()["x-amz-target"].to_str().unwrap_or_default().to_owned();
    let operation = target.trim_start_matches("TrentService.").to_owned();
    let bytes = request.into_body().collect().await.map_err(std::io::Error::other)?.to_bytes();
    let body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let number = {
        let mut received = received.lock();
        received.push((operation.clone(), body.clone()));
        received.len()
    };
    if operation == "Disconnect" {
        return Err(std::io::Error::other("as requested")); // closes the connection
    }
    let (status, answer) = answer(&operation, &body, number);
    let response = Response::builder().status(status);
    Ok(response.body(Full::new(answer.to_string().into())).expect("a valid response"))
}

fn answer(operation: &str, body: &Value, number: usize) -> (StatusCode, Value) {
    let metadata = |key: &Value| json!({"KeyMetadata": {"KeyId": key, "Arn": key}});
    let answer = match operation {
        "CreateKey" => metadata(&format!("arn:aws:kms:us-east-1:111122223333:key/{number}").into()),
        "DescribeKey" => metadata(&body["KeyId"]),
        "CreateAlias" | "DeleteAlias" | "ScheduleKeyDeletion" => json!({}),
        "ListKeys" => json!({"Truncated": false, "Keys": [{"KeyId": "old"}, {"KeyId": "foreign"}]}),
        "ListResourceTags" if body["KeyId"] == "old" => {
            json!({"Tags": [{"TagKey": crate::marks::TAG_KEY, "TagValue": "run"}]})
        }
        "ListResourceTags" => json!({"Tags": []}),
        "ListAliases" => json!({"Aliases": [
            {"AliasName": "alias/a", "TargetKeyId": "old"},
            {"AliasName": "alias/b", "TargetKeyId": "foreign"}
        ]}),
        _ => {
            let error = json!({"__type": "InternalFailure", "message": "wrong"});
            return (StatusCode::INTERNAL_SERVER_ERROR, error);
        }
    };
    (StatusCode::OK, answer)
}

//! A small HTTP server for tests: constant responses for the operations that the benchmark calls,
//! and one path for each kind of failure. It stops when dropped.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::header::HOST;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use meridian_client::{Endpoint, OutgoingRequest};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// ID of the key that is created.
pub(super) const KEY_ID: &str = "mrk-1234abcd12ab34cd56ef1234567890ab";

/// A server on a port that the system chooses.
pub(super) struct TestServer {
    address: SocketAddr,
    state: Arc<State>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    connections: AtomicUsize,
}

impl TestServer {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let state = Arc::new(State::default());
        let task = tokio::spawn(accept(listener, Arc::clone(&state)));
        Self { address, state, task }
    }

    /// Returns once the port is closed. After a mere drop, it accepts connections a moment longer.
    pub(super) async fn stop(mut self) {
        self.task.abort();
        (&mut self.task).await.expect_err("the server runs until it is aborted");
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn endpoint(&self) -> Endpoint {
        Endpoint::parse(&self.url(), None).expect("an address")
    }

    /// Returns an unsigned request.
    pub(super) fn get(&self, path: &str) -> OutgoingRequest {
        let request = Request::get(path).header(HOST, self.address.to_string());
        request.body(Full::new(Bytes::new())).expect("a path")
    }

    /// Returns the number of connections since the start.
    pub(super) fn connections(&self) -> usize {
        self.state.connections.load(Ordering::SeqCst)
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, state: Arc<State>) {
    let mut tasks = tokio::task::JoinSet::new(); // dropped with this task
    while let Ok((stream, _)) = listener.accept().await {
        state.connections.fetch_add(1, Ordering::SeqCst);
        let connection = hyper::server::conn::http1::Builder::new();
        let service = service_fn(answer);
        tasks.spawn(connection.serve_connection(TokioIo::new(stream), service));
    }
}

/// Returns the response; an error closes the connection.
async fn answer(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, &'static str> {
    let (parts, body) = request.into_parts();
    let Ok(body) = body.collect().await else { return Err("the request is incomplete") };
    let (status, body) = match parts.uri.path() {
        "/healthz" => (StatusCode::OK, Value::Null),
        "/refused" => (
            StatusCode::BAD_REQUEST,
            json!({"__type": "ThrottlingException", "message": "Rate exceeded"}),
        ),
        "/nameless" => (StatusCode::BAD_GATEWAY, Value::Null),
        "/hang-up" => return Err("requested by the test"),
        _ => operation(&parts, &body.to_bytes()),
    };
    let mut response = Response::new(Full::new(body.to_string().into()));
    *response.status_mut() = status;
    if parts.uri.path() == "/healthz" && parts.uri.query() == Some("last") {
        response.headers_mut().insert("connection", http::HeaderValue::from_static("close"));
    }
    Ok(response)
}

fn operation(parts: &http::request::Parts, body: &[u8]) -> (StatusCode, Value) {
    let header =
        |name| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if !header("authorization").contains("Credential=test/") {
        return (
            StatusCode::BAD_REQUEST,
            json!({"__type": "com.amazonaws.kms#UnrecognizedClientException"}),
        );
    }
    let request: Value = serde_json::from_slice(body).unwrap_or_default();
    let key_id = request["KeyId"].as_str().unwrap_or(KEY_ID);
    if key_id == "absent" {
        return (
            StatusCode::BAD_REQUEST,
            json!({"__type": "NotFoundException", "message": "no such key"}),
        );
    }

    let response = match header("x-amz-target").trim_start_matches("TrentService.") {
        "CreateKey" | "DescribeKey" => json!({"KeyMetadata": metadata(key_id)}),
        "Encrypt" => {
            json!({
                "KeyId": key_id,
                "CiphertextBlob": "AQID",
                "EncryptionAlgorithm": "SYMMETRIC_DEFAULT",
            })
        }
        "ScheduleKeyDeletion" => {
            json!({"KeyId": key_id, "KeyState": "PendingDeletion", "PendingWindowInDays": 7})
        }
        _ => {
            let error =
                json!({"__type": "UnsupportedOperationException", "message": "no such operation"});
            return (StatusCode::BAD_REQUEST, error);
        }
    };
    (StatusCode::OK, response)
}

pub(super) fn metadata(key_id: &str) -> Value {
    json!({
        "AWSAccountId": "000000000000", "KeyId": key_id,
        "Arn": format!("arn:aws:kms:us-east-1:000000000000:key/{key_id}"),
        "CreationDate": 1_440_938_160, "Enabled": true, "Description": "",
        "KeyUsage": "ENCRYPT_DECRYPT", "KeyState": "Enabled", "Origin": "AWS_KMS",
        "KeyManager": "CUSTOMER", "KeySpec": "SYMMETRIC_DEFAULT",
        "EncryptionAlgorithms": ["SYMMETRIC_DEFAULT"], "MultiRegion": false,
    })
}

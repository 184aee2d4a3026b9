//! Tests of the socket for operators: requests arrive unchanged, and invalid input does no harm.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_admin::{AdminClient, AdminListener, Administrator, ClientError, NodeAddress};
use meridian_api_types::admin::{
    AdminCall, AdminRequest, Operator, PromotedKeys, Refusal, Request, Response, calls,
};
use meridian_fuzz_support::Campaign;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Returns the name of the operator and the request. Refuses `Reload`.
#[derive(Default)]
struct EchoAdministrator {
    request_count: AtomicUsize,
}

impl Administrator for EchoAdministrator {
    fn execute(
        &self,
        operator: Operator,
        ask: AdminRequest,
    ) -> BoxFuture<'_, Result<Response, Refusal>> {
        Box::pin(async move {
            self.request_count.fetch_add(1, Ordering::Relaxed);
            match ask.request {
                Request::Reload => Err(Refusal::invalid("not today")),
                _ => Ok(Response::Forwarded(
                    serde_json::to_vec(&(operator.name, ask)).expect("JSON"),
                )),
            }
        })
    }
}

struct Served {
    folder: TempDir,
    mirror: Arc<EchoAdministrator>,
    stop: CancellationToken,
    serving: JoinHandle<()>,
}

impl Served {
    fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let listener = AdminListener::unix(&folder.path().join("admin.sock")).expect("a socket");
        let mirror = Arc::new(EchoAdministrator::default());
        let stop = CancellationToken::new();
        let administrator: Arc<dyn Administrator> = Arc::clone(&mirror) as Arc<dyn Administrator>;
        let serving = tokio::spawn(listener.serve(administrator, stop.clone()));
        Self { folder, mirror, stop, serving }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("admin.sock")
    }

    fn client(&self) -> AdminClient {
        AdminClient::new(NodeAddress::Socket(self.path()))
    }
}

fn promotion() -> AdminRequest {
    let keys = PromotedKeys::From("us-east-1".parse().expect("a Region"));
    let call = calls::Promote { keys, after: Some("mrk-1".to_owned()), dry_run: true };
    AdminRequest {
        region: Some("eu-west-1".parse().expect("a Region")),
        request: call.into_request(),
    }
}

/// Any request, with the response of [`EchoAdministrator`].
struct Echo(Request);

impl AdminCall for Echo {
    type Response = (String, AdminRequest);

    fn into_request(self) -> Request {
        self.0
    }
}

async fn echo_promotion(served: &Served) -> (String, AdminRequest) {
    let AdminRequest { region, request } = promotion();
    served.client().call(region.as_ref(), Echo(request)).await.expect("an answer")
}

#[tokio::test]
async fn requests_arrive_with_the_operator() {
    let served = Served::start();
    let (name, ask) = echo_promotion(&served).await;
    assert_eq!(format!("{ask:?}"), format!("{:?}", promotion()));
    assert_eq!(
        name,
        format!(
            "uid/{}",
            std::os::unix::fs::MetadataExt::uid(&std::fs::metadata(served.path()).unwrap())
        )
    );
    let refused = served.client().call(None, calls::Reload).await;
    assert!(
        matches!(refused, Err(ClientError::Refused(refusal)) if refusal.message == "not today")
    );
    let mode = std::fs::metadata(served.path()).expect("a socket").permissions().mode() & 0o777;
    assert_eq!(mode, 0o600);
}

#[tokio::test]
async fn only_a_socket_left_by_a_crash_is_replaced() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("admin.sock");
    drop(AdminListener::unix(&path).expect("a socket"));
    assert!(path.exists(), "as after a crash");
    drop(AdminListener::unix(&path).expect("a socket again"));
    std::fs::remove_file(&path).expect("removed");
    std::fs::write(&path, "an ordinary file").expect("written");
    assert!(AdminListener::unix(&path).is_err());
    assert_eq!(std::fs::read_to_string(&path).expect("still there"), "an ordinary file");
}

#[tokio::test]
async fn shutdown_removes_the_socket() {
    let served = Served::start();
    echo_promotion(&served).await;
    served.stop.cancel();
    served.serving.await.expect("no panic");
    assert!(!served.folder.path().join("admin.sock").exists());
}

#[tokio::test]
async fn bytes_on_the_socket() {
    let served = Served::start();
    let body = serde_json::to_string(&promotion()).expect("JSON");
    let head =
        format!("POST /v1/admin HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n", body.len());
    let chunked = "POST /v1/admin HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n\
                   2\r\n{}\r\n0\r\n\r\n";
    let valid = [format!("{head}{body}").into_bytes(), chunked.as_bytes().to_vec()];
    let words = [
        "\r\n",
        "\r\n\r\n",
        "content-length: 0\r\n",
        "content-length: 18446744073709551616\r\n",
        "expect: 100-continue\r\n",
        "transfer-encoding: chunked\r\n",
        "ffffffffffffffff\r\n",
        "HTTP/2.0",
        "GET ",
        "{\"region\":",
        "[[[[",
        "\\u0000",
        "\0",
    ];
    for input in
        Campaign::new("bytes on the socket of operators").inputs(valid).words(&words).into_inputs()
    {
        let mut stream = UnixStream::connect(served.path()).await.expect("a socket");
        if stream.write_all(&input).await.is_ok() {
            let _ = stream.shutdown().await; // marks the end of the input
        }
        let mut answer = Vec::new();
        let read = timeout(Duration::from_secs(20), stream.read_to_end(&mut answer)).await;
        assert!(read.is_ok(), "the connection ends");
        assert!(!answer.starts_with(b"HTTP/1.1 5"), "{}", String::from_utf8_lossy(&answer));
    }
    assert!(
        served.mirror.request_count.load(Ordering::Relaxed) > 0,
        "some inputs are valid requests"
    );
    echo_promotion(&served).await;
}

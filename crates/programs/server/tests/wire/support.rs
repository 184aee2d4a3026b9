//! Test support: a server on a free port, an endpoint that is controlled by the requests, and a
//! client that sends raw HTTP.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures::future::BoxFuture;
use meridian_aws_protocol::query::{ActionOutput, Form, Members, QueryCall, QueryCode, QueryError};
use meridian_aws_protocol::sigv4;
use meridian_aws_protocol::sigv4::{ClientCredentials, Service};
use meridian_identity::delegation::{Grant, Question};
use meridian_identity::{CallContext, Caller, DevCredentials, Verifier, WebIdentity};
use meridian_model::{Clock, ErrorCode, Operation, Region, Request, ServiceError, Timestamp};
use meridian_server::{AllowedPages, Api, Endpoint, Limits, Listener, NodeReadiness};
use meridian_system::metrics::Metrics;
use meridian_system::workload::{Claim, Lane, Workload};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A test endpoint. The `KeyId` of `DescribeKey` selects its behaviour; all other operations
/// succeed with an empty body.
pub(crate) struct TestEndpoint {
    region: Region,
    pub(crate) ready: std::sync::atomic::AtomicBool,
    workload: Workload,
    pub(crate) started: Notify,
    pub(crate) release: Notify,
    pub(crate) refused: Mutex<Vec<(Operation, ErrorCode)>>,
}

impl TestEndpoint {
    pub(crate) fn new(region: &str) -> Arc<Self> {
        Arc::new(Self {
            region: region.parse().unwrap(),
            ready: true.into(),
            workload: Workload::default(),
            started: Notify::new(),
            release: Notify::new(),
            refused: Mutex::default(),
        })
    }
}

impl Endpoint for TestEndpoint {
    fn claim(&self, caller: &Caller) -> Result<Claim, ServiceError> {
        Ok(self.workload.claim(caller.account, Lane::Requests, &caller.arn))
    }

    fn region(&self) -> &Region {
        &self.region
    }

    fn await_access_keys(&self) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(self.ready.load(std::sync::atomic::Ordering::Relaxed)))
    }

    fn call(
        &self,
        context: CallContext,
        request: Request,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            let Request::DescribeKey(request) = request else { return Ok(Vec::new()) };
            match request.key_id.as_str() {
                "panic" => panic!("a panic requested by the test: canary"),
                "wait" => {
                    self.started.notify_one();
                    self.release.notified().await;
                }
                "refuse" => {
                    return Err(ServiceError::new(
                        ErrorCode::NotFound,
                        "Key 'refuse' does not exist",
                    ));
                }
                "refuse silently" => {
                    return Err(ServiceError::new(ErrorCode::InvalidCiphertext, ""));
                }
                _ => {}
            }
            let seen = serde_json::json!({
                "region": self.region, "requestId": context.request_id, "arn": context.caller.arn,
                "sourceIp": context.source_ip, "userAgent": context.user_agent,
                "host": context.host_header,
                "tls": context.tls.map(|tls| {
                    [tls.version, tls.cipher_suite, tls.key_exchange.unwrap_or("")]
                }),
                "keyId": request.key_id,
            });
            Ok(seen.to_string().into_bytes())
        })
    }

    /// Returns the caller and the Region. `CreateUser` fails.
    fn query(
        &self,
        context: CallContext,
        service: Service,
        form: Form,
    ) -> BoxFuture<'_, Result<ActionOutput, QueryError>> {
        Box::pin(async move {
            match QueryCall::read(service, &form)?.action() {
                "CreateUser" => Err(QueryError::new(
                    QueryCode::EntityAlreadyExists,
                    "User with name a&b already exists.",
                )),
                _ => Ok(Some(
                    Members::new().text("Arn", &context.caller.arn).text("Region", &self.region),
                )),
            }
        })
    }

    /// Accepts every token, which becomes the subject.
    fn call_monitoring(
        &self,
        _: CallContext,
        call: meridian_monitoring::MonitoringCall,
    ) -> BoxFuture<'_, Result<serde_json::Value, ServiceError>> {
        Box::pin(std::future::ready(Ok(call.parameters.into())))
    }

    fn answer_question(
        &self,
        _: CallContext,
        _: Question,
    ) -> BoxFuture<'_, Result<Grant, ServiceError>> {
        Box::pin(std::future::ready(Err(ServiceError::internal())))
    }

    fn notification_certificate(&self) -> Option<String> {
        None
    }

    fn authenticate_web_identity<'a>(
        &'a self,
        form: &'a Form,
    ) -> BoxFuture<'a, Result<Caller, QueryError>> {
        let token = form.parameters().find(|(name, _)| *name == "WebIdentityToken");
        let identity = WebIdentity {
            provider_arn: "provider".to_owned(),
            provider_url: "issuer.example".to_owned(),
            subject: token.map_or("", |(_, token)| token).to_owned(),
            audience: "client".to_owned(),
            conditions: BTreeMap::new(),
            tags: BTreeMap::new(),
            transitive_tag_keys: Vec::new(),
            source_identity: None,
            roles: None,
        };
        let account = "111122223333".parse().unwrap();
        Box::pin(async move { Ok(Caller::web_identity(account, identity)) })
    }

    fn record_refusal<'a>(
        &'a self,
        context: &'a CallContext,
        operation: Operation,
        error: &'a ServiceError,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            self.refused.lock().push((operation, error.code));
            let is_recordable = context.user_agent.as_deref() != Some("unrecordable");
            is_recordable.then_some(()).ok_or_else(ServiceError::internal)
        })
    }

    fn count_refusal(&self, _: &Caller, _: Operation, _: ErrorCode, _: Instant) {}

    fn is_changed_by(&self, _: &Request) -> bool {
        false
    }

    fn readiness(&self) -> Vec<NodeReadiness> {
        let ready = self.ready.load(std::sync::atomic::Ordering::Relaxed);
        let node = format!("{}/1", self.region);
        vec![NodeReadiness {
            node,
            ready,
            sealed: !ready,
            leader_known: true,
            fresh: true,
            recording: true,
            superseded: false,
            greeted: true,
            ..NodeReadiness::default()
        }]
    }
}

/// A clock that always returns the same time.
#[derive(Debug)]
pub(crate) struct FixedClock(pub(crate) Timestamp);

impl Clock for FixedClock {
    fn now(&self) -> Timestamp {
        self.0
    }
}

#[derive(Debug)]
struct WallClock;

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        now()
    }
}

pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    Timestamp::from_millis(since.as_millis().try_into().unwrap())
}

/// A running server.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) test_endpoints: Vec<Arc<TestEndpoint>>,
    pub(crate) metrics: Metrics,
    pub(crate) shutdown: CancellationToken,
    pub(crate) task: JoinHandle<()>,
}

pub(crate) async fn start(regions: &[&str], limits: Limits) -> Server {
    start_with_tls(regions, limits, None).await
}

pub(crate) async fn start_with_tls(
    regions: &[&str],
    limits: Limits,
    tls: Option<Arc<rustls::ServerConfig>>,
) -> Server {
    start_with_clock(regions, limits, tls, Arc::new(WallClock)).await
}

pub(crate) async fn start_for_pages(pages: AllowedPages) -> Server {
    start_listener(&["us-east-1"], Limits::default(), None, Arc::new(WallClock), pages).await
}

pub(crate) async fn start_with_clock(
    regions: &[&str],
    limits: Limits,
    tls: Option<Arc<rustls::ServerConfig>>,
    clock: Arc<dyn Clock>,
) -> Server {
    start_listener(regions, limits, tls, clock, AllowedPages::All).await
}

async fn start_listener(
    regions: &[&str],
    limits: Limits,
    tls: Option<Arc<rustls::ServerConfig>>,
    clock: Arc<dyn Clock>,
    pages: AllowedPages,
) -> Server {
    let puppets: Vec<_> = regions.iter().map(|region| TestEndpoint::new(region)).collect();
    let endpoints = puppets.iter().map(|puppet| Arc::clone(puppet) as Arc<dyn Endpoint>).collect();
    let credentials = DevCredentials::danger_well_known();
    let verifier = Arc::new(Verifier::new(
        Arc::new(credentials) as Arc<dyn meridian_identity::CredentialStore>
    ));
    let metrics = Metrics::new();
    let home = regions[regions.len() - 1].parse().unwrap();
    let listener = Listener::new(&limits, tls).expect("threads for connections").for_pages(pages);
    let gateway = Api::new(endpoints, &home, verifier, clock, metrics.clone(), limits);
    let gateway = Arc::new(gateway.with_other_regions("Others are elsewhere.".to_owned()));
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let shutdown = CancellationToken::new();
    let token = shutdown.clone();
    let task = tokio::spawn(async move { listener.serve(socket, gateway, token).await });
    Server { address, test_endpoints: puppets, metrics, shutdown, task }
}

impl Server {
    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Sends `request` on a new connection, and returns the response.
    pub(crate) async fn send(&self, request: &[u8]) -> Reply {
        let mut stream = self.connect().await;
        stream.write_all(request).await.unwrap();
        Reply::read(&mut stream).await.expect("a response")
    }
}

/// The parts of a request to sign and send.
#[derive(Clone)]
pub(crate) struct TestRequest<'a> {
    pub(crate) target: Option<&'a str>,
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
    pub(crate) secret: &'a str,
    pub(crate) headers: Vec<(&'static str, &'a str)>,
    pub(crate) body: String,
}

pub(crate) fn describe_key(key_id: &str) -> TestRequest<'static> {
    TestRequest {
        target: Some("TrentService.DescribeKey"),
        region: "us-east-1",
        service: "kms",
        secret: "test",
        headers: vec![("content-type", "application/x-amz-json-1.1"), ("user-agent", "test/1")],
        body: serde_json::json!({"KeyId": key_id}).to_string(),
    }
}

pub(crate) fn sts(action: &str) -> TestRequest<'static> {
    TestRequest {
        target: None,
        service: "sts",
        headers: vec![("content-type", "application/x-www-form-urlencoded; charset=utf-8")],
        body: format!("Action={action}&Version=2011-06-15"),
        ..describe_key("")
    }
}

impl TestRequest<'_> {
    pub(crate) fn signed(&self) -> http::Request<String> {
        self.signed_at(now())
    }

    pub(crate) fn signed_at(&self, at: Timestamp) -> http::Request<String> {
        let mut builder = http::Request::post("/")
            .header("host", "kms.test")
            .header("content-length", self.body.len());
        for (name, value) in &self.headers {
            builder = builder.header(*name, *value);
        }
        if let Some(target) = self.target {
            builder = builder.header("x-amz-target", target);
        }
        let (mut parts, body) = builder.body(self.body.clone()).unwrap().into_parts();
        let credentials = ClientCredentials::new("test", self.secret);
        let region = self.region.parse().unwrap();
        sigv4::sign(&mut parts, body.as_bytes(), &credentials, &region, self.service, at).unwrap();
        http::Request::from_parts(parts, body)
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        to_bytes(&self.signed())
    }
}

pub(crate) fn to_bytes(request: &http::Request<String>) -> Vec<u8> {
    let mut bytes = b"POST / HTTP/1.1\r\n".to_vec();
    for (name, value) in request.headers() {
        bytes.extend_from_slice(name.as_str().as_bytes());
        bytes.extend_from_slice(b": ");
        bytes.extend_from_slice(value.as_bytes());
        bytes.extend_from_slice(b"\r\n");
    }
    bytes.extend_from_slice(b"\r\n");
    bytes.extend_from_slice(request.body().as_bytes());
    bytes
}

/// An HTTP/1.1 response.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Reply {
    /// Reads one response. Returns `None` if the connection ends first.
    pub(crate) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<Self> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.ok()?);
        }
        let head = String::from_utf8(head).unwrap().to_ascii_lowercase();
        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0");
        let mut body = vec![0; length.parse().unwrap()];
        stream.read_exact(&mut body).await.ok()?;
        let status = head[9..12].parse().unwrap();
        Some(Self { status, head, body: String::from_utf8(body).unwrap() })
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let prefix = format!("{name}: ");
        self.head.lines().find_map(|line| line.strip_prefix(&prefix))
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Checks that this is an error response, and returns its status, code and message.
    pub(crate) fn refusal(&self) -> (u16, String, String) {
        assert_eq!(self.header("content-type"), Some("application/x-amz-json-1.1"));
        assert_eq!(self.header("x-amzn-requestid").map(str::len), Some(36));
        let json = self.json();
        let code = json["__type"].as_str().unwrap().to_owned();
        (self.status, code, json["message"].as_str().unwrap_or_default().to_owned())
    }
}

/// Waits until the server closes the connection, and returns the bytes that it sent before.
pub(crate) async fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    let ended = tokio::time::timeout(Duration::from_secs(10), stream.read_to_end(&mut rest)).await;
    let _may_be_a_reset = ended.expect("the server closes the connection");
    rest
}

//! A node in another process: its connections, and the watch over its state.
//!
//! A node is ready only if it answers on an open connection and also on a new one, because requests
//! need both. New connections alone depend on DNS, certificates and `api.trusted_gateways`.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, Method, Uri};
use meridian_client::{
    Endpoint, HttpResponse, LastingConnection, OutgoingRequest, Pool, TransportError,
};
use meridian_faults::api::{Failover, ListedFault};
use meridian_faults::recovery::{Attempt, Opening};
use meridian_faults::{FaultClient, FaultError, Nodes, Target};
use meridian_model::{NodeName, Region};
use meridian_server::answer::{Answer, relayed};
use meridian_server::health::Readiness;
use meridian_server::{CLIENT_HEADER, NodeReadiness};
use meridian_system::RateLimit;
use meridian_system::error_text::with_causes;
use meridian_system::time_text::millis;
use meridian_system::workload::Workload;
use parking_lot::{Mutex, RwLock};
use tokio::time::{sleep, timeout};

use crate::node::{Condition, Node, Request, Undelivered};
use crate::response_memory;

/// Time between two checks of a node, and of a request that waits for it.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Time between two checks that use a new connection.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(2);
/// Limit for the warnings about failed requests to one node.
const WARNINGS: RateLimit = RateLimit { interval: Duration::from_secs(10), burst: 1 };
/// Time limit of a check, with the TLS handshake.
const CHECK_LIMIT: Duration = Duration::from_secs(3);
/// Time without any response after which other nodes get the requests.
const SILENCE: Duration = Duration::from_secs(1);
/// The same for a change that the node may be executing.
const SILENCE_FOR_CHANGES: Duration = Duration::from_secs(10);
/// Time limit of a request to a node that answers other requests.
const REQUEST_LIMIT: Duration = Duration::from_mins(1);

/// More than any response that a node sends.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// The usual reasons why a node has never answered.
const FIRST_CONTACT: &str = "; check the URL's scheme (http or https), that the port is the one in \
                             [api], and that --ca contains the API's CA, such as api-ca.pem";

/// A node that is reached over HTTP.
pub(crate) struct RemoteNode {
    pub(crate) url: String,
    region: Region,
    pub(crate) endpoint: Endpoint,
    pool: Pool,
    /// Counts the unread responses from all nodes.
    workload: Arc<Workload>,
    origin: Instant,
    /// The time of the last response, in milliseconds since `origin`.
    answered_ms: AtomicU64,
    state: RwLock<State>,
    /// The state of [`WARNINGS`].
    warnings: Mutex<Instant>,
}

#[derive(Default)]
struct State {
    /// The last report; `None` before the first one, and while the node must not be used.
    report: Option<(NodeName, NodeReadiness)>,
    /// The reason why the last check has failed.
    problem: Option<String>,
    /// The reason why new connections fail, although the node answers on an open one.
    connect_problem: Option<String>,
}

impl RemoteNode {
    pub(crate) fn new(
        url: String,
        region: Region,
        endpoint: Endpoint,
        workload: Arc<Workload>,
    ) -> Self {
        Self {
            url,
            region,
            pool: Pool::new(vec![endpoint.clone()], RESPONSE_BYTES_MAX),
            workload,
            endpoint,
            origin: Instant::now(),
            answered_ms: AtomicU64::new(0),
            state: RwLock::default(),
            warnings: Mutex::new(Instant::now()),
        }
    }

    /// Finds out the state of the node before the gateway serves its first request, and returns
    /// the connection for later checks.
    pub(crate) async fn check_once(&self) -> LastingConnection {
        let mut connection = self.new_connection();
        self.check(&mut connection).await;
        connection
    }

    /// Keeps the state of the node up to date. Never returns.
    pub(crate) async fn keep_checking(&self, mut connection: LastingConnection) {
        // This connection is never replaced while it works, so that it shares the fate of the
        // pooled ones, for example when a firewall forgets them.
        let checking = async {
            loop {
                self.check(&mut connection).await;
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::join!(checking, self.keep_trying_new_connections());
    }

    fn new_connection(&self) -> LastingConnection {
        LastingConnection::new(self.endpoint.clone()).with_time_limit(CHECK_LIMIT)
    }

    async fn keep_trying_new_connections(&self) {
        loop {
            sleep(RECONNECT_INTERVAL).await;
            self.pool.close_expired();
            let mut connection = self.new_connection();
            let response = self.ask(&mut connection).await.map_err(|error| with_causes(&error));
            let problem = response.and_then(|response| read_report(&response, &self.region)).err();
            self.note_connect_problem(problem);
        }
    }

    fn note_connect_problem(&self, problem: Option<String>) {
        let mut state = self.state.write();
        if state.problem.is_some() {
            return; // the regular checks fail too, and have logged why
        }
        match (&state.connect_problem, &problem) {
            (Some(_), None) => tracing::info!(node = self.url, "new connections are working again"),
            (former, Some(problem)) if is_news(former.as_deref(), problem) => tracing::warn!(
                node = self.url,
                problem,
                "new connections to the node are failing, so it no longer counts as ready"
            ),
            (None | Some(_), None | Some(_)) => {}
        }
        state.connect_problem = problem;
    }

    async fn ask(
        &self,
        connection: &mut LastingConnection,
    ) -> Result<HttpResponse, TransportError> {
        let mut request =
            self.endpoint.request(Method::GET, Uri::from_static("/readyz"), Vec::new());
        // The node refuses this header unless it trusts the gateway.
        request.headers_mut().insert(CLIENT_HEADER, HeaderValue::from_static("0.0.0.0 http"));
        connection.exchange(request).await
    }

    /// Asks the node for its state, and logs when that changes.
    async fn check(&self, connection: &mut LastingConnection) {
        let response = self.ask(connection).await;
        let mut state = self.state.write();
        let problem = match response {
            Ok(response) => {
                self.note_response();
                let report = read_report(&response, &self.region);
                state.report = report.as_ref().ok().cloned();
                report.err()
            }
            Err(error) => {
                self.pool.close_idle();
                state.connect_problem = None; // the next check needs a new connection anyway
                let hint = if state.report.is_none() { FIRST_CONTACT } else { "" };
                Some(format!("{}{hint}", with_causes(&error)))
            }
        };
        match (&state.problem, &problem) {
            (Some(_), None) => tracing::info!(node = self.url, "the node is back in rotation"),
            (former, Some(problem)) if is_news(former.as_deref(), problem) => {
                tracing::warn!(node = self.url, problem, "the node is out of rotation");
            }
            (None | Some(_), None | Some(_)) => {}
        }
        state.problem = problem;
    }

    /// Logs a failed request, unless the checks have already explained it.
    fn warn_of_failure(&self, problem: &str) {
        let is_unexpected = self.condition() == Condition::Ready;
        if is_unexpected && WARNINGS.admit(&mut *self.warnings.lock(), Instant::now()) {
            tracing::warn!(node = self.url, problem, "a request to the node failed");
        }
    }

    fn note_response(&self) {
        self.answered_ms.store(millis(self.origin.elapsed()), Ordering::Relaxed);
    }

    fn silent_for(&self) -> Duration {
        let answered = Duration::from_millis(self.answered_ms.load(Ordering::Relaxed));
        self.origin.elapsed().saturating_sub(answered)
    }

    fn with_report<T>(&self, read: impl FnOnce(&(NodeName, NodeReadiness)) -> T) -> Option<T> {
        self.state.read().report.as_ref().map(read)
    }
}

impl Node for RemoteNode {
    fn name(&self) -> Option<NodeName> {
        self.with_report(|(name, _)| name.clone())
    }

    fn condition(&self) -> Condition {
        let state = self.state.read();
        match &state.report {
            None => Condition::Unusable,
            Some(_) if state.problem.is_some() => Condition::Silent,
            Some(_) if self.silent_for() > SILENCE => Condition::Late,
            Some((_, readiness)) if readiness.ready && state.connect_problem.is_none() => {
                Condition::Ready
            }
            Some(_) => Condition::Unready,
        }
    }

    fn readiness(&self) -> Option<NodeReadiness> {
        let ready = match self.condition() {
            Condition::Ready => true,
            Condition::Unready => false,
            Condition::Late | Condition::Silent | Condition::Unusable => return None,
        };
        self.with_report(|(_, readiness)| NodeReadiness { ready, ..readiness.clone() })
    }

    async fn send(&self, request: Request<'_>) -> Result<Answer, Undelivered> {
        let is_sent = AtomicBool::new(false);
        let outgoing = outgoing(request.parts, request.body, request.connection.client_header());
        let mut relay = pin!(self.pool.relay(outgoing, &is_sent));
        let mut waited = Duration::ZERO;
        let response = loop {
            if let Ok(result) = timeout(CHECK_INTERVAL, &mut relay).await {
                break result;
            }
            waited += CHECK_INTERVAL;
            let is_sent = is_sent.load(Ordering::Relaxed);
            let patience =
                if is_sent && !request.is_repeatable { SILENCE_FOR_CHANGES } else { SILENCE };
            let limit = if is_sent { REQUEST_LIMIT } else { CHECK_LIMIT };
            if self.silent_for() > patience || waited > limit {
                break Err(TransportError::Timeout(waited));
            }
        };
        match response {
            Ok(response) => {
                self.note_response();
                let client = request.connection.client_header().as_bytes();
                let held = response_memory::hold(&self.workload, client, relayed(response)).await;
                held.map_err(|_| Undelivered::NoMemory)
            }
            // A pooled connection was closed before the request was written to it.
            Err(TransportError::Transport(error))
                if request.is_repeatable && (error.is_canceled() || error.is_closed()) =>
            {
                Err(Undelivered::NotSent)
            }
            Err(error) => {
                self.warn_of_failure(&with_causes(&error));
                let is_sent = is_sent.load(Ordering::Relaxed);
                Err(if is_sent { Undelivered::NoResponse } else { Undelivered::NotSent })
            }
        }
    }

    async fn share(&self, faults: &[ListedFault]) -> Result<Vec<ListedFault>, String> {
        match FaultClient(self.endpoint.clone()).share(faults, SILENCE).await {
            Ok(counted) => Ok(counted),
            Err(FaultError::Unreachable(_)) => Ok(Vec::new()), // it gets them when it returns
            Err(refusal) => Err(format!("{}: {refusal}", self.url)),
        }
    }

    async fn fail_over(&self, failover: &Failover) -> Result<String, String> {
        let done = FaultClient(self.endpoint.clone()).fail_over(failover).await;
        done.map_err(|error| match error {
            FaultError::Unreachable(cause) => format!("{}: {}", self.url, with_causes(&cause)),
            refusal => refusal.to_string(),
        })
    }

    async fn attempt(&self, attempt: &Attempt) -> Opening {
        FaultClient(self.endpoint.clone()).attempt(attempt).await.unwrap_or(Opening::Unknown)
    }
}

/// Ignores numbers, because the error about an expired certificate contains the current time.
fn is_news(former: Option<&str>, problem: &str) -> bool {
    let words = |text: &str| text.replace(char::is_numeric, "");
    former.map(words) != Some(words(problem))
}

/// Returns the request for the node. All headers that the client may have signed stay as they are.
fn outgoing(parts: &Parts, body: &Bytes, client: &HeaderValue) -> OutgoingRequest {
    let mut request = OutgoingRequest::new(body.clone().into());
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = parts.uri.path_and_query().cloned().map_or_else(Uri::default, Uri::from);
    let headers = request.headers_mut();
    headers.clone_from(&parts.headers);
    headers.insert(CLIENT_HEADER, client.clone());
    // HTTP/2 has the host in the URI.
    if let Some(host) = parts.uri.authority().and_then(|it| it.as_str().parse().ok()) {
        headers.entry(HOST).or_insert(host);
    }
    for name in [CONNECTION, UPGRADE] {
        let is_signed = || {
            let signature = parts.headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
            memchr::memmem::find(signature, name.as_str().as_bytes()).is_some()
        };
        if headers.contains_key(&name) && !is_signed() {
            headers.remove(&name);
        }
    }
    request
}

/// Returns the state of a node of `region`, or the reason why the server must not be used.
fn read_report(
    response: &HttpResponse,
    region: &Region,
) -> Result<(NodeName, NodeReadiness), String> {
    let Ok(readiness) = serde_json::from_slice::<Readiness>(&response.body) else {
        let message = Some(response.error_message()).filter(|message| !message.is_empty());
        return Err(message.unwrap_or_else(|| "it isn't a Meridian node".to_owned()));
    };
    let nodes: Vec<_> = readiness.regions.into_iter().flat_map(|it| it.nodes).collect();
    let Ok([node]) = <[NodeReadiness; 1]>::try_from(nodes) else {
        return Err("it is not a single node".to_owned());
    };
    match node.node.parse() {
        Ok(Target { region: own, nodes: Nodes::One(id) }) if own == *region => {
            Ok((NodeName { region: own, node: id }, node))
        }
        _ => Err(format!("it is {:?}, not a node of {region}", node.node)),
    }
}

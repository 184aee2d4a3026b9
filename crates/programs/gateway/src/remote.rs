//! A node in another process: its connections, and the watch over its state.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, Method, Uri};
use meridian_client::{
    ANSWER_BYTES_MAX, Endpoint, HttpResponse, LastingConnection, OutgoingRequest, Pool,
};
use meridian_faults::api::{Failover, ListedFault};
use meridian_faults::{FaultClient, FaultError, Nodes, Target};
use meridian_model::{NodeName, Region};
use meridian_server::answer::{Answer, relayed};
use meridian_server::health::Readiness;
use meridian_server::{CLIENT_HEADER, NodeReadiness};
use meridian_system::error_text::with_causes;
use meridian_system::time_text::millis;
use parking_lot::RwLock;
use tokio::time::timeout;

use crate::node::{Condition, Node, Request, Undelivered};

/// Time between two checks of a node, and of a request that waits for it.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Time limit of a check, with the TLS handshake.
const CHECK_LIMIT: Duration = Duration::from_secs(3);
/// Time without any response after which other nodes get the requests.
const SILENCE: Duration = Duration::from_secs(1);
/// The same for a change that the node may be executing.
const SILENCE_FOR_CHANGES: Duration = Duration::from_secs(10);
/// Time limit of a request to a node that answers other requests.
const REQUEST_LIMIT: Duration = Duration::from_mins(1);

/// The usual reasons why a node has never answered.
const FIRST_CONTACT: &str = "; check http or https, the port of [api], and that --ca has the \
                             authority of the API, such as api-ca.pem";

/// A node that is reached over HTTP.
pub(crate) struct RemoteNode {
    pub(crate) url: String,
    region: Region,
    endpoint: Endpoint,
    pool: Pool,
    origin: Instant,
    /// The time of the last response, in milliseconds since `origin`.
    answered_ms: AtomicU64,
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    /// The last report; `None` before the first one, and while the node must not be used.
    report: Option<(NodeName, NodeReadiness)>,
    /// The reason why the last check has failed.
    problem: Option<String>,
}

impl RemoteNode {
    pub(crate) fn new(url: String, region: Region, endpoint: Endpoint) -> Self {
        Self {
            url,
            region,
            pool: Pool::new(vec![endpoint.clone()], ANSWER_BYTES_MAX),
            endpoint,
            origin: Instant::now(),
            answered_ms: AtomicU64::new(0),
            state: RwLock::default(),
        }
    }

    pub(crate) fn connection_for_checks(&self) -> LastingConnection {
        LastingConnection::new(self.endpoint.clone()).with_time_limit(CHECK_LIMIT)
    }

    /// Asks the node for its state, and logs when that changes.
    pub(crate) async fn check(&self, connection: &mut LastingConnection) {
        let mut request =
            self.endpoint.request(Method::GET, Uri::from_static("/readyz"), Vec::new());
        // The node refuses this header unless it trusts the gateway.
        request.headers_mut().insert(CLIENT_HEADER, HeaderValue::from_static("0.0.0.0 http"));
        let response = connection.exchange(request).await;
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
                let hint = if state.report.is_none() { FIRST_CONTACT } else { "" };
                Some(format!("{}{hint}", with_causes(&error)))
            }
        };
        match (&state.problem, &problem) {
            (Some(_), None) => tracing::info!(node = self.url, "the node is used again"),
            (former, Some(problem)) if former.as_ref() != Some(problem) => {
                tracing::warn!(node = self.url, problem, "the node is not used");
            }
            (None | Some(_), None | Some(_)) => {}
        }
        state.problem = problem;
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
            Some(_) if state.problem.is_some() || self.silent_for() > SILENCE => Condition::Silent,
            Some((_, readiness)) if readiness.ready => Condition::Ready,
            Some(_) => Condition::Unready,
        }
    }

    fn readiness(&self) -> Option<NodeReadiness> {
        let answers = self.condition() != Condition::Silent;
        self.with_report(|(_, readiness)| readiness.clone()).filter(|_| answers)
    }

    async fn send(&self, request: Request<'_>) -> Result<Answer, Undelivered> {
        let is_sent = AtomicBool::new(false);
        let outgoing = outgoing(request.parts, request.body, request.connection.client_header());
        let mut relay = pin!(self.pool.relay(outgoing, &is_sent));
        let mut waited = Duration::ZERO;
        let response = loop {
            if let Ok(result) = timeout(CHECK_INTERVAL, &mut relay).await {
                break result.ok();
            }
            waited += CHECK_INTERVAL;
            let is_sent = is_sent.load(Ordering::Relaxed);
            let patience =
                if is_sent && !request.is_repeatable { SILENCE_FOR_CHANGES } else { SILENCE };
            let limit = if is_sent { REQUEST_LIMIT } else { CHECK_LIMIT };
            if self.silent_for() > patience || waited > limit {
                break None;
            }
        };
        match response {
            Some(response) => {
                self.note_response();
                Ok(relayed(response))
            }
            None if is_sent.load(Ordering::Relaxed) => Err(Undelivered::NoResponse),
            None => Err(Undelivered::NotSent),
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
        return Err(message.unwrap_or_else(|| "it is no node of version 0.3.0 or later".to_owned()));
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

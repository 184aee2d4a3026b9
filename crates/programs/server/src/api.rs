//! Handles HTTP requests: routing, and the steps that are common to all protocols.
//!
//! Always true: every response to an API request has a request ID, even if the handler panics. The
//! client never receives details of a panic or of an internal error.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use futures::FutureExt as _;
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, HOST, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use meridian_audit::ids;
use meridian_aws_protocol::documents::Protocol;
use meridian_aws_protocol::sigv4::{
    Accepted, Service, SignatureError, TARGET, claimed_scope, iam_signing_regions, is_presigned,
    requested_operation,
};
use meridian_identity::delegation::QUESTION;
use meridian_identity::{CallContext, Caller, CredentialStore, SignedRequest, Verified, Verifier};
use meridian_model::{
    Clock, ErrorCode, Operation, Region, Request as ApiRequest, Route, ServiceError, Timestamp,
};
use meridian_monitoring::topics::CERTIFICATE_PATH;
use meridian_system::metrics;
use meridian_system::metrics::{Metrics, Reader};

use crate::admission::within_share;
use crate::answer::{
    Answer, PLAIN, document, error_for, json_error, method_not_allowed, refuse_faults, success,
};
use crate::body::{self, Body, BodyMemory, BodySource};
use crate::connection::Connection;
use crate::drills::late_grants;
use crate::endpoint::Endpoint;
use crate::handler::Handler;
use crate::health::Readiness;
use crate::limits::{BODY_BYTES_SMALL, Limits};
use crate::trust::{CLIENT_HEADER, Client, TrustedGateways};
use crate::{cors, delegation, health, landing, monitoring, other_services, query};

/// Verifier of signatures. All listeners of a process share it, and with it its cache.
pub type SharedVerifier = Arc<Verifier<Arc<dyn CredentialStore>>>;

/// Serves one or more Regions. A request goes to the Region that it is signed for.
pub struct Api {
    /// `regions[i]` is the Region of `endpoints[i]`.
    pub(crate) regions: Vec<Region>,
    endpoints: Vec<Arc<dyn Endpoint>>,
    /// Regions that requests to IAM may be signed for. IAM is a global service, so they include
    /// Regions that have no endpoint here.
    iam_signing_regions: Vec<Region>,
    /// Index of the endpoint that serves IAM.
    iam_index: usize,
    pub(crate) verifier: SharedVerifier,
    pub(crate) clock: Arc<dyn Clock>,
    metrics: Metrics,
    /// `Public` on a port for clients, `Operator` on the port for monitoring. Only the first one
    /// serves the API.
    reader: Reader,
    /// Where other Regions are served: a sentence for the error about them, or empty.
    pub(crate) other_regions: String,
    /// The name of the cluster.
    cluster_id: Option<String>,
    trusted_gateways: Arc<TrustedGateways>,
    limits: Limits,
    pub(crate) body_memory: BodyMemory,
}

/// The response to a request, and the labels of the request in the metrics.
pub(crate) struct HandledCall<'a> {
    pub(crate) answer: Answer,
    /// `None` if the signature was not verified.
    pub(crate) region: Option<&'a Region>,
    pub(crate) operation: &'static str,
    pub(crate) code: &'static str,
}

impl Api {
    /// Returns the API of `endpoints`, each of which serves a different Region.
    ///
    /// `iam_endpoint` is the Region where identities are changed. Its endpoint serves IAM; if it is
    /// not one of `endpoints`, the first endpoint does. `clock` is used to check the age of
    /// signatures. Clients sign with the real time, so it must not be a virtual clock, even if
    /// the Regions use one.
    ///
    /// # Panics
    /// If `endpoints` is empty.
    #[must_use]
    pub fn new(
        endpoints: Vec<Arc<dyn Endpoint>>,
        home: &Region,
        verifier: SharedVerifier,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
        limits: Limits,
    ) -> Self {
        assert!(!endpoints.is_empty(), "the API needs at least one endpoint");
        let regions: Vec<Region> =
            endpoints.iter().map(|endpoint| endpoint.region().clone()).collect();
        let iam_signing_regions =
            iam_signing_regions(regions.iter().cloned().chain([home.clone()]));
        let home = regions.iter().position(|region| region == home).unwrap_or(0);
        let room = BodyMemory::new(&limits);
        let reader = Reader::Public;
        Self {
            regions,
            endpoints,
            iam_signing_regions,
            iam_index: home,
            verifier,
            clock,
            metrics,
            reader,
            other_regions: String::new(),
            cluster_id: None,
            trusted_gateways: Arc::default(),
            limits,
            body_memory: room,
        }
    }

    /// Turns this into the handler for monitoring: it serves health, readiness and all metrics, but
    /// not the API.
    #[must_use]
    pub fn for_monitoring(self) -> Self {
        Self { reader: Reader::Operator, ..self }
    }

    /// Returns false for the handler of monitoring.
    #[must_use]
    pub fn serves_clients(&self) -> bool {
        self.reader == Reader::Public
    }

    /// Adds `sentence` to the error about a Region that is not served here. It tells where other
    /// Regions are served, or how to add one.
    #[must_use]
    pub fn with_other_regions(self, sentence: String) -> Self {
        Self { other_regions: sentence, ..self }
    }

    /// Serves the name of the cluster at `/cluster-id`.
    #[must_use]
    pub fn of_cluster(self, cluster_id: String) -> Self {
        Self { cluster_id: Some(cluster_id), ..self }
    }

    /// Makes this port share its memory for bodies with other ports.
    #[must_use]
    pub fn with_body_memory(self, body_memory: BodyMemory) -> Self {
        Self { body_memory, ..self }
    }

    /// Sets the gateways that may name the client of a request. By default, none may.
    #[must_use]
    pub fn trusting(self, trusted_gateways: Arc<TrustedGateways>) -> Self {
        Self { trusted_gateways, ..self }
    }

    /// Also accepts requests to IAM that are signed for these Regions.
    #[must_use]
    pub fn in_cluster_with(self, others: impl IntoIterator<Item = Region>) -> Self {
        let iam_signing_regions =
            iam_signing_regions(self.iam_signing_regions.into_iter().chain(others));
        Self { iam_signing_regions, ..self }
    }
}

impl Handler for Api {
    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn metrics(&self) -> Option<&Metrics> {
        Some(&self.metrics)
    }

    /// Handles one request. The `Date` of the response comes from the clock that is used to check
    /// signatures: AWS SDKs correct their own clock by it. hyper would use the clock of this
    /// machine, which may be wrong.
    async fn answer(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        let mut answer = match connection.client(&parts.headers, &self.trusted_gateways).await {
            Ok(client) => self.answer_undated(connection, client, parts, body).await,
            Err(error) => {
                body::skip(body, &self.limits).await;
                error_for(parts, &error)
            }
        };
        let headers = answer.headers_mut();
        if (parts.uri.path() == "/" || is_call(parts)) && self.serves_clients() {
            cors::allow(&parts.headers, headers);
        }
        headers.insert(DATE, http_date(self.clock.now()));
        Some(answer)
    }
}

impl Api {
    async fn answer_undated(
        &self,
        connection: &Connection,
        client: Client,
        parts: &Parts,
        body: BodySource,
    ) -> Answer {
        if let Some(refusal) = other_services::refusal(parts) {
            body::skip(body, &self.limits).await;
            return refusal;
        }
        if (is_call(parts) || parts.headers.contains_key(QUESTION)) && self.serves_clients() {
            return self.answer_api(connection, client, parts, body).await;
        }
        let is_read = health::answers(&parts.method);
        let path = parts.uri.path();
        body::skip(body, &self.limits).await;
        match path {
            "/healthz" if is_read => health::healthz(),
            "/readyz" if is_read => Readiness::of(&self.endpoints).answer(),
            "/readyz/home" if is_read => Readiness::of(&self.endpoints).of_home().answer(),
            "/metrics" if is_read => health::metrics(&self.metrics, self.reader),
            "/cluster-id" if is_read => health::cluster_id(self.cluster_id.as_deref()),
            _ if is_read && let Some(file) = path.strip_prefix(CERTIFICATE_PATH) => {
                monitoring::certificate(&self.endpoints, file)
            }
            _ if landing::is_typed_address(parts) && self.serves_clients() => landing::page(),
            _ if (path == "/" || path.starts_with("/service/")) && self.serves_clients() => {
                cors::answer_preflight(parts).unwrap_or_else(|| method_not_allowed("POST"))
            }
            "/healthz" | "/readyz" | "/readyz/home" | "/metrics" | "/cluster-id" => {
                method_not_allowed("GET, HEAD, OPTIONS")
            }
            _ if is_about_faults(path) => {
                refuse_faults("this node; set api.danger_allow_faults to enable it")
            }
            _ if self.reader == Reader::Operator => {
                document(StatusCode::NOT_FOUND, PLAIN, NOT_MONITORING_TEXT)
            }
            _ => document(StatusCode::NOT_FOUND, PLAIN, NOT_FOUND_TEXT),
        }
    }

    async fn answer_api(
        &self,
        connection: &Connection,
        client: Client,
        parts: &Parts,
        body: BodySource,
    ) -> Answer {
        let started = Instant::now();
        let request_id = ids::unique_id().to_string();
        let call = IncomingCall { api: self, connection, client, parts, request_id: &request_id };
        let handled =
            AssertUnwindSafe(call.handle(body)).catch_unwind().await.unwrap_or_else(|_| {
                self.metrics.panics().inc();
                tracing::error!(
                    request_id,
                    "a request handler panicked; see standard error for the panic message"
                );
                call.error_response(
                    call.operation().map_or(UNKNOWN_OPERATION, Operation::name),
                    None,
                    &ServiceError::internal(),
                )
            });
        self.metrics.observe(handled.region, handled.operation, handled.code, started.elapsed());
        handled.answer
    }

    pub(crate) fn endpoint(&self, region: &Region) -> (&Region, &dyn Endpoint) {
        let index = self
            .regions
            .iter()
            .position(|served| served == region)
            .expect("the verifier accepts only Regions that have an endpoint");
        (&self.regions[index], &*self.endpoints[index])
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api").field("regions", &self.regions).finish_non_exhaustive()
    }
}

/// A request that is being handled.
#[derive(Clone, Copy)]
pub(crate) struct IncomingCall<'a> {
    pub(crate) api: &'a Api,
    connection: &'a Connection,
    client: Client,
    parts: &'a Parts,
    pub(crate) request_id: &'a str,
}

/// Reasons why a request could not be authenticated.
#[derive(Debug)]
pub(crate) enum AuthenticationError {
    /// The body did not arrive, or is too long.
    Body(ServiceError),
    /// The signature is missing or invalid.
    Signature(SignatureError),
}

impl From<AuthenticationError> for ServiceError {
    fn from(error: AuthenticationError) -> Self {
        match error {
            AuthenticationError::Body(error) => error,
            AuthenticationError::Signature(error) => error.into(),
        }
    }
}

impl<'a> IncomingCall<'a> {
    async fn handle(self, body: BodySource) -> HandledCall<'a> {
        if self.parts.headers.contains_key(QUESTION) {
            Box::pin(delegation::handle(self, body)).await
        } else if let Some(protocol) = Protocol::of(self.parts) {
            Box::pin(monitoring::handle(self, protocol, body)).await
        } else if is_query(self.parts) {
            Box::pin(query::handle(self, body)).await
        } else {
            self.handle_json(body).await
        }
    }

    /// Handles a request of the JSON protocol. Checks the target first, then the signature, then
    /// the content. Ignores the content type, because the target already identifies the protocol.
    async fn handle_json(self, body: BodySource) -> HandledCall<'a> {
        let Some(operation) = self.operation() else {
            body::skip(body, self.api.limits()).await;
            return self.error_response(
                UNKNOWN_OPERATION,
                None,
                &ServiceError::new(ErrorCode::UnknownOperation, ""),
            );
        };
        let (body, verified) = match self.authenticate(body, &[Service::Kms]).await {
            Ok(authenticated) => authenticated,
            Err(error) => return self.error_response(operation.name(), None, &error.into()),
        };
        let (region, endpoint) = self.api.endpoint(&verified.region);
        let body_bytes = body.len();
        let refused = move |error| self.error_response(operation.name(), Some(region), &error);
        let is_ordinary =
            Route::of(operation) == Route::Cryptography && body_bytes <= ORDINARY_BYTES_MAX;
        let caller = (!is_ordinary).then(|| Arc::clone(&verified.caller));
        let handle = async move {
            let served = self.serve(operation, endpoint, body, verified.caller).await;
            served.map_or_else(refused, |body| HandledCall {
                answer: success(body, self.request_id),
                region: Some(region),
                operation: operation.name(),
                code: metrics::OK,
            })
        };
        let Some(caller) = caller else { return handle.await };
        let started = Instant::now();
        let handled = match endpoint.claim(&caller) {
            Ok(claim) => Box::pin(within_share(&claim, body_bytes, handle.boxed())).await,
            Err(error) => Err(error),
        };
        handled.unwrap_or_else(|error| {
            endpoint.count_refusal(&caller, operation, error.code, started);
            refused(error)
        })
    }

    async fn serve(
        self,
        operation: Operation,
        endpoint: &dyn Endpoint,
        body: Bytes,
        caller: Arc<Caller>,
    ) -> Result<Vec<u8>, ServiceError> {
        match ApiRequest::decode(operation, &body) {
            Ok(request) => {
                let signed = endpoint.is_changed_by(&request).then(|| self.signed_request(&body));
                endpoint.call(self.context(caller, signed), request).await
            }
            Err(error) => {
                let started = Instant::now();
                let context = self.context(caller, None);
                let recorded = endpoint.record_refusal(&context, operation, &error).await;
                let error = recorded.err().unwrap_or(error);
                endpoint.count_refusal(&context.caller, operation, error.code, started);
                Err(error)
            }
        }
    }

    /// Reads the body and verifies the signature.
    pub(crate) async fn authenticate(
        self,
        body: BodySource,
        services: &[Service],
    ) -> Result<(Bytes, Verified), AuthenticationError> {
        let Api {
            limits,
            body_memory: room,
            clock,
            verifier,
            regions,
            iam_signing_regions,
            other_regions,
            ..
        } = self.api;
        let accepted = Accepted {
            regions,
            iam_signing_regions,
            iam_home_region: self.iam_endpoint().0,
            services,
            other_regions,
        };
        if !self.is_signed() {
            body::skip(body, limits).await; // uses no memory for unsigned bodies
            return Err(AuthenticationError::Signature(SignatureError::MissingAuthenticationToken));
        }
        let read = body::read(body, limits, room).await;
        let body =
            read.map_err(|error| AuthenticationError::Body(error.to_service_error(limits)))?;
        let verify = || verifier.verify(self.parts, &body.bytes, clock.now(), accepted);
        let verified = self.with_current_access_keys(verify).await;
        // From here on, the body counts against its caller, and not against all clients.
        verified.map(|verified| (body.bytes, verified)).map_err(AuthenticationError::Signature)
    }

    /// Verifies a signature. Another node may just have created its access key, and clients don't
    /// retry the error for an unknown one, so only a node that has caught up returns that.
    pub(crate) async fn with_current_access_keys<T>(
        self,
        verify: impl Fn() -> Result<T, SignatureError>,
    ) -> Result<T, SignatureError> {
        match verify() {
            Err(SignatureError::UnrecognizedClient) => {}
            decided => return decided,
        }
        if !self.claimed_endpoint().await_access_keys().await {
            return Err(SignatureError::Unavailable);
        }
        verify()
    }

    /// Returns the endpoint whose access keys the verifier uses for this request.
    fn claimed_endpoint(self) -> &'a dyn Endpoint {
        let region = claimed_scope(self.parts)
            .filter(|scope| scope.service != Some(Service::Iam))
            .and_then(|scope| scope.region)
            .filter(|region| self.api.regions.contains(region));
        region.map_or_else(|| self.iam_endpoint(), |region| self.endpoint(&region)).1
    }

    pub(crate) fn is_signed(self) -> bool {
        self.parts.headers.contains_key(AUTHORIZATION) || is_presigned(self.parts)
    }

    /// Reads the body of a request that is not signed. Returns `None` if it does not arrive, or is
    /// longer than that of any valid one.
    pub(crate) async fn read_unsigned(self, body: BodySource) -> Option<Body<'a>> {
        let Api { limits, body_memory: room, .. } = self.api;
        let limits = Limits {
            body_bytes_max: limits.body_bytes_max.min(BODY_BYTES_SMALL),
            ..limits.clone()
        };
        body::read(body, &limits, room).await.ok()
    }

    pub(crate) fn parts(self) -> &'a Parts {
        self.parts
    }

    /// Returns the endpoint of a Region that the verifier has accepted.
    pub(crate) fn endpoint(self, region: &Region) -> (&'a Region, &'a dyn Endpoint) {
        self.api.endpoint(region)
    }

    /// Returns the endpoint that serves IAM.
    pub(crate) fn iam_endpoint(self) -> (&'a Region, &'a dyn Endpoint) {
        let Api { regions, endpoints, iam_index: home, .. } = self.api;
        (&regions[*home], &*endpoints[*home])
    }

    /// Returns the data about the request that the endpoint receives.
    pub(crate) fn context(
        self,
        caller: Arc<Caller>,
        signed: Option<Arc<SignedRequest>>,
    ) -> CallContext {
        let headers = &self.parts.headers;
        let authority =
            || self.parts.uri.authority().map(|authority| authority.as_str().to_owned());
        CallContext {
            request_id: self.request_id.to_owned(),
            caller,
            source_ip: self.client.address,
            user_agent: header_text(headers, &USER_AGENT),
            referer: header_text(headers, &REFERER),
            host_header: header_text(headers, &HOST).or_else(authority),
            is_secure: self.client.is_secure,
            // Those of a gateway's connection say nothing about the client.
            tls: self.connection.tls.filter(|_| !headers.contains_key(CLIENT_HEADER)),
            endpoint: None,
            signed,
            late_grants: late_grants(headers),
        }
    }

    /// Returns an error response in the JSON protocol.
    pub(crate) fn error_response(
        self,
        operation: &'static str,
        region: Option<&'a Region>,
        error: &ServiceError,
    ) -> HandledCall<'a> {
        HandledCall {
            answer: json_error(error, self.request_id),
            region,
            operation,
            code: error.code.as_str(),
        }
    }

    fn operation(self) -> Option<Operation> {
        requested_operation(&self.parts.headers)
    }

    /// Returns the signed request, for other nodes that verify the signature again.
    pub(crate) fn signed_request(self, body: &[u8]) -> Arc<SignedRequest> {
        Arc::new(SignedRequest::new(self.parts, body, self.api.clock.now()))
    }
}

/// Returns whether a request is one of the API.
#[must_use]
pub fn is_call(parts: &Parts) -> bool {
    let has_action =
        parts.method == Method::POST || parts.method == Method::GET && parts.uri.query().is_some();
    // Vault appends `/` to the path of a request for its login. CBOR has the operation in the path.
    let path = parts.uri.path();
    (matches!(path, "/" | "//") || path.starts_with("/service/")) && has_action
}

/// Returns whether a path belongs to the API of faults.
#[must_use]
pub fn is_about_faults(path: &str) -> bool {
    path == "/faults" || path.starts_with("/faults/")
}

/// Returns whether a request of the API uses the query protocol of IAM and STS.
#[must_use]
pub fn is_query(parts: &Parts) -> bool {
    let Parts { method, uri, headers, .. } = parts;
    let is_form =
        || headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(FORM));
    !headers.contains_key(TARGET) && (is_form() || method == Method::GET || names_action(uri))
}

/// Returns whether a URL is a call in the query protocol. Services such as SQS allow any path.
pub(crate) fn names_action(uri: &http::Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|part| part.starts_with("Action=")))
}

fn http_date(time: Timestamp) -> HeaderValue {
    let date =
        httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(time.as_millis()).min(DATE_MAX));
    HeaderValue::try_from(date).expect("a date is ASCII")
}

/// The end of the year 9999, which is the last one in an HTTP date.
const DATE_MAX: Duration = Duration::from_secs(253_402_300_799);

fn header_text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}

/// A cryptographic request up to this length never waits for the other work of its account.
const ORDINARY_BYTES_MAX: usize = 16 << 10;

const FORM: &[u8] = b"application/x-www-form-urlencoded";
/// Metrics label of requests without a known operation. The name that the client sent must not be a
/// label: clients could create any number of time series.
pub(crate) const UNKNOWN_OPERATION: &str = "Unknown";
const NOT_MONITORING_TEXT: &str = "This is the monitoring port, which serves GET /healthz, /readyz \
                                   and /metrics. The API is on a different port.\n";
const NOT_FOUND_TEXT: &str = "Not found. Send API requests to POST / (STS and IAM also accept GET \
                              /?Action=...). This port also serves GET /healthz, /readyz and \
                              /metrics.\n";

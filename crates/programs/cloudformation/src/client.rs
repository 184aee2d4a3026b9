//! Sends the requests of a stack to the public API, signed with the session of its caller or role.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{ACCEPT, CONTENT_TYPE, HOST, USER_AGENT};
use http::request::Parts;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use meridian_aws_protocol::sigv4::{self, ClientCredentials, TARGET};
use meridian_identity::delegation::{CREATION_TOKEN, PRINCIPAL};
use meridian_model::{Clock as _, Region};
use meridian_server::body::BodySource;
use meridian_server::{Connection, Handler};
use meridian_system::SystemClock;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::authorization::Incoming;
use crate::resources::call::{Call, Service};
use crate::skipping;
use crate::stacks::Authority;

/// The time for which a request is retried. It covers an election and an automatic failover.
const PATIENCE: Duration = Duration::from_mins(2);
/// Longer than a node takes to give up on a change.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The time that a new role or user may take to reach the stack's Region.
const REPLICATION_TIME: Duration = Duration::from_secs(5);

/// The API of a cluster, in this process.
pub(crate) trait Api: Send + Sync {
    /// Returns `None` if there is no response.
    fn send<'a>(
        &'a self,
        connection: &'a Connection,
        parts: &'a Parts,
        body: Bytes,
    ) -> BoxFuture<'a, Option<Response<Bytes>>>;
}

impl<H: Handler> Api for H {
    fn send<'a>(
        &'a self,
        connection: &'a Connection,
        parts: &'a Parts,
        body: Bytes,
    ) -> BoxFuture<'a, Option<Response<Bytes>>> {
        Box::pin(async move {
            let answer = self.answer(connection, parts, BodySource::Complete(body)).await?;
            let (head, body) = answer.into_parts();
            let Ok(body) = body.collect().await;
            Some(Response::from_parts(head, body.to_bytes()))
        })
    }
}

/// A request that has failed.
#[derive(Debug, thiserror::Error)]
#[error("{operation} failed with {code}: {message}{}", advice(operation, code, message))]
pub(crate) struct CallError {
    operation: String,
    pub(crate) code: String,
    message: String,
    /// True if a later attempt could succeed.
    pub(crate) is_transient: bool,
    /// True if this attempt or an earlier one may have taken effect.
    pub(crate) may_have_happened: bool,
}

/// Spaces out the attempts at one request.
pub(crate) struct Backoff {
    started: Instant,
    pause: Duration,
}

impl Backoff {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), pause: PAUSE_MIN }
    }

    /// Waits for the next attempt. Returns false if it is time to give up.
    pub(crate) async fn wait(&mut self) -> bool {
        sleep(self.pause).await;
        self.pause = (2 * self.pause).min(PAUSE_MAX);
        self.started.elapsed() < PATIENCE
    }
}

pub(crate) struct Client {
    api: Arc<dyn Api>,
    connection: Connection,
    credentials: ClientCredentials,
    token: Option<String>,
    region: Region,
    /// The time of the latest request to IAM.
    iam_changed_at: parking_lot::Mutex<Option<Instant>>,
}

impl Client {
    pub(crate) fn new(api: Arc<dyn Api>, authority: Authority, region: Region) -> Self {
        let Authority { session, mut client } = authority;
        // On AWS, CloudFormation always uses TLS, and many templates have policies that require it.
        client.is_secure = true;
        Self {
            api,
            connection: Connection::on_behalf_of(client),
            credentials: ClientCredentials::new(&session.access_key_id, &session.secret),
            token: session.token,
            region,
            iam_changed_at: None.into(),
        }
    }

    /// Sends a request that is safe to repeat, until it has a final result. Returns `None` for an
    /// error that the request tolerates.
    pub(crate) async fn send(&self, call: &Call) -> Result<Option<Value>, CallError> {
        let mut backoff = Backoff::new();
        let mut may_have_happened = false;
        loop {
            let error = match self.send_once(call).await {
                Ok(response) => return Ok(Some(response)),
                Err(error) if error.is_any_of(call.tolerated) => return Ok(None),
                Err(error) => error,
            };
            may_have_happened |= error.may_have_happened;
            if !(error.is_transient && backoff.wait().await) {
                return Err(CallError { may_have_happened, ..error });
            }
        }
    }

    pub(crate) async fn send_once(&self, call: &Call) -> Result<Value, CallError> {
        let response = match self.signed(call) {
            Some((parts, body)) => {
                let sending = self.api.send(&self.connection, &parts, body);
                timeout(ATTEMPT_LIMIT, sending).await.ok().flatten()
            }
            None => None,
        };
        let mut iam_changed_at = self.iam_changed_at.lock();
        if call.service == Service::Iam {
            *iam_changed_at = Some(Instant::now());
        }
        let may_lack_identity = iam_changed_at.is_some_and(|at| at.elapsed() < REPLICATION_TIME);
        decode(call, response).map_err(|mut error| {
            let is_early =
                call.service == Service::Kms && error.is_any_of(&["invalid principals."]);
            error.is_transient |= is_early && may_lack_identity;
            error
        })
    }

    /// Returns a request as if it had just arrived, so that a node can be asked about it.
    pub(crate) fn as_incoming(&self, call: &Call) -> Option<Incoming> {
        let (parts, body) = self.signed(call)?;
        let connection = self.connection.duplicate();
        Some(Incoming { api: Arc::clone(&self.api), connection, parts, body })
    }

    fn signed(&self, call: &Call) -> Option<(Parts, Bytes)> {
        let (signing_name, protocol) = protocol_of(call.service);
        let mut request = Request::post("/").header(HOST, PRINCIPAL).header(USER_AGENT, PRINCIPAL);
        let body = match protocol {
            Protocol::Query { version } => {
                request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
                request = request.header(ACCEPT, "application/json");
                form(call, version)
            }
            Protocol::Json { target } => {
                request = request.header(CONTENT_TYPE, "application/x-amz-json-1.1");
                request = request.header(TARGET, format!("{target}.{}", call.operation));
                call.parameters.to_string()
            }
        };
        if let Some(token) = &self.token {
            request = request.header("x-amz-security-token", token);
        }
        if let Some(token) = &call.creation_token {
            request = request.header(CREATION_TOKEN, token);
        }
        let (mut parts, ()) = request.body(()).ok()?.into_parts();
        let (region, now) = (call.region.as_ref().unwrap_or(&self.region), SystemClock.now());
        sigv4::sign(&mut parts, body.as_bytes(), &self.credentials, region, signing_name, now)
            .ok()?;
        Some((parts, body.into()))
    }
}

impl CallError {
    /// Returns whether the service has refused what the request says, whoever sends it and when.
    pub(crate) fn refuses_settings(&self) -> bool {
        const CODES: [&str; 4] =
            ["InvalidParameter", "InvalidEventPattern", "NotFound", "Validation"];
        !self.is_transient
            && !self.may_have_happened
            && CODES.iter().any(|code| self.code.contains(code))
    }

    /// Returns whether the code, or the end of the message, is in the list.
    fn is_any_of(&self, list: &[&str]) -> bool {
        list.iter().any(|it| self.code == *it || it.contains(' ') && self.message.ends_with(it))
    }
}

/// Returns the setting that gets past a refusal, if there is one.
fn advice(operation: &str, code: &str, message: &str) -> &'static str {
    // With the flag, an unknown policy has no effect, so it can't be a boundary or deny anything.
    let can_do_without =
        operation.starts_with("Attach") && !skipping::names_denying_policy(message);
    if code == "NoSuchEntity" && message.contains(":iam::aws:policy/") && can_do_without {
        " To accept AWS managed policies that Meridian doesn't have, start `meridian dev` with \
         --any-credentials."
    } else if message.to_ascii_lowercase().contains("invalid principal") {
        " If it names a role or user that exists only on AWS, create that first, or start \
         `meridian dev` with --any-credentials."
    } else {
        ""
    }
}

enum Protocol {
    Query { version: &'static str },
    Json { target: &'static str },
}

/// Returns the name of a service in signatures, and the form of its requests.
const fn protocol_of(service: Service) -> (&'static str, Protocol) {
    use Protocol::{Json, Query};
    match service {
        Service::Kms => ("kms", Json { target: "TrentService" }),
        Service::Iam => ("iam", Query { version: "2010-05-08" }),
        Service::Sns => ("sns", Json { target: "AmazonSimpleNotificationService" }),
        Service::Events => ("events", Json { target: "AWSEvents" }),
        Service::CloudWatch => ("monitoring", Json { target: "GraniteServiceVersion20100801" }),
        Service::Logs => ("logs", Json { target: "Logs_20140328" }),
        Service::Sts => ("sts", Query { version: "2011-06-15" }),
        Service::CloudFormation => ("cloudformation", Query { version: "2010-05-15" }),
    }
}

fn form(call: &Call, version: &str) -> String {
    let mut pairs = vec![
        ("Action".to_owned(), call.operation.clone()),
        ("Version".to_owned(), version.to_owned()),
    ];
    for (name, value) in call.parameters.as_object().into_iter().flatten() {
        flatten(name.clone(), value, &mut pairs);
    }
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn flatten(name: String, value: &Value, pairs: &mut Vec<(String, String)>) {
    match value {
        Value::Array(items) => {
            for (item, number) in items.iter().zip(1..) {
                flatten(format!("{name}.member.{number}"), item, pairs);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                flatten(format!("{name}.{key}"), field, pairs);
            }
        }
        Value::String(text) => pairs.push((name, text.clone())),
        Value::Null | Value::Bool(_) | Value::Number(_) => pairs.push((name, value.to_string())),
    }
}

fn decode(call: &Call, response: Option<Response<Bytes>>) -> Result<Value, CallError> {
    const TRY_AGAIN: &[&str] = &[
        "Throttling",
        "ThrottlingException",
        "ConcurrentModification",
        "ConcurrentModificationException",
        "ConcurrentAccessException",
        " is creating.",
        " is updating.",
    ];
    let operation = call.operation.clone();
    let status = response.as_ref().map_or(StatusCode::GATEWAY_TIMEOUT, Response::status);
    let body = response.and_then(|response| serde_json::from_slice(response.body()).ok());
    let body: Value = body.unwrap_or_default();
    if status.is_success() {
        let of_iam = body.pointer(&format!("/{operation}Response/{operation}Result")).cloned();
        return Ok(of_iam.unwrap_or(body));
    }
    let field = |pointers: &[&str]| pointers.iter().find_map(|it| body.pointer(it)?.as_str());
    let mut error = CallError {
        operation,
        code: field(&["/__type", "/Error/Code"]).map_or_else(|| status.to_string(), Into::into),
        message: field(&["/message", "/Message", "/Error/Message"]).unwrap_or_default().to_owned(),
        is_transient: status.is_server_error(),
        may_have_happened: status.is_server_error(),
    };
    error.is_transient |= error.is_any_of(TRY_AGAIN);
    Err(error)
}

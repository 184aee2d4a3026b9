//! The client of one probe: it does not repeat requests, and gives up soon.

use std::time::Duration;

use anyhow::Result;
use http::HeaderValue;
use http::header::USER_AGENT;
use meridian_client::{
    AccessKey, CallError, HttpResponse, LastingConnection, OutgoingRequest, Refusal, Signer,
    Transport, TransportError,
};
use meridian_faults::api::PROBE_AGENT;
use meridian_faults::traffic::Work;
use meridian_model::{Clock, KmsRequest, Region};
use meridian_reports::tally::{Outcome, Tally};
use meridian_reports::timeline::Source;
use meridian_system::SystemClock;
use meridian_system::error_text::with_causes;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::log::Log;
use crate::cluster::Access;

const TIME_LIMIT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The reason for a failed request.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Failed {
    /// A working service has decided against it.
    #[error(transparent)]
    Refused(Refusal),
    /// It may have been executed.
    #[error("{0}")]
    Unknown(String),
}

impl From<Refusal> for Failed {
    fn from(refusal: Refusal) -> Self {
        if refusal.is_final() { Self::Refused(refusal) } else { Self::Unknown(refusal.to_string()) }
    }
}

impl From<CallError> for Failed {
    fn from(error: CallError) -> Self {
        error.refusal().cloned().map_or_else(|| Self::Unknown(with_causes(&error)), Self::from)
    }
}

/// A connection whose requests the gateway does not count as the application's.
struct ProbeConnection(LastingConnection);

impl Transport for &mut ProbeConnection {
    async fn send(self, mut request: OutgoingRequest) -> Result<HttpResponse, TransportError> {
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(PROBE_AGENT));
        self.0.exchange(request).await
    }
}

pub(super) struct Client<'a> {
    pub(super) region: Region,
    pub(super) log: &'a Log<'a>,
    access: &'a Access,
    signer: Signer,
    connection: ProbeConnection,
}

impl<'a> Client<'a> {
    pub(super) fn new(
        access: &'a Access,
        credentials: &AccessKey,
        region: &Region,
        log: &'a Log<'a>,
    ) -> Result<Self> {
        let signer = credentials.signer(region.clone(), &access.gateway.0)?;
        Ok(Self { region: region.clone(), log, access, signer, connection: connect(access) })
    }

    /// Returns a client with another connection, and without a limit for the time of a request.
    pub(super) fn without_hurry(&self) -> Self {
        Self {
            connection: ProbeConnection(LastingConnection::new(self.access.gateway.0.clone())),
            ..self.clone()
        }
    }

    pub(super) async fn call<R: KmsRequest>(&mut self, request: R) -> Result<R::Response, Failed> {
        Ok(self.signer.call(&mut self.connection, request, SystemClock.now()).await?)
    }

    /// Calls an action of IAM, and returns its result. The parameters must need no escaping.
    pub(super) async fn iam(&mut self, action: &str, parameters: &str) -> Result<Value, Failed> {
        let form = format!("Action={action}&Version=2010-05-08&{parameters}");
        let request = self.signer.sign_for_iam(form, SystemClock.now());
        let request = request.map_err(|error| Failed::Unknown(format!("{error:#}")))?;
        let response = self.connection.send(request).await;
        let response = response.map_err(|error| Failed::Unknown(with_causes(&error)))?;
        if let Some(refusal) = response.refusal() {
            return Err(refusal.into());
        }
        let mut body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let result = body.pointer_mut(&format!("/{action}Response/{action}Result"));
        Ok(result.map(Value::take).unwrap_or_default())
    }

    /// Repeats a request until its result is known, or until `deadline`.
    pub(super) async fn insist<R: KmsRequest + Clone>(
        &mut self,
        request: R,
        deadline: Instant,
    ) -> Result<R::Response, Failed> {
        until(deadline, async || known(self.call(request.clone()).await)).await?
    }

    /// Like [`Self::insist`], for IAM.
    pub(super) async fn insist_on_iam(
        &mut self,
        action: &str,
        parameters: &str,
        deadline: Instant,
    ) -> Result<Value, Failed> {
        until(deadline, async || known(self.iam(action, parameters).await)).await?
    }

    /// Counts a request that began at `asked` for the RTO of this Region.
    pub(super) fn count<T>(&self, work: Work, asked: Duration, result: &Result<T, Failed>) {
        let outcome = match result {
            Ok(_) => Outcome::Success,
            Err(Failed::Refused(_)) => Outcome::Refusal,
            Err(Failed::Unknown(_)) => Outcome::Failure,
        };
        let now = self.log.now();
        let region = (work != Work::Iam).then_some(self.region.as_str());
        self.log.timeline().count(
            Source::Probes,
            work,
            region,
            Tally::of(outcome, now, now.saturating_sub(asked)),
        );
        self.log.history().count(outcome);
    }

    /// Sends and counts a request that the service must not refuse.
    pub(super) async fn measure<R: KmsRequest>(
        &mut self,
        work: Work,
        request: R,
    ) -> Option<R::Response> {
        let asked = self.log.now();
        let result = self.call(request).await;
        self.count(work, asked, &result);
        if let Err(Failed::Refused(refusal)) = &result {
            self.log
                .history()
                .refusals
                .push(format!("{refusal} in {} at {asked:.1?}", self.region));
        }
        result.ok()
    }
}

impl Clone for Client<'_> {
    fn clone(&self) -> Self {
        Self {
            region: self.region.clone(),
            signer: self.signer.clone(),
            connection: connect(self.access),
            ..*self
        }
    }
}

fn connect(access: &Access) -> ProbeConnection {
    ProbeConnection(LastingConnection::new(access.gateway.0.clone()).with_time_limit(TIME_LIMIT))
}

/// Makes only an unknown result a failure.
fn known<T>(result: Result<T, Failed>) -> Result<Result<T, Failed>, Failed> {
    match result {
        Err(Failed::Unknown(reason)) => Err(Failed::Unknown(reason)),
        Ok(_) | Err(Failed::Refused(_)) => Ok(result),
    }
}

/// Repeats an attempt until it succeeds. Returns the last failure after `deadline`.
pub(super) async fn until<T, E>(
    deadline: Instant,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}

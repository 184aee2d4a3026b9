//! A client of the HTTP API of faults.

use std::time::Duration;

use http::{Method, StatusCode, Uri};
use meridian_client::{Endpoint, HttpResponse, LastingConnection, TransportError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::api::{self, Failover, FaultList, ListedFault, Message, Traffic};
use crate::fault::Fault;
use crate::recovery::{Attempt, Opening, Question, Recovery};

const TIME_LIMIT: Duration = Duration::from_secs(5);
/// A fail-back waits for the Regions.
const FAILOVER_LIMIT: Duration = Duration::from_secs(150);
/// The gateway may have thousands of keys to try in each Region.
const RECOVERY_LIMIT: Duration = Duration::from_secs(150);

/// Reasons why a request about faults has failed.
#[derive(Debug, thiserror::Error)]
pub enum FaultError {
    /// There is no response.
    #[error(
        "the gateway isn't responding; check that it is running, that the URL has the right scheme \
         (http or https), and that --ca is correct"
    )]
    Unreachable(#[from] TransportError),
    /// The server has refused the request with this message.
    #[error("{0}")]
    Refused(String),
    /// The request is not possible in the present state of the cluster.
    #[error("{0}")]
    NotNow(String),
    /// The response is not that of a gateway.
    #[error("the server isn't a gateway running this version of Meridian (HTTP status {0})")]
    OtherServer(StatusCode),
    /// No fault can have this ID.
    #[error("{0:?} is not a valid fault ID")]
    InvalidId(String),
}

/// Sends requests to one server, each on a new connection.
#[derive(Clone)]
pub struct FaultClient(pub Endpoint);

#[expect(clippy::missing_errors_doc, reason = "all requests fail with the same errors")]
impl FaultClient {
    /// Begins a fault.
    pub async fn add(&self, fault: &Fault) -> Result<ListedFault, FaultError> {
        self.call(Method::POST, Uri::from_static(api::FAULTS), fault, TIME_LIMIT).await
    }

    /// Returns the faults.
    pub async fn list(&self) -> Result<FaultList, FaultError> {
        self.get(api::FAULTS).await
    }

    /// Ends one fault, or all. Returns the faults afterwards.
    pub async fn clear(&self, id: Option<&str>) -> Result<FaultList, FaultError> {
        let path = match id {
            None => api::FAULTS.to_owned(),
            Some(id) if !id.is_empty() && id.bytes().all(|it| it.is_ascii_hexdigit()) => {
                format!("{}/{}", api::FAULTS, id.to_ascii_lowercase())
            }
            Some(id) => return Err(FaultError::InvalidId(id.to_owned())),
        };
        let path = Uri::try_from(&path).map_err(|_| FaultError::InvalidId(path))?;
        decode(&self.send(Method::DELETE, path, Vec::new(), TIME_LIMIT).await?)
    }

    /// Starts to record the requests of applications, and forgets the earlier ones.
    pub async fn begin_recording(&self) -> Result<Traffic, FaultError> {
        self.call(Method::POST, Uri::from_static(api::TRAFFIC), &true, TIME_LIMIT).await
    }

    /// Returns the requests of applications since the last call.
    pub async fn traffic(&self) -> Result<Traffic, FaultError> {
        self.call(Method::POST, Uri::from_static(api::TRAFFIC), &false, TIME_LIMIT).await
    }

    /// Ends the recording, and has the gateway try to open the data that it has seen.
    pub async fn recover(&self, question: &Question) -> Result<Recovery, FaultError> {
        self.call(Method::POST, Uri::from_static(api::RECOVERY), question, RECOVERY_LIMIT).await
    }

    /// Has a node make one attempt to open data.
    pub async fn attempt(&self, attempt: &Attempt) -> Result<Opening, FaultError> {
        self.call(Method::POST, Uri::from_static(api::RECOVERY), attempt, TIME_LIMIT).await
    }

    /// Promotes a Region, or fails back. Returns a sentence about the result.
    pub async fn fail_over(&self, failover: &Failover) -> Result<String, FaultError> {
        let path = Uri::from_static(api::FAILOVER);
        let done: Message = self.call(Method::POST, path, failover, FAILOVER_LIMIT).await?;
        Ok(done.message)
    }

    /// Gives a node the faults of a gateway. Returns them with the hits of the node.
    pub async fn share(
        &self,
        faults: &[ListedFault],
        limit: Duration,
    ) -> Result<Vec<ListedFault>, FaultError> {
        self.call(Method::PUT, Uri::from_static(api::FAULTS), &faults, limit).await
    }

    /// Returns another JSON document of the server, whatever the HTTP status is.
    pub async fn get<T: DeserializeOwned>(&self, path: &'static str) -> Result<T, FaultError> {
        decode(&self.send(Method::GET, Uri::from_static(path), Vec::new(), TIME_LIMIT).await?)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: Uri,
        body: &impl Serialize,
        limit: Duration,
    ) -> Result<T, FaultError> {
        let body = serde_json::to_vec(body).expect("requests have only texts, numbers and lists");
        let response = self.send(method, path, body, limit).await?;
        if response.status.is_success() { decode(&response) } else { Err(refusal(&response)) }
    }

    async fn send(
        &self,
        method: Method,
        path: Uri,
        body: Vec<u8>,
        limit: Duration,
    ) -> Result<HttpResponse, TransportError> {
        let mut connection = LastingConnection::new(self.0.clone()).with_time_limit(limit);
        connection.exchange(self.0.request(method, path, body)).await
    }
}

fn decode<T: DeserializeOwned>(response: &HttpResponse) -> Result<T, FaultError> {
    serde_json::from_slice(&response.body).map_err(|_| refusal(response))
}

fn refusal(response: &HttpResponse) -> FaultError {
    match response.error_message() {
        message if message.is_empty() => FaultError::OtherServer(response.status),
        message if response.status == StatusCode::CONFLICT => FaultError::NotNow(message),
        message => FaultError::Refused(message),
    }
}

//! The client for operators, which the command line uses.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{Method, Request as HttpRequest, StatusCode};
use meridian_api_types::admin::{
    AdminCall, AdminRequest, Administration, Operator, Refusal, Request,
};
use meridian_client::{Stream, StreamedResponse, send_once};
use meridian_model::Region;
use meridian_pki::RefusedCertificate;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::administrator::{Administrator, encode};
use crate::listener::{ANSWER_TIME_MAX, PATH};

/// Address of a node's listener for operators.
#[derive(Clone, Debug)]
pub enum NodeAddress {
    /// Path of a Unix socket on this machine.
    Socket(PathBuf),
    /// `host:port` of a TLS listener, with the operator's certificate and the trusted authority;
    /// see [`crate::tls::client_config`].
    Network(String, Arc<ClientConfig>),
    /// The node in this process.
    Own(OwnNode),
}

/// A node that runs an operator's task by itself.
#[derive(Clone)]
pub struct OwnNode {
    /// Executes the requests.
    pub administrator: Arc<dyn Administrator>,
    /// The name in their audit records.
    pub operator: Operator,
}

impl fmt::Debug for OwnNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnNode").field(&self.operator.name).finish()
    }
}

/// Sends requests to a node, each on a new connection.
#[derive(Clone, Debug)]
pub struct AdminClient {
    address: NodeAddress,
    /// The Region that passes requests on to the others.
    relay: Option<Region>,
}

/// Reasons why a request has no result.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No connection to the node is possible.
    #[error("cannot reach a node at {at}")]
    Connect {
        /// Path or address of the listener.
        at: String,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The request was sent, but no complete response arrived.
    #[error("the node didn't respond, but it may have carried out the request")]
    NoAnswer(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// This build cannot decode the response.
    #[error("cannot decode the node's response; check that it runs the same version")]
    Unreadable(#[source] serde_json::Error),
    /// The node refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl AdminClient {
    /// Returns a client for the node at this address.
    #[must_use]
    pub const fn new(way: NodeAddress) -> Self {
        Self { address: way, relay: None }
    }

    /// Returns a client whose requests for other Regions are passed on by `region`.
    #[must_use]
    pub fn relayed_by(&self, region: Region) -> Self {
        Self { relay: Some(region), ..self.clone() }
    }

    /// Sends a request, and decodes the response. `region` may be `None` if the node serves only
    /// one Region.
    ///
    /// # Errors
    /// [`ClientError`]. After `NoAnswer`, repeat the request only if it is idempotent.
    pub async fn call<C: AdminCall>(
        &self,
        region: Option<&Region>,
        call: C,
    ) -> Result<C::Response, ClientError> {
        self.begin(region, call.into_request()).await?.json().await
    }

    /// Sends a request, and returns the response before its body is read.
    pub(crate) async fn begin(
        &self,
        region: Option<&Region>,
        request: Request,
    ) -> Result<Answer, ClientError> {
        let ask = match (&self.relay, region, request) {
            (Some(relay), Some(to), Request::Region(request)) if relay != to => {
                let relayed = Administration::Relay { to: to.clone(), request: Box::new(request) };
                AdminRequest { region: Some(relay.clone()), request: Request::Region(relayed) }
            }
            (_, region, request) => AdminRequest { region: region.cloned(), request },
        };
        let body =
            serde_json::to_vec(&ask).expect("requests contain only strings, numbers and lists");
        let answered = match &self.address {
            NodeAddress::Own(OwnNode { administrator, operator }) => {
                let response = administrator.execute(operator.clone(), ask).await?;
                return Ok(Answer::Whole(Some(encode(response)?.into())));
            }
            NodeAddress::Socket(path) => exchange(socket(path).await?, "localhost", body).await,
            NodeAddress::Network(address, config) => {
                let answered =
                    exchange(network(address, Arc::clone(config)).await?, address, body).await;
                if answered.is_err()
                    && let Some(refusal) = refusal_by(address, Arc::clone(config)).await
                {
                    let source = io::Error::other(refusal);
                    return Err(ClientError::Connect { at: address.clone(), source });
                }
                answered
            }
        };
        let (status, answer) = answered.map_err(ClientError::NoAnswer)?;
        if status == StatusCode::OK {
            return Ok(answer);
        }
        Err(answer.json::<Refusal>().await?.into())
    }
}

/// The body of a response.
#[derive(Debug)]
pub(crate) enum Answer {
    Streamed(StreamedResponse),
    /// `None` once it has been read.
    Whole(Option<Bytes>),
}

impl Answer {
    /// Returns the next bytes; `None` at the end.
    ///
    /// # Errors
    /// If the node stops sending before the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        match self {
            Self::Streamed(body) => {
                timeout(ANSWER_TIME_MAX, body.next()).await.map_err(no_answer)?.map_err(no_answer)
            }
            Self::Whole(body) => Ok(body.take()),
        }
    }

    async fn json<T: DeserializeOwned>(self) -> Result<T, ClientError> {
        let body = match self {
            Self::Streamed(body) => {
                let body = timeout(ANSWER_TIME_MAX, body.bytes(ANSWER_BYTES_MAX)).await;
                body.map_err(no_answer)?.map_err(no_answer)?
            }
            Self::Whole(body) => body.unwrap_or_default(),
        };
        serde_json::from_slice(&body).map_err(ClientError::Unreadable)
    }
}

fn no_answer(error: impl std::error::Error + Send + Sync + 'static) -> ClientError {
    ClientError::NoAnswer(Box::new(error))
}

async fn socket(path: &Path) -> Result<UnixStream, ClientError> {
    UnixStream::connect(path)
        .await
        .map_err(|source| ClientError::Connect { at: path.display().to_string(), source })
}

async fn network(
    address: &str,
    config: Arc<ClientConfig>,
) -> Result<tokio_rustls::client::TlsStream<TcpStream>, ClientError> {
    let cannot = |source: io::Error| {
        let source = RefusedCertificate::behind(&source).map_or(source, io::Error::other);
        ClientError::Connect { at: address.to_owned(), source }
    };
    let connecting = async {
        let host =
            address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        TlsConnector::from(config)
            .connect(name, meridian_system::dns::connect_to(address).await?)
            .await
    };
    let connected = timeout(CONNECT_TIME_MAX, connecting).await;
    connected.map_err(|_| cannot(io::ErrorKind::TimedOut.into()))?.map_err(cannot)
}

/// Asks whether the node refuses the operator's certificate. In TLS 1.3 it says so after the
/// client's handshake has ended, and HTTP may notice only that the connection is closed.
async fn refusal_by(address: &str, config: Arc<ClientConfig>) -> Option<RefusedCertificate> {
    let first_byte = async { network(address, config).await.ok()?.read_u8().await.err() };
    RefusedCertificate::behind(&timeout(REFUSAL_TIME_MAX, first_byte).await.ok()??)
}

async fn exchange(
    stream: impl Stream + 'static,
    host: &str,
    body: Vec<u8>,
) -> Result<(StatusCode, Answer), Box<dyn std::error::Error + Send + Sync>> {
    let request = HttpRequest::builder().method(Method::POST).uri(PATH).header(HOST, host);
    let sent = send_once(Box::new(stream), request.body(body.into())?);
    let response = timeout(ANSWER_TIME_MAX * 2, sent).await??;
    Ok((response.status, Answer::Streamed(response)))
}

/// Time limit for the TCP connection and the TLS handshake.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
/// Time limit for finding out whether a request failed because of the operator's certificate.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum length of a response. The node limits its lists to much less.
const ANSWER_BYTES_MAX: usize = 16 << 20;

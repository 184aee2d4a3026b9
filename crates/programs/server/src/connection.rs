//! Data that all requests of a connection share.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use http::{HeaderMap, HeaderValue};
use meridian_identity::TlsSession;
use meridian_model::{ErrorCode, ServiceError};

use crate::activity::Activity;
use crate::trust::{CLIENT_HEADER, Client, TrustedGateways};

/// A connection that a listener has accepted.
#[derive(Debug)]
pub struct Connection {
    peer: Client,
    pub(crate) tls: Option<TlsSession>,
    pub(crate) activity: Arc<Activity>,
    /// Set once, so that a failure of DNS does not end the requests of a gateway.
    is_gateway: AtomicBool,
    header: OnceLock<HeaderValue>,
}

impl Connection {
    pub(crate) fn new(address: IpAddr, tls: Option<TlsSession>, activity: Arc<Activity>) -> Self {
        let peer = Client { address, is_secure: tls.is_some() };
        Self { peer, tls, activity, is_gateway: AtomicBool::new(false), header: OnceLock::new() }
    }

    /// Returns a stand-in for a connection of `client`, for requests that this process makes on
    /// the client's behalf.
    #[must_use]
    pub fn on_behalf_of(client: Client) -> Self {
        Self { peer: client, ..Self::new(client.address, None, Activity::begin()) }
    }

    /// Returns the other end of this connection.
    pub const fn peer(&self) -> Client {
        self.peer
    }

    /// Makes the client get a TCP reset when this connection is closed.
    pub fn reset_on_close(&self) {
        self.activity.is_reset.store(true, Ordering::Relaxed);
    }

    pub(crate) const fn address(&self) -> IpAddr {
        self.peer.address
    }

    /// Returns the value of [`CLIENT_HEADER`] that names the other end of this connection.
    pub fn client_header(&self) -> &HeaderValue {
        self.header.get_or_init(|| self.peer.to_header())
    }

    /// Returns the client of a request: the one that a gateway names, or the peer.
    ///
    /// # Errors
    /// A gateway that is not trusted names a client, or the name is malformed.
    pub async fn client(
        &self,
        headers: &HeaderMap,
        trusted: &TrustedGateways,
    ) -> Result<Client, ServiceError> {
        // A proxy that appends its header puts it last.
        let Some(named) = headers.get_all(CLIENT_HEADER).iter().next_back() else {
            return Ok(self.peer);
        };
        let peer = self.peer.address;
        if !self.is_gateway.load(Ordering::Relaxed) {
            if !Box::pin(trusted.contains(peer)).await {
                let text =
                    format!("The gateway {peer} is not in api.trusted_gateways on the node.");
                return Err(ServiceError::new(ErrorCode::ServiceUnavailable, text));
            }
            self.is_gateway.store(true, Ordering::Relaxed);
        }
        Client::from_header(named).ok_or_else(|| {
            ServiceError::validation(format!(
                "{CLIENT_HEADER} must be an address and a scheme, such as `192.0.2.7 https`."
            ))
        })
    }

    /// Returns a description of the same connection, for work that may outlast a request.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self::new(self.peer.address, self.tls, Arc::clone(&self.activity))
    }
}

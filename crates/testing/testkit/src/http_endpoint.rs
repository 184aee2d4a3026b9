//! An HTTP listener for a Region of a test cluster, for real clients such as AWS SDKs.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use meridian_identity::{CredentialStore, DevCredentials, FallbackStore, Verifier};
use meridian_node::endpoint::{IdentityCredentials, RegionEndpoint};
use meridian_server::{Api, Limits, Listener, SharedVerifier};
use meridian_system::SystemClock;
use meridian_system::metrics::Metrics;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A listener that stops when this value is dropped. Accepts the credentials of dev mode and the
/// access keys of identities.
#[derive(Debug)]
pub struct HttpEndpoint {
    address: SocketAddr,
    _stop: DropGuard,
}

impl HttpEndpoint {
    pub(crate) async fn serve(endpoint: Arc<RegionEndpoint>) -> Self {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let address = socket.local_addr().expect("a bound socket has an address");
        let identities = IdentityCredentials::new(vec![Arc::clone(&endpoint)]);
        let either = FallbackStore(DevCredentials::danger_well_known(), identities);
        let store: Arc<dyn CredentialStore> = Arc::new(either);
        let verifier: SharedVerifier = Arc::new(Verifier::new(store));
        let home = meridian_server::Endpoint::region(&*endpoint).clone();
        let limits = Limits::default();
        let listener = Listener::new(&limits, None).expect("threads for connections");
        // Clients sign with the real time, even if the clock of the Region is virtual.
        let gateway = Api::new(
            vec![endpoint],
            &home,
            verifier,
            Arc::new(SystemClock),
            Metrics::new(),
            limits,
        );
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        tokio::spawn(async move { listener.serve(socket, Arc::new(gateway), stopped).await });
        Self { address, _stop: stop.drop_guard() }
    }

    /// The base URL, such as `http://127.0.0.1:40123`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

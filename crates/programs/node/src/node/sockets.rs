//! The sockets of a node for clients, operators and monitoring.

mod operator_socket;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use meridian_admin::tls::OperatorTls;
use meridian_admin::{AdminListener, Administrator};
use meridian_console::{Console, WithConsole};
use meridian_identity::VpcEndpoint;
use meridian_server::Handler;
use meridian_server::{Api, Endpoint, Limits, Listener};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::clients::Apis;
use super::setup::limits;
use super::{certified, read};
use crate::admin_handlers::NodeAdministrator;
use crate::config::{NodeConfig, VpcEndpointSection};

/// The listeners for operators, bound before the node starts.
pub(super) struct AdminSockets {
    socket: PathBuf,
    pub(super) network: Option<(TcpListener, OperatorTls)>,
}

impl AdminSockets {
    pub(super) async fn bind(config: &NodeConfig) -> Result<Self> {
        let socket = config.admin_socket();
        let network = match config.admin.listen {
            Some(address) => {
                let own = certified(&config.tls.certificate, &config.tls.key)?;
                let tls = meridian_admin::tls::server_config(&read(&config.tls.ca, "ca")?, &own)
                    .context("the certificates in [tls], for [admin] listen")?;
                let bound = TcpListener::bind(address).await.with_context(|| {
                    format!("listening on {address} ([admin] listen); choose another address")
                })?;
                Some((bound, OperatorTls::new(tls)))
            }
            None => None,
        };
        Ok(Self { socket, network })
    }

    /// Starts to serve operators. The node must hold the lock of its data folder, because this
    /// replaces an existing socket. If that fails, operators can still use the network listener.
    pub(super) fn serve(
        self,
        administrator: &Arc<NodeAdministrator>,
        stop: &CancellationToken,
        serving: &mut JoinSet<()>,
    ) -> Result<()> {
        let administrator = Arc::clone(administrator) as Arc<dyn Administrator>;
        if let Some((bound, tls)) = self.network {
            let listener = AdminListener::tls(bound, tls);
            serving.spawn(listener.serve(Arc::clone(&administrator), stop.clone()));
        }
        let listener = AdminListener::unix(&self.socket)
            .with_context(|| format!("listening at {} ([admin] socket)", self.socket.display()))?;
        serving.spawn(operator_socket::serve(listener, self.socket, administrator, stop.clone()));
        Ok(())
    }
}

/// The sockets for clients and for monitoring, bound before the node starts.
pub(super) struct ClientSockets {
    api: TcpListener,
    pub(super) private: Vec<(TcpListener, VpcEndpoint)>,
    monitoring: Option<TcpListener>,
}

impl ClientSockets {
    pub(super) fn vpc_endpoints(&self) -> Vec<VpcEndpoint> {
        self.private.iter().map(|(_, endpoint)| endpoint.clone()).collect()
    }

    pub(super) async fn bind(config: &NodeConfig) -> Result<Self> {
        let address = config.api.listen;
        let api = TcpListener::bind(address).await.with_context(|| {
            format!("listening on {address} ([api] listen); choose another address")
        })?;
        check_plain_http(config)?;
        limits(config).log_if_below(config.limits.connections_max);
        Ok(Self {
            api,
            private: bind_vpc_endpoints(config).await?,
            monitoring: bind_monitoring(config).await?,
        })
    }

    /// Returns each socket with its listener and handler. Monitoring uses plain HTTP, even if
    /// clients use `tls`.
    pub(super) fn into_listeners(
        self,
        apis: &Apis<'_>,
        tls: Option<Arc<ServerConfig>>,
        limits: &Limits,
    ) -> Result<Vec<(TcpListener, Listener, Api)>> {
        let listener = Listener::new(limits, tls).context("starting the connection threads")?;
        let listener = listener.for_pages(apis.allowed_pages());
        let endpoint = &apis.endpoint;
        let public = || Arc::clone(endpoint) as Arc<dyn Endpoint>;
        let mut served = vec![(self.api, listener.clone(), apis.of(public()))];
        let private = |(socket, vpc)| {
            (socket, listener.clone(), apis.of(Arc::new(endpoint.with_vpc_endpoint(vpc))))
        };
        served.extend(self.private.into_iter().map(private));
        if let Some(socket) = self.monitoring {
            let listener = Listener::new(&Limits::for_monitoring(), None)
                .context("starting the monitoring threads")?;
            served.push((socket, listener, apis.of(public()).for_monitoring()));
        }
        Ok(served)
    }
}

/// A socket with everything that serves it, except its API.
pub(super) struct Port {
    pub(super) socket: TcpListener,
    pub(super) listener: Listener,
    pub(super) console: Option<Console>,
    pub(super) stop: CancellationToken,
}

impl Port {
    pub(super) async fn serve(self, api: impl Handler) {
        let handler = Arc::new(WithConsole::new(Arc::new(api), self.console));
        self.listener.serve(self.socket, handler, self.stop).await;
    }
}

/// Refuses to send plaintexts and data keys over the network unencrypted, unless the configuration
/// says that this is intended.
pub(super) fn check_plain_http(config: &NodeConfig) -> Result<()> {
    let api = &config.api;
    let is_for_tests = api.danger_allow_faults || api.danger_allow_test_credentials;
    if api.tls_certificate.is_some() || api.danger_allow_plain_http || is_for_tests {
        return Ok(());
    }
    for address in config.vpc_endpoints.iter().map(|endpoint| endpoint.listen).chain([api.listen]) {
        ensure!(
            address.ip().to_canonical().is_loopback(),
            "other machines can reach {address}, and without a certificate, plaintexts and data \
             keys would cross the network unencrypted. Set api.tls_certificate and api.tls_key, \
             or set api.danger_allow_plain_http if something else encrypts the traffic"
        );
    }
    Ok(())
}

/// Binds the sockets of the private endpoints; returns each one with its name and policy.
async fn bind_vpc_endpoints(config: &NodeConfig) -> Result<Vec<(TcpListener, VpcEndpoint)>> {
    let mut bound = Vec::new();
    for section in &config.vpc_endpoints {
        let id = &section.vpc_endpoint_id;
        let endpoint = vpc_endpoint(section)?;
        let socket = TcpListener::bind(section.listen)
            .await
            .with_context(|| format!("listening on {} ([[vpc_endpoints]] {id})", section.listen))?;
        bound.push((socket, endpoint));
    }
    Ok(bound)
}

async fn bind_monitoring(config: &NodeConfig) -> Result<Option<TcpListener>> {
    let Some(address) = config.monitoring.listen else { return Ok(None) };
    let bound = TcpListener::bind(address).await;
    bound.map(Some).with_context(|| {
        format!("listening on {address} ([monitoring] listen); choose another address")
    })
}

/// Reads the policy of a private endpoint.
pub(super) fn vpc_endpoint(section: &VpcEndpointSection) -> Result<VpcEndpoint> {
    let id = &section.vpc_endpoint_id;
    let policy =
        match &section.policy_file {
            Some(file) => {
                let text = meridian_system::text_file::read(file, 1);
                Some(text.with_context(|| {
                    format!("reading {} ([[vpc_endpoints]] {id})", file.display())
                })?)
            }
            None => None,
        };
    VpcEndpoint::new(id.clone(), section.vpc_id.clone(), policy)
        .map(|endpoint| endpoint.of_account(section.account))
        .with_context(|| format!("the policy_file of {id} in [[vpc_endpoints]]"))
}

//! The sockets of a local cluster: one for all Regions, and one for each.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use meridian_gateway::Upstream;
use meridian_server::{AllowedPages, Limits, Listener};
use rustls::pki_types::ServerName;
use tokio::net::TcpListener;

use crate::DevArguments;
use crate::gateways::Port;
use crate::local_tls::LocalTls;
use crate::region_ports::PortKeeper;

/// The sockets of the gateway and of each Region, in this order.
pub(crate) struct Sockets {
    plain: Vec<TcpListener>,
    /// Empty without `--tls`.
    tls: Vec<TcpListener>,
    allowed_pages: AllowedPages,
}

impl Sockets {
    /// Returns the URLs of the sockets for plain HTTP.
    pub(crate) fn urls(&self) -> Result<Vec<String>> {
        self.plain.iter().map(|socket| Ok(format!("http://{}", socket.local_addr()?))).collect()
    }
}

/// Binds the sockets, before anything else is started.
pub(crate) async fn bind_all(arguments: &DevArguments) -> Result<Sockets> {
    ensure!(
        arguments.listen.ip().is_loopback() || arguments.danger_allow_remote,
        "--listen {}: this cluster's access keys are public, so it must not be reachable from \
         other machines. If you are in a container or on a private network, add \
         --danger-allow-remote",
        arguments.listen
    );
    let mut unique = arguments.regions.clone();
    unique.sort();
    unique.dedup();
    ensure!(unique.len() == arguments.regions.len(), "--regions lists the same Region twice");
    let plain = bind_row(arguments.listen, arguments.regions.len(), "--listen").await?;
    let tls = if arguments.tls {
        bind_row(tls_address(arguments), arguments.regions.len(), "--tls-port").await?
    } else {
        Vec::new()
    };
    // Containers need this flag even if their port is published only on the loopback address, so it
    // must not let websites in.
    let allowed_pages =
        if arguments.danger_allow_remote { AllowedPages::Private } else { AllowedPages::Local };
    Ok(Sockets { plain, tls, allowed_pages })
}

/// Binds `first` for the gateway, and the ports after it for the Regions. `option` sets `first`.
async fn bind_row(first: SocketAddr, regions: usize, option: &str) -> Result<Vec<TcpListener>> {
    let mut sockets = Vec::new();
    for offset in 0..=regions {
        let address = address(first, offset).with_context(|| {
            format!("{option} leaves too few ports for the Regions; choose a lower port")
        })?;
        let socket = TcpListener::bind(address).await;
        sockets
            .push(socket.with_context(|| {
                format!("listening on {address}; choose another with {option}")
            })?);
    }
    Ok(sockets)
}

/// Returns the address of the gateway (0) or of the Region number `offset`.
fn address(first: SocketAddr, offset: usize) -> Option<SocketAddr> {
    if first.port() == 0 {
        return Some(first);
    }
    let port = first.port().checked_add(u16::try_from(offset).ok()?)?;
    Some(SocketAddr::new(first.ip(), port))
}

pub(crate) fn tls_address(arguments: &DevArguments) -> SocketAddr {
    SocketAddr::new(arguments.listen.ip(), arguments.tls_port)
}

/// Returns the hosts for which the certificate of the listeners is valid.
pub(crate) fn hosts(arguments: &DevArguments) -> Vec<ServerName<'static>> {
    let mut addresses: Vec<IpAddr> = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let own = arguments.listen.ip();
    if !own.is_unspecified() && !addresses.contains(&own) {
        addresses.push(own);
    }
    let localhost = ServerName::try_from("localhost").expect("a valid name");
    let addresses = addresses.into_iter().map(ServerName::from);
    let more = arguments.tls_names.iter().cloned();
    std::iter::once(localhost).chain(addresses).chain(more).collect()
}

pub(crate) fn serve(
    sockets: Sockets,
    gateways: &[Arc<Port>],
    tls: Option<LocalTls>,
    upstream: Option<Upstream>,
    keeper: &mut PortKeeper,
) -> Result<()> {
    let mut plain = Listener::new(&Limits::default(), None)
        .context("starting the connection threads")?
        .for_pages(sockets.allowed_pages);
    if let Some(upstream) = upstream {
        plain = plain.with_relay(Arc::new(upstream));
    }
    let secure = tls.map(|tls| plain.with_tls(tls.config));

    for (listener, sockets) in [(Some(plain), sockets.plain), (secure, sockets.tls)] {
        let Some(listener) = listener else { continue };
        for (number, (socket, gateway)) in sockets.into_iter().zip(gateways).enumerate() {
            keeper.serve(socket, listener.clone(), Arc::clone(gateway), number.checked_sub(1))?;
        }
    }
    Ok(())
}

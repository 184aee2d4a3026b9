//! `meridian gateway` as a process: its arguments, its start, reloads and its end.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::RangedU64ValueParser;
use futures::future::{LocalBoxFuture, join_all};
use meridian_client::{Endpoint, LastingConnection};
use meridian_cloudformation::{CloudFormation, WithCloudFormation};
use meridian_console::{Access, Console, WithConsole};
use meridian_model::Region;
use meridian_server::limits::CONNECTIONS_DEFAULT;
use meridian_server::{AllowedPages, Limits, Listener, reload_on_hangup, tls};
use meridian_system::metrics::Metrics;
use meridian_system::shown_text::server_url;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::signal::unix::Signal;
use tokio_util::sync::CancellationToken;

use crate::control::Control;
use crate::delivery::Counters;
use crate::handler::{Gateway, Settings};
use crate::node::{Condition, Node, Regions};
use crate::remote::{CHECK_INTERVAL, RemoteNode};
use crate::upstream::{SharedService, Upstream};

/// Run a gateway: a single endpoint for all Regions that routes around failed nodes.
///
/// Each request goes to a ready node in the Region that it is signed for, and IAM requests go to
/// the identity home. The nodes must list the gateway in `api.trusted_gateways`. Send SIGHUP to
/// reload the certificate files.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the command line")]
pub struct GatewayArguments {
    /// A Region and a comma-separated list of its node URLs. Pass this once for each Region.
    #[arg(long, required = true, value_name = "REGION=URLS", value_parser = parse_nodes)]
    #[arg(env = "MERIDIAN_GATEWAY_NODES", value_delimiter = ' ')]
    nodes: Vec<(Region, Vec<String>)>,
    /// Address to listen on for clients.
    #[arg(long, env = "MERIDIAN_GATEWAY_LISTEN", default_value = "127.0.0.1:7600")]
    #[arg(value_name = "IP:PORT")]
    listen: SocketAddr,
    /// PEM file with the gateway's certificate chain. Without it, the gateway serves plain HTTP,
    /// and only on a loopback address.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// PEM file with the CA certificates to trust when connecting to nodes over HTTPS. Defaults to
    /// the system's CAs.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Maximum number of concurrent connections. A single address can use up to half of them. The
    /// gateway lowers this number if it doesn't have enough open files or memory.
    #[arg(long, value_name = "N", default_value_t = CONNECTIONS_DEFAULT)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=1_000_000))]
    connections_max: usize,
    /// Serve plain HTTP on an address that other machines can reach. Anyone on the network path can
    /// then read plaintexts and data keys.
    #[arg(long, conflicts_with = "tls_certificate")]
    danger_allow_plain_http: bool,
    /// Let any client inject faults, without credentials. For testing only. Implies
    /// --danger-allow-plain-http.
    #[arg(long)]
    danger_allow_faults: bool,
    /// Serve the console without sign-in, using the public `test` credentials.
    ///
    /// The nodes must have `api.danger_allow_test_credentials` set. Without this flag, requests for
    /// /console/ are forwarded to the nodes.
    #[arg(long)]
    dev_console: bool,
    /// Forward requests for other AWS services to this emulator, such as moto or LocalStack. For
    /// testing only.
    #[arg(long, env = "MERIDIAN_GATEWAY_UPSTREAM", value_name = "URL")]
    #[arg(requires = "danger_allow_faults")]
    upstream: Option<String>,
    /// Comma-separated list of services that the emulator should handle instead of Meridian.
    #[arg(long, env = "MERIDIAN_GATEWAY_UPSTREAM_SERVICES", value_name = "SERVICES", value_enum)]
    #[arg(value_delimiter = ',', ignore_case = true, requires = "upstream")]
    upstream_services: Vec<SharedService>,
    /// Serve CloudFormation and store its stacks in this directory. For testing only.
    ///
    /// The nodes must have `api.danger_allow_test_credentials` set.
    #[arg(long, value_name = "DIR", requires = "danger_allow_faults")]
    stacks_dir: Option<PathBuf>,
    /// Skip the parts of a CloudFormation template that Meridian doesn't have, instead of rejecting
    /// the template.
    #[arg(long, env = "MERIDIAN_GATEWAY_SKIP_UNSUPPORTED_RESOURCES", requires = "stacks_dir")]
    skip_unsupported_resources: bool,
}

fn parse_nodes(text: &str) -> Result<(Region, Vec<String>), String> {
    let usage = "expected REGION=URLS, such as us-east-1=https://node-1:7600,https://node-2:7600";
    let (region, urls) = text.split_once('=').ok_or(usage)?;
    let urls = urls.split(',').map(server_url).collect::<Result<_, _>>();
    Ok((region.parse().map_err(|_| usage)?, urls.map_err(|error| error.to_string())?))
}

impl GatewayArguments {
    fn regions(&self) -> Result<Regions<RemoteNode>> {
        let workload = Arc::default();
        let mut seen = BTreeSet::new();
        let mut regions = Vec::new();
        for (region, urls) in &self.nodes {
            ensure!(
                seen.insert(region.as_str()),
                "--nodes lists {region} twice; list it once, with its URLs separated by commas"
            );
            let mut nodes = Vec::new();
            for url in urls {
                ensure!(seen.insert(url), "--nodes lists {url} twice");
                let endpoint = Endpoint::parse(url, self.ca.as_deref()).context("--nodes")?;
                nodes.push(RemoteNode::new(
                    url.clone(),
                    region.clone(),
                    endpoint,
                    Arc::clone(&workload),
                ));
            }
            regions.push((region.clone(), nodes));
        }
        Ok(regions.into_iter().collect())
    }

    fn console(&self) -> Option<Console> {
        let regions = self.nodes.iter().map(|(region, _)| region.clone()).collect();
        let settings = meridian_console::Settings {
            has_faults: self.danger_allow_faults,
            ..meridian_console::Settings::new(regions, Access::Development(None))
        };
        self.dev_console.then(|| Console::new(settings))
    }

    fn cloudformation(&self) -> Option<meridian_cloudformation::Settings> {
        let (directory, skips_unsupported) =
            (self.stacks_dir.clone()?, self.skip_unsupported_resources);
        Some(meridian_cloudformation::Settings { directory, skips_unsupported })
    }

    fn limits(&self) -> Limits {
        Limits::with_connections(self.connections_max)
    }

    /// In a test cluster, a web page needs no secret to get full access.
    const fn allowed_pages(&self) -> AllowedPages {
        if self.danger_allow_faults || self.dev_console {
            AllowedPages::Local
        } else {
            AllowedPages::All
        }
    }

    fn tls(&self) -> Result<Option<Arc<ServerConfig>>> {
        let files = self.tls_certificate.as_ref().zip(self.tls_key.as_ref());
        Ok(files.map(|(chain, key)| tls::server_config_from_files(chain, key)).transpose()?)
    }

    /// Returns seconds since 1970, or 0 without TLS.
    fn certificate_expiry(&self) -> Result<i64> {
        Ok(self.tls_certificate.as_deref().map_or(Ok(0), tls::expiry)?)
    }

    /// Reads the certificate and the CAs again. Changes nothing if a file cannot be used.
    fn reload(
        &self,
        listener: &Listener,
        regions: &Regions<RemoteNode>,
        expiry: &Gauge,
    ) -> Result<()> {
        let reloaded = self.regions()?;
        self.tls_certificate.as_deref().map_or(Ok(()), tls::require_unexpired)?;
        let expires_at = self.certificate_expiry()?;
        if let Some(tls) = self.tls()? {
            listener.replace_tls(tls);
            expiry.set(expires_at);
        }
        for (node, new) in regions.nodes().zip(reloaded.nodes()) {
            node.endpoint.adopt_authorities(&new.endpoint);
        }
        Ok(())
    }

    fn listener(&self) -> Result<Listener> {
        let tls = self.tls()?;
        if tls.is_none() {
            let is_allowed = self.danger_allow_plain_http || self.danger_allow_faults;
            ensure!(
                is_allowed || self.listen.ip().to_canonical().is_loopback(),
                "--listen {}: without a certificate, plaintexts and data keys would cross the \
                 network unencrypted. Pass --tls-certificate and --tls-key, or add \
                 --danger-allow-plain-http if something else encrypts the traffic",
                self.listen
            );
            tracing::warn!(
                "the gateway is serving plain HTTP; use --tls-certificate to enable HTTPS"
            );
        }
        let limits = self.limits();
        limits.log_if_below(self.connections_max);
        let listener = Listener::new(&limits, tls).context("starting the connection threads")?;
        let listener = listener.for_pages(self.allowed_pages());
        let Some(url) = &self.upstream else { return Ok(listener) };
        let mut services = self.upstream_services.clone();
        services.extend(self.stacks_dir.is_none().then_some(SharedService::Cloudformation));
        let upstream = Upstream::new(url, &services, Arc::default());
        Ok(listener.with_relay(Arc::new(upstream.context("--upstream")?)))
    }
}

/// Runs a gateway until `stop` completes, and until its requests have ended. Each of the `hangups`
/// reloads the certificates.
///
/// # Errors
/// If an argument or a file is not valid, or the port is in use.
#[must_use]
pub fn run<'a>(
    arguments: &'a GatewayArguments,
    hangups: Signal,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(serve(arguments, hangups, stop))
}

async fn serve(
    arguments: &GatewayArguments,
    hangups: Signal,
    stop: LocalBoxFuture<'_, ()>,
) -> Result<()> {
    let regions = arguments.regions()?;
    let listener = arguments.listener()?;
    let address = arguments.listen;
    let socket = TcpListener::bind(address)
        .await
        .with_context(|| format!("listening on {address}; choose another with --listen"))?;
    let control = arguments.danger_allow_faults.then(|| {
        tracing::warn!("any client can inject faults, because --danger-allow-faults is set");
        Arc::new(Control::new(regions.clone(), Arc::default(), Duration::ZERO))
    });
    let metrics = Metrics::new();
    let gateway = Arc::new(Gateway::new(Settings {
        regions: regions.clone(),
        control: control.clone(),
        serves_stacks: arguments.stacks_dir.is_some(),
        limits: arguments.limits(),
        metrics: metrics.clone(),
    }));
    let expiry = gateway.certificate_expiry.clone();
    expiry.set(arguments.certificate_expiry()?);
    let ready = register(&metrics, &gateway);
    let connections = join_all(regions.nodes().map(RemoteNode::check_once)).await;
    let shutdown = CancellationToken::new();
    let start = |it| CloudFormation::start(&it, Arc::clone(&gateway), shutdown.clone());
    let started = arguments.cloudformation().map(start).transpose().context("--stacks-dir")?;
    let (cloudformation, stacks_stopped) = started.unzip();
    tracing::info!(address = %socket.local_addr()?, "serving");
    let gateway = Arc::new(WithCloudFormation::new(gateway, cloudformation));
    let gateway = Arc::new(WithConsole::new(gateway, arguments.console()));
    let background = async {
        let sharing = join_all(control.iter().map(|control| control.keep_sharing()));
        let stopping = async {
            stop.await;
            shutdown.cancel();
        };
        let nodes = regions.nodes().zip(connections);
        let watching = join_all(nodes.map(|(node, connection)| watch(node, connection, &ready)));
        let reloading =
            reload_on_hangup(hangups, || arguments.reload(&listener, &regions, &expiry));
        tokio::join!(watching, sharing, reloading, stopping, join_all(stacks_stopped))
    };
    tokio::select! {
        () = listener.serve(socket, gateway, shutdown.clone()) => Ok(()),
        _ = background => Ok(()),
    }
}

/// The gauge for each node, by its URL.
type NodeGauges = Family<[(&'static str, String); 1], Gauge>;

async fn watch(node: &RemoteNode, connection: LastingConnection, ready: &NodeGauges) {
    let is_ready = ready.get_or_create(&[("node", node.url.clone())]).clone();
    let publishing = async {
        loop {
            is_ready.set((node.condition() == Condition::Ready).into());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = node.keep_checking(connection) => {}
        () = publishing => {}
    }
}

fn register(metrics: &Metrics, gateway: &Gateway<RemoteNode>) -> NodeGauges {
    let Counters { repeated, unanswered } = gateway.counters.clone();
    let expiry = gateway.certificate_expiry.clone();
    let ready = NodeGauges::default();
    metrics.register(|registry| {
        let registry = registry.sub_registry_with_prefix("gateway");
        registry.register("repeated_requests", "Attempts after the first one", repeated);
        registry.register("unanswered_requests", "Requests that no node has answered", unanswered);
        registry.register("node_ready", "1 if the node was ready at its last check", ready.clone());
        let help = "When the certificate of the gateway expires; 0 without TLS";
        registry.register("certificate_expiry_timestamp_seconds", help, expiry);
    });
    ready
}

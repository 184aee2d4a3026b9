//! `meridian dev`: a whole cluster for development, with one gateway and one port per Region.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use meridian_admin::AdminListener;
use meridian_audit::Metrics;
use meridian_consensus::Timing;
use meridian_identity::{CredentialStore, DevCredentials, FallbackStore, Verifier};
use meridian_model::clock::VirtualClock;
use meridian_model::{Clock, Region};
use meridian_node::admin_handlers::{LocalRegions, RegionChange};
use meridian_node::config::load_key_stores;
use meridian_node::endpoint::IdentityCredentials;
use meridian_node::local_cluster::{LocalCluster, LocalClusterConfig};
use meridian_node::local_tls::LocalTls;
use meridian_node::node::{Termination, register_links};
use meridian_node::openid_issuers::OpenIdIssuers;
use meridian_node::simulated_links::{LinkConditions, SimulatedLinks};
use meridian_node::temporary_folder::TemporaryFolder;
use meridian_node::{SystemClock, attestation, clock_control};
use meridian_replication::LinkTiming;
use meridian_server::{AllowedPages, Endpoint, Gateway, Limits, Listener, SharedVerifier};
use meridian_service::{KeyWorkersConfig, ServiceConfig};
use rustls::pki_types::ServerName;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::commands::{ClockKind, DevArguments};

/// Time limit for the election of all leaders.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// Runs a local cluster until a signal stops it.
///
/// # Errors
/// Returns an error if a port or the folder is in use, or a node cannot be started.
pub async fn run(arguments: DevArguments) -> Result<()> {
    // First of all, so that a signal during the start stops the cluster cleanly.
    let mut termination = Termination::listen()?;
    let sockets = bind_all(&arguments).await?;
    let temporary = arguments.ephemeral.then(TemporaryFolder::make).transpose()?;
    let data_dir =
        temporary.as_ref().map_or_else(|| arguments.data_dir.clone(), |folder| folder.0.clone());
    let metrics = Metrics::new();
    let (clock, virtual_clock) = clocks(&arguments);
    let config = cluster_config(&arguments, data_dir.clone(), clock, &metrics).await?;
    let mut cluster = LocalCluster::start(config).await?;
    let stop = CancellationToken::new();
    let tls = arguments.tls.then(|| LocalTls::load_or_make(&data_dir, &hosts(&arguments)));
    let tls = tls.transpose()?;
    let welcome = welcome(&arguments, &data_dir, tls.as_ref());
    let gateways = gateways(&arguments, &cluster, &metrics);
    let mut serving = serve(sockets, &gateways, tls, &stop)?;
    let _control = match virtual_clock {
        Some(clock) => Some(AbortOnDrop(tokio::spawn(clock_control::serve(
            clock_control::listen(&data_dir)?,
            clock,
        )))),
        None => None,
    };
    let mut changes = serve_operators(&arguments, &cluster, &data_dir, &stop, &mut serving)?;
    let mut is_ready = false;
    let outcome = loop {
        let event = tokio::select! {
            outcome = run_until_failure(&welcome, &cluster, &mut serving, &mut is_ready) => {
                Event::Ended(outcome)
            }
            Some(change) = changes.recv() => Event::Change(change),
            () = termination.requested() => Event::Stop,
        };
        match event {
            Event::Ended(outcome) => break outcome,
            Event::Change(change) => change_region(&mut cluster, change).await,
            Event::Stop => {
                print_stdout("Stopping ...\n");
                break Ok(());
            }
        }
    };
    stop.cancel();
    while serving.join_next().await.is_some() {}
    cluster.shutdown().await;
    outcome
}

/// Events that the main loop of a running cluster handles.
enum Event {
    Ended(Result<()>),
    Change(RegionChange),
    Stop,
}

/// Prints `welcome` once the cluster is ready; returns only after a failure.
async fn run_until_failure(
    welcome: &str,
    cluster: &LocalCluster,
    serving: &mut JoinSet<()>,
    is_ready: &mut bool,
) -> Result<()> {
    let failed = async {
        let (node, reason) = cluster.failed().await;
        Err::<(), _>(anyhow!("{node} stopped by itself: {reason}"))
    };
    let served = async {
        if !*is_ready {
            cluster.wait_ready(READY_LIMIT).await?;
            print_stdout(welcome);
            *is_ready = true;
        }
        match serving.join_next().await {
            Some(ended) => ended.context("a listener ended abnormally"),
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        failed = failed => failed,
        served = served => served,
    }
}

/// Starts to serve operators; returns the Regions that they want to stop or start.
fn serve_operators(
    arguments: &DevArguments,
    cluster: &LocalCluster,
    data_dir: &Path,
    stop: &CancellationToken,
    serving: &mut JoinSet<()>,
) -> Result<mpsc::Receiver<RegionChange>> {
    let path = data_dir.join(meridian_admin::SOCKET_FILE_NAME);
    let listener =
        AdminListener::unix(&path).with_context(|| format!("listening at {}", path.display()))?;
    let endpoint = |region: &Region| Some((region.clone(), cluster.endpoint(region)?));
    let regions = arguments.regions.iter().filter_map(endpoint).collect();
    let (changes, requested) = mpsc::channel(REGION_CHANGES_WAITING_MAX);
    let administrator = Arc::new(LocalRegions { regions, changes });
    let stop = stop.clone();
    serving.spawn(async move { listener.serve(administrator, stop).await });
    Ok(requested)
}

/// Stops or starts a Region, and sends the result to the operator.
async fn change_region(cluster: &mut LocalCluster, change: RegionChange) {
    let RegionChange { region, is_start, reply } = change;
    let done = if is_start {
        cluster
            .start_region(&region)
            .await
            .map(|nodes| format!("{region} runs again: {nodes} nodes were started."))
    } else {
        let nodes = cluster.stop_region(&region).await;
        Ok(format!("{region} is stopped: {nodes} nodes."))
    };
    let _ = reply.send(done); // the operator may have disconnected
}

/// Queue of requests to stop or start a Region; there are few operators.
const REGION_CHANGES_WAITING_MAX: usize = 4;

/// Returns the clock of the Regions, and the same clock again if it is virtual.
fn clocks(arguments: &DevArguments) -> (Arc<dyn Clock>, Option<Arc<VirtualClock>>) {
    match arguments.clock {
        ClockKind::System => (Arc::new(SystemClock), None),
        ClockKind::Virtual => {
            let clock = Arc::new(VirtualClock::starting_at(SystemClock.now()));
            (Arc::clone(&clock) as Arc<dyn Clock>, Some(clock))
        }
    }
}

async fn cluster_config(
    arguments: &DevArguments,
    data_dir: PathBuf,
    clock: Arc<dyn Clock>,
    metrics: &Metrics,
) -> Result<LocalClusterConfig> {
    let attestation_roots = attestation::roots(&arguments.attestation_roots, &[])?;
    let issuer_keys = OpenIdIssuers::start(&arguments.openid_issuers).await?;
    let backends = arguments.key_stores.as_deref().map(load_key_stores).transpose()?;
    Ok(LocalClusterConfig {
        regions: arguments.regions.clone(),
        nodes_per_region: arguments.nodes_per_region,
        peer_ip: Ipv4Addr::LOCALHOST.into(),
        data_dir,
        clock,
        gate: Arc::new(SimulatedLinks::new(
            LinkConditions::delay(Duration::from_millis(arguments.link_delay_ms)),
            0, // unused: without jitter and loss, nothing is random
        )),
        timing: Timing::default(),
        link_timing: LinkTiming::default(),
        service: ServiceConfig {
            attestation_roots: Arc::new(attestation_roots),
            credentials: Arc::new(DevCredentials::danger_well_known()),
            issuer_keys: Arc::new(issuer_keys),
            key_store_backends: Arc::new(backends.unwrap_or_default()),
            signature_clock: Some(Arc::new(SystemClock)),
            ..ServiceConfig::default()
        },
        key_workers: KeyWorkersConfig::default(),
        link_metrics: register_links(metrics),
        metrics: metrics.clone(),
    })
}

/// The sockets of the gateway and of each Region, in this order.
struct Sockets {
    plain: Vec<TcpListener>,
    /// Empty without `--tls`.
    tls: Vec<TcpListener>,
}

/// Binds the sockets, before anything else is started.
async fn bind_all(arguments: &DevArguments) -> Result<Sockets> {
    ensure!(
        arguments.listen.port() != 0,
        "--listen needs a port: the Regions use the ports after it"
    );
    ensure!(
        arguments.listen.ip().is_loopback() || arguments.danger_allow_remote,
        "--listen {}: the access keys of this cluster are public, so other machines must not reach \
         it. In a container or a private network, add --danger-allow-remote",
        arguments.listen
    );
    let mut unique = arguments.regions.clone();
    unique.sort();
    unique.dedup();
    ensure!(unique.len() == arguments.regions.len(), "--regions contains a Region twice");
    let plain = bind_row(arguments.listen, arguments.regions.len(), "--listen").await?;
    let tls = if arguments.tls {
        bind_row(tls_address(arguments), arguments.regions.len(), "--tls-port").await?
    } else {
        Vec::new()
    };
    Ok(Sockets { plain, tls })
}

/// Binds `first` for the gateway, and the ports after it for the Regions. `option` sets `first`.
async fn bind_row(first: SocketAddr, regions: usize, option: &str) -> Result<Vec<TcpListener>> {
    let mut sockets = Vec::new();
    for offset in 0..=regions {
        let address = address(first, offset)
            .with_context(|| format!("{option} leaves too few ports for the Regions"))?;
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
    let port = first.port().checked_add(u16::try_from(offset).ok()?)?;
    Some(SocketAddr::new(first.ip(), port))
}

fn tls_address(arguments: &DevArguments) -> SocketAddr {
    SocketAddr::new(arguments.listen.ip(), arguments.tls_port)
}

/// Returns the hosts for which the certificate of the listeners is valid.
fn hosts(arguments: &DevArguments) -> Vec<ServerName<'static>> {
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

/// Returns the gateway to all Regions, then that of each Region.
fn gateways(
    arguments: &DevArguments,
    cluster: &LocalCluster,
    metrics: &Metrics,
) -> Vec<Arc<Gateway>> {
    let identities =
        arguments.regions.iter().filter_map(|region| cluster.endpoint(region)).collect();
    let store: Arc<dyn CredentialStore> = Arc::new(FallbackStore(
        DevCredentials::danger_well_known(),
        IdentityCredentials::new(identities),
    ));
    let verifier: SharedVerifier = Arc::new(Verifier::new(store));
    let endpoint = |region: &Region| -> Arc<dyn Endpoint> {
        cluster.endpoint(region).expect("the cluster consists of these Regions")
    };
    let pages = if arguments.danger_allow_remote { AllowedPages::All } else { AllowedPages::Local };
    let gateway = |endpoints, other_regions| {
        // Clients sign with the real time, even if the Regions have a virtual clock.
        let clock = Arc::new(SystemClock);
        let home = &arguments.regions[0];
        let limits = Limits::default();
        let gateway =
            Gateway::new(endpoints, home, Arc::clone(&verifier), clock, metrics.clone(), limits);
        Arc::new(gateway.with_other_regions(other_regions).for_pages(pages))
    };
    let all = arguments.regions.iter().map(endpoint).collect();
    let first = gateway(all, "`meridian dev --regions` adds others.".to_owned());
    let elsewhere = format!("http://{} serves every Region of this cluster.", arguments.listen);
    let others = arguments.regions.iter();
    let others = others.map(|region| gateway(vec![endpoint(region)], elsewhere.clone()));
    std::iter::once(first).chain(others).collect()
}

fn serve(
    sockets: Sockets,
    gateways: &[Arc<Gateway>],
    tls: Option<LocalTls>,
    stop: &CancellationToken,
) -> Result<JoinSet<()>> {
    let plain =
        Listener::new(&Limits::default(), None).context("starting the threads for connections")?;
    let secure = tls.map(|tls| plain.with_tls(tls.config));
    let mut serving = JoinSet::new();
    for (listener, sockets) in [(Some(plain), sockets.plain), (secure, sockets.tls)] {
        let Some(listener) = listener else { continue };
        for (socket, gateway) in sockets.into_iter().zip(gateways) {
            let (listener, gateway, stop) = (listener.clone(), Arc::clone(gateway), stop.clone());
            serving.spawn(async move { listener.serve(socket, gateway, stop).await });
        }
    }
    Ok(serving)
}

fn welcome(arguments: &DevArguments, data_dir: &Path, tls: Option<&LocalTls>) -> String {
    let gateway = arguments.listen;
    let regions = arguments.regions.len();
    let nodes = arguments.nodes_per_region;
    let mut text = format!("Meridian is ready. Regions: {regions}, nodes in each: {nodes}.\n\n");
    let explanation = "   (requests go to the Region in their signature)";
    let _ = writeln!(text, "  every Region    http://{gateway}{explanation}");
    for (offset, region) in arguments.regions.iter().enumerate() {
        if let Some(address) = address(gateway, offset + 1) {
            let _ = writeln!(text, "  {:<15} http://{address}", region.as_str());
        }
    }
    if let Some(tls) = tls {
        text.push_str(&describe_tls(arguments, tls));
    }
    let region = &arguments.regions[0];
    let _ = writeln!(
        text,
        "\nCredentials, for development only: access key `test`, secret `test` \
         (account 000000000000).\n\
         Any 12-digit access key with secret `test` is the root of that account.\n\n\
         Try it:\n\n  \
         export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_DEFAULT_REGION={region} \
         AWS_ENDPOINT_URL=http://{gateway}\n  \
         aws kms create-key --multi-region --description hello\n  \
         aws kms list-keys\n  \
         aws kms generate-random --number-of-bytes 16\n\n\
         The status of the cluster, from another terminal:\n\n  \
         meridian cluster status --socket {}\n\n\
         Ctrl-C stops the cluster.",
        data_dir.join(meridian_admin::SOCKET_FILE_NAME).display()
    );
    text
}

fn describe_tls(arguments: &DevArguments, tls: &LocalTls) -> String {
    let port = arguments.tls_port;
    let last = usize::from(port) + arguments.regions.len();
    let gateway = match tls_address(arguments) {
        address if address.ip().is_unspecified() => format!("localhost:{port}"),
        address => address.to_string(),
    };
    let kept = if arguments.ephemeral { "" } else { ", which is kept for later starts" };
    let file = tls.authority_file.display();
    format!(
        "\nOver HTTPS, https://{gateway} serves every Region, and the ports {} to {last} serve one \
         each.\nClients must trust the authority in this file{kept}:\n\n  \
         export AWS_CA_BUNDLE=\"{file}\"         # AWS CLI, Python, Go\n  \
         export NODE_EXTRA_CA_CERTS=\"{file}\"   # JavaScript\n  \
         export SSL_CERT_FILE=\"{file}\"         # Rust, curl and others with OpenSSL\n",
        port + 1,
    )
}

/// Writes to standard output. Unlike `println!`, continues if the output is closed.
fn print_stdout(text: &str) {
    let mut stdout = std::io::stdout().lock();
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}

/// A task that is aborted when its owner is dropped.
struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

//! The process of a node: its start, its listeners and background tasks, and its end.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use futures::future::LocalBoxFuture;
use meridian_faults::{Faults, FaultyNode};
use meridian_identity::ReloadableCredentials;
use meridian_service::{KeyWorkers, KeyWorkersConfig};
use meridian_system::fault_gate::{FaultGate, NoFaults};
use meridian_system::metrics::Metrics;
use rustls::ServerConfig;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::clients::{Apis, configured_credentials};
use super::setup::{credentials, limits, setup};
use super::sockets::{AdminSockets, ClientSockets};
use super::{Node, node_registry, stop_key_workers};
use crate::admin_handlers::NodeAdministrator;
use crate::api_tls::ApiCertificate;
use crate::automatic_admission;
use crate::backups::{BackupGauge, Continuous};
use crate::certificates::{self, CertificateWatch};
use crate::config::NodeConfig;
use crate::disk_probes;
use crate::first_administrator;
use crate::first_start;
use crate::maintenance::Maintenance;
use crate::needed_files::{self, ConfigFile};
use crate::node::sockets::Port;
use crate::process_gauges::{self, ProcessGauges};
use crate::reloading::Reloader;
use crate::settings::RunningSettings;

/// The reason why a node has stopped cleanly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A signal.
    Stopped,
    /// An operator has sealed it. The caller starts the program again, with
    /// [`crate::seal::START_SEALED`], so that no secret remains in memory.
    Sealed,
    /// An operator has restarted it. The caller starts the program again.
    Restarting,
}

/// Runs the node with the configuration from `file` until a signal stops it.
///
/// # Errors
/// Returns an error if the node cannot be started, or if it stops by itself.
#[must_use]
pub fn run(config: NodeConfig, file: PathBuf) -> LocalBoxFuture<'static, Result<Ending>> {
    Box::pin(serve_after_maintenance(config, file))
}

async fn serve_after_maintenance(config: NodeConfig, file: PathBuf) -> Result<Ending> {
    let mut termination = Termination::listen()?;
    let hangups = signal(SignalKind::hangup()).context("listening for SIGHUP")?;
    let starting = tokio::select! {
        () = termination.requested() => return Ok(Ending::Stopped),
        locked = Maintenance::await_end(&config.node.data_dir) => locked,
    };
    serve(config, file, termination, hangups, starting).await
}

async fn serve(
    config: NodeConfig,
    file: PathBuf,
    mut termination: Termination,
    mut hangups: Signal,
    starting: Maintenance,
) -> Result<Ending> {
    let metrics = Metrics::new();
    let certificates = CertificateWatch::new(certificates::read(&config)?);
    let (tls, api_certificate) = tls_for_clients(&config)?.unzip();
    if tls.is_none() {
        tracing::warn!("the API listener uses plain HTTP; see [api] tls_certificate");
    }
    let sockets = ClientSockets::bind(&config).await?;
    let vpc_endpoints = sockets.vpc_endpoints();
    let admin = AdminSockets::bind(&config).await?;
    let credentials = ReloadableCredentials::new(credentials(&config, config.node.partition)?);
    let configured = configured_credentials(&config, credentials.clone());
    let settings = RunningSettings::of(&config)?;
    let key_workers = start_key_workers(&config)?;
    let (gate, faults) = fault_gate(&config);
    let workers = Arc::clone(&key_workers);
    let setup = setup(config.clone(), &settings, &metrics, workers, Arc::clone(&configured), gate);
    let node = Node::start(setup.await?).await?;
    let stop = CancellationToken::new();
    let apis = Apis::new(&config, &node, &metrics, configured);
    let mut serving = JoinSet::new();
    let console = apis.console(&vpc_endpoints);
    for (socket, listener, api) in sockets.into_listeners(&apis, tls, &limits(&config))? {
        let console = console.clone().filter(|_| api.serves_clients());
        let port = Port { socket, listener, console, stop: stop.clone() };
        match faults.clone().filter(|_| api.serves_clients()) {
            Some(faults) => {
                let api = FaultyNode::new(api, node.name().clone(), faults, config.admin_socket());
                serving.spawn(port.serve(api))
            }
            None => serving.spawn(port.serve(api)),
        };
    }
    let (reload, mut reloads) = mpsc::channel(RELOADS_WAITING_MAX);
    let administrator = Arc::new(NodeAdministrator {
        region: node.name().region.clone(),
        node: node.name().node,
        services: node.services().clone(),
        group: node.group().clone(),
        replicator: node.replicator().clone(),
        seal: config.seal.clone(),
        shares: tokio::sync::Mutex::default(),
        sealing: CancellationToken::new(),
        stopping: CancellationToken::new(),
        backup: config.backup.clone(),
        tls_files: config.tls.clone(),
        certificates: certificates.clone(),
        vpc_endpoints,
        reload,
    });
    let continuous = Continuous::new(&administrator, &config);
    let operator_tls = admin.network.as_ref().map(|(_, tls)| tls.clone());
    let mut reloader = Reloader {
        file: &file,
        node: &node,
        operator_tls: operator_tls.as_ref(),
        api_certificate: api_certificate.as_ref(),
        certificates: &certificates,
        credentials,
        settings,
    };
    if let Err(error) = admin.serve(&administrator, &stop, &mut serving) {
        tracing::error!(error = format!("{error:#}"), "the admin socket is not available");
    }
    drop(starting);
    // background tasks, aborted when this function returns
    let mut background = watch_process(&metrics, &node, &administrator, config, file.clone());
    background.spawn(Arc::clone(&continuous).run());
    tracing::info!(node = %node.name(), "serving");
    let running = reloader.run_until_stopped(&mut termination, &mut hangups, &mut reloads);
    let stopped = administrator.stopping.run_until_cancelled(running).await;
    stop.cancel();
    shut_down(serving, node, key_workers).await;
    continuous.finish().await;
    needed_files::check_after_stop(&administrator.group)?;
    let Some(failure) = stopped else { return Ok(administrator.ending()) };
    failure.map_or(Ok(Ending::Stopped), |why| Err(anyhow!("the node stopped unexpectedly: {why}")))
}

/// Returns the gate for messages to other nodes, and its faults if the node accepts any.
fn fault_gate(config: &NodeConfig) -> (Arc<dyn FaultGate>, Option<Arc<Faults>>) {
    if !config.api.danger_allow_faults {
        return (Arc::new(NoFaults), None);
    }
    tracing::warn!("any client can inject faults; see api.danger_allow_faults");
    let faults = Arc::new(Faults::default());
    (Arc::clone(&faults) as Arc<dyn FaultGate>, Some(faults))
}

/// Waits for the listeners, which were told to stop, then stops the node and its threads.
async fn shut_down(mut serving: JoinSet<()>, node: Node, key_workers: Arc<KeyWorkers>) {
    // a panic of a listener was logged already, and the node stops anyway
    while serving.join_next().await.is_some() {}
    node.shutdown().await;
    stop_key_workers(key_workers).await;
}

/// Returns the TLS settings and certificate of the API listener; `None` for plain HTTP.
pub(super) fn tls_for_clients(
    config: &NodeConfig,
) -> Result<Option<(Arc<ServerConfig>, ApiCertificate)>> {
    if let (Some(certificate), Some(key)) = (&config.api.tls_certificate, &config.api.tls_key) {
        return ApiCertificate::load(certificate, key).map(Some);
    }
    Ok(None)
}

fn start_key_workers(config: &NodeConfig) -> Result<Arc<KeyWorkers>> {
    let rsa_keys_ahead = config.limits.rsa_keys_ahead;
    let filling = config.limits.rsa_keys_filling;
    let key_workers = KeyWorkers::start(KeyWorkersConfig { rsa_keys_ahead, filling });
    Ok(Arc::new(key_workers.context("starting the key worker threads")?))
}

/// Queue of requests to reload; there are few operators.
const RELOADS_WAITING_MAX: usize = 4;

/// Receiver of the signals that stop the process: SIGINT and SIGTERM.
#[derive(Debug)]
pub struct Termination {
    interrupt: Signal,
    terminate: Signal,
}

impl Termination {
    /// Starts to receive signals; earlier ones end the process.
    ///
    /// # Errors
    /// Returns an error if the system does not allow it.
    pub fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).context("listening for SIGINT and SIGTERM");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for a signal.
    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Starts the background tasks of the process: reports about certificates, disks, slots and memory
/// for secrets, the check of a start without data, the admission after a restore, scheduled
/// backups, and the deletion of the first administrator's secret.
fn watch_process(
    metrics: &Metrics,
    node: &Node,
    process: &Arc<NodeAdministrator>,
    config: NodeConfig,
    file: PathBuf,
) -> JoinSet<()> {
    let certificates = &process.certificates;
    metrics.register(|registry| {
        let registry = node_registry(registry, node.name());
        registry.register_collector(Box::new(certificates.clone()));
        registry.register_collector(Box::new(ProcessGauges));
        registry.register_collector(Box::new(BackupGauge(node.group().clone())));
    });
    let mut reports = JoinSet::new();
    let (group, links) = (node.group().clone(), node.replicator().clone());
    reports.spawn(first_start::investigate(group, links, config.clone()));
    reports.spawn(automatic_admission::run(Arc::clone(process), config.clone()));
    reports.spawn(certificates.clone().run(node.group().clone()));
    let (group, trail) = (node.group().clone(), node.trail.clone());
    reports.spawn(disk_probes::run(group, config.node.data_dir, trail, ConfigFile::Node(file)));
    reports.spawn(process_gauges::report_unlocked_memory());
    let watched = Arc::clone(process);
    reports.spawn(async move { watched.watch_slots().await });
    let watched = Arc::clone(process);
    reports.spawn(async move { watched.watch_recovery_key().await });
    let process = Arc::clone(process);
    reports.spawn(async move {
        process.await_kms().await;
        process.run_backups().await;
    });
    if let Some(section) = config.administrator {
        reports.spawn(first_administrator::delete_secret(node.group().clone(), section));
    }
    reports
}

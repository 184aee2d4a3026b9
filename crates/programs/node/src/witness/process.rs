//! The process of `meridian witness`.

use anyhow::{Context, Result, bail};
use futures::future::LocalBoxFuture;
use meridian_consensus::PeerListener;
use meridian_deployment::certificates::cluster_id;
use meridian_pki::Notary;
use meridian_pki::tls::PeerTls;
use meridian_server::{Limits, Listener};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::files::Credentials;
use super::monitoring::Monitoring;
use super::{WitnessNode, WitnessSetup};
use crate::certificates::CertificateWatch;
use crate::config::{WitnessConfig, changed_settings};
use crate::disk_probes;
use crate::needed_files::{self, ConfigFile};
use crate::node::{Termination, raft_timing};

/// Runs a node of a witness until a signal stops it.
///
/// # Errors
/// If the node cannot be started, or stops by itself.
#[must_use]
pub fn run(config: WitnessConfig) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(serve(config))
}

async fn serve(config: WitnessConfig) -> Result<()> {
    let mut termination = Termination::listen()?;
    let mut hangups = signal(SignalKind::hangup()).context("listening for SIGHUP")?;
    let credentials = Credentials::read(&config)?;
    let certificates = CertificateWatch::new(credentials.expiries.clone());
    let monitoring = match config.monitoring.listen {
        Some(address) => Some(TcpListener::bind(address).await.with_context(|| {
            format!("listening on {address} ([monitoring] listen); choose another address")
        })?),
        None => None,
    };
    let setup = setup(&config, credentials).await?;
    let tls = setup.tls.clone();
    let node = WitnessNode::start(setup).await?;
    let _reports =
        AbortOnDropHandle::new(tokio::spawn(certificates.clone().run(node.group.clone())));
    let data_dir = config.witness.data_dir.clone();
    let file = ConfigFile::Witness(config.file.clone());
    let probes = disk_probes::run(node.group.clone(), data_dir, node.trail.clone(), file);
    let _probes = AbortOnDropHandle::new(tokio::spawn(probes));
    let stop = CancellationToken::new();
    let _stop_at_the_end = stop.clone().drop_guard();
    if let Some(socket) = monitoring {
        let limits = Limits::for_monitoring();
        let listener = Listener::new(&limits, None)?;
        let monitoring = Monitoring::new(&node, &certificates);
        tokio::spawn(async move {
            listener.serve_protocol(socket, monitoring, limits, stop).await;
        });
    }
    tracing::info!(witness = %node.group.name(), "serving");
    let reloader = Reloader { at_start: &config, node: &node, tls, certificates };
    let failure = loop {
        tokio::select! {
            () = termination.requested() => break None,
            failure = node.group.stopped() => break Some(failure.unwrap_or_default()),
            Some(()) = hangups.recv() => reloader.run_logged(),
        }
    };
    let group = node.group.clone();
    node.shutdown().await;
    needed_files::check_after_stop(&group)?;
    failure.map_or(Ok(()), |why| bail!("the witness stopped unexpectedly: {why}"))
}

async fn setup(config: &WitnessConfig, credentials: Credentials) -> Result<WitnessSetup> {
    let Credentials { authority, node, identity, .. } = credentials;
    let tls = PeerTls::new(&authority.0, &node)?;
    let cluster_id = config.tls.cluster_id.clone().unwrap_or_else(|| cluster_id(&authority.0));
    let address = config.peer.listen;
    let listener = PeerListener::bind(address, tls.clone()).await;
    Ok(WitnessSetup {
        data_dir: config.witness.data_dir.clone(),
        audit: config.audit.clone(),
        members: config.member_addresses(),
        tls,
        notary: Notary { cluster_id, authority, identity: Some(identity) },
        timing: raft_timing(&config.raft),
        listener: listener.with_context(|| {
            format!("listening on {address} ([peer] listen); choose another address")
        })?,
    })
}

/// Reloads the certificates and the addresses in `[[members]]`.
struct Reloader<'a> {
    at_start: &'a WitnessConfig,
    node: &'a WitnessNode,
    tls: PeerTls,
    certificates: CertificateWatch,
}

impl Reloader<'_> {
    fn run_logged(&self) {
        match self.run() {
            Ok(ignored) if ignored.is_empty() => {
                tracing::info!("the configuration was reloaded: Certificates were loaded.");
            }
            Ok(ignored) => tracing::error!(
                "the configuration was reloaded: Certificates were loaded. These changed settings \
                 need a restart: {}.",
                ignored.join(", ")
            ),
            Err(error) => tracing::error!(
                error = format!("{error:#}"),
                "the configuration was reloaded, but could not be applied"
            ),
        }
    }

    /// Returns the changed settings that were not applied. After an error, nothing has changed.
    fn run(&self) -> Result<Vec<String>> {
        let config = WitnessConfig::load(&self.at_start.file)?;
        let changed = changed_settings(self.at_start, &config)?;
        let Credentials { authority, node, identity, expiries } = Credentials::read(&config)?;
        self.tls.reload(&authority.0, &node).context("the certificates in [tls]")?;
        self.node.handler.set_credentials(authority, identity);
        self.certificates.set(expiries);
        let group = &self.node.group;
        self.certificates.report_to(group);
        group.set_addresses(config.member_addresses());
        Ok(changed.into_iter().filter(|setting| !is_reloaded(setting)).collect())
    }
}

fn is_reloaded(setting: &str) -> bool {
    setting.starts_with("members.") || (setting.starts_with("tls.") && setting != "tls.cluster_id")
}

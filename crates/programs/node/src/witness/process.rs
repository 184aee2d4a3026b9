//! The process of `meridian witness`.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use meridian_consensus::{Group, PeerListener};
use meridian_deployment::certificates::cluster_id;
use meridian_model::{NodeId, NodeName};
use meridian_pki::tls::PeerTls;
use meridian_pki::{Authority, Notary, RegionIdentity};
use meridian_server::{Limits, Listener, Protocol};
use rustls::pki_types::CertificateDer;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{WitnessNode, WitnessSetup};
use crate::certificates::{self, CertificateWatch};
use crate::config::WitnessConfig;
use crate::node::{Termination, certified, raft_timing, read};
use crate::region_identity;

/// Runs a node of a witness until a signal stops it.
///
/// # Errors
/// If the node cannot be started, or stops by itself.
pub async fn run(config: WitnessConfig) -> Result<()> {
    let mut termination = Termination::listen()?;
    let hangups = signal(SignalKind::hangup()).context("listening for SIGHUP")?;
    tokio::spawn(decline_reloads(hangups));
    let certificates = CertificateWatch::new(certificates::read_files(&config.tls, None)?);
    tokio::spawn(certificates.report_daily());
    let monitoring = match config.monitoring.listen {
        Some(address) => Some(TcpListener::bind(address).await.with_context(|| {
            format!("listening on {address} ([monitoring] listen); choose another")
        })?),
        None => None,
    };
    let node = WitnessNode::start(setup(config).await?).await?;
    let stop = CancellationToken::new();
    let _stop_at_the_end = stop.clone().drop_guard();
    if let Some(socket) = monitoring {
        let listener = Listener::new(&Limits::default(), None)?;
        let health = Health(node.group.clone());
        tokio::spawn(async move {
            listener.serve_protocol(socket, health, Limits::default(), stop).await;
        });
    }
    tracing::info!(witness = %node.group.name(), "serving");
    let failure = tokio::select! {
        () = termination.requested() => None,
        failure = node.group.stopped() => Some(failure.unwrap_or_default()),
    };
    node.shutdown().await;
    failure.map_or(Ok(()), |why| bail!("the witness stopped by itself: {why}"))
}

async fn decline_reloads(mut hangups: Signal) {
    while hangups.recv().await.is_some() {
        tracing::warn!("a witness reads its files only at its start; restart it");
    }
}

async fn setup(config: WitnessConfig) -> Result<WitnessSetup> {
    let WitnessConfig { witness, tls: files, peer, .. } = config;
    let authority_pem = read(&files.ca, "ca")?;
    let tls = PeerTls::new(&authority_pem, &certified(&files.certificate, &files.key)?)
        .context("the certificates in [tls]")?;
    let name = NodeName { region: witness.name, node: NodeId(witness.id) };
    ensure!(
        *tls.name() == name,
        "[witness] configures {name}, but the certificate is for {}",
        tls.name()
    );
    let own = region_identity::read(&files, &authority_pem, &name.region, &|_| None)?
        .context("[tls] region_key is sealed, but a witness has no root key")?;
    let notary = Notary {
        cluster_id: files.cluster_id.unwrap_or_else(|| cluster_id(&authority_pem)),
        authority: Authority(authority_pem),
        identity: Some(RegionIdentity::from_pem(&own.cert_pem, &own.key_pem)?),
    };
    let listener = PeerListener::bind(peer.listen, tls.clone()).await;
    Ok(WitnessSetup {
        data_dir: witness.data_dir,
        audit: config.audit,
        members: config.members.into_iter().map(|it| (NodeId(it.id), it.address)).collect(),
        tls,
        notary,
        timing: raft_timing(&config.raft),
        listener: listener.with_context(|| {
            format!("listening on {} ([peer] listen); choose another", peer.listen)
        })?,
    })
}

/// Answers `/healthz` and `/readyz`.
struct Health(Group);

impl Protocol for Health {
    fn admits(&self, _: Option<&CertificateDer<'_>>) -> bool {
        true
    }

    async fn respond(&self, parts: &Parts, _: &[u8]) -> Response<Bytes> {
        let status = match parts.uri.path() {
            "/readyz" if !self.0.status().has_quorum => StatusCode::SERVICE_UNAVAILABLE,
            "/readyz" | "/healthz" => StatusCode::OK,
            _ => StatusCode::NOT_FOUND,
        };
        let mut response = Response::new(format!("{status}\n").into());
        *response.status_mut() = status;
        response
    }
}

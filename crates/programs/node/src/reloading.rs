//! Reloading the configuration of a running node: certificates, the backends of key stores, and the
//! addresses of other nodes and Regions.
//!
//! All other settings take effect at the next start.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use meridian_admin::tls::OperatorTls;
use meridian_key_stores::Backends;
use meridian_model::{NodeId, Region};
use meridian_pki::Certificates;
use meridian_replication::PeersChanged;
use meridian_state::records::identities::ClusterRegions;
use tokio::signal::unix::Signal;
use tokio::sync::{mpsc, oneshot};

use crate::api_tls::ApiCertificate;
use crate::certificates::{self, CertificateWatch};
use crate::config::NodeConfig;
use crate::node::{Node, Termination, WRONG_ROOT_KEY, certified, peer_addresses, read};
use crate::region_identity;

/// Reloads the configuration of a running node.
pub(crate) struct Reloader<'a> {
    /// The configuration file.
    pub(crate) file: &'a Path,
    /// The node.
    pub(crate) node: &'a Node,
    /// TLS settings of the operators' network listener, if there is one.
    pub(crate) operator_tls: Option<&'a OperatorTls>,
    /// Certificate of the API listener, if it uses TLS.
    pub(crate) api_certificate: Option<&'a ApiCertificate>,
    /// Reports when certificates expire.
    pub(crate) certificates: &'a CertificateWatch,
}

impl Reloader<'_> {
    /// Reloads the configuration on request, until a signal stops the node or the node stops by
    /// itself. Returns the reason in the second case.
    pub(crate) async fn run_until_stopped(
        &self,
        termination: &mut Termination,
        hangups: &mut Signal,
        reloads: &mut mpsc::Receiver<oneshot::Sender<Result<String>>>,
    ) -> Option<String> {
        loop {
            tokio::select! {
                () = termination.requested() => return None,
                failure = self.node.group().stopped() => return Some(failure.unwrap_or_default()),
                () = self.node.services().node.root_key_refuted() => {
                    return Some(WRONG_ROOT_KEY.to_owned());
                }
                Some(reply) = reloads.recv() => {
                    // fails if the operator has disconnected
                    let _ = reply.send(self.run_logged().await);
                }
                Some(()) = hangups.recv() => drop(self.run_logged().await),
            }
        }
    }

    /// Calls [`Self::run`] and logs the result.
    async fn run_logged(&self) -> Result<String> {
        let reloaded = self.run().await;
        match &reloaded {
            Ok(done) => tracing::info!("the configuration was read again: {done}"),
            Err(error) => {
                tracing::error!(
                    error = format!("{error:#}"),
                    "the configuration was read again, but could not be applied"
                );
            }
        }
        reloaded
    }

    /// Reads the configuration file and its certificates again; returns a summary for the operator.
    ///
    /// # Errors
    /// Returns an error if a file cannot be used. Then nothing has changed, unless the message says
    /// otherwise.
    async fn run(&self) -> Result<String> {
        let Self { file, node, operator_tls, .. } = *self;
        let config = NodeConfig::load(file)?;
        let is_same =
            config.node.region == node.name().region && NodeId(config.node.id) == node.name().node;
        ensure!(
            is_same,
            "{} is the configuration of another node, not of {}",
            file.display(),
            node.name()
        );
        let authority_pem = read(&config.tls.ca, "ca")?;
        let open = |sealed: &[u8]| node.services().node.open_region_key(sealed);
        let certificates = Certificates {
            node: certified(&config.tls.certificate, &config.tls.key)?,
            region: region_identity::read(&config.tls, &authority_pem, &config.node.region, &open)?,
            authority_pem,
        };
        let for_operators =
            meridian_admin::tls::server_config(&certificates.authority_pem, &certificates.node)
                .context("nothing was changed")?;
        let for_clients = self.api_certificate(&config).context("nothing was changed")?;
        let watched = certificates::read(&config).context("nothing was changed")?;
        let backends = Backends::load(&config.key_stores).context("nothing was changed")?;
        node.replicator().reload(&certificates).await.context("nothing was changed")?;
        if let Some(tls) = operator_tls {
            tls.set(for_operators);
        }
        if let (Some(current), Some(new)) = (self.api_certificate, for_clients) {
            current.set(&new);
        }
        node.services().kms.key_stores().reload(backends);
        self.certificates.set(watched);
        node.group().set_addresses(config.member_addresses());
        node.group()
            .change_facts(|facts| facts.certificate_expires_at = self.certificates.first_expiry());
        let peers = config
            .peer_regions
            .iter()
            .map(|peer| (peer.region.clone(), peer_addresses(&peer.members)));
        let changed = node
            .replicator()
            .set_peers(peers.collect())
            .await
            .context("the certificates were loaded, but the list of Regions was not changed")?;
        let witnesses = node.replicator().set_witnesses(&config.witness_addresses());
        witnesses.context("the list of Regions was changed, but not that of witnesses")?;
        let regions = config
            .peer_regions
            .into_iter()
            .map(|peer| peer.region)
            .chain([config.node.region])
            .collect();
        // a changed `identity_home_region` takes effect at the next start
        let home = node.services().node.cluster_regions().home;
        node.services().node.set_cluster_regions(ClusterRegions { home, regions });
        Ok(summary(&changed))
    }

    /// Loads the API certificate of `config`; `None` if the running listener has no TLS, which only
    /// a restart changes.
    fn api_certificate(&self, config: &NodeConfig) -> Result<Option<ApiCertificate>> {
        match (self.api_certificate, &config.api.tls_certificate, &config.api.tls_key) {
            (Some(_), Some(certificate), Some(key)) => {
                Ok(Some(ApiCertificate::load(certificate, key)?.1))
            }
            _ => Ok(None),
        }
    }
}

/// Returns a summary for the operator.
fn summary(changed: &PeersChanged) -> String {
    let mut text = "Certificates were loaded.".to_owned();
    for (what, regions) in
        [("Linked with", &changed.added), ("No longer linked with", &changed.removed)]
    {
        if !regions.is_empty() {
            let names: Vec<&str> = regions.iter().map(Region::as_str).collect();
            let _ = write!(text, " {what} {}.", names.join(", "));
        }
    }
    text
}

//! Reloading the configuration of a running node: certificates, access keys, issuer key files,
//! key store backends, and the settings that describe the cluster.
//!
//! All other settings take effect at the next start. A reload that finds a change which it can't
//! apply still applies the others, but names the setting and fails.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use meridian_admin::tls::OperatorTls;
use meridian_identity::ReloadableCredentials;
use meridian_key_stores::Backends;
use meridian_model::{NodeId, Region};
use meridian_pki::Certificates;
use meridian_replication::PeersChanged;
use meridian_service::Configuration;
use tokio::signal::unix::Signal;
use tokio::sync::{mpsc, oneshot};

use crate::api_tls::ApiCertificate;
use crate::certificates::{self, CertificateWatch};
use crate::config::NodeConfig;
use crate::node::{Node, Termination, WRONG_ROOT_KEY, certified, credentials, read};
use crate::region_identity;
use crate::settings::{PARTITION, RunningSettings};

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
    /// The access keys of `[[credentials]]`.
    pub(crate) credentials: ReloadableCredentials,
    /// The settings that are in effect.
    pub(crate) settings: RunningSettings,
}

impl Reloader<'_> {
    /// Reloads the configuration on request, until a signal stops the node or the node stops by
    /// itself. Returns the reason in the second case.
    pub(crate) async fn run_until_stopped(
        &mut self,
        termination: &mut Termination,
        hangups: &mut Signal,
        reloads: &mut mpsc::Receiver<oneshot::Sender<Result<String>>>,
    ) -> Option<String> {
        let node = self.node;
        loop {
            tokio::select! {
                () = termination.requested() => return None,
                failure = node.group().stopped() => return Some(failure.unwrap_or_default()),
                () = node.services().node.root_key_refuted() => {
                    return Some(WRONG_ROOT_KEY.to_owned());
                }
                error = node.group().partition_refuted() => return Some(error.to_string()),
                Some(reply) = reloads.recv() => {
                    // fails if the operator has disconnected
                    let _ = reply.send(self.run_logged().await);
                }
                Some(()) = hangups.recv() => drop(self.run_logged().await),
            }
        }
    }

    /// Calls [`Self::run`] and logs the result.
    async fn run_logged(&mut self) -> Result<String> {
        let reloaded = self.run().await;
        match &reloaded {
            Ok(done) => tracing::info!("the configuration was reloaded: {done}"),
            Err(error) => {
                tracing::error!(
                    error = format!("{error:#}"),
                    "the configuration was reloaded, but could not be applied"
                );
            }
        }
        reloaded
    }

    /// Reads the configuration file and its certificates again; returns a summary for the operator.
    ///
    /// # Errors
    /// Returns an error if a file cannot be used. Then nothing has changed, unless the message says
    /// otherwise. Also returns one, with the summary, if only some of the changes were applied.
    async fn run(&mut self) -> Result<String> {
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
        let partition = node.group().state().partition();
        let credentials = credentials(&config, partition).context("nothing was changed")?;
        let settings = RunningSettings::of(&config).context("nothing was changed")?;
        let has_api_certificate = for_clients.is_some();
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
        self.certificates.report_to(node.group());
        self.credentials.set(credentials);
        let has_new_keys = self.settings.differs_in_credentials(&settings);
        let mut waiting = self.settings.reload(&settings, has_api_certificate);
        let former = node.services().node.configuration();
        let changed = self.reload_cluster(&config).await?;
        let mut overruled = node.services().node.overruled_settings();
        for issuer in node.services().node.issuer_keys().reread_files().await {
            overruled.push(format!(
                "the key file for {issuer} can't be used; see the log for the reason"
            ));
        }
        if config.node.partition != partition {
            waiting.retain(|name| name != PARTITION);
            overruled.push(format!(
                "[node] partition can't be changed, so set it back to \"{partition}\" before the \
                 node restarts"
            ));
        }
        let mut text = summary(&changed, has_new_keys);
        if former.suspended_accounts != config.notifications.suspended_accounts {
            text.push_str(" The new list of suspended accounts is in effect.");
        }
        if node.group().own_report().facts.has_expired_api_certificate {
            text.push_str(" Warning: the API certificate has expired.");
        }
        let unapplied = unapplied(&waiting, &overruled);
        ensure!(unapplied.is_empty(), "{text}{unapplied}");
        Ok(text)
    }

    /// Applies the settings about other Regions and witnesses.
    async fn reload_cluster(&self, config: &NodeConfig) -> Result<PeersChanged> {
        let context = &self.node.services().node;
        let running = context.configuration();
        let configuration = Configuration {
            identity_home: running.identity_home.clone(),
            ..self.settings.configuration(config)
        };
        let changed = context
            .reconfigure(configuration)
            .await
            .context("the certificates were loaded, but the list of Regions was not changed")?;
        let witnesses = self.node.replicator().set_witnesses(&config.witness_addresses());
        witnesses.context("the list of Regions was changed, but the list of witnesses was not")?;
        Ok(changed)
    }

    /// Loads the API certificate of `config`; `None` if the running listener has no TLS, which only
    /// a restart changes.
    fn api_certificate(&self, config: &NodeConfig) -> Result<Option<ApiCertificate>> {
        match (self.api_certificate, &config.api.tls_certificate, &config.api.tls_key) {
            (Some(_), Some(certificate), Some(key)) => {
                // If the running one has expired too, that must not block a revocation.
                if !self.node.group().own_report().facts.has_expired_api_certificate {
                    meridian_server::tls::require_unexpired(certificate)
                        .context("[api] tls_certificate")?;
                }
                Ok(Some(ApiCertificate::load(certificate, key)?.1))
            }
            _ => Ok(None),
        }
    }
}

/// Tells the operator what was applied.
fn summary(changed: &PeersChanged, has_new_keys: bool) -> String {
    let mut text = "Certificates were loaded.".to_owned();
    if has_new_keys {
        text.push_str(
            " The changes to [[credentials]] are in effect. Sessions from a removed access key \
             stay valid until they expire, or you run `meridian region renew-session-keys`.",
        );
    }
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

/// Tells the operator what was not applied, if anything. The settings in `waiting` need a restart.
fn unapplied(waiting: &[String], overruled: &[String]) -> String {
    let mut text = String::new();
    if !waiting.is_empty() {
        let _ = write!(text, " Not applied until the node restarts: {}.", waiting.join(", "));
    }
    for reason in overruled {
        let _ = write!(text, " Not applied: {reason}.");
    }
    text
}

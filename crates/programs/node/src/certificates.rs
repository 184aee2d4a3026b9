//! Certificates of a node: expiry dates, and warnings before them.
//!
//! A file with several certificates expires with the first one of its chain. A file of authorities
//! expires with the last one, because there are several only while an authority is replaced.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use meridian_api_types::admin::CertificateStatus;
use meridian_consensus::Group;
use meridian_deployment::certificates::expiries;
use meridian_model::time::days;
use meridian_model::{Clock, Timestamp};
use meridian_system::SystemClock;
use meridian_system::pace::paced;
use meridian_system::time_text::date;
use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use crate::config::{NodeConfig, TlsSection};

const LOG_INTERVAL: Duration = days(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CertificateKind {
    /// The cluster CA.
    Ca,
    /// The node, for other nodes and for operators.
    Node,
    /// The Region, for other Regions.
    Region,
    /// The API listener, for clients.
    Api,
}

/// A file with a certificate, and its expiry date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateFile {
    /// Purpose of the certificate.
    pub(crate) kind: CertificateKind,
    /// The file.
    pub(crate) file: PathBuf,
    /// End of its validity.
    pub(crate) expires_at: Timestamp,
    /// When the other side begins to refuse it. API clients ignore expired certificates of a chain
    /// that they don't need, such as a cross-signed root.
    refused_at: Timestamp,
}

impl CertificateKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Ca => "ca",
            Self::Node => "node",
            Self::Region => "region",
            Self::Api => "api",
        }
    }

    /// An expired CA is still trusted, and clients decide about an expired API certificate.
    const fn is_checked_by_peers(self) -> bool {
        matches!(self, Self::Node | Self::Region)
    }

    /// Returns the remedy; certificates for clients are not issued by the cluster CA.
    const fn remedy(self) -> &'static str {
        match self {
            Self::Ca => "renew it with `meridian deployment renew-certificates --replace-ca`",
            Self::Node | Self::Region => "renew it with `meridian deployment renew-certificates`",
            Self::Api => {
                "renew it with `meridian deployment renew-certificates` or your own CA, then run \
                 `meridian node reload`"
            }
        }
    }
}

impl fmt::Display for CertificateKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The current certificates of a node. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct CertificateWatch(Arc<RwLock<Vec<CertificateFile>>>);

impl CertificateWatch {
    /// Starts with `files`; see [`read`].
    pub(crate) fn new(files: Vec<CertificateFile>) -> Self {
        Self(Arc::new(RwLock::new(files)))
    }

    /// Replaces the files, and reports those that expire soon.
    pub(crate) fn set(&self, files: Vec<CertificateFile>) {
        *self.0.write() = files;
        self.log(SystemClock.now());
    }

    /// The certificates.
    pub(crate) fn files(&self) -> Vec<CertificateFile> {
        self.0.read().clone()
    }

    /// Puts the expiry of the certificates into the node's report to its group.
    pub(crate) fn report_to(&self, group: &Group) {
        let now = SystemClock.now();
        let files = self.0.read();
        let expired = || files.iter().filter(|file| file.refused_at <= now).map(|file| file.kind);
        group.change_facts(|facts| {
            facts.certificate_expires_at = files.iter().map(|file| file.expires_at).min();
            facts.cannot_sign = expired().any(CertificateKind::is_checked_by_peers);
            facts.has_expired_api_certificate = expired().any(|kind| kind == CertificateKind::Api);
        });
    }

    /// Keeps that report up to date, and logs the certificates that expire soon once a day.
    pub(crate) async fn run(self, group: Group) {
        let mut days = tokio::time::interval(LOG_INTERVAL);
        loop {
            self.report_to(&group);
            tokio::select! {
                _ = days.tick() => self.log(SystemClock.now()),
                () = tokio::time::sleep(paced(REPORT_INTERVAL)) => {}
            }
        }
    }

    fn log(&self, now: Timestamp) {
        for CertificateFile { kind, file, expires_at, .. } in self.files() {
            let on = date(expires_at);
            let remedy = kind.remedy();
            if expires_at <= now {
                tracing::error!(
                    certificate = %kind, file = %file.display(),
                    "the certificate expired on {on}; {remedy}"
                );
            } else if expires_at.since(now) < CertificateStatus::WARN_BEFORE {
                tracing::warn!(
                    certificate = %kind, file = %file.display(),
                    "the certificate expires on {on}; {remedy}"
                );
            }
        }
    }
}

impl Collector for CertificateWatch {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let now = SystemClock.now();
        let help = "Seconds until a node certificate expires; negative once it has expired";
        let name = "certificate_expires_in_seconds";
        let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for CertificateFile { kind, expires_at, .. } in self.files() {
            let seconds = expires_at.as_epoch_seconds() - now.as_epoch_seconds();
            gauge.encode_family(&[("certificate", kind.name())])?.encode_gauge(&seconds)?;
        }
        Ok(())
    }
}

/// Reads the expiry dates of all certificates in `config`.
///
/// # Errors
/// Names a file that cannot be read, or an expired certificate of the node or the Region.
pub(crate) fn read(config: &NodeConfig) -> Result<Vec<CertificateFile>> {
    read_files(&config.tls, config.api.tls_certificate.as_ref())
}

/// The same for a section `[tls]`, and the certificate of the API if there is one.
pub(crate) fn read_files(tls: &TlsSection, api: Option<&PathBuf>) -> Result<Vec<CertificateFile>> {
    let now = SystemClock.now();
    let required = [
        (CertificateKind::Ca, &tls.ca, "[tls] ca"),
        (CertificateKind::Node, &tls.certificate, "[tls] certificate"),
        (CertificateKind::Region, &tls.region_certificate, "[tls] region_certificate"),
    ];
    let api = api.map(|file| (CertificateKind::Api, file, "[api] tls_certificate"));
    let mut files = Vec::new();
    for (kind, file, setting) in required.into_iter().chain(api) {
        let read =
            read_file(kind, file).with_context(|| format!("{} ({setting})", file.display()))?;
        if read.expires_at <= now && kind.is_checked_by_peers() {
            let path = file.display();
            let on = date(read.expires_at);
            let remedy = kind.remedy();
            bail!(
                "the certificate {path} ({setting}) expired on {on}; {remedy}, and copy the new \
                 files here"
            );
        }
        files.push(read);
    }
    Ok(files)
}

fn read_file(kind: CertificateKind, file: &Path) -> Result<CertificateFile> {
    let choose = if kind == CertificateKind::Ca { Timestamp::max } else { Timestamp::min };
    let expires_at =
        expiries(meridian_system::text_file::read(file, 1)?.as_bytes())?.into_iter().reduce(choose);
    let expires_at = expires_at.context("the file contains no certificate")?;
    let refused_at = if kind == CertificateKind::Api {
        let seconds = u64::try_from(meridian_server::tls::expiry(file)?).unwrap_or(0);
        Timestamp::from_millis(seconds.saturating_mul(1_000))
    } else {
        expires_at
    };
    Ok(CertificateFile { kind, file: file.to_owned(), expires_at, refused_at })
}

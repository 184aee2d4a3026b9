//! Certificates of a node: expiry dates, and warnings before them.
//!
//! A file with several certificates expires with the first one of its chain. A file of authorities
//! expires with the last one, because there are several only while an authority is replaced.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use meridian_model::time::days;
use meridian_model::{Clock, Timestamp};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::SystemClock;
use crate::config::NodeConfig;

/// A certificate that expires within this time is reported.
pub const WARN_BEFORE: Duration = days(30);

/// Remaining validity below which an authority is replaced: new certificates are valid for this
/// time.
pub const AUTHORITY_LEFT_MIN: Duration = days(2 * 365);

/// Interval between two checks of the certificates.
const CHECK_INTERVAL: Duration = days(1);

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

    /// Returns the remedy; certificates for clients are not issued by the cluster CA.
    const fn remedy(self) -> &'static str {
        match self {
            Self::Ca => "renew it with `meridian cluster renew-certificates --replace-ca`",
            Self::Node | Self::Region => "renew it with `meridian cluster renew-certificates`",
            Self::Api => {
                "renew it with `meridian cluster renew-certificates` or your own authority, then \
                 run `meridian cluster reload`"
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
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = files;
        self.log(SystemClock.now());
    }

    /// The certificates.
    pub(crate) fn files(&self) -> Vec<CertificateFile> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the earliest expiry date.
    pub(crate) fn first_expiry(&self) -> Option<Timestamp> {
        self.files().iter().map(|file| file.expires_at).min()
    }

    /// Reports certificates that expire soon, now and then every day.
    pub(crate) async fn report_daily(self) {
        let mut interval = tokio::time::interval(CHECK_INTERVAL);
        loop {
            interval.tick().await;
            self.log(SystemClock.now());
        }
    }

    fn log(&self, now: Timestamp) {
        for CertificateFile { kind, file, expires_at } in self.files() {
            let on = date(expires_at);
            let remedy = kind.remedy();
            if expires_at <= now {
                tracing::error!(
                    certificate = %kind, file = %file.display(),
                    "the certificate expired on {on}; {remedy}"
                );
            } else if expires_at.since(now) < WARN_BEFORE {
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
        let help = "Seconds until a certificate of the node expires; negative afterwards";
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
    let now = SystemClock.now();
    let tls = &config.tls;
    let required = [
        (CertificateKind::Ca, &tls.ca, "[tls] ca"),
        (CertificateKind::Node, &tls.certificate, "[tls] certificate"),
        (CertificateKind::Region, &tls.region_certificate, "[tls] region_certificate"),
    ];
    let api = config
        .api
        .tls_certificate
        .iter()
        .map(|file| (CertificateKind::Api, file, "[api] tls_certificate"));
    let mut files = Vec::new();
    for (kind, file, setting) in required.into_iter().chain(api) {
        let expires_at =
            read_expiry(kind, file).with_context(|| format!("{} ({setting})", file.display()))?;
        // Expired authorities are still trusted, and clients decide about an expired API
        // certificate.
        if expires_at <= now && matches!(kind, CertificateKind::Node | CertificateKind::Region) {
            let path = file.display();
            let on = date(expires_at);
            let remedy = kind.remedy();
            bail!(
                "the certificate {path} ({setting}) expired on {on}; {remedy}, and copy the new \
                 files here"
            );
        }
        files.push(CertificateFile { kind, file: file.clone(), expires_at });
    }
    Ok(files)
}

fn read_expiry(kind: CertificateKind, file: &Path) -> Result<Timestamp> {
    let expiries = expiries(&std::fs::read(file)?)?;
    let expiry = if kind == CertificateKind::Ca {
        expiries.into_iter().max()
    } else {
        expiries.into_iter().min()
    };
    expiry.context("the file contains no certificate")
}

/// Returns the expiry date of each certificate in a PEM text.
///
/// # Errors
/// Returns an error if the text is not PEM, or contains something else than certificates.
pub fn expiries(pem: &[u8]) -> Result<Vec<Timestamp>> {
    let expiry = |certificate: Result<CertificateDer<'_>, _>| {
        let certificate = certificate.context("not valid PEM")?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(&certificate).context("not a certificate")?;
        let seconds = u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0);
        Ok(Timestamp::from_millis(seconds.saturating_mul(1_000)))
    };
    CertificateDer::pem_slice_iter(pem).map(expiry).collect()
}

/// Formats a date: `2028-12-17`.
#[must_use]
pub fn date(at: Timestamp) -> String {
    let seconds = i64::try_from(at.as_millis() / 1_000).unwrap_or(i64::MAX);
    time::OffsetDateTime::from_unix_timestamp(seconds)
        .map_or_else(|_| "never".to_owned(), |at| at.date().to_string())
}

/// Formats a date and time in UTC: `2028-12-17 09:30 UTC`.
#[must_use]
pub fn date_and_time(at: Timestamp) -> String {
    let minutes = at.as_millis() / 60_000 % (24 * 60);
    format!("{} {:02}:{:02} UTC", date(at), minutes / 60, minutes % 60)
}

#[cfg(test)]
mod tests {
    use meridian_consensus::tls::ClusterCa;

    use super::*;

    #[test]
    fn the_expiry_of_each_certificate_is_read() {
        let ca = ClusterCa::generate().expect("a CA");
        let region =
            ca.issue_region(&"us-east-1".parse().expect("a Region")).expect("a certificate");
        let both = format!("{}{}", region.cert_pem, ca.pem().cert_pem);
        let left: Vec<u64> = expiries(both.as_bytes())
            .expect("certificates")
            .into_iter()
            .map(|end| end.since(SystemClock.now()).as_secs() / 86_400)
            .collect();
        assert_eq!(left, [2 * 365 - 1, 20 * 365 - 1]);
        assert!(expiries(region.key_pem.as_bytes()).expect("valid PEM").is_empty());
        assert_eq!(date(Timestamp::from_millis(1_860_624_000_000)), "2028-12-17");
        assert_eq!(
            date_and_time(Timestamp::from_millis(1_860_624_000_000 + 34_200_000)),
            "2028-12-17 09:30 UTC"
        );
    }
}

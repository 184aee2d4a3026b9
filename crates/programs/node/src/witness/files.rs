//! The files that the configuration of a witness names. A start, a reload and `config check` all
//! read them in the same way.

use anyhow::{Context, Result, ensure};
use meridian_pki::tls::{CertifiedPem, PeerTls};
use meridian_pki::{Authority, RegionIdentity};
use tracing_subscriber::EnvFilter;

use crate::certificates::{self, CertificateFile};
use crate::config::WitnessConfig;
use crate::node::{certified, read};
use crate::region_identity;

/// The certificates and keys in `[tls]`, checked against each other.
pub(super) struct Credentials {
    pub(super) authority: Authority,
    /// For connections.
    pub(super) node: CertifiedPem,
    /// For signing decisions.
    pub(super) identity: RegionIdentity,
    pub(super) expiries: Vec<CertificateFile>,
}

impl Credentials {
    /// Reads the files. Fails if a certificate has expired, or is not the witness's.
    pub(super) fn read(config: &WitnessConfig) -> Result<Self> {
        let (files, name) = (&config.tls, config.name());
        let expiries = certificates::read_files(files, None)?;
        let authority_pem = read(&files.ca, "ca")?;
        let node = certified(&files.certificate, &files.key)?;
        let tls = PeerTls::new(&authority_pem, &node).context(CERTIFICATES)?;
        ensure!(
            *tls.name() == name,
            "[witness] configures {name}, but the certificate is for {}",
            tls.name()
        );
        // Unlike `new`, this checks that the CA has issued the certificate.
        tls.reload(&authority_pem, &node).context(CERTIFICATES)?;
        let own = region_identity::read(files, &authority_pem, &name.region, &|_| None)?
            .context("[tls] region_key is sealed, but a witness has no root key")?;
        let identity = RegionIdentity::from_pem(&own.cert_pem, &own.key_pem)?;
        Ok(Self { authority: Authority(authority_pem), node, identity, expiries })
    }
}

const CERTIFICATES: &str = "the certificates in [tls]";

/// Returns whether a start would accept the certificates and their keys.
pub(crate) fn has_credentials(config: &WitnessConfig) -> bool {
    Credentials::read(config).is_ok()
}

/// Returns the reasons why the witness couldn't start with its files. Changes nothing, so the
/// witness may be running.
#[must_use]
pub fn file_mistakes(config: &WitnessConfig) -> Vec<String> {
    let results = [
        Credentials::read(config).map(drop),
        EnvFilter::try_new(&config.log.filter).map(drop).context("[log] filter"),
    ];
    results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect()
}

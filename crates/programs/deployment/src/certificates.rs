//! The cluster CA in its files, and facts about certificates.

use std::path::Path;
use std::time::Duration;

use meridian_model::time::days;
use meridian_model::{NodeName, Timestamp};
use meridian_pki::tls::{CertifiedPem, ClusterCa};
use meridian_system::private_files::{read_text, replace};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};

use crate::addresses::{host_ips, host_names};
use crate::error::{DeploymentError, Result};
use crate::new_files::create;

/// Remaining validity below which an authority is replaced: new certificates are valid for this
/// time.
pub const AUTHORITY_LEFT_MIN: Duration = days(2 * 365);

/// Loads the CA of a cluster from `folder`, or creates one.
///
/// # Errors
/// Names the file.
pub fn load_or_make_ca(folder: &Path) -> Result<ClusterCa> {
    let pem = load_or_make_pem(folder, "ca", || Ok(ClusterCa::generate()?.pem().clone()))?;
    Ok(ClusterCa::from_pem(pem)?)
}

/// Loads `NAME.pem` and `NAME.key` from `folder`, or creates them with `make`.
///
/// # Errors
/// Names the file.
pub fn load_or_make_pem(
    folder: &Path,
    name: &str,
    make: impl FnOnce() -> Result<CertifiedPem>,
) -> Result<CertifiedPem> {
    let certificate = folder.join(format!("{name}.pem"));
    let key = folder.join(format!("{name}.key"));
    if !certificate.exists() {
        let pair = make()?;
        replace(&key, pair.key_pem.as_bytes())?;
        // last: if the certificate exists, its key does too
        create(&certificate, pair.cert_pem.as_bytes())?;
    }
    Ok(CertifiedPem { cert_pem: read_text(&certificate)?, key_pem: read_text(&key)? })
}

/// Returns whether `file` is a certificate from an authority with this common name.
#[must_use]
pub fn is_issued_by(file: &Path, common_name: &str) -> bool {
    let Ok(der) = CertificateDer::from_pem_file(file) else { return false };
    x509_parser::parse_x509_certificate(&der).is_ok_and(|(_, certificate)| {
        certificate.issuer().iter_common_name().any(|name| name.as_str() == Ok(common_name))
    })
}

/// Issues the certificate of the node with the peer address `address`.
pub(crate) fn issue_node(
    authority: &ClusterCa,
    name: &NodeName,
    address: &str,
) -> Result<CertifiedPem> {
    Ok(authority.issue_node(name, &host_names(address), &host_ips(address))?)
}

/// Returns the default name of a cluster: the fingerprint of the first CA certificate, which stays
/// the first one while the CA is replaced.
#[must_use]
pub fn cluster_id(authority_pem: &str) -> String {
    let first = authority_pem
        .find(CERTIFICATE_END)
        .map_or(authority_pem.len(), |at| at + CERTIFICATE_END.len());
    hex::encode(&Sha256::digest(authority_pem[..first].trim().as_bytes())[..16])
}

const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";

/// Returns the expiry date of each certificate in a PEM text.
///
/// # Errors
/// Returns an error if the text is not PEM, or contains something else than certificates.
pub fn expiries(pem: &[u8]) -> Result<Vec<Timestamp>> {
    CertificateDer::pem_slice_iter(pem)
        .map(|certificate| expiry(&certificate.map_err(|_| DeploymentError::NotPem)?))
        .collect()
}

fn expiry(certificate: &CertificateDer<'_>) -> Result<Timestamp> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|error| DeploymentError::NotCertificate(error.into()))?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0);
    Ok(Timestamp::from_millis(seconds.saturating_mul(1_000)))
}

#[cfg(test)]
mod tests {
    use meridian_model::Clock;
    use meridian_system::SystemClock;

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
    }
}

//! TLS for clients, with rustls and aws-lc-rs: TLS 1.3 and 1.2, and preferably hybrid post-quantum
//! key exchange.
//!
//! Always true: an invalid certificate or key is an error at start, and never leads to a listener
//! without TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_identity::TlsSession;
use rustls::ServerConfig;
use rustls::crypto::SupportedKxGroup;
use rustls::server::ServerConnection;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

/// Reasons why the server cannot offer TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// Path of the file.
        path: PathBuf,
        /// Cause.
        source: io::Error,
    },
    /// The text is not PEM with the expected item. The parser's error could quote a key.
    #[error("the PEM text has no valid {what}")]
    Pem {
        /// The expected item.
        what: &'static str,
    },
    /// There is no certificate in the file.
    #[error("the certificate file contains no certificate")]
    NoCertificate,
    /// Clients would refuse the certificate.
    #[error("the certificate has expired")]
    Expired,
    /// Certificate and key do not match, or are of an unsupported type.
    #[error("the certificate and private key can't be used")]
    Unusable(#[source] rustls::Error),
}

/// Returns the settings of a TLS listener from PEM texts: the certificate chain, leaf first, and
/// its private key.
///
/// ALPN offers `h2` and `http/1.1`. Key exchange prefers X25519MLKEM768
/// (draft-ietf-tls-ecdhe-mlkem).
///
/// # Errors
/// [`TlsError`] if the certificates or the key are not valid.
pub fn server_config(certificates: &[u8], key: &[u8]) -> Result<Arc<ServerConfig>, TlsError> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificates).collect();
    let chain = parsed.map_err(|_| TlsError::Pem { what: "certificate" })?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate);
    }
    let key =
        PrivateKeyDer::from_pem_slice(key).map_err(|_| TlsError::Pem { what: "private key" })?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Unusable)?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(TlsError::Unusable)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Returns the same settings as [`server_config`], but reads the PEM texts from files.
///
/// # Errors
/// [`TlsError`] if a file cannot be read, or the certificates or the key are not valid.
pub fn server_config_from_files(
    certificates: &Path,
    key: &Path,
) -> Result<Arc<ServerConfig>, TlsError> {
    server_config(&read(certificates)?, &read(key)?)
}

/// Returns when clients begin to refuse the chain in a file, in seconds since 1970.
///
/// They need the first certificate, and the intermediate CA that has issued it. They have their own
/// copy of a root, and may have one of any CA further up, such as a cross-signed root.
///
/// # Errors
/// [`TlsError`] if the file cannot be read, or has no valid certificate.
pub fn expiry(certificates: &Path) -> Result<i64, TlsError> {
    chain_expiry(&read(certificates)?).ok_or(TlsError::Pem { what: "certificate" })
}

fn chain_expiry(pem: &[u8]) -> Option<i64> {
    let encoded: Vec<_> = CertificateDer::pem_slice_iter(pem).map_while(Result::ok).collect();
    let mut chain =
        encoded.iter().map(|der| X509Certificate::from_der(der).map(|(_, parsed)| parsed));
    let leaf = chain.next()?.ok()?;
    let end = |certificate: &X509Certificate<'_>| certificate.validity().not_after.timestamp();
    let issuers = chain.flatten().filter(|ca| ca.subject() == leaf.issuer());
    let intermediates = issuers.filter(|ca| ca.subject() != ca.issuer());
    let issuer_end = intermediates.map(|ca| end(&ca)).max();
    Some(end(&leaf).min(issuer_end.unwrap_or(i64::MAX)))
}

/// Keeps a reload from replacing a working certificate with an expired one.
///
/// # Errors
/// [`TlsError::Expired`], and those of [`expiry`].
pub fn require_unexpired(certificates: &Path) -> Result<(), TlsError> {
    if has_expired(expiry(certificates)?) { Err(TlsError::Expired) } else { Ok(()) }
}

/// Returns whether a time from [`expiry`] has passed.
#[must_use]
pub fn has_expired(expiry: i64) -> bool {
    expiry <= ASN1Time::now().timestamp()
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let text = meridian_system::text_file::read(path, 1);
    text.map(String::into_bytes).map_err(|source| TlsError::Read { path: path.to_owned(), source })
}

pub(crate) fn acceptor(config: Arc<ServerConfig>) -> TlsAcceptor {
    TlsAcceptor::from(config)
}

/// Returns the TLS parameters of a connection.
pub(crate) fn session(connection: &ServerConnection) -> TlsSession {
    let version = match connection.protocol_version() {
        Some(rustls::ProtocolVersion::TLSv1_3) => "TLSv1.3",
        _ => "TLSv1.2", // the only other version that is offered
    };
    let suite = connection.negotiated_cipher_suite().map(|suite| suite.suite());
    let cipher_suite = suite.and_then(|suite| suite.as_str()).unwrap_or_default();
    let group = connection.negotiated_key_exchange_group().map(SupportedKxGroup::name);
    TlsSession {
        version,
        cipher_suite: cipher_suite.strip_prefix("TLS13_").map_or(cipher_suite, tls13_name),
        key_exchange: group.and_then(|group| group.as_str()),
    }
}

/// Returns the IANA name of a cipher suite of TLS 1.3. rustls uses the prefix `TLS13_` instead of
/// `TLS_`.
fn tls13_name(suffix: &'static str) -> &'static str {
    match suffix {
        "AES_128_GCM_SHA256" => "TLS_AES_128_GCM_SHA256",
        "AES_256_GCM_SHA384" => "TLS_AES_256_GCM_SHA384",
        "CHACHA20_POLY1305_SHA256" => "TLS_CHACHA20_POLY1305_SHA256",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// Parses the subject, the issuer and the year of expiry.
    fn certificate(text: &str) -> String {
        let named = |name: &str| {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters
        };
        let words: Vec<&str> = text.split(' ').collect();
        let mut parameters = named(words[0]);
        parameters.not_after = date_time_ymd(words[2].parse().unwrap(), 1, 1);
        let key = KeyPair::generate().unwrap();
        parameters.signed_by(&key, &Issuer::new(named(words[1]), &key)).unwrap().pem()
    }

    #[test]
    fn a_chain_expires_with_its_leaf_or_the_intermediate_that_issued_it() {
        for (chain, year) in [
            (&["leaf ca 2030"][..], 2030),
            (&["leaf ca 2030", "ca root 2040"], 2030),
            (&["leaf ca 2030", "ca root 2020"], 2020),
            (&["leaf ca 2030", "ca root 2020", "ca root 2025"], 2025),
            (&["leaf ca 2030", "ca root 2040", "root old-root 2020"], 2030),
            (&["leaf root 2030", "root root 2020"], 2030),
        ] {
            let pem: String = chain.iter().copied().map(certificate).collect();
            let expected = date_time_ymd(year, 1, 1).unix_timestamp();
            assert_eq!(chain_expiry(pem.as_bytes()), Some(expected), "{chain:?}");
        }
        assert_eq!(chain_expiry(b"no certificate"), None);
    }
}

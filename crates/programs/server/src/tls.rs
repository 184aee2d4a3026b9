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
    /// The text is not valid PEM, or does not contain the expected item.
    #[error("the PEM text has no valid {what}")]
    Pem {
        /// The expected item.
        what: &'static str,
        /// Cause.
        source: rustls_pki_types::pem::Error,
    },
    /// There is no certificate in the file.
    #[error("the certificate file holds no certificate")]
    NoCertificate,
    /// Certificate and key do not match, or are of an unsupported type.
    #[error("certificate and private key cannot be used")]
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
    let chain = parsed.map_err(|source| TlsError::Pem { what: "certificate", source })?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate);
    }
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|source| TlsError::Pem { what: "private key", source })?;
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
    let read = |path: &Path| {
        std::fs::read(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })
    };
    server_config(&read(certificates)?, &read(key)?)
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

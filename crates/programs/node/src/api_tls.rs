//! Certificate of the API listener, which can be replaced while the node runs.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

/// The certificate of the API listener. Clones share it.
#[derive(Clone)]
pub(crate) struct ApiCertificate(Arc<RwLock<Arc<dyn ResolvesServerCert>>>);

impl fmt::Debug for ApiCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ApiCertificate")
    }
}

impl ApiCertificate {
    /// Returns the TLS settings of a listener that uses these files, and the certificate to replace
    /// later.
    ///
    /// # Errors
    /// Names the file that cannot be used.
    pub(crate) fn load(certificate: &Path, key: &Path) -> Result<(Arc<ServerConfig>, Self)> {
        let loaded = meridian_server::tls::server_config_from_files(certificate, key)?;
        let certificate = Self(Arc::new(RwLock::new(Arc::clone(&loaded.cert_resolver))));
        let mut config = ServerConfig::clone(&loaded);
        config.cert_resolver = Arc::new(certificate.clone());
        Ok((Arc::new(config), certificate))
    }

    /// Uses the certificate of `other` for all new connections.
    pub(crate) fn set(&self, other: &Self) {
        *self.0.write() = other.shown();
    }

    fn shown(&self) -> Arc<dyn ResolvesServerCert> {
        Arc::clone(&self.0.read())
    }
}

impl ResolvesServerCert for ApiCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.shown().resolve(hello)
    }
}

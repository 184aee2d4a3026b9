//! A proxy of the configuration: its addresses and its TLS settings.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use meridian_client::{Endpoint, authorities};
use meridian_model::AccountId;
use meridian_state::records::key_stores::EndpointService;
use meridian_system::private_files::read_text;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{CipherSuite, ClientConfig};

use crate::config::ProxySection;

/// The time that AWS KMS waits for a proxy.
const TIMEOUT_MS: u16 = 250;

/// A proxy must support one of these.
const CIPHER_SUITES: [CipherSuite; 4] = [
    CipherSuite::TLS13_AES_256_GCM_SHA384,
    CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
];

pub(crate) struct Proxy {
    pub(super) section: ProxySection,
    /// At least one.
    pub(super) endpoints: Vec<Endpoint>,
}

impl Proxy {
    pub(crate) fn load(section: &ProxySection) -> Result<Self> {
        let host = &section.host;
        let is_name =
            host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
        ensure!(is_name, "host must be a name such as xks.example.com; put ports in addresses");
        ensure!(
            section.vpc_endpoint_service.is_some() || section.vpc_endpoint_service_owner.is_none(),
            "vpc_endpoint_service_owner needs vpc_endpoint_service"
        );
        let tls = Arc::new(tls(section)?);
        let default = [format!("{host}:443")];
        let addresses =
            if section.addresses.is_empty() { &default[..] } else { &section.addresses };
        let endpoints =
            addresses.iter().map(|address| Endpoint::named(host, address, Arc::clone(&tls)));
        Ok(Self { section: section.clone(), endpoints: endpoints.collect::<Result<_>>()? })
    }

    pub(crate) fn allows(&self, account: AccountId) -> bool {
        self.section.accounts.as_ref().is_none_or(|accounts| accounts.contains(&account))
    }

    /// Returns whether the proxy is this VPC endpoint service, or for `None` a public endpoint.
    pub(crate) fn is_offered_as(&self, service: Option<&EndpointService>) -> bool {
        let owner = self.section.vpc_endpoint_service_owner;
        self.section.vpc_endpoint_service.as_ref() == service.map(|service| &service.name)
            && owner.zip(service).is_none_or(|(owner, service)| owner == service.owner)
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.section.timeout_ms.map_or(TIMEOUT_MS, NonZeroU16::get).into())
    }
}

fn tls(section: &ProxySection) -> Result<ClientConfig> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.cipher_suites.retain(|suite| CIPHER_SUITES.contains(&suite.suite()));
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(authorities(section.ca.as_deref()).context("ca")?);
    let mut config = match (&section.client_certificate, &section.client_key) {
        (None, None) => builder.with_no_client_auth(),
        (Some(certificate), Some(key)) => {
            let chain = CertificateDer::pem_slice_iter(read_text(certificate)?.as_bytes())
                .collect::<Result<_, _>>()
                .with_context(|| format!("reading {}", certificate.display()))?;
            // The parser's errors can quote the key.
            let key = PrivateKeyDer::from_pem_slice(read_text(key)?.as_bytes())
                .ok()
                .with_context(|| format!("{} is not a private key in PEM format", key.display()))?;
            builder
                .with_client_auth_cert(chain, key)
                .context("client_certificate and client_key")?
        }
        _ => bail!("set both client_certificate and client_key, or neither"),
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    // A resumed session would hide that the certificate has expired or was replaced.
    config.resumption = Resumption::disabled();
    Ok(config)
}

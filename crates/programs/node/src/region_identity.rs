//! Identity of a Region in the files of a node. Its private key may be sealed by the root key, so
//! that a copy of the node's disk is not enough to impersonate the Region.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use meridian_crypto::sealed_region_key::is_sealed_region_key;
use meridian_crypto::{RegionSigner, SecretBytes, UnsealError};
use meridian_model::Region;
use meridian_pki::tls::{CertifiedPem, verify_region_certificate};

use crate::config::TlsSection;

/// Opens a sealed key; returns `None` while the node has no root key.
pub(crate) type Opener<'a> = &'a dyn Fn(&[u8]) -> Option<Result<SecretBytes, UnsealError>>;

/// Reads the certificate and key of `region`. Checks that they belong to each other, to the Region
/// and to the cluster: otherwise, each link would fail much later. Returns `None` if the root key
/// is needed to open the key.
///
/// # Errors
/// Names the file.
pub(crate) fn read(
    tls: &TlsSection,
    authority_pem: &str,
    region: &Region,
    open: Opener<'_>,
) -> Result<Option<CertifiedPem>> {
    let certificate = &tls.region_certificate;
    let key = &tls.region_key;
    let cert_pem = crate::node::read(certificate, "region_certificate")?;
    let certified = verify_region_certificate(authority_pem, &cert_pem, region)
        .with_context(|| format!("{} ([tls] region_certificate)", certificate.display()))?;
    let of_key = || format!("{} ([tls] region_key)", key.display());
    let Some(key_pem) = read_key(key, open).with_context(of_key)? else { return Ok(None) };
    let signer = RegionSigner::from_pkcs8_pem(&key_pem).with_context(of_key)?;
    let is_its_key = signer.verifier().spki_der() == certified;
    ensure!(is_its_key, "{} is not the key of {}", of_key(), certificate.display());
    Ok(Some(CertifiedPem { cert_pem, key_pem }))
}

fn read_key(file: &Path, open: Opener<'_>) -> Result<Option<String>> {
    let content = std::fs::read(file).context("reading the file")?;
    if !is_sealed_region_key(&content) {
        return Ok(Some(
            meridian_system::text_file::decode(&content)
                .context("the file is not in PEM format")?,
        ));
    }
    let opened = open(&content).transpose().context("this node's root key cannot open it")?;
    Ok(opened.map(|pem| String::from_utf8_lossy(pem.expose()).into_owned()))
}

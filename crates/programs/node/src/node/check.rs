//! Checks of the files that a configuration names. They change nothing, bind no port and contact no
//! other server, so the node may run at the same time.

use anyhow::{Context, Result};
use meridian_backup::Bucket;
use meridian_key_stores::Backends;
use meridian_seals::SealFile;
use tracing_subscriber::EnvFilter;

use super::process::tls_for_clients;
use super::setup::credentials;
use super::sockets::{check_plain_http, vpc_endpoint};
use crate::config::NodeConfig;
use crate::openid_issuers::OpenIdIssuers;
use crate::{attestation, backups, certificates, first_administrator, region_identity, seal};

/// Returns a description of each file that the node could not use.
pub async fn file_mistakes(config: &NodeConfig) -> Vec<String> {
    let attested = &config.attestation;
    let mut issuers = config.openid_issuers.clone();
    issuers.retain(|issuer| issuer.keys_file.is_some());
    let results = [
        check_plain_http(config).context("[api]"),
        SealFile::read(config.seal.path()).map(drop).context("[seal]"),
        config.seal.passphrase_file().map(seal::read_passphrase).transpose().map(drop),
        credentials(config, config.node.partition).map(drop),
        config.administrator.as_ref().map(first_administrator::load).transpose().map(drop),
        attestation::roots(&attested.roots, &attested.root_fingerprints)
            .map(drop)
            .context("[attestation]"),
        OpenIdIssuers::start(&issuers).await.map(drop),
        Backends::load(&config.key_stores).map(drop),
        backups::check(&config.backup).context("[backup]"),
        config.audit.s3.clone().map_or(Ok(()), |it| Bucket::new(it).check()).context("[audit.s3]"),
        config.monitoring_settings().map(drop),
        EnvFilter::try_new(&config.log.filter).map(drop).context("[log] filter"),
    ];
    let endpoints = config.vpc_endpoints.iter().map(|section| vpc_endpoint(section).map(drop));
    let all = certificate_results(config).into_iter().chain(results).chain(endpoints);
    let errors = all.filter_map(Result::err);
    errors.map(|error| format!("{error:#}")).collect()
}

/// Reads each certificate and its key, as a start would.
pub(crate) fn certificate_results(config: &NodeConfig) -> [Result<()>; 4] {
    [
        certificates::read(config).map(drop),
        config.peer_tls().map(drop),
        check_region_identity(config),
        tls_for_clients(config).map(drop).context("[api]"),
    ]
}

fn check_region_identity(config: &NodeConfig) -> Result<()> {
    region_identity::read(&config.tls, &config.authority_pem()?, &config.node.region, &|_| None)
        .map(drop)
}

//! Turns the configuration of a node into the settings and resources of its parts.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_consensus::{PeerListener, Timing};
use meridian_identity::{CredentialStore, StaticCredentials};
use meridian_key_stores::Backends;
use meridian_model::{NodeId, Partition};
use meridian_pki::tls::CertifiedPem;
use meridian_replication::{LinkTiming, PeerAddress};
use meridian_server::Limits;
use meridian_service::{KeyWorkers, ServiceConfig};
use meridian_system::SystemClock;
use meridian_system::fault_gate::FaultGate;
use meridian_system::metrics::Metrics;
use meridian_system::private_files::read_secret;

use super::{NodeSetup, register_links};
use crate::config::{CredentialSection, LimitsSection, NodeConfig, RaftSection};
use crate::openid_issuers::OpenIdIssuers;
use crate::settings::RunningSettings;
use crate::{attestation, first_administrator, region_identity, seal};

/// Returns the timing with these settings of Raft.
pub(crate) fn raft_timing(raft: &RaftSection) -> Timing {
    Timing {
        heartbeat: Duration::from_millis(raft.heartbeat_ms),
        election_min: Duration::from_millis(raft.election_timeout_ms_min),
        election_max: Duration::from_millis(raft.election_timeout_ms_max),
        ..Timing::default()
    }
}

pub(super) async fn setup(
    config: NodeConfig,
    settings: &RunningSettings,
    metrics: &Metrics,
    key_workers: Arc<KeyWorkers>,
    credentials: Arc<dyn CredentialStore>,
    gate: Arc<dyn FaultGate>,
) -> Result<NodeSetup> {
    let authority_pem = read(&config.tls.ca, "ca")?;
    let tls = config.peer_tls()?;
    let root_key = seal::open_at_start(&config.seal)?;
    let listener =
        PeerListener::bind(config.peer.listen, tls.clone()).await.with_context(|| {
            format!("listening on {} ([peer] listen); choose another address", config.peer.listen)
        })?;
    let open = |sealed: &[u8]| {
        root_key.as_ref().map(|root_key| root_key.open_region_key(&config.node.region, sealed))
    };
    let region_identity =
        region_identity::read(&config.tls, &authority_pem, &config.node.region, &open)?;
    let attestation_roots =
        attestation::roots(&config.attestation.roots, &config.attestation.root_fingerprints)
            .context("[attestation]")?;
    let issuer_keys = OpenIdIssuers::start(&config.openid_issuers).await?;
    let configuration = settings.configuration(&config);
    let deletion_grace = Duration::from_hours(config.consistency.deletion_grace_hours);
    let timing = Timing { deletion_grace, ..raft_timing(&config.raft) };
    let witnesses = config.witness_addresses();
    let monitoring = config.monitoring_settings()?;
    let (members, cluster_id) = (config.member_addresses(), config.cluster_id()?);
    let first_administrator =
        config.administrator.as_ref().map(first_administrator::load).transpose()?.flatten();
    Ok(NodeSetup {
        configuration,
        partition: config.node.partition,
        data_dir: config.node.data_dir,
        audit: config.audit,
        members,
        witnesses,
        tls,
        cluster_id,
        authority_pem,
        region_identity,
        root_key,
        timing,
        link_timing: LinkTiming::default(),
        service: ServiceConfig {
            max_staleness: config.consistency.max_staleness(),
            on_stale: config.consistency.on_stale,
            attestation_roots: Arc::new(attestation_roots),
            first_administrator,
            credentials,
            issuer_keys: Arc::new(issuer_keys),
            key_store_backends: Arc::new(Backends::load(&config.key_stores)?),
            signature_clock: None,
            danger_obey_emulator_tags: false,
            danger_serves_stacks: config.api.danger_allow_test_credentials,
            monitoring,
        },
        key_workers,
        clock: Arc::new(SystemClock),
        gate,
        link_metrics: register_links(metrics),
        metrics: metrics.clone(),
        listener,
    })
}

pub(crate) fn certified(certificate: &Path, key: &Path) -> Result<CertifiedPem> {
    Ok(CertifiedPem { cert_pem: read(certificate, "certificate")?, key_pem: read(key, "key")? })
}

pub(crate) fn read(path: &Path, setting: &str) -> Result<String> {
    meridian_system::text_file::read(path, 1)
        .with_context(|| format!("reading {} ([tls] {setting})", path.display()))
}

pub(crate) fn peer_addresses(members: &[crate::config::MemberSection]) -> Vec<PeerAddress> {
    let address = |member: &crate::config::MemberSection| PeerAddress {
        node: NodeId(member.id),
        address: member.address.clone(),
    };
    members.iter().map(address).collect()
}

pub(crate) fn secret_of(credential: &CredentialSection) -> Result<String> {
    let id = &credential.access_key_id;
    match (&credential.secret_access_key, &credential.secret_access_key_file) {
        (Some(secret), _) => Ok(secret.clone()),
        (None, Some(file)) => read_secret(file)
            .with_context(|| format!("reading the secret of {id} from {}", file.display())),
        (None, None) => bail!("the access key {id} has no secret"),
    }
}

/// Returns the access keys of `config`, for a node that runs in `partition`.
pub(crate) fn credentials(config: &NodeConfig, partition: Partition) -> Result<StaticCredentials> {
    let mut credentials = StaticCredentials::new();
    for credential in &config.credentials {
        let id = &credential.access_key_id;
        let client = ClientCredentials::new(id, secret_of(credential)?.trim());
        let account = credential.account;
        let user = credential.user.as_deref();
        let inserted = match &credential.service {
            Some(service) => {
                let own = || [account].into();
                let acts_for = credential.acts_for_accounts.clone().unwrap_or_else(own);
                credentials.danger_insert_service(account, service, acts_for, client)
            }
            None => credentials.insert(partition, account, user, client),
        };
        inserted.with_context(|| format!("the access key {id} in [[credentials]]"))?;
    }
    Ok(credentials)
}

pub(super) fn limits(config: &NodeConfig) -> Limits {
    let LimitsSection { connections_max, connections_per_address_max, body_bytes_max, .. } =
        config.limits;
    let fitted = Limits::with_connections(connections_max);
    let large_bodies_bytes = fitted.large_bodies_max * fitted.body_bytes_max;
    Limits {
        body_bytes_max,
        body_time_max: Duration::from_millis(config.limits.request_timeout_ms),
        connections_per_address_max: connections_per_address_max
            .unwrap_or(fitted.connections_per_address_max),
        large_bodies_max: (large_bodies_bytes / body_bytes_max).clamp(1, fitted.large_bodies_max),
        ..fitted
    }
}

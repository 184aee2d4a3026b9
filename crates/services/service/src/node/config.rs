//! The settings of a node's services.

use std::sync::Arc;
use std::time::Duration;

use meridian_aws_protocol::sigv4::SecretAccessKey;
use meridian_crypto::AttestationRoots;
use meridian_identity::{CredentialStore, StaticCredentials};
use meridian_key_stores::Backends;
use meridian_model::{AccessKeyId, AccountId, Clock, EntityName};

use crate::issuer_keys::{IssuerKeys, NoIssuers};

/// What a node does with cryptographic requests when it hasn't heard from its leader for too
/// long.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    serde::Deserialize,
    serde::Serialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum OnStale {
    /// Wait for the leader; if it does not respond, refuse with a retryable error.
    #[default]
    Refuse,
    /// Use the last applied state. A key that was disabled in the meantime still works on this
    /// node.
    Serve,
}

/// The first administrator of a cluster, from the configuration.
#[derive(Clone, Debug)]
pub struct FirstAdministrator {
    /// The account.
    pub account: AccountId,
    /// The name of the user.
    pub user: EntityName,
    /// The access key of the user.
    pub access_key_id: AccessKeyId,
    /// The secret access key.
    pub secret: SecretAccessKey,
}

/// Settings of a node's service.
#[derive(Clone, Debug)]
pub struct ServiceConfig {
    /// Maximum age of the applied state. If it is older, the node waits for the leader first.
    pub max_staleness: Duration,
    /// Behaviour if the leader does not respond.
    pub on_stale: OnStale,
    /// Root certificates for the attestation documents of recipients. Without any, requests with a
    /// recipient are refused.
    pub attestation_roots: Arc<AttestationRoots>,
    /// The user that is created in the home Region of identities if its account has never had a
    /// user.
    pub first_administrator: Option<FirstAdministrator>,
    /// The access keys from the configuration, which are not in the replicated state. They must be
    /// the same ones that the server uses, because the leader verifies signatures again.
    pub credentials: Arc<dyn CredentialStore>,
    /// The keys of other identity providers.
    pub issuer_keys: Arc<dyn IssuerKeys>,
    /// The proxies and HSM clusters that key stores may use, at the start of the node.
    pub key_store_backends: Arc<Backends>,
    /// Clock for the age of signatures and tokens. The default is the clock of the Region.
    pub signature_clock: Option<Arc<dyn Clock>>,
    /// True if tags of `CreateKey` can choose the ID and the material of the key.
    pub danger_obey_emulator_tags: bool,
    /// True if the node supports CloudFormation, as [`meridian_identity::delegation`] describes.
    pub danger_serves_stacks: bool,
    /// Webhooks, request rates, and the accounts that see the cluster.
    pub monitoring: meridian_monitoring::Settings,
}

impl Default for ServiceConfig {
    /// Refuses requests on state that is older than one second. There are no attestation roots, no
    /// first administrator, no configured access keys and no other identity providers.
    fn default() -> Self {
        Self {
            max_staleness: Duration::from_secs(1),
            on_stale: OnStale::Refuse,
            attestation_roots: Arc::default(),
            first_administrator: None,
            credentials: Arc::new(StaticCredentials::new()),
            issuer_keys: Arc::new(NoIssuers),
            key_store_backends: Arc::default(),
            signature_clock: None,
            danger_obey_emulator_tags: false,
            danger_serves_stacks: false,
            monitoring: meridian_monitoring::Settings::default(),
        }
    }
}

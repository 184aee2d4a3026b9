//! All domain-separation labels. They are in one module so that no two purposes use the same label.
//!
//! A label is part of a format: if its text changes, data that was created with it can no longer be
//! opened or verified. A new purpose needs a new label.

/// The purpose of a Region's signature. A signature for one purpose does not verify for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignatureDomain(&'static str);

impl SignatureDomain {
    /// A transport public key that a Region publishes. Other Regions seal key material to it.
    pub const TRANSPORT_KEY: Self = Self("meridian signature: transport public key v1");
    /// Key material sealed for another Region.
    pub const MATERIAL_ENVELOPE: Self = Self("meridian signature: key material envelope v1");
    /// A message on a replication link.
    pub const LINK_MESSAGE: Self = Self("meridian signature: link message v1");
    /// A signed promotion: a forced change of a role.
    pub const SIGNED_PROMOTION: Self = Self("meridian signature: operator approval v1");

    /// An operator's approval of an action that needs a quorum.
    pub const ACTION: Self = Self("meridian signature: operator action v1");
    /// The name of a Raft group of a Region.
    pub const GROUP: Self = Self("meridian signature: group of a region v1");
    /// An operator's plan for automatic failover.
    pub const PLAN: Self = Self("meridian signature: failover plan v1");
    /// The decision of a witness.
    pub const DECISION: Self = Self("meridian signature: failover decision v1");

    /// The text of the label.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.0
    }
}

/// Key derivation: the AES-256-GCM key of one message. Label and salt fit into one SHA-256 block.
pub(crate) const MESSAGE_KEY: &[u8] = b"meridian message key v1";
/// Key derivation: the commitment of one message to its key material.
pub(crate) const MESSAGE_COMMITMENT: &[u8] = b"meridian commitment v1";
/// Key derivation: the SM4-GCM key of one message.
pub(crate) const SM4_MESSAGE_KEY: &[u8] = b"meridian SM4 message key v1";
/// Key derivation: the commitment of one message to its SM4 key material.
pub(crate) const SM4_MESSAGE_COMMITMENT: &[u8] = b"meridian SM4 commitment v1";
/// Key derivation: the key under which a root key wraps domain keys.
pub(crate) const DOMAIN_KEY_WRAPPING: &[u8] = b"meridian domain key wrapping v1";
/// Key derivation: the key under which a root key seals the private key of its Region's identity.
pub(crate) const REGION_KEY_SEALING: &[u8] = b"meridian region key sealing v1";

/// Key derivation: the check value of a root key, which detects damage.
pub(crate) const ROOT_KEY_CHECK: &[u8] = b"meridian root key check v1";
/// Key derivation with imported key material as the key: the id of the material.
pub(crate) const IMPORTED_MATERIAL_ID: &[u8] = b"meridian imported key material id v1";

/// Key derivation: the key under which a Region authenticates its grant tokens.
pub(crate) const GRANT_TOKEN_KEY: &[u8] = b"meridian grant token key v1";
/// Authenticated text: a grant token.
pub(crate) const GRANT_TOKEN: &[u8] = b"meridian grant token v1";

/// Associated data: a domain key wrapped by a root key.
pub(crate) const WRAPPED_DOMAIN_KEY: &[u8] = b"meridian wrapped domain key v1";
/// Associated data: the private key of a Region's identity sealed by a root key.
pub(crate) const SEALED_REGION_KEY: &[u8] = b"meridian sealed region key v1";
/// Associated data: key material sealed by a domain key.
pub(crate) const SEALED_MATERIAL: &[u8] = b"meridian sealed key material v1";
/// Associated data: the private half of a wrapping key in an import token.
pub(crate) const IMPORT_TOKEN: &[u8] = b"meridian import token v1";
/// Associated data: a secret of an identity sealed by a domain key.
pub(crate) const SEALED_SECRET: &[u8] = b"meridian sealed identity secret v1";
/// Associated data: the layer of a ciphertext that a key store adds.
pub(crate) const KEY_STORE_LAYER: &[u8] = b"meridian key store layer v1";
/// Key derivation with an HMAC key of the cluster: an AES key of the XKS proxy.
pub const XKS_PROXY_KEY: &[u8] = b"meridian xks proxy key v1";
/// Associated data: a session token.
pub(crate) const SESSION_TOKEN: &[u8] = b"meridian session token v1";
/// HPKE info and associated data: a secret of an identity that is sent to another Region.
pub(crate) const SECRET_TRANSPORT: &[u8] = b"meridian identity secret transport v1";
/// HPKE info and associated data: key material that is sent to another Region.
pub(crate) const TRANSPORT: &[u8] = b"meridian key material transport v1";
/// HPKE info and exporter context: the shared secret for all envelopes to one transport key.
pub(crate) const TRANSPORT_SECRET: &[u8] = b"meridian transport secret v1";
/// Key derivation: the key of one envelope.
pub(crate) const TRANSPORT_ENVELOPE_KEY: &[u8] = b"meridian transport envelope key v1";
/// HPKE info and associated data: the keys of a backup, sealed to a recovery key.
pub(crate) const BACKUP_KEYS: &[u8] = b"meridian backup keys v1";
/// Key derivation: the key under which a root key authenticates backups.
pub(crate) const BACKUP_AUTHENTICATION: &[u8] = b"meridian backup authentication v1";
/// Key derivation: the key from which a Region derives its challenges for restores.
pub(crate) const RESTORE_CHALLENGE_KEY: &[u8] = b"meridian restore challenge key v1";
/// HPKE info and associated data: a challenge for a restore, sealed to a recovery key.
pub(crate) const RESTORE_CHALLENGE: &[u8] = b"meridian sealed restore challenge v1";
/// Associated data: a root key sealed by the key of a slot.
pub(crate) const SEAL_SLOT: &[u8] = b"meridian seal slot v1";

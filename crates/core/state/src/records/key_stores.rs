//! Rows and commands of custom key stores.

use std::collections::BTreeSet;

use meridian_crypto::SealedSecret;
use meridian_model::{
    AccountId, ConnectionErrorCodeType, ConnectionStateType, KeyId, KeyStoreId, OriginType,
    ServiceError, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::records::command::CreateKey;
use crate::records::recovery::SAFEGUARD_FORMAT;

/// The version of the encodings that introduced key stores.
pub const KEY_STORE_FORMAT: u8 = 8;

/// A custom key store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyStoreRecord {
    /// Owner.
    pub account: AccountId,
    /// ID.
    pub id: KeyStoreId,
    /// Name, unique in the account.
    pub name: String,
    /// Creation time.
    pub created_at: Timestamp,
    /// Fencing number: increases when the connection state or the settings of the backend change.
    pub revision: u64,
    /// Connection state. It does not depend on the health of the backend.
    pub connection: Connection,
    /// The HSM cluster or the proxy.
    pub backend: Backend,
}

impl KeyStoreRecord {
    /// Returns whether the keys of the key store can be used.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.connection == Connection::Connected
    }

    /// Checks the connection state.
    ///
    /// # Errors
    /// `CustomKeyStoreInvalidStateException` if it is not `needed`.
    pub fn require(&self, needed: ConnectionStateType) -> Result<(), ServiceError> {
        match self.connection.state() {
            state if state == needed => Ok(()),
            state => Err(ServiceError::key_store_state(self.id, state, needed)),
        }
    }

    /// Returns the command that makes `change`, which was planned from this record.
    #[must_use]
    pub fn command(&self, change: KeyStoreChange) -> KeyStoreCommand {
        KeyStoreCommand { account: self.account, id: self.id, revision: self.revision, change }
    }
}

/// The connection state of a key store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Connection {
    /// Never connected, or disconnected on request.
    Disconnected,
    /// The leader tests the backend.
    Connecting {
        /// The ID of the ConnectCustomKeyStore request, which a proxy receives.
        request_id: String,
    },
    /// Every node uses the backend.
    Connected,
    /// Some nodes may still use the backend.
    Disconnecting,
    /// The test of the backend has failed.
    Failed(ConnectionErrorCodeType),
}

impl Connection {
    /// Returns the state as the API shows it.
    #[must_use]
    pub const fn state(&self) -> ConnectionStateType {
        match self {
            Self::Disconnected => ConnectionStateType::Disconnected,
            Self::Connecting { .. } => ConnectionStateType::Connecting,
            Self::Connected => ConnectionStateType::Connected,
            Self::Disconnecting => ConnectionStateType::Disconnecting,
            Self::Failed(_) => ConnectionStateType::Failed,
        }
    }
}

/// The place of the backing keys of a key store. Its kind never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backend {
    /// A cluster of HSMs.
    Hsm(HsmBackend),
    /// The proxy of an external key manager.
    Xks(XksBackend),
}

impl Backend {
    /// Returns the origin of the keys in such a key store.
    #[must_use]
    pub const fn origin(&self) -> OriginType {
        match self {
            Self::Hsm(_) => OriginType::AwsCloudhsm,
            Self::Xks(_) => OriginType::ExternalKeyStore,
        }
    }

    /// Returns the ID of the HSM cluster, if it is one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        match self {
            Self::Hsm(hsm) => Some(&hsm.cluster_id),
            Self::Xks(_) => None,
        }
    }
}

/// Settings of a CloudHSM key store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HsmBackend {
    /// The cluster.
    pub cluster_id: String,
    /// The first cluster of its backup history.
    pub original_cluster_id: String,
    /// The trust anchor, as it was given.
    pub trust_anchor: String,
    /// The password of `kmsuser`.
    pub password: SealedSecret,
    /// A rotation of the password that has not reached every HSM.
    pub rotation: Option<PasswordRotation>,
    /// Connections in a row that failed because of the password.
    pub failed_logins: u8,
}

/// A new password. It is stored before any HSM gets it, so that no crash can lose it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordRotation {
    /// The new password.
    pub password: SealedSecret,
    /// Labels of the tokens that are known to have it. The others have either password.
    pub tokens: BTreeSet<String>,
}

/// Settings of an external key store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct XksBackend {
    /// `https://` and a host name.
    pub endpoint: String,
    /// The path, which ends with the version of the proxy API.
    pub path: String,
    /// `None` for a public endpoint.
    pub service: Option<EndpointService>,
    /// The credential that signs requests.
    pub credential: ProxyCredential,
}

/// A VPC endpoint service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointService {
    /// Name.
    pub name: String,
    /// Owner.
    pub owner: AccountId,
}

/// The credential for an XKS proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyCredential {
    /// Access key ID.
    pub access_key_id: String,
    /// Secret access key.
    pub secret: SealedSecret,
    /// Time at which the key store got it.
    pub since: Timestamp,
}

/// The key store and the backing key of a KMS key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreKeyRecord {
    /// The KMS key.
    pub key_id: KeyId,
    /// The key store, which belongs to the account of the key.
    pub store: KeyStoreId,
    /// The backing key.
    pub backing_key: BackingKey,
}

/// A key in the backend of a key store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BackingKey {
    /// A key in HSMs, whose label is the key ARN. The value is the handle that it had when it was
    /// generated, for audit records.
    Hsm(u64),
    /// An external key, with its ID.
    External(String),
}

/// A deleted KMS key whose backing key is still to be removed from the HSMs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedHsmKey {
    /// Owner.
    pub account: AccountId,
    /// The KMS key.
    pub key_id: KeyId,
    /// Its key store.
    pub store: KeyStoreId,
    /// The cluster of the key store.
    pub cluster_id: String,
    /// See [`BackingKey::Hsm`].
    pub handle: u64,
    /// Time of the deletion.
    pub at: Timestamp,
}

/// A change of one key store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyStoreCommand {
    /// Owner.
    pub account: AccountId,
    /// The key store.
    pub id: KeyStoreId,
    /// The revision from which the change was planned. Changes that depend on a response of the
    /// backend are refused if the key store has another one.
    pub revision: u64,
    /// The change.
    pub change: KeyStoreChange,
}

/// Kinds of changes. New variants go to the end: the position is part of the encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyStoreChange {
    /// Creates a disconnected key store.
    Create {
        /// Name.
        name: String,
        /// Backend.
        backend: Backend,
    },
    /// Replaces the name, the settings of the backend, or both.
    Update {
        /// New name.
        name: Option<String>,
        /// New settings.
        backend: Option<Backend>,
    },
    /// Deletes a disconnected key store without keys.
    Delete,
    /// Begins to connect.
    Connect {
        /// The ID of the request.
        request_id: String,
    },
    /// Stores the next password of `kmsuser`, unless a rotation is unfinished.
    BeginRotation(SealedSecret),
    /// Ends connecting with success.
    Connected {
        /// The tokens that have the new password, if others do not.
        partly_rotated: Option<BTreeSet<String>>,
    },
    /// Ends connecting with a failure.
    Failed(ConnectionErrorCodeType),
    /// Begins to disconnect.
    Disconnect,
    /// Ends disconnecting.
    Disconnected,
    /// Creates a KMS key in a connected key store.
    CreateKey(CreateKey, BackingKey),
    /// Removes a [`DeletedHsmKey`] after its audit record was written.
    ForgetKey(KeyId),
    /// Connects a connected key store again, and gives its tokens this password.
    SetPassword(SealedSecret),
    /// Ends connecting with success, after the tokens have refused the new password.
    ConnectedWithFormerPassword,
}

impl KeyStoreChange {
    /// Returns the version of the encoding that introduced this change.
    pub(crate) const fn format(&self) -> u8 {
        match self {
            Self::Create { .. }
            | Self::Update { .. }
            | Self::Delete
            | Self::Connect { .. }
            | Self::BeginRotation(_)
            | Self::Connected { .. }
            | Self::Failed(_)
            | Self::Disconnect
            | Self::Disconnected
            | Self::CreateKey(..)
            | Self::ForgetKey(_) => KEY_STORE_FORMAT,
            Self::SetPassword(_) | Self::ConnectedWithFormerPassword => SAFEGUARD_FORMAT,
        }
    }
}

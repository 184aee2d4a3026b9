//! Requests of operators, and the interface that answers them.

use std::fmt;

use async_trait::async_trait;
use meridian_crypto::SecretBytes;
use meridian_model::{Region, ServiceError};
use meridian_service::{Administration, Operator};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// A request of an operator.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct AdminRequest {
    /// The Region that the request is for. Optional if the socket serves only one Region.
    #[serde(default)]
    pub region: Option<Region>,
    /// The requested operation.
    pub request: Request,
}

/// An operation that an operator can request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub enum Request {
    /// Lists the Regions that this socket serves.
    Regions,
    /// Runs an operation on the Region.
    Region(Administration),
    /// Returns the private endpoints of this node, with their policies as configured.
    VpcEndpoints,
    /// Opens the root key of a sealed node.
    Unseal(Passphrase),
    /// Reloads the configuration and the certificates of this node.
    Reload,
    /// Stops every node of the Region. Only available if a whole cluster runs in one process, for
    /// development.
    StopRegion,
    /// Starts the nodes of a stopped Region again.
    StartRegion,
    /// Returns the part of the state of this node that other nodes do not know.
    Node,
    /// Gives a sealed node one share of its root key.
    UnsealShare(Passphrase),
    /// Makes a sealed node try the slots that need no operator.
    UnsealAutomatically,
    /// Makes the node start again without its root key.
    Seal,
    /// Returns a backup of the Region; see [`Administrator::download`].
    #[serde(rename_all = "camelCase")]
    Backup {
        /// True if the backup contains the root key.
        with_root_key: bool,
    },
}

/// The passphrase or a share of a root key, as it is sent to a node.
#[derive(Clone, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(transparent)]
pub struct Passphrase(String);

impl Passphrase {
    /// Returns the passphrase in `text`, without line endings after it.
    ///
    /// # Errors
    /// If the passphrase is shorter than [`PASSPHRASE_CHARACTERS_MIN`].
    pub fn parse(text: String) -> Result<Self, PassphraseTooShort> {
        let mut passphrase = Self(text);
        let length = passphrase.0.trim_end_matches(['\r', '\n']).len();
        passphrase.0.truncate(length);
        if passphrase.0.chars().count() < PASSPHRASE_CHARACTERS_MIN {
            Err(PassphraseTooShort)
        } else {
            Ok(passphrase)
        }
    }

    /// Returns the passphrase in the form that opens and seals root keys.
    #[must_use]
    pub fn to_secret(&self) -> SecretBytes {
        SecretBytes::copy_from(self.0.as_bytes())
    }
}

impl fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Passphrase")
    }
}

/// Minimum length of a passphrase. An attacker who has the sealed root key can try any number of
/// passphrases.
pub const PASSPHRASE_CHARACTERS_MIN: usize = 12;

/// Error for a passphrase that is too short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a passphrase must have at least {PASSPHRASE_CHARACTERS_MIN} characters")]
pub struct PassphraseTooShort;

/// An error response. Either nothing was done, or the result is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "camelCase")]
#[error("{message} ({code})")]
pub struct Refusal {
    /// Error code, such as `ValidationException`.
    pub code: String,
    /// Text for the operator.
    pub message: String,
}

impl Refusal {
    /// Returns the error for an invalid request.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { code: "ValidationException".to_owned(), message: message.into() }
    }

    /// Returns the error for an operation that is temporarily unavailable.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self { code: "ServiceUnavailableException".to_owned(), message: message.into() }
    }
}

impl From<ServiceError> for Refusal {
    fn from(error: ServiceError) -> Self {
        Self { code: error.code.as_str().to_owned(), message: error.message }
    }
}

/// A long response, in parts.
pub type Download = futures::stream::BoxStream<'static, std::io::Result<Vec<u8>>>;

/// Executes the requests of operators.
#[async_trait]
pub trait Administrator: Send + Sync + 'static {
    /// Executes one request, and returns the result as JSON.
    async fn execute(&self, operator: Operator, ask: AdminRequest) -> Result<Vec<u8>, Refusal>;

    /// Executes [`Request::Backup`].
    async fn download(&self, operator: Operator, ask: AdminRequest) -> Result<Download, Refusal> {
        Ok(Box::pin(futures::stream::iter([Ok(self.execute(operator, ask).await?)])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passphrases_are_long_and_hidden_in_debug_output() {
        let passphrase = Passphrase::parse("twelve chars\r\n".to_owned()).expect("long enough");
        assert_eq!(passphrase.to_secret().expose(), b"twelve chars");
        assert!(!format!("{:?}", Request::Unseal(passphrase)).contains("twelve"));
        assert_eq!(Passphrase::parse("eleven char\n\n".to_owned()).err(), Some(PassphraseTooShort));
    }
}

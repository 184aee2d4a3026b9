//! One way to open a root key.

use std::fmt;
use std::time::Duration;

use meridian_crypto::passphrase::PassphraseError;
use meridian_crypto::shamir::{self, Shares};
use meridian_crypto::{RootKey, Secret, SecretBytes};
use serde::{Deserialize, Serialize};

use crate::passphrase::spellings;
use crate::share::{Share, short_hash};
use crate::{KmsKey, SealingKms, SlotError, Token};

/// Time limit for another KMS or a token.
const TIME_MAX: Duration = Duration::from_secs(15);

/// A sealed root key. Bytes are hexadecimal.
#[derive(Clone, Serialize, Deserialize)]
pub struct Slot {
    #[serde(flatten)]
    kind: Kind,
    sealed: String,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Kind {
    File { key: String },
    Passphrase,
    Shamir { threshold: u8, shares: u8 },
    Pkcs11 { token: Token, wrapped: String },
    Kms { key: KmsKey, wrapped: String },
}

/// The description of a slot to create.
#[derive(Debug)]
pub enum NewSlot {
    /// Everybody who can read the file can open it.
    File,
    /// A passphrase opens it.
    Passphrase(SecretBytes),
    /// Some of several people open it together.
    Shamir {
        /// The number of shares that open it.
        threshold: u8,
        /// The number of all shares.
        shares: u8,
    },
    /// A new key in a token opens it.
    Pkcs11(Token),
    /// A key of another KMS opens it.
    Kms(KmsKey),
}

/// The means to open a slot.
#[derive(Debug)]
pub enum Unlock {
    /// None: for the slots `file`, `kms` and `pkcs11`.
    Automatic,
    /// Only for the slots `kms`. Unlike a wrong PIN, a failed request can be repeated safely.
    Kms,
    /// A passphrase.
    Passphrase(SecretBytes),
    /// Shares.
    Shares(Vec<Share>),
}

impl Slot {
    /// Creates a slot, and returns it with the means to open it.
    pub(crate) fn create(root_key: &RootKey, new: NewSlot) -> Result<(Self, Unlock), SlotError> {
        let (key, sealed) = root_key.seal_for_slot()?;
        let sealed = hex::encode(sealed);
        let mut unlock = Unlock::Automatic;
        let kind = match new {
            NewSlot::File => Kind::File { key: hex::encode(key.expose()) },
            NewSlot::Passphrase(passphrase) => {
                let slot = Self::of_passphrase(&root_key.seal_by_passphrase(&passphrase)?);
                return Ok((slot, Unlock::Passphrase(passphrase)));
            }
            NewSlot::Shamir { threshold, shares } => {
                if !(2..=shares).contains(&threshold) {
                    return Err(SlotError::Threshold);
                }
                let slot = short_hash(sealed.as_bytes());
                let values = shamir::split(&key, threshold, shares)?.into_iter();
                unlock = Unlock::Shares(
                    values.map(|(number, value)| Share { slot, number, value }).collect(),
                );
                Kind::Shamir { threshold, shares }
            }
            NewSlot::Pkcs11(token) => {
                Kind::Pkcs11 { wrapped: hex::encode(wait(token.encrypt(key.expose()))??), token }
            }
            NewSlot::Kms(remote) => {
                let (remote, wrapped) = wait(remote.encrypt(key.expose()))??;
                Kind::Kms { key: remote, wrapped: hex::encode(wrapped) }
            }
        };
        Ok((Self { kind, sealed }, unlock))
    }

    pub(crate) fn of_passphrase(sealed: &[u8]) -> Self {
        Self { kind: Kind::Passphrase, sealed: hex::encode(sealed) }
    }

    pub(crate) fn token(&self) -> Option<&Token> {
        match &self.kind {
            Kind::Pkcs11 { token, .. } => Some(token),
            Kind::File { .. } | Kind::Passphrase | Kind::Shamir { .. } | Kind::Kms { .. } => None,
        }
    }

    pub(crate) const fn is_clear(&self) -> bool {
        matches!(self.kind, Kind::File { .. })
    }

    pub(crate) const fn needs_passphrase(&self) -> bool {
        matches!(self.kind, Kind::Passphrase)
    }

    /// Returns whether the slot certainly opens while all nodes of `cluster` are sealed.
    pub(crate) fn is_independent_of(&self, cluster: &SealingKms) -> bool {
        match &self.kind {
            Kind::File { .. } | Kind::Passphrase | Kind::Shamir { .. } | Kind::Pkcs11 { .. } => {
                true
            }
            Kind::Kms { key, wrapped } => bytes(wrapped)
                .and_then(|wrapped| wait(key.is_outside(cluster, &wrapped)))
                .unwrap_or(false),
        }
    }

    /// Returns whether `unlock` is meant for a slot like this.
    pub(crate) fn accepts(&self, unlock: &Unlock) -> bool {
        match (&self.kind, unlock) {
            (Kind::Shamir { .. }, Unlock::Shares(shares)) => !self.own(shares).is_empty(),
            (Kind::Passphrase, Unlock::Passphrase(_))
            | (Kind::File { .. } | Kind::Pkcs11 { .. }, Unlock::Automatic)
            | (Kind::Kms { .. }, Unlock::Automatic | Unlock::Kms) => true,
            _ => false,
        }
    }

    /// Returns the number of missing shares; `None` if none of `shares` belongs to this slot.
    pub(crate) fn missing(&self, shares: &[Share]) -> Option<usize> {
        let Kind::Shamir { threshold, .. } = self.kind else { return None };
        let given = self.own(shares).len();
        (given > 0).then(|| usize::from(threshold).saturating_sub(given))
    }

    fn own(&self, shares: &[Share]) -> Shares {
        let id = short_hash(self.sealed.as_bytes());
        let copy = |share: &Share| Secret::init(|it| it.copy_from_slice(share.value.expose()));
        shares
            .iter()
            .filter(|share| share.slot == id)
            .map(|share| (share.number, copy(share)))
            .collect()
    }

    pub(crate) fn open(&self, unlock: &Unlock) -> Result<RootKey, SlotError> {
        let sealed = bytes(&self.sealed)?;
        let key = match (&self.kind, unlock) {
            (_, Unlock::Passphrase(passphrase)) => return open_by_passphrase(&sealed, passphrase),
            (_, Unlock::Shares(shares)) => match self.missing(shares) {
                Some(missing @ 1..) => return Err(SlotError::MissingShares(missing)),
                _ => SecretBytes::copy_from(shamir::combine(&self.own(shares)).expose()),
            },
            (Kind::File { key }, _) => SecretBytes::take(bytes(key)?),
            (Kind::Pkcs11 { token, wrapped }, _) => {
                SecretBytes::take(wait(token.decrypt(&bytes(wrapped)?))??)
            }
            (Kind::Kms { key, wrapped }, _) => {
                SecretBytes::take(wait(key.decrypt(&bytes(wrapped)?))??)
            }
            (Kind::Passphrase | Kind::Shamir { .. }, _) => return Err(SlotError::NeedsOperator),
        };
        RootKey::open_slot(key.expose(), &sealed).map_err(|_| SlotError::WrongKey)
    }
}

fn bytes(text: &str) -> Result<Vec<u8>, SlotError> {
    hex::decode(text).map_err(|_| SlotError::Damaged)
}

fn open_by_passphrase(sealed: &[u8], passphrase: &SecretBytes) -> Result<RootKey, SlotError> {
    for spelling in spellings(passphrase) {
        match RootKey::open_by_passphrase(sealed, &spelling) {
            Err(PassphraseError::WrongPassphrase) => {}
            opened => return Ok(opened?),
        }
    }
    Err(PassphraseError::WrongPassphrase.into())
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Kind::File { .. } => f.write_str("file, protected only by its permissions"),
            Kind::Passphrase => f.write_str("passphrase"),
            Kind::Shamir { threshold, shares } => {
                write!(f, "shamir, {threshold} of {shares} shares")
            }
            Kind::Pkcs11 { token, .. } => write!(f, "pkcs11, token {}", token.label),
            Kind::Kms { key, .. } => write!(f, "kms, {key}"),
        }
    }
}

/// Runs `work` on a thread of its own, because the calling thread may belong to a runtime.
fn wait<T: Send>(work: impl Future<Output = T> + Send) -> Result<T, SlotError> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|_| SlotError::Thread)?;
        let done = runtime.block_on(async { tokio::time::timeout(TIME_MAX, work).await });
        done.map_err(|_| SlotError::Timeout)
    };
    std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| SlotError::Thread)?
}

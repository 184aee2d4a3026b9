//! Secrets of identities: secret access keys, and the keys that seal session tokens.
//!
//! They are protected like key material: by a domain key of the Region when they are stored, and by
//! a transport key between Regions.
//!
//! Always true: a sealed secret can be opened only for the access key or session key it was sealed
//! for.

use meridian_model::{AccessKeyId, AccountId, KeyStoreId, Region, UniqueId};

use crate::keys::sealed::{DomainKeyId, SealedSecret};
use crate::primitives::canonical::CanonicalEncoder;
use crate::primitives::labels;
use crate::primitives::random::{self, RandomError};
use crate::primitives::secret::SecretBytes;
use crate::root_key::hierarchy::{DomainKey, UnsealError};
use crate::tokens::session_token::SessionKeyId;

/// The access key, session key or key store that a sealed secret belongs to. It is authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretBinding {
    /// The secret of an access key.
    AccessKey {
        /// The account.
        account: AccountId,
        /// The unique id of the user; `None` for the root user of the account.
        user: Option<UniqueId>,
        /// The access key.
        id: AccessKeyId,
    },
    /// A key that seals session tokens.
    SessionKey(SessionKeyId),
    /// The password or the secret access key with which a key store is used.
    KeyStore(KeyStoreId),
    /// The password of a subscription, with the ARN of the subscription.
    Subscription(String),
    /// The private key that signs the notifications of a Region.
    NotificationKey,
    /// The content of a notification, with its owner and its message ID.
    Notification(AccountId, String),
}

impl SecretBinding {
    fn encode(&self, label: &[u8]) -> CanonicalEncoder {
        let text = CanonicalEncoder::with_label(label);
        match self {
            Self::AccessKey { account, user, id } => text
                .field(b"access key")
                .field(account.to_string().as_bytes())
                // The root user results in an empty field, which is unambiguous because no user has
                // an empty id.
                .field(user.as_ref().map_or("", UniqueId::as_str).as_bytes())
                .field(id.as_str().as_bytes()),
            Self::SessionKey(id) => text.field(b"session key").field(&id.0),
            Self::KeyStore(id) => text.field(b"key store").field(id.to_string().as_bytes()),
            Self::Subscription(arn) => text.field(b"subscription").field(arn.as_bytes()),
            Self::NotificationKey => text.field(b"notification key"),
            Self::Notification(account, id) => text
                .field(b"notification")
                .field(account.to_string().as_bytes())
                .field(id.as_bytes()),
        }
    }

    fn associated_data(&self, domain_key_id: DomainKeyId) -> Vec<u8> {
        self.encode(labels::SEALED_SECRET).field(&domain_key_id.0).finish()
    }
}

/// The binding of a secret that is sent to another Region. Every field is authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretTransportBinding {
    /// The access key or session key that the secret belongs to.
    pub place: SecretBinding,
    /// The sending Region.
    pub from: Region,
    /// The receiving Region.
    pub to: Region,
    /// The sequence number of the envelope on its link.
    pub sequence: u64,
}

impl SecretTransportBinding {
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.place
            .encode(labels::SECRET_TRANSPORT)
            .field(self.from.as_str().as_bytes())
            .field(self.to.as_str().as_bytes())
            .field(&self.sequence.to_be_bytes())
            .finish()
    }
}

impl DomainKey {
    /// Seals `secret` for `place`.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn seal_secret(
        &self,
        secret: &SecretBytes,
        place: &SecretBinding,
    ) -> Result<SealedSecret, RandomError> {
        let (nonce, ciphertext) = self.seal_bytes(&place.associated_data(self.id()), secret)?;
        Ok(SealedSecret { domain_key_id: self.id(), nonce, ciphertext })
    }

    /// Opens a secret that [`DomainKey::seal_secret`] sealed for the same place.
    ///
    /// # Errors
    /// If another domain key sealed it, or any part of it or of `place` differs.
    pub fn open_secret(
        &self,
        sealed: &SealedSecret,
        place: &SecretBinding,
    ) -> Result<SecretBytes, UnsealError> {
        if sealed.domain_key_id != self.id() {
            return Err(UnsealError::OtherDomainKey {
                sealed_by: sealed.domain_key_id,
                opened_by: self.id(),
            });
        }
        Ok(self.open_bytes(&place.associated_data(self.id()), &sealed.nonce, &sealed.ciphertext)?)
    }
}

/// Length of a new secret access key: 40 characters of base64, as in AWS. They contain 240 random
/// bits.
pub const SECRET_ACCESS_KEY_LEN: usize = 40;

/// Generates a new secret access key in ASCII.
///
/// # Errors
/// If the random number generator fails.
pub fn generate_secret_access_key() -> Result<SecretBytes, RandomError> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut secret = SecretBytes::random(SECRET_ACCESS_KEY_LEN)?;
    // 256 is a multiple of 64, so all characters are equally likely.
    secret.map_bytes(|byte| ALPHABET[usize::from(byte % 64)]);
    Ok(secret)
}

/// Generates a password for an HSM: 32 letters and digits, which contain 160 random bits.
///
/// # Errors
/// If the random number generator fails.
pub fn generate_password() -> Result<SecretBytes, RandomError> {
    const ALPHABET: &[u8; 32] = b"ABCDEFGHJKLMnpqrstuvwxyz23456789";
    let mut secret = SecretBytes::random(32)?;
    secret.map_bytes(|byte| ALPHABET[usize::from(byte % 32)]);
    Ok(secret)
}

/// Length of new unique ids and access key ids without their prefix: 16 characters of base32. They
/// contain 80 random bits.
const ID_RANDOM_LEN: usize = 16;

/// Generates a new IAM id: `prefix`, followed by 16 upper-case letters and digits.
///
/// # Errors
/// If the random number generator fails.
pub fn generate_id(prefix: &str) -> Result<String, RandomError> {
    const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let random: [u8; ID_RANDOM_LEN] = random::random_bytes()?;
    Ok(prefix
        .chars()
        .chain(random.iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)])))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::TransportKeyPair;

    fn region(name: &str) -> Region {
        name.parse().expect("valid")
    }

    fn place() -> SecretBinding {
        SecretBinding::AccessKey {
            account: "111122223333".parse().expect("valid"),
            user: Some("AIDA0000000000000001".parse().expect("valid")),
            id: "AKIA0000000000000001".parse().expect("valid"),
        }
    }

    /// Returns places that differ from [`place`] in one part.
    fn other_bindings() -> Vec<SecretBinding> {
        let SecretBinding::AccessKey { account, user, id } = place() else {
            unreachable!("made above")
        };
        let other_account = "444455556666".parse().expect("valid");
        let other_user = Some("AIDA0000000000000002".parse().expect("valid"));
        let other_id = "AKIA0000000000000002".parse().expect("valid");
        vec![
            SecretBinding::AccessKey { account: other_account, user: user.clone(), id: id.clone() },
            SecretBinding::AccessKey { account, user: other_user, id: id.clone() },
            SecretBinding::AccessKey { account, user: None, id },
            SecretBinding::AccessKey { account, user, id: other_id },
            SecretBinding::SessionKey(SessionKeyId([0; 16])),
        ]
    }

    #[test]
    fn a_secret_opens_in_its_own_place_only() {
        let domain_key = DomainKey::generate().expect("random");
        let other = DomainKey::generate().expect("random");
        let secret = generate_secret_access_key().expect("random");
        let sealed = domain_key.seal_secret(&secret, &place()).expect("sealed");
        assert_eq!(
            domain_key.open_secret(&sealed, &place()).expect("opens").expose(),
            secret.expose()
        );
        for place in other_bindings() {
            assert_eq!(
                domain_key.open_secret(&sealed, &place).err(),
                Some(UnsealError::NotAuthentic),
                "{place:?}"
            );
        }
        assert!(matches!(
            other.open_secret(&sealed, &place()),
            Err(UnsealError::OtherDomainKey { .. })
        ));
    }

    #[test]
    fn a_secret_on_its_way_opens_at_its_destination_only() {
        let pair = TransportKeyPair::generate().expect("random");
        let transport = SecretTransportBinding {
            place: place(),
            from: region("us-east-1"),
            to: region("eu-west-1"),
            sequence: 7,
        };
        let secret = generate_secret_access_key().expect("random");
        let (_, agreed) = pair.public().encapsulate_secret().expect("random");
        let sent = agreed.seal_secret(&transport, &secret).expect("sealed");
        assert_eq!(agreed.open_secret(&sent, &transport).expect("opens").expose(), secret.expose());
        let mut others: Vec<SecretTransportBinding> = other_bindings()
            .into_iter()
            .map(|place| SecretTransportBinding { place, ..transport.clone() })
            .collect();
        others.push(SecretTransportBinding { sequence: 8, ..transport.clone() });
        others.push(SecretTransportBinding { to: region("us-west-2"), ..transport.clone() });
        others.push(SecretTransportBinding { from: region("us-west-2"), ..transport });
        for other in others {
            assert!(agreed.open_secret(&sent, &other).is_err(), "{other:?}");
        }
    }

    #[test]
    fn new_secrets_and_ids_have_the_form_that_clients_expect() {
        let secret = generate_secret_access_key().expect("random");
        assert_eq!(secret.len(), SECRET_ACCESS_KEY_LEN);
        assert!(
            secret.expose().iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte))
        );
        assert_ne!(secret.expose(), generate_secret_access_key().expect("random").expose());
        let id = generate_id("AKIA").expect("random");
        assert!(
            id.starts_with("AKIA") && id.len() == 20 && id.parse::<AccessKeyId>().is_ok(),
            "{id}"
        );
        assert!(generate_id("AIDA").expect("random").parse::<UniqueId>().is_ok());
    }
}

//! Access keys: their secrets, their principals, and their lookup.
//!
//! [`StaticCredentials`] come from the configuration. [`DevCredentials`] are publicly known and
//! only for dev mode. The access keys of IAM are in the replicated state, for which another crate
//! implements [`CredentialStore`].

mod dev;
mod emulator;
mod reloadable;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use meridian_aws_protocol::sigv4::{ClientCredentials, SecretAccessKey, SignatureError};
use meridian_model::{AccountId, Partition, Region};
use sha2::{Digest, Sha256};

pub use self::dev::{DEV_ACCESS_KEY, DEV_ACCOUNT, DevCredentials, MadeUpKeys};
pub use self::emulator::{EmulatedOwner, EmulatorKeys};
pub use self::reloadable::ReloadableCredentials;
use crate::caller::{Caller, CallerSource};

/// The maximum length of an access key ID; those of AWS have 20 characters.
pub const ACCESS_KEY_ID_LENGTH_MAX: usize = 128;

/// An existing access key: its secret and its principal.
#[derive(Clone, Debug)]
pub struct AccessKey {
    /// The secret that the principal signs with.
    pub secret: SecretAccessKey,
    /// The principal.
    pub caller: Arc<Caller>,
}

/// The credentials that a request claims to have. They are not verified yet.
#[derive(Clone, Copy)]
pub struct ClaimedCredentials<'a> {
    /// The access key id of the credential scope, at most [`ACCESS_KEY_ID_LENGTH_MAX`] bytes.
    pub access_key_id: &'a str,
    /// The session token (`x-amz-security-token`); required with temporary access keys, refused
    /// with any other.
    pub session_token: Option<&'a str>,
    /// The Region that the request is for.
    pub region: &'a Region,
}

/// The reason why a [`CredentialStore`] returns no access key or principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialFault {
    /// The access key does not exist or is not active, or the session token was not issued for this
    /// access key by this cluster.
    Unrecognized,
    /// A local cluster does not know the access key, which looks made up.
    MadeUp,
    /// The temporary credentials have expired.
    Expired,
    /// The service may not call on behalf of principals of this account.
    OtherAccount,
    /// The lookup is not possible at the moment.
    Unavailable,
    /// The lookup is not possible on this node, which is sealed: it has no root key.
    Sealed,
}

impl From<CredentialFault> for SignatureError {
    fn from(fault: CredentialFault) -> Self {
        match fault {
            CredentialFault::Unrecognized => Self::UnrecognizedClient,
            CredentialFault::MadeUp => Self::MadeUpAccessKey,
            CredentialFault::Expired => Self::ExpiredToken,
            CredentialFault::OtherAccount => Self::NotForPrincipal,
            CredentialFault::Unavailable => Self::Unavailable,
            CredentialFault::Sealed => Self::Sealed,
        }
    }
}

/// A source of access keys. It is used for every request, on any thread.
pub trait CredentialStore: fmt::Debug + Send + Sync {
    /// Returns the access key that an unverified request claims to use.
    ///
    /// # Errors
    /// If the access key does not exist, is inactive, or has expired.
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault>;

    /// Returns the user or role `arn`, on behalf of which `service` calls. The signature of
    /// `service` is already verified.
    ///
    /// # Errors
    /// If there is no such principal.
    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        region: &Region,
    ) -> Result<Caller, CredentialFault>;

    /// Returns whether this store forbids `service` to call for `account`.
    fn forbids_account(&self, _service: &Caller, _account: AccountId) -> bool {
        false
    }

    /// Returns whether this store defines the user `arn` outside of IAM.
    fn has_configured_user(&self, _arn: &str) -> bool {
        false
    }

    /// Returns whether the configuration has an access key of `account`.
    fn has_configured_account(&self, _account: AccountId) -> bool {
        false
    }

    /// Returns whether policies may name users, roles and AWS managed policies that are unknown
    /// here, because an emulator may have them. Only a local cluster allows that.
    fn danger_accepts_unknown_names(&self) -> bool {
        false
    }

    /// Returns the caller of a request whose signature is not to be verified. Only a local cluster
    /// has such callers.
    fn danger_unverified_caller(&self, _claimed: ClaimedCredentials<'_>) -> Option<Arc<Caller>> {
        None
    }

    /// Notes that `caller` has signed a request to `service` in `region`.
    fn note_use(&self, _caller: &Caller, _service: &'static str, _region: &Region) {}
}

impl<S: CredentialStore + ?Sized> CredentialStore for Arc<S> {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        (**self).lookup(claimed)
    }

    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        region: &Region,
    ) -> Result<Caller, CredentialFault> {
        (**self).principal_for_service(service, arn, region)
    }

    fn forbids_account(&self, service: &Caller, account: AccountId) -> bool {
        (**self).forbids_account(service, account)
    }

    fn has_configured_user(&self, arn: &str) -> bool {
        (**self).has_configured_user(arn)
    }

    fn has_configured_account(&self, account: AccountId) -> bool {
        (**self).has_configured_account(account)
    }

    fn danger_accepts_unknown_names(&self) -> bool {
        (**self).danger_accepts_unknown_names()
    }

    fn danger_unverified_caller(&self, claimed: ClaimedCredentials<'_>) -> Option<Arc<Caller>> {
        (**self).danger_unverified_caller(claimed)
    }

    fn note_use(&self, caller: &Caller, service: &'static str, region: &Region) {
        (**self).note_use(caller, service, region);
    }
}

/// Access keys from the configuration.
#[derive(Debug, Default)]
pub struct StaticCredentials {
    keys: BTreeMap<String, AccessKey>,
    /// The accounts for which services may call, by access key ID of the service.
    acts_for: BTreeMap<String, BTreeSet<AccountId>>,
}

/// The error for an access key of the configuration that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StaticCredentialsError {
    /// Two principals cannot share an access key id.
    #[error("access key id {access_key_id} is listed twice")]
    Duplicate {
        /// The id in question.
        access_key_id: String,
    },
    /// The ID cannot be a part of a credential.
    #[error("access key id {access_key_id:?} must have 1 to 128 letters and digits")]
    InvalidId {
        /// The id in question.
        access_key_id: String,
    },
    /// A signature does not cover the access key ID, so principals with the same secret could
    /// impersonate each other.
    #[error("access key ids {access_key_id} and {other} have the same secret")]
    SharedSecret {
        /// The id in question.
        access_key_id: String,
        /// The ID that already has this secret.
        other: String,
    },
    /// The secret is so short that it could be guessed.
    #[error(
        "the secret of access key id {access_key_id} must have at least {SECRET_LENGTH_MIN} \
         characters"
    )]
    WeakSecret {
        /// The id in question.
        access_key_id: String,
    },
}

/// The minimum length of a secret. 32 hexadecimal digits contain 128 bits; secrets of AWS have 40
/// characters of base64.
const SECRET_LENGTH_MIN: usize = 32;

impl StaticCredentials {
    /// Creates a store without access keys.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the access key of the user `user_name` of `account`, or of the root user of that
    /// account for `None`.
    ///
    /// # Errors
    /// If the ID or the secret is not valid, or is already in use.
    pub fn insert(
        &mut self,
        partition: Partition,
        account: AccountId,
        user_name: Option<&str>,
        credentials: ClientCredentials,
    ) -> Result<(), StaticCredentialsError> {
        let id = &credentials.access_key_id;
        let caller = match user_name {
            Some(name) => Caller::user(partition, account, name, &user_id(account, name), id),
            None => Caller::root(partition, account, id),
        };
        self.add(credentials, Caller { source: CallerSource::Configuration, ..caller })
    }

    /// Adds the access key of the service `name`, such as `s3.amazonaws.com`, whose resources
    /// belong to `account`. The service may call on behalf of the users and roles of the accounts
    /// in `acts_for`: see [`crate::service_calls`].
    ///
    /// # Errors
    /// As [`StaticCredentials::insert`].
    pub fn danger_insert_service(
        &mut self,
        account: AccountId,
        name: &str,
        acts_for: BTreeSet<AccountId>,
        credentials: ClientCredentials,
    ) -> Result<(), StaticCredentialsError> {
        let id = credentials.access_key_id.clone();
        self.add(credentials, Caller::service(account, name, &id))?;
        self.acts_for.insert(id, acts_for);
        Ok(())
    }

    fn add(
        &mut self,
        credentials: ClientCredentials,
        caller: Caller,
    ) -> Result<(), StaticCredentialsError> {
        let ClientCredentials { access_key_id, secret } = credentials;
        let is_well_formed = (1..=ACCESS_KEY_ID_LENGTH_MAX).contains(&access_key_id.len())
            && access_key_id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_well_formed {
            return Err(StaticCredentialsError::InvalidId { access_key_id });
        }
        if secret.expose().len() < SECRET_LENGTH_MIN {
            return Err(StaticCredentialsError::WeakSecret { access_key_id });
        }
        if self.keys.contains_key(&access_key_id) {
            return Err(StaticCredentialsError::Duplicate { access_key_id });
        }
        if let Some((other, _)) = self.keys.iter().find(|(_, key)| key.secret.is_same(&secret)) {
            return Err(StaticCredentialsError::SharedSecret {
                access_key_id,
                other: other.clone(),
            });
        }
        self.keys.insert(access_key_id, AccessKey { secret, caller: Arc::new(caller) });
        Ok(())
    }
}

impl CredentialStore for StaticCredentials {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        let key = self.keys.get(claimed.access_key_id).filter(|_| claimed.session_token.is_none());
        key.cloned().ok_or(CredentialFault::Unrecognized)
    }

    /// Always fails: users and roles on behalf of which a service calls are in other stores. The
    /// error shows whether the service may call for the account.
    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        _: &Region,
    ) -> Result<Caller, CredentialFault> {
        let account = arn.split(':').nth(4).and_then(|account| account.parse().ok());
        let accounts = self.acts_for.get(&service.access_key_id);
        let is_left_out = accounts
            .is_some_and(|accounts| account.is_none_or(|account| !accounts.contains(&account)));
        Err(if is_left_out { CredentialFault::OtherAccount } else { CredentialFault::Unrecognized })
    }

    fn forbids_account(&self, service: &Caller, account: AccountId) -> bool {
        let accounts = self.acts_for.get(&service.access_key_id);
        account != service.account && accounts.is_some_and(|it| !it.contains(&account))
    }

    fn has_configured_user(&self, arn: &str) -> bool {
        self.keys.values().any(|key| key.caller.arn == arn)
    }

    fn has_configured_account(&self, account: AccountId) -> bool {
        self.keys.values().any(|key| key.caller.account == account)
    }
}

/// Two stores. Access keys and principals that the first one does not recognize are looked up in
/// the second one.
#[derive(Debug)]
pub struct FallbackStore<A, B>(pub A, pub B);

impl<A: CredentialStore, B: CredentialStore> CredentialStore for FallbackStore<A, B> {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        match self.0.lookup(claimed) {
            Err(CredentialFault::Unrecognized) => self.1.lookup(claimed),
            found => found,
        }
    }

    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        region: &Region,
    ) -> Result<Caller, CredentialFault> {
        match self.0.principal_for_service(service, arn, region) {
            Err(CredentialFault::Unrecognized) => {
                self.1.principal_for_service(service, arn, region)
            }
            found => found,
        }
    }

    fn forbids_account(&self, service: &Caller, account: AccountId) -> bool {
        self.0.forbids_account(service, account) || self.1.forbids_account(service, account)
    }

    fn has_configured_user(&self, arn: &str) -> bool {
        self.0.has_configured_user(arn) || self.1.has_configured_user(arn)
    }

    fn has_configured_account(&self, account: AccountId) -> bool {
        self.0.has_configured_account(account) || self.1.has_configured_account(account)
    }

    fn note_use(&self, caller: &Caller, service: &'static str, region: &Region) {
        self.0.note_use(caller, service, region);
        self.1.note_use(caller, service, region);
    }

    fn danger_accepts_unknown_names(&self) -> bool {
        self.0.danger_accepts_unknown_names() || self.1.danger_accepts_unknown_names()
    }

    fn danger_unverified_caller(&self, claimed: ClaimedCredentials<'_>) -> Option<Arc<Caller>> {
        let second = || self.1.danger_unverified_caller(claimed);
        self.0.danger_unverified_caller(claimed).or_else(second)
    }
}

/// Returns whether `name` is a service principal, such as `s3.amazonaws.com`.
#[must_use]
pub fn is_service_principal(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    };
    name.strip_suffix(".amazonaws.com").is_some_and(|service| service.split('.').all(is_label))
}

/// The unique ID of a user from the configuration: `AIDA` and 17 characters of base32, the same on
/// every node.
fn user_id(account: AccountId, user_name: &str) -> String {
    const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let digest = Sha256::digest(format!("{account}:{user_name}"));
    let letters = digest.iter().take(17).map(|byte| char::from(ALPHABET[usize::from(byte % 32)]));
    "AIDA".chars().chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CallerKind;

    const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

    #[test]
    fn secrets_of_access_keys_are_in_memory_for_secrets() {
        let taken = || {
            let status = meridian_crypto::locking_status();
            status.locked_bytes + status.unlocked_bytes
        };
        let before = taken();
        let secrets: Vec<SecretAccessKey> = (0..100).map(|_| "x".repeat(4096).into()).collect();
        assert!(
            taken() >= before + 100 * 4096,
            "{} secrets are not in the memory for secrets",
            secrets.len()
        );
    }

    fn account() -> AccountId {
        "111122223333".parse().expect("valid")
    }

    fn region(name: &str) -> Region {
        name.parse().expect("valid")
    }

    fn look_up(store: &impl CredentialStore, access_key_id: &str, name: &str) -> Option<AccessKey> {
        store
            .lookup(ClaimedCredentials {
                access_key_id,
                session_token: None,
                region: &region(name),
            })
            .ok()
    }

    #[test]
    fn dev_mode_knows_the_administrator_and_every_root_user() {
        let dev = DevCredentials::danger_well_known();
        let administrator = look_up(&dev, "test", "eu-west-1").expect("well known").caller;
        assert_eq!(administrator.arn, "arn:aws:iam::000000000000:user/administrator");
        let root = look_up(&dev, "111122223333", "eu-west-1").expect("twelve digits");
        assert_eq!(
            (root.caller.arn.as_str(), &root.caller.kind),
            ("arn:aws:iam::111122223333:root", &CallerKind::Root)
        );
        assert_eq!(root.secret.expose(), "test");
        let arn = |id, name| look_up(&dev, id, name).expect("well known").caller.arn.clone();
        assert_eq!(arn("test", "cn-north-1"), "arn:aws-cn:iam::000000000000:user/administrator");
        assert_eq!(arn("111122223333", "us-gov-west-1"), "arn:aws-us-gov:iam::111122223333:root");
        for unknown in ["", "Test", "11112222333", "1111222233334", "AKIDEXAMPLE"] {
            assert!(look_up(&dev, unknown, "eu-west-1").is_none(), "{unknown:?}");
        }
    }

    #[test]
    fn dev_mode_knows_every_service_and_calls_through_it() {
        let dev = DevCredentials::danger_well_known();
        let caller = |id| look_up(&dev, id, "eu-west-1").expect("well known").caller;
        let service = caller("s3.amazonaws.com");
        assert_eq!(service.kind, CallerKind::Service { name: "s3.amazonaws.com".to_owned() });
        for (id, arn) in [
            ("test@ec2.amazonaws.com", "arn:aws:iam::000000000000:user/administrator"),
            ("111122223333@ec2.amazonaws.com", "arn:aws:iam::111122223333:root"),
        ] {
            let caller = caller(id);
            let service = caller.service_call.as_ref().map(|call| call.service.as_str());
            assert_eq!((caller.arn.as_str(), service), (arn, Some("ec2.amazonaws.com")));
            assert_eq!(caller.access_key_id, id);
        }
        for unknown in ["s3", "test@", "test@s3", "@s3.amazonaws.com", "AKID@s3.amazonaws.com"] {
            assert!(look_up(&dev, unknown, "eu-west-1").is_none(), "{unknown:?}");
        }
    }

    #[test]
    fn configured_keys_are_found_by_their_id() {
        let mut credentials = StaticCredentials::new();
        let key = ClientCredentials::new("AKIDEXAMPLE", SECRET);
        credentials.insert(Partition::Aws, account(), Some("alice"), key).expect("valid");
        let key = ClientCredentials::new("AKIDROOT", &SECRET.to_lowercase());
        credentials.insert(Partition::Aws, account(), None, key).expect("valid");
        let alice = look_up(&credentials, "AKIDEXAMPLE", "eu-west-1").expect("configured").caller;
        assert_eq!(alice.user_name(), Some("alice"));
        assert_eq!((alice.principal_id.len(), &alice.principal_id[..4]), (21, "AIDA"));
        assert_eq!(
            look_up(&credentials, "AKIDROOT", "eu-west-1").expect("configured").caller.kind,
            CallerKind::Root
        );
        assert!(look_up(&credentials, "test", "eu-west-1").is_none());
    }

    #[test]
    fn unusable_keys_are_refused() {
        let mut credentials = StaticCredentials::new();
        let mut insert = |id: &str, secret: &str| {
            credentials.insert(Partition::Aws, account(), None, ClientCredentials::new(id, secret))
        };
        assert_eq!(insert("AKID", SECRET), Ok(()));
        assert!(matches!(insert("AKID", SECRET), Err(StaticCredentialsError::Duplicate { .. })));
        assert!(matches!(insert("AKIE", SECRET), Err(StaticCredentialsError::SharedSecret { .. })));
        assert!(matches!(insert("AK/ID", SECRET), Err(StaticCredentialsError::InvalidId { .. })));
        assert!(matches!(insert("", SECRET), Err(StaticCredentialsError::InvalidId { .. })));
        assert!(matches!(insert("AKIE", "test"), Err(StaticCredentialsError::WeakSecret { .. })));
    }

    #[test]
    fn debug_of_a_secret_tells_its_length_only() {
        assert_eq!(format!("{:?}", SecretAccessKey::from(SECRET)), "SecretAccessKey(40 bytes)");
    }
}

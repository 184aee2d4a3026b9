//! Actions of AWS KMS as types, so that a permission for one action cannot be used for another.
//!
//! AWS KMS Developer Guide, "AWS KMS permissions".

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::json::Json;

/// An action that a policy can allow.
pub trait Action {
    /// The name of the action without its `kms:` prefix.
    const NAME: &'static str;
    /// The name as policies write it.
    const FULL_NAME: &'static str;
    /// True if principals of other accounts can perform the action. If false, a policy that allows
    /// it to them has no effect.
    const CROSSES_ACCOUNTS: bool;
}

/// An action without a specific key. Only identity policies can allow it.
pub trait InAccount: Action {}

/// An action on an alias and on its keys. It must be allowed on the alias, by identity policies,
/// and on each key.
pub trait OnAlias: Action {}

/// An action that uses key material. A permission for any other action gives no access to key
/// material.
pub trait UsesMaterial: Action {}

macro_rules! actions {
    ($($crosses:literal: $($name:ident)+;)+) => {$($(
        /// The action of the same name.
        #[derive(Clone, Copy, Debug)]
        pub struct $name;

        impl Action for $name {
            const NAME: &'static str = stringify!($name);
            const FULL_NAME: &'static str = concat!("kms:", stringify!($name));
            const CROSSES_ACCOUNTS: bool = $crosses;
        }
    )+)+

        /// Returns whether principals of other accounts can perform the action `kms:<name>`; `None`
        /// if there is no such action.
        pub(crate) fn crosses_accounts(name: &str) -> Option<bool> {
            match name {
                $($(stringify!($name) => Some($crosses),)+)+
                _ => None,
            }
        }

        /// The names of all actions.
        pub const NAMES: &[&str] = &[$($(stringify!($name)),+),+];

        const FULL_NAMES: &[&str] = &[$($(concat!("kms:", stringify!($name))),+),+];
    };
}

actions! {
    true:
        CreateGrant Decapsulate Decrypt DeriveSharedSecret DescribeKey Encapsulate Encrypt
        GenerateDataKey GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext
        GenerateDataKeyWithoutPlaintext GenerateMac GetKeyRotationStatus GetPublicKey ListGrants
        ReEncryptFrom ReEncryptTo RetireGrant RevokeGrant Sign Verify VerifyMac;
    false:
        CancelKeyDeletion ConnectCustomKeyStore CreateAlias CreateCustomKeyStore CreateKey
        DeleteAlias DeleteCustomKeyStore DeleteImportedKeyMaterial DescribeCustomKeyStores
        DisableKey DisableKeyRotation DisconnectCustomKeyStore EnableKey EnableKeyRotation
        GenerateRandom GetKeyLastUsage GetKeyPolicy GetParametersForImport ImportKeyMaterial
        ListAliases ListKeyPolicies ListKeyRotations ListKeys ListResourceTags ListRetirableGrants
        PutKeyPolicy ReplicateKey RotateKeyOnDemand ScheduleKeyDeletion TagResource UntagResource
        UpdateAlias UpdateCustomKeyStore UpdateKeyDescription UpdatePrimaryRegion;
}

macro_rules! mark {
    ($($marker:ident $names:ident: $($name:ident)+;)+) => {$(
        $(impl $marker for $name {})+

        #[doc = concat!("The names of the actions that are [`", stringify!($marker), "`].")]
        pub const $names: &[&str] = &[$(stringify!($name)),+];
    )+};
}

mark! {
    InAccount IN_ACCOUNT:
        ConnectCustomKeyStore CreateCustomKeyStore CreateKey DeleteCustomKeyStore
        DescribeCustomKeyStores DisconnectCustomKeyStore GenerateRandom ListAliases ListKeys
        ListRetirableGrants UpdateCustomKeyStore;
    OnAlias ON_ALIAS: CreateAlias DeleteAlias UpdateAlias;
    UsesMaterial USING_MATERIAL:
        Decapsulate Decrypt DeriveSharedSecret Encapsulate Encrypt GenerateDataKey
        GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext GenerateDataKeyWithoutPlaintext
        GenerateMac GetPublicKey ReEncryptFrom ReEncryptTo Sign Verify VerifyMac;
}

/// A set of actions of this service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ActionSet(u64);

const _: () = assert!(NAMES.len() <= 64, "a set has a bit for each action");

impl ActionSet {
    /// The actions whose names in lower case satisfy `filter`.
    pub(crate) fn of(filter: impl Fn(&str) -> bool) -> Self {
        static LOWER_CASE: LazyLock<Vec<String>> =
            LazyLock::new(|| FULL_NAMES.iter().map(|name| name.to_ascii_lowercase()).collect());
        let passing = LOWER_CASE.iter().enumerate().filter(|(_, name)| filter(name));
        Self(passing.fold(0, |set, (number, _)| set | 1 << number))
    }

    /// True if the set contains the action with this `number`.
    pub(crate) fn has(self, number: u8) -> bool {
        self.0 >> number & 1 == 1
    }
}

/// Returns the distinct names and patterns in a policy that match no action of AWS KMS.
#[must_use]
pub fn unknown_in(policy: &str) -> Vec<String> {
    fn listed<'a>(object: &'a Json, names: &'a [&str]) -> impl Iterator<Item = &'a Json> {
        let members = object.members().iter().filter(|(name, _)| names.contains(&name.as_str()));
        members.flat_map(|(_, value)| value.one_or_many())
    }
    let document = Json::parse(policy).unwrap_or(Json::Null);
    let named =
        listed(&document, &["Statement"]).flat_map(|it| listed(it, &["Action", "NotAction"]));
    let mut seen = BTreeSet::new();
    let distinct = named.filter_map(Json::texts).flatten().filter(|name| seen.insert(*name));
    distinct.filter(|name| !matches_any(name)).map(str::to_owned).collect()
}

fn matches_any(pattern: &str) -> bool {
    // Only the service itself does this, but AWS lists it among the permissions.
    const INTERNAL: &str = "kms:SynchronizeMultiRegionKey";
    let glob = crate::pattern::Glob::parse(&pattern.to_ascii_lowercase(), false);
    let matches = |name: &str| glob.matches_without_context(name) == Some(true);
    FULL_NAMES.iter().chain([&INTERNAL]).any(|name| with_lower_case(name, matches))
}

/// Returns the position of the action `full_name` in [`NAMES`], ignoring case; `None` for actions
/// of other services.
pub(crate) fn number_of(full_name: &str) -> Option<u8> {
    let is_it = |name: &&str| name.eq_ignore_ascii_case(full_name);
    FULL_NAMES.iter().position(is_it).and_then(|number| u8::try_from(number).ok())
}

/// Calls `then` with `text` in lower case. Does not allocate for ASCII texts of up to 64 bytes,
/// which includes the names of all actions.
pub(crate) fn with_lower_case<T>(text: &str, then: impl FnOnce(&str) -> T) -> T {
    let mut buffer = [0; 64];
    match buffer.get_mut(..text.len()) {
        Some(buffer) if text.is_ascii() => {
            buffer.copy_from_slice(text.as_bytes());
            buffer.make_ascii_lowercase();
            then(std::str::from_utf8(buffer).expect("ASCII"))
        }
        _ => then(&text.to_ascii_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_places_in_the_list() {
        for (number, name) in NAMES.iter().enumerate() {
            let full_name = format!("KMS:{name}");
            assert_eq!(number_of(&full_name).map(usize::from), Some(number), "{name}");
            assert!(crosses_accounts(name).is_some(), "{name}");
        }
        assert_eq!(
            (number_of("Decrypt"), number_of("iam:Decrypt"), crosses_accounts("decrypt")),
            (None, None, None)
        );
    }

    #[test]
    fn sets() {
        let set = ActionSet::of(|name| name.starts_with("kms:decrypt"));
        let has = |name: &str| number_of(name).is_some_and(|number| set.has(number));
        assert!(has("kms:Decrypt") && !has("kms:Encrypt"));
        assert_eq!(ActionSet::of(|_| false), ActionSet::default());
    }
}

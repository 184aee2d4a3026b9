//! The quotas of AWS KMS, with their codes in Service Quotas and their defaults (AWS KMS Developer
//! Guide, "Quotas").

use meridian_model::{AccountId, KeyArn, KeySpec, Operation, Request, WireEnum as _};
use meridian_state::RegionState;
use meridian_state::quotas::{ON_DEMAND_ROTATIONS, ResourceQuota};
use serde::{Deserialize, Serialize};

use crate::metrics::series::{Series, USAGE};

/// The thing that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaKind {
    /// Requests per second.
    Rate,
    /// A number of resources.
    Count,
    /// A number that cannot be changed.
    Fixed,
}

/// A quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// Its code, such as `L-6E3AF000`.
    pub code: &'static str,
    /// The value of the dimension `Resource` in its metric; empty if it has none.
    pub resource: &'static str,
    /// The thing that it limits.
    pub kind: QuotaKind,
    name: Option<&'static str>,
    default: u64,
}

const fn rate(code: &'static str, resource: &'static str, default: u64) -> Quota {
    Quota { code, resource, kind: QuotaKind::Rate, name: None, default }
}

const fn count(quota: ResourceQuota, resource: &'static str, name: &'static str) -> Quota {
    Quota { kind: QuotaKind::Count, ..rate(quota.code, resource, quota.default as u64).named(name) }
}

/// All quotas. The four of cryptographic operations come first, see [`Rate::of_spec`].
pub const QUOTAS: &[Quota] = &[
    rate("L-6E3AF000", "CryptographicOperationsSymmetric", 10_000)
        .named("Cryptographic operations (symmetric) request rate"),
    rate("L-2AC98190", "CryptographicOperationsRsa", 1_000)
        .named("Cryptographic operations (RSA) request rate"),
    rate("L-DC14942D", "CryptographicOperationsEcc", 1_000)
        .named("Cryptographic operations (ECC & SM2) request rate"),
    rate("L-3C995F2B", "CryptographicOperationsMldsa", 1_000)
        .named("Cryptographic operations (ML-DSA) request rate"),
    rate("L-635264CC", "CancelKeyDeletion", 5),
    rate("L-705B9E79", "ConnectCustomKeyStore", 5),
    rate("L-F7504F73", "CreateAlias", 5),
    rate("L-08932E37", "CreateCustomKeyStore", 5),
    rate("L-0428A42E", "CreateGrant", 50),
    rate("L-32B67F4A", "CreateKey", 5),
    rate("L-1F75ADD1", "DeleteAlias", 15),
    rate("L-E99520CB", "DeleteCustomKeyStore", 5),
    rate("L-1233BF9B", "DeleteImportedKeyMaterial", 15),
    rate("L-E20AA94C", "DescribeCustomKeyStores", 5),
    rate("L-FAE8F084", "DescribeKey", 2_000),
    rate("L-6B8C93BD", "DisableKey", 5),
    rate("L-CE1DB614", "DisableKeyRotation", 5),
    rate("L-9F1FCF6D", "DisconnectCustomKeyStore", 5),
    rate("L-BD96F100", "EnableKey", 5),
    rate("L-BE799B67", "EnableKeyRotation", 15),
    rate("L-7851D255", "GenerateDataKeyPair-ECC_NIST_EDWARDS25519", 100),
    rate("L-D2EEB5E0", "GenerateDataKeyPair-ECC_NIST_P256", 100),
    rate("L-16B46EF0", "GenerateDataKeyPair-ECC_NIST_P384", 100),
    rate("L-1D966DA0", "GenerateDataKeyPair-ECC_NIST_P521", 100),
    rate("L-3B372FA9", "GenerateDataKeyPair-ECC_SECG_P256K1", 100),
    rate("L-77042783", "GenerateDataKeyPair-RSA_2048", 20),
    rate("L-AE57B391", "GenerateDataKeyPair-RSA_3072", 4),
    rate("L-FCE4492D", "GenerateDataKeyPair-RSA_4096", 1),
    rate("L-A2A30EC6", "GetKeyPolicy", 1_000),
    rate("L-D7711EF4", "GetKeyRotationStatus", 1_000),
    rate("L-515A0541", "GetParametersForImport", 1),
    rate("L-E4FBCA5E", "GetPublicKey", 2_000),
    rate("L-99631835", "ImportKeyMaterial", 15),
    rate("L-BF3F8F1D", "ListAliases", 500),
    rate("L-D39AB822", "ListGrants", 100),
    rate("L-79E0D0AB", "ListKeyPolicies", 100),
    rate("L-171660E4", "ListKeyRotations", 100),
    rate("L-8A08DAEA", "ListKeys", 500),
    rate("L-FB6513A2", "ListResourceTags", 2_000),
    rate("L-161E93A6", "ListRetirableGrants", 100),
    rate("L-9DDDE6CA", "PutKeyPolicy", 15),
    rate("L-E1C93865", "ReplicateKey", 5),
    rate("L-74021A59", "RetireGrant", 50),
    rate("L-F20EBCB7", "RevokeGrant", 50),
    rate("L-FB1A2EEA", "RotateKeyOnDemand", 5),
    rate("L-88313D4A", "ScheduleKeyDeletion", 15),
    rate("L-7D6DE447", "TagResource", 10),
    rate("L-6375F442", "UntagResource", 5),
    rate("L-DB3BF542", "UpdateAlias", 5),
    rate("L-275D92F3", "UpdateCustomKeyStore", 5),
    rate("L-A3828E1F", "UpdateKeyDescription", 5),
    rate("L-F83AC7F7", "UpdatePrimaryRegion", 5),
    count(ResourceQuota::KEYS, "KeysPerAccount", "Customer Master Keys (CMKs)"),
    count(ResourceQuota::KEY_STORES, "CustomKeyStoresPerAccount", "Custom Key Stores"),
    count(ResourceQuota::ALIASES, "", "Aliases per CMK"),
    count(ResourceQuota::GRANTS, "", "Grants per CMK"),
    count(ResourceQuota::STORED_MEBIBYTES, "StoredMebibytes", "Size of all resources (MiB)"),
    Quota {
        kind: QuotaKind::Fixed,
        ..rate("L-0E66C9C0", "", ON_DEMAND_ROTATIONS as u64).named("On-demand rotations per CMK")
    },
];

/// Returns a value in thousandths.
#[must_use]
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the cast saturates
pub fn thousandths(value: f64) -> u64 {
    (value * 1000.0).round() as u64
}

/// The inverse of [`thousandths`].
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub fn units(thousandths: u64) -> f64 {
    thousandths as f64 / 1000.0
}

impl Quota {
    const fn named(self, name: &'static str) -> Self {
        Self { name: Some(name), ..self }
    }

    /// Returns the quota with this code or this name of its resource, in any letter case.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Self> {
        let is_named =
            |it: &&Self| [it.code, it.resource].iter().any(|it| it.eq_ignore_ascii_case(name));
        QUOTAS.iter().find(is_named).filter(|_| !name.is_empty())
    }

    /// Returns the name that Service Quotas shows.
    #[must_use]
    pub fn name(&self) -> String {
        match (self.name, self.resource.split_once('-')) {
            (Some(name), _) => name.to_owned(),
            (None, Some((operation, spec))) => format!("{operation} ({spec}) request rate"),
            (None, None) => format!("{} request rate", self.resource),
        }
    }

    /// Returns the default in thousandths. That of symmetric operations depends on the Region.
    #[must_use]
    pub fn default_in(&self, state: &RegionState) -> u64 {
        let factor = match state.region().as_str() {
            _ if self.code != Rate::SYMMETRIC.quota().code => 1,
            "us-east-1" | "us-west-2" | "eu-west-1" => 10,
            "us-east-2" | "ap-southeast-1" | "ap-southeast-2" | "ap-northeast-1"
            | "eu-central-1" | "eu-west-2" => 2,
            _ => 1,
        };
        self.default * factor * 1000
    }

    /// Returns the value for an account.
    #[must_use]
    pub fn value(&self, state: &RegionState, account: AccountId) -> f64 {
        let own = state.quota_value(account, self.code);
        units(own.map_or_else(|| self.default_in(state), |own| own.thousandths))
    }

    /// Returns the limit in thousandths, if it is enforced for an account.
    #[must_use]
    pub fn limit(
        &self,
        state: &RegionState,
        account: AccountId,
        enforces_rates: bool,
    ) -> Option<u64> {
        let is_enforced = enforces_rates || self.kind != QuotaKind::Rate;
        match state.quota_value(account, self.code) {
            Some(own) => (is_enforced || own.is_always_enforced).then_some(own.thousandths),
            None => is_enforced.then(|| self.default_in(state)),
        }
    }

    /// Returns the metric of its use by an account.
    #[must_use]
    pub fn usage(&self, account: AccountId) -> Option<Series> {
        let (name, kind) = match self.kind {
            _ if self.resource.is_empty() => return None,
            QuotaKind::Rate => ("CallCount", "API"),
            QuotaKind::Count | QuotaKind::Fixed => ("ResourceCount", "Resource"),
        };
        let dimensions =
            [("Class", "None"), ("Resource", self.resource), ("Service", "KMS"), ("Type", kind)];
        Some(Series::new(Some(account), USAGE, name, &dimensions).in_unit("None"))
    }
}

/// The quota of a request rate, by its place in [`QUOTAS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Rate(usize);

/// The quotas that one request uses. `ReEncrypt` can use two.
pub type Rates = [Option<Rate>; 2];

impl From<Rate> for String {
    fn from(rate: Rate) -> Self {
        rate.quota().resource.to_owned()
    }
}

impl TryFrom<String> for Rate {
    type Error = &'static str;

    fn try_from(resource: String) -> Result<Self, Self::Error> {
        Self::named(&resource).ok_or("an unknown quota")
    }
}

impl Rate {
    const SYMMETRIC: Self = Self(0);

    /// Returns its row.
    #[must_use]
    pub const fn quota(self) -> &'static Quota {
        &QUOTAS[self.0]
    }

    fn named(resource: &str) -> Option<Self> {
        QUOTAS.iter().position(|quota| quota.resource == resource).map(Self)
    }

    /// Returns the quota of cryptographic operations with a kind of key. AWS has none for ML-KEM.
    fn of_spec(spec: KeySpec) -> Option<Self> {
        let families =
            [("SYMMETRIC", 0), ("HMAC", 0), ("RSA", 1), ("ECC", 2), ("SM2", 2), ("ML_DSA", 3)];
        families
            .iter()
            .find(|(start, _)| spec.as_str().starts_with(start))
            .map(|(_, row)| Self(*row))
    }

    /// Returns the quotas of a request that uses `keys`.
    #[must_use]
    pub fn of(state: &RegionState, request: &Request, keys: &[KeyArn]) -> Rates {
        let of_pair = |spec: &str| [Self::named(&format!("GenerateDataKeyPair-{spec}")), None];
        let of_key = |index: usize| Self::of_spec(state.key(keys.get(index)?.key_id)?.spec);
        match request {
            Request::GenerateDataKeyPair(request) => of_pair(request.key_pair_spec.as_str()),
            Request::GenerateDataKeyPairWithoutPlaintext(request) => {
                of_pair(request.key_pair_spec.as_str())
            }
            Request::GenerateRandom(_) => [Some(Self::SYMMETRIC), None],
            request if is_shared(request.operation()) => {
                let first = of_key(0);
                [first, of_key(1).filter(|second| Some(*second) != first)]
            }
            request => [Self::named(request.operation().name()), None],
        }
    }
}

/// Returns whether an operation shares the quota of its kind of key.
const fn is_shared(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::Encrypt
            | Operation::Decrypt
            | Operation::ReEncrypt
            | Operation::GenerateDataKey
            | Operation::GenerateDataKeyWithoutPlaintext
            | Operation::GenerateMac
            | Operation::VerifyMac
            | Operation::Sign
            | Operation::Verify
            | Operation::DeriveSharedSecret
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_key_has_the_quota_of_its_family() {
        for (spec, family) in [
            ("SYMMETRIC_DEFAULT", "Symmetric"),
            ("HMAC_256", "Symmetric"),
            ("RSA_4096", "Rsa"),
            ("ECC_NIST_P256", "Ecc"),
            ("SM2", "Ecc"),
            ("ML_DSA_65", "Mldsa"),
        ] {
            let rate = Rate::of_spec(KeySpec::from_wire(spec).unwrap()).unwrap();
            assert_eq!(rate.quota().resource, format!("CryptographicOperations{family}"));
        }
    }

    #[test]
    fn each_other_rate_names_an_operation() {
        for quota in QUOTAS[4..].iter().filter(|quota| quota.kind == QuotaKind::Rate) {
            let operation = quota.resource.split('-').next().unwrap();
            assert!(Operation::from_name(operation).is_some(), "{operation}");
            assert_eq!(Quota::find(quota.code), Some(quota));
        }
    }
}

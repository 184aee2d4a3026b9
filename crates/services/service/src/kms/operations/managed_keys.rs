//! AWS managed keys. The aliases of all services are known; the key of an account is created when a
//! request needs it for the first time.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_crypto::{KeyMaterial, random};
use meridian_model::ids::split_kms_arn;
use meridian_model::{
    AccountId, AliasName, KeySpec, KeyUsageType, OriginType, Request, ServiceError,
};
use meridian_policy::ManagedKey;
use meridian_state::records::command::{CreateKey, CreateManagedKey};
use meridian_state::{Op, RegionState};

use crate::authorization::conditions::request::key_identifier;
use crate::key_ring::{KeyRing, log_internal};

/// Returns whether a request identifies its key by an alias that can be that of an AWS managed key.
pub(crate) fn names_managed_key(request: &Request) -> bool {
    key_identifier(request, true).is_some_and(|identifier| identifier.contains("alias/aws/"))
}

/// The alias of an AWS managed key of this Region.
pub(crate) struct ManagedAlias {
    pub(crate) account: AccountId,
    key: &'static ManagedKey,
}

impl ManagedAlias {
    /// Returns the alias with which a request identifies its key. An alias name without an ARN
    /// refers to `account`. The key that a re-encryption decrypts with exists already, or there
    /// could be no ciphertext.
    pub(crate) fn of_request(
        state: &RegionState,
        account: AccountId,
        request: &Request,
    ) -> Option<Self> {
        if !names_managed_key(request) {
            return None;
        }
        let identifier = key_identifier(request, true)?;
        let (account, alias) = match split_kms_arn(identifier) {
            Some(arn) if &arn.region == state.region() && arn.partition == state.partition() => {
                (arn.account, arn.resource)
            }
            Some(_) => return None,
            None => (account, identifier),
        };
        Some(Self { account, key: ManagedKey::of_alias(alias)? })
    }

    /// Returns the age of the key by the Region's clock; `None` if the account doesn't have it.
    pub(crate) fn age_of_key(&self, state: &RegionState) -> Option<Duration> {
        let alias = state.alias(self.account, &self.key.alias())?;
        Some(state.clock().since(alias.created_at))
    }

    /// Returns the ARN of the alias.
    pub(crate) fn arn(&self, state: &RegionState) -> String {
        state.alias_arn(self.account, &self.key.alias())
    }

    /// Returns the command that creates the key.
    pub(crate) fn creation(&self, state: &RegionState, ring: &KeyRing) -> Result<Op, ServiceError> {
        let Self { account, key } = *self;
        let key_id = random::single_region_key_id().map_err(log_internal("generating a key ID"))?;
        let material = KeyMaterial::generate_symmetric(state.partition())
            .map_err(log_internal("generating key material"))?;
        let new_key = CreateKey {
            key_id,
            account,
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            description: key.description(),
            policy: Some(key.policy(state.partition(), state.region(), account)),
            tags: BTreeMap::new(),
            material: Some(ring.new_material(state, account, key_id, &material)?),
        };
        Ok(Op::CreateManagedKey(CreateManagedKey { key: new_key, alias: key.alias() }))
    }
}

/// Returns the aliases that `account` has although there is no key for them yet, in their order.
pub(crate) fn aliases_without_key(
    state: &RegionState,
    account: AccountId,
) -> impl Iterator<Item = AliasName> + '_ {
    ManagedKey::predefined()
        .map(ManagedKey::alias)
        .filter(move |alias| state.alias(account, alias).is_none())
}

#[cfg(test)]
mod tests {
    use meridian_model::Partition;
    use meridian_model::shapes::DescribeKeyRequest;

    use super::*;

    const ACCOUNT: &str = "111122223333";

    /// Returns the account and the alias that a node sees in a request to describe `key_id`.
    fn alias_in(key_id: &str) -> Option<String> {
        let state = RegionState::new("eu-west-1".parse().expect("valid"), Partition::Aws);
        let request = DescribeKeyRequest { key_id: key_id.to_owned(), grant_tokens: Vec::new() };
        let account = ACCOUNT.parse().expect("12 digits");
        ManagedAlias::of_request(&state, account, &request.into()).map(|alias| alias.arn(&state))
    }

    #[test]
    fn requests_name_the_keys_of_this_region() {
        let arn =
            |region: &str, account: &str| format!("arn:aws:kms:{region}:{account}:alias/aws/ebs");
        let own = arn("eu-west-1", ACCOUNT);
        assert_eq!(alias_in("alias/aws/ebs"), Some(own.clone()));
        assert_eq!(alias_in(&own), Some(own));
        let foreign = arn("eu-west-1", "444455556666");
        assert_eq!(alias_in(&foreign), Some(foreign));
        for other in [&arn("us-east-1", ACCOUNT), "alias/aws/logs", "alias/ebs", "x:alias/aws/ebs"]
        {
            assert_eq!(alias_in(other), None, "{other}");
        }
    }
}

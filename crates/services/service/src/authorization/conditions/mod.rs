//! Values of condition keys for one decision.
//!
//! A value is computed only if a policy uses its key. The operation determines which keys have a
//! value. An absent key is not the same as an empty one (AWS KMS Developer Guide, "AWS KMS
//! condition keys", and "Permissions reference").
//!
//! [`global`] contains the keys of all AWS services, [`request`] those of request parameters. This
//! module contains the keys of the KMS key itself, and selects the keys that a decision has.
//! [`table`] lists the keys of each action.

pub(crate) mod global;
pub(crate) mod request;
pub(crate) mod table;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use meridian_crypto::AttestedRecipient;
use meridian_crypto::attestation::MeasurementSource;
use meridian_model::{
    AccountId, GrantOperation, KeySpec, KeyUsageType, MultiRegionKeyType, OriginType, Request,
    WireEnum,
};
use meridian_policy::{
    ConditionContext, ContextConstraint, ContextKey, ContextPairs, ContextValue, GrantTerms,
};
use meridian_state::{KeyRecord, RegionState};
use serde::{Deserialize, Serialize};

use crate::authorization::conditions::global::Global;
use crate::pending_usage::PendingUsage;

/// Condition context of one decision.
pub(crate) struct Conditions<'a> {
    pub(crate) global: Global<'a>,
    /// The action, without the prefix `kms:`.
    pub(crate) action: &'static str,
    pub(crate) request: &'a Request,
    pub(crate) subject: Subject<'a>,
    /// The recipient that the response is encrypted for.
    pub(crate) recipient: Option<&'a AttestedRecipient>,
    /// The uses of keys on this node that are not in the state yet.
    pub(crate) pending_usage: Option<&'a PendingUsage>,
    /// Returns true if a re-encryption has the same source and destination key.
    pub(crate) is_same_key: &'a dyn Fn() -> bool,
}

/// The resource of the action.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    /// A KMS key.
    Key(&'a RegionState, &'a KeyRecord),
    /// A KMS key, and the grant on it that is about to be retired.
    Grant(&'a RegionState, &'a KeyRecord, &'a GrantTerms),
    /// A KMS key that does not exist yet.
    NewKey(KeyProperties),
    /// Custom key stores. Only the caller's account is known.
    KeyStores,
    /// A key of this other account, which may not exist.
    HiddenKey(AccountId),
    /// An alias, or no resource.
    Other,
}

impl<'a> Subject<'a> {
    /// Returns the account of the KMS key, if the subject names one.
    pub(crate) const fn owner(self) -> Option<AccountId> {
        match self {
            Self::Key(_, key) | Self::Grant(_, key, _) => Some(key.account),
            Self::HiddenKey(owner) => Some(owner),
            Self::NewKey(_) | Self::KeyStores | Self::Other => None,
        }
    }

    /// Returns the KMS key, if it exists.
    fn key(self) -> Option<(&'a RegionState, &'a KeyRecord)> {
        match self {
            Self::Key(state, key) | Self::Grant(state, key, _) => Some((state, key)),
            Self::NewKey(_) | Self::KeyStores | Self::HiddenKey(_) | Self::Other => None,
        }
    }
}

/// Properties of a KMS key that is about to be created.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct KeyProperties {
    pub(crate) spec: KeySpec,
    pub(crate) usage: KeyUsageType,
    pub(crate) origin: OriginType,
    pub(crate) multi_region: Option<MultiRegionKeyType>,
}

impl KeyProperties {
    /// Returns the properties of a replica of `primary`.
    pub(crate) fn replica_of(primary: &KeyRecord) -> Self {
        let KeyRecord { spec, usage, origin, .. } = *primary;
        Self { spec, usage, origin, multi_region: Some(MultiRegionKeyType::Replica) }
    }
}

impl ConditionContext for Conditions<'_> {
    fn value(&self, key: &ContextKey) -> Option<ContextValue<'_>> {
        let (service, name) = key.name().split_once(':')?;
        match (service, key.attribute()) {
            ("kms", None) => self.kms(name),
            ("kms", Some(attribute)) => self.kms_attribute(name, attribute),
            ("aws", None) if name == "tagkeys" => some_of(request::tag_keys(self.request)),
            ("aws", None) if let Some(fact) = name.strip_prefix("resource") => {
                self.global.of_account(self.resource_account(), fact)
            }
            ("aws", Some(tag)) if name == "resourcetag" => self.tag_of_key(tag),
            ("aws", Some(tag)) if name == "requesttag" => self.request_tag(tag),
            _ => self.global.value(key),
        }
    }
}

impl<'a> Conditions<'a> {
    fn kms_attribute(&self, name: &str, attribute: &str) -> Option<ContextValue<'_>> {
        match name {
            "encryptioncontext" => many_or_one(matching(self.context_pairs(), attribute)),
            "recipientattestation" => {
                self.recipient.and_then(|recipient| measurement(recipient, attribute)).map(text)
            }
            _ => None,
        }
    }

    fn kms(&self, name: &str) -> Option<ContextValue<'_>> {
        match name {
            "encryptioncontextkeys" => some_of(self.context_pairs().map(|(name, _)| name)),
            "calleraccount" if self.has_caller_account() => {
                Some(text(self.global.caller().account.to_string()))
            }
            "viaservice" if self.has_via_service() => {
                self.global.via_service().map(ContextValue::One)
            }
            "grantconstrainttype" if let Subject::Grant(_, _, terms) = self.subject => {
                constraint_of(terms).map(|(kind, _)| one(kind))
            }
            "reencryptonsamekey" => self.is_re_encryption().then(|| boolean((self.is_same_key)())),
            "grantisforawsresource" => self.is_for_resource(),
            "policyname" => request::policy_name(self.request, self.action).map(one),
            "encryptionalgorithm" => {
                request::encryption_algorithm(self.request, self.is_destination()).map(one)
            }
            "requestalias" => {
                let alias = request::alias(self.request, self.is_destination());
                alias.filter(|_| matches!(self.subject, Subject::Key(..))).map(one)
            }
            _ => self.kms_of_key(name).or_else(|| self.kms_of_request(name)),
        }
    }

    fn has_caller_account(&self) -> bool {
        !matches!(self.subject, Subject::Other)
            || matches!(self.action, "GenerateRandom" | "ListAliases" | "ListKeys")
    }

    fn has_via_service(&self) -> bool {
        !matches!(self.subject, Subject::Other | Subject::KeyStores)
            || matches!(self.action, "ListAliases" | "ListKeys")
    }

    /// Keys that decisions about a KMS key have.
    fn kms_of_key(&self, name: &str) -> Option<ContextValue<'_>> {
        match name {
            "keyspec" | "customermasterkeyspec" => {
                self.key_properties()?.spec.as_str().into_context_value()
            }
            "keyusage" | "customermasterkeyusage" => {
                self.key_properties()?.usage.as_str().into_context_value()
            }
            "keyorigin" => self.key_properties()?.origin.as_str().into_context_value(),
            "multiregion" => Some(boolean(self.key_properties()?.multi_region.is_some())),
            "multiregionkeytype" => {
                self.key_properties()?.multi_region?.as_str().into_context_value()
            }
            "resourcealiases" => {
                let (state, key) = self.subject.key()?;
                some_of(state.aliases_of(key.key_id).map(|alias| alias.name.as_str()))
            }
            "trailingdayswithoutkeyusage"
                if matches!(self.action, "DisableKey" | "ScheduleKeyDeletion") =>
            {
                let (state, key) = self.subject.key()?;
                Some(text(self.days_without_use(state, key).to_string()))
            }
            _ => None,
        }
    }

    /// Keys of request parameters. Additional decisions for the same request, for example about
    /// tagging a new key, do not have them.
    fn kms_of_request(&self, name: &str) -> Option<ContextValue<'_>> {
        let is_creation =
            self.action == "CreateKey" && matches!(self.request, Request::ReplicateKey(_));
        let is_own = self.request.operation().name() == self.action;
        (is_own || is_creation).then(|| request::value(self.request, is_creation, name)).flatten()
    }

    /// Returns the whole days since the last use of a key. Without one, they count from its
    /// creation, or from the start of the tracking if that is later.
    fn days_without_use(&self, state: &RegionState, key: &KeyRecord) -> u64 {
        let now = self.global.now;
        let stored = state.last_use(key.key_id).map(|used| used.at);
        let pending = self.pending_usage.and_then(|it| it.last(key.key_id)).map(|used| used.at);
        let unused_since = || state.usage_tracked_since().unwrap_or(now).max(key.created_at);
        now.since(stored.max(pending).unwrap_or_else(unused_since)).as_secs() / (24 * 60 * 60)
    }

    fn key_properties(&self) -> Option<KeyProperties> {
        match self.subject {
            Subject::Key(state, key) | Subject::Grant(state, key, _) => {
                let role = key.multi_region.as_ref().map(|set| set.role(state.region()));
                Some(KeyProperties {
                    spec: key.spec,
                    usage: key.usage,
                    origin: key.origin,
                    multi_region: role,
                })
            }
            Subject::NewKey(key) => Some(key),
            Subject::KeyStores | Subject::HiddenKey(_) | Subject::Other => None,
        }
    }

    fn resource_account(&self) -> AccountId {
        match self.subject {
            Subject::Key(_, key) | Subject::Grant(_, key, _) => key.account,
            Subject::HiddenKey(owner) => owner,
            Subject::NewKey(_) | Subject::KeyStores | Subject::Other => {
                self.global.caller().account
            }
        }
    }

    /// Returns a tag of the key. A key that is being created has those of the request.
    fn tag_of_key(&self, tag: &str) -> Option<ContextValue<'a>> {
        if self.action == "CreateKey" {
            return self.request_tag(tag);
        }
        let (state, key) = self.subject.key()?;
        let tags = state.tags(key.key_id)?;
        many_or_one(matching(tags.iter().map(|(name, value)| (name.as_str(), value.as_str())), tag))
    }

    /// Returns a tag of the request. For `UntagResource`, returns the value that the key has for
    /// the tag.
    fn request_tag(&self, tag: &str) -> Option<ContextValue<'a>> {
        if let Request::UntagResource(request) = self.request {
            let (state, key) = self.subject.key()?;
            let removed = state.tags(key.key_id)?.iter().filter(|(name, _)| {
                name.eq_ignore_ascii_case(tag) && request.tag_keys.contains(name)
            });
            return many_or_one(removed.map(|(_, value)| value.as_str()));
        }
        many_or_one(matching(request::tags(self.request), tag))
    }

    /// Returns the pairs of the encryption context. Only symmetric encryption keys have one (AWS
    /// KMS Developer Guide, "kms:EncryptionContext:context-key"), so it is ignored in requests for
    /// other keys.
    fn context_pairs(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let has_context =
            self.key_properties().is_none_or(|key| key.spec == KeySpec::SymmetricDefault);
        let pairs = if let Subject::Grant(_, _, terms) = self.subject {
            constraint_of(terms).map(|(_, pairs)| pairs)
        } else {
            request::encryption_context(self.request, self.is_destination())
        };
        pairs
            .filter(|_| has_context)
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    fn is_for_resource(&self) -> Option<ContextValue<'_>> {
        let has_it = matches!(
            self.request,
            Request::CreateGrant(_) | Request::ListGrants(_) | Request::RevokeGrant(_)
        );
        has_it.then(|| boolean(self.global.via_service().is_some()))
    }

    fn is_re_encryption(&self) -> bool {
        matches!(self.request, Request::ReEncrypt(_))
    }

    /// Returns true if the decision is about the destination key of a re-encryption.
    fn is_destination(&self) -> bool {
        self.action == GrantOperation::ReEncryptTo.as_str()
    }
}

/// Returns the type and the pairs of the constraint of a grant on the encryption context.
fn constraint_of(terms: &GrantTerms) -> Option<(&'static str, &ContextPairs)> {
    Some(match terms.constraints.encryption_context.as_ref()? {
        ContextConstraint::Equals(pairs) => ("EncryptionContextEquals", pairs),
        ContextConstraint::Subset(pairs) => ("EncryptionContextSubset", pairs),
    })
}

/// Returns the measurement `name` of an attested recipient, in lower-case hexadecimal digits.
fn measurement(recipient: &AttestedRecipient, name: &str) -> Option<String> {
    let name = name.to_ascii_lowercase();
    let register = |index: &str| index.parse().ok().and_then(|index| recipient.register(index));
    let bytes = match recipient.measurement_source {
        MeasurementSource::Enclave if name == "imagesha384" => recipient.image_sha384(),
        MeasurementSource::Enclave => register(name.strip_prefix("pcr")?),
        MeasurementSource::Tpm => register(name.strip_prefix("nitrotpmpcr")?),
    }?;
    Some(bytes.iter().fold(String::with_capacity(96), |text, byte| text + &format!("{byte:02x}")))
}

/// Returns the values of the pairs with this name in any case. Names of condition keys are not
/// case-sensitive, but tag keys and encryption context names are, so there can be several.
fn matching<'a>(
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
    name: &str,
) -> impl Iterator<Item = &'a str> {
    pairs.filter(move |pair| pair.0.eq_ignore_ascii_case(name)).map(|pair| pair.1)
}

fn many_or_one<'a>(mut values: impl Iterator<Item = &'a str>) -> Option<ContextValue<'a>> {
    let first = values.next()?;
    let rest: Vec<Cow<'a, str>> = values.map(Cow::Borrowed).collect();
    if rest.is_empty() {
        return Some(one(first));
    }
    Some(ContextValue::Many(std::iter::once(Cow::Borrowed(first)).chain(rest).collect()))
}

/// Returns a list value. An empty list counts as absent.
fn some_of<'a>(values: impl Iterator<Item: Into<Cow<'a, str>>>) -> Option<ContextValue<'a>> {
    let values: Vec<Cow<'a, str>> = values.map(Into::into).collect();
    (!values.is_empty()).then_some(ContextValue::Many(values))
}

fn one(value: &str) -> ContextValue<'_> {
    ContextValue::One(Cow::Borrowed(value))
}

fn text(value: String) -> ContextValue<'static> {
    ContextValue::One(Cow::Owned(value))
}

fn boolean(value: bool) -> ContextValue<'static> {
    one(if value { "true" } else { "false" })
}

/// Conversion to `Some(one(value))`, for the end of a chain of `?`.
trait IntoContextValue {
    fn into_context_value(self) -> Option<ContextValue<'static>>;
}

impl IntoContextValue for &'static str {
    fn into_context_value(self) -> Option<ContextValue<'static>> {
        Some(one(self))
    }
}

//! Condition keys of request parameters, and other data of the request for decisions.
//!
//! An omitted parameter has its default value. The exceptions are
//! `kms:BypassPolicyLockoutSafetyCheck` and `kms:ExpirationModel`: the developer guide shows
//! policies that check whether the client sent them.

use std::borrow::Cow;

use meridian_identity::credentials::is_service_principal;
use meridian_model::shapes::{CreateGrantRequest, GrantConstraints, Tag};
use meridian_model::{EncryptionAlgorithmSpec, MessageType, Request, Timestamp, WireEnum};
use meridian_policy::{ContextPairs, ContextValue};

use crate::authorization::conditions::{boolean, one, some_of, text};

/// Default waiting period of a deletion, in days.
pub(crate) const DEFAULT_WINDOW_DAYS: u32 = 30;

/// Default rotation period, in days.
pub(crate) const DEFAULT_PERIOD_DAYS: u32 = 365;

/// Returns the value of `kms:<name>`, if the request has that parameter. `is_creation` is true if
/// the decision is about the replica that `ReplicateKey` creates.
pub(super) fn value<'a>(
    request: &'a Request,
    is_creation: bool,
    name: &str,
) -> Option<ContextValue<'a>> {
    match request {
        Request::CreateGrant(request) => of_grant(request, name),
        Request::CreateKey(request) if name == BYPASS => {
            request.bypass_policy_lockout_safety_check.map(boolean)
        }
        Request::PutKeyPolicy(request) if name == BYPASS => {
            request.bypass_policy_lockout_safety_check.map(boolean)
        }
        Request::ReplicateKey(request) if is_creation && name == BYPASS => {
            request.bypass_policy_lockout_safety_check.map(boolean)
        }
        Request::ReplicateKey(request) if !is_creation && name == "replicaregion" => {
            Some(one(&request.replica_region))
        }
        Request::UpdatePrimaryRegion(request) if name == "primaryregion" => {
            Some(one(&request.primary_region))
        }
        Request::ScheduleKeyDeletion(request)
            if name == "schedulekeydeletionpendingwindowindays" =>
        {
            Some(text(request.pending_window_in_days.unwrap_or(DEFAULT_WINDOW_DAYS).to_string()))
        }
        Request::EnableKeyRotation(request) if name == "rotationperiodindays" => {
            Some(text(request.rotation_period_in_days.unwrap_or(DEFAULT_PERIOD_DAYS).to_string()))
        }
        Request::ImportKeyMaterial(request) => match name {
            "expirationmodel" => request.expiration_model.map(wire_value),
            "validto" => request.valid_to.map(|at| text(epoch_seconds(at))),
            _ => None,
        },
        Request::GetParametersForImport(request) => match name {
            "wrappingalgorithm" => Some(wire_value(request.wrapping_algorithm)),
            "wrappingkeyspec" => Some(wire_value(request.wrapping_key_spec)),
            _ => None,
        },
        request => algorithm(request, name),
    }
}

const BYPASS: &str = "bypasspolicylockoutsafetycheck";

/// The name of the key policy that its owner manages.
pub(crate) const DEFAULT_POLICY_NAME: &str = "default";

/// Returns the name of the key policy that a decision about `action` is about. Other requests than
/// those two, such as `CreateKey`, are only concerned with the default one: the lockout safety
/// check asks for `PutKeyPolicy`.
pub(super) fn policy_name<'a>(request: &'a Request, action: &str) -> Option<&'a str> {
    let named = match request {
        Request::GetKeyPolicy(request) => request.policy_name.as_deref(),
        Request::PutKeyPolicy(request) => request.policy_name.as_deref(),
        _ => None,
    };
    matches!(action, "GetKeyPolicy" | "PutKeyPolicy").then(|| named.unwrap_or(DEFAULT_POLICY_NAME))
}

fn algorithm(request: &Request, name: &str) -> Option<ContextValue<'static>> {
    let message_type = |given: Option<MessageType>| wire_value(given.unwrap_or(MessageType::Raw));
    match (request, name) {
        (Request::Sign(request), "signingalgorithm") => Some(wire_value(request.signing_algorithm)),
        (Request::Verify(request), "signingalgorithm") => {
            Some(wire_value(request.signing_algorithm))
        }
        (Request::Sign(request), "messagetype") => Some(message_type(request.message_type)),
        (Request::Verify(request), "messagetype") => Some(message_type(request.message_type)),
        (Request::GenerateMac(request), "macalgorithm") => Some(wire_value(request.mac_algorithm)),
        (Request::VerifyMac(request), "macalgorithm") => Some(wire_value(request.mac_algorithm)),
        (Request::DeriveSharedSecret(request), "keyagreementalgorithm") => {
            Some(wire_value(request.key_agreement_algorithm))
        }
        (Request::Encapsulate(request), "encapsulationalgorithm") => {
            Some(wire_value(request.encapsulation_algorithm))
        }
        (Request::Decapsulate(request), "encapsulationalgorithm") => {
            Some(wire_value(request.encapsulation_algorithm))
        }
        (Request::GenerateDataKeyPair(request), "datakeypairspec") => {
            Some(wire_value(request.key_pair_spec))
        }
        (Request::GenerateDataKeyPairWithoutPlaintext(request), "datakeypairspec") => {
            Some(wire_value(request.key_pair_spec))
        }
        _ => None,
    }
}

fn of_grant<'a>(request: &'a CreateGrantRequest, name: &str) -> Option<ContextValue<'a>> {
    let given = |value: &'a Option<String>| value.as_deref().map(one);
    // A service is the same party in both members, so a Deny must apply to both.
    let service = |principal: &'a Option<String>| {
        principal.as_deref().filter(|name| is_service_principal(name)).map(one)
    };
    match name {
        "grantoperations" => some_of(request.operations.iter().map(|operation| operation.as_str())),
        "granteeprincipal" => given(&request.grantee_principal),
        "granteeserviceprincipal" => given(&request.grantee_service_principal)
            .or_else(|| service(&request.grantee_principal)),
        "retiringprincipal" => given(&request.retiring_principal),
        "retiringserviceprincipal" => given(&request.retiring_service_principal)
            .or_else(|| service(&request.retiring_principal)),
        "grantconstraintsourcearn" => given(&request.constraints.as_ref()?.source_arn),
        "grantconstrainttype" => {
            constraint(request.constraints.as_ref()?).map(|(kind, _)| one(kind))
        }
        _ => None,
    }
}

/// Returns the type of the encryption context constraint, and its pairs. An empty map counts as
/// omitted.
fn constraint(constraints: &GrantConstraints) -> Option<(&'static str, &ContextPairs)> {
    let given =
        |pairs: &Option<ContextPairs>| pairs.as_ref().is_some_and(|pairs| !pairs.is_empty());
    if given(&constraints.encryption_context_equals) {
        return constraints
            .encryption_context_equals
            .as_ref()
            .map(|pairs| ("EncryptionContextEquals", pairs));
    }
    let subset = constraints.encryption_context_subset.as_ref().filter(|pairs| !pairs.is_empty());
    subset.map(|pairs| ("EncryptionContextSubset", pairs))
}

/// Returns the encryption context of a decision. Each side of a re-encryption has its own. For a
/// new grant, it is that of the constraint.
pub(crate) fn encryption_context(request: &Request, is_destination: bool) -> Option<&ContextPairs> {
    match request {
        Request::Encrypt(request) => Some(&request.encryption_context),
        Request::Decrypt(request) => Some(&request.encryption_context),
        Request::GenerateDataKey(request) => Some(&request.encryption_context),
        Request::GenerateDataKeyWithoutPlaintext(request) => Some(&request.encryption_context),
        Request::GenerateDataKeyPair(request) => Some(&request.encryption_context),
        Request::GenerateDataKeyPairWithoutPlaintext(request) => Some(&request.encryption_context),
        Request::ReEncrypt(request) if is_destination => {
            Some(&request.destination_encryption_context)
        }
        Request::ReEncrypt(request) => Some(&request.source_encryption_context),
        Request::CreateGrant(request) => {
            constraint(request.constraints.as_ref()?).map(|(_, pairs)| pairs)
        }
        _ => None,
    }
}

/// Returns the algorithm of an operation that encrypts or decrypts. Data keys are always encrypted
/// symmetrically.
pub(super) fn encryption_algorithm(
    request: &Request,
    is_destination: bool,
) -> Option<&'static str> {
    let given = match request {
        Request::Encrypt(request) => request.encryption_algorithm,
        Request::Decrypt(request) => request.encryption_algorithm,
        Request::ReEncrypt(request) if is_destination => request.destination_encryption_algorithm,
        Request::ReEncrypt(request) => request.source_encryption_algorithm,
        Request::GenerateDataKey(_)
        | Request::GenerateDataKeyWithoutPlaintext(_)
        | Request::GenerateDataKeyPair(_)
        | Request::GenerateDataKeyPairWithoutPlaintext(_) => None,
        _ => return None,
    };
    Some(given.unwrap_or(EncryptionAlgorithmSpec::SymmetricDefault).as_str())
}

/// Returns the alias name, if a cryptographic request, `DescribeKey` or `GetPublicKey` identifies
/// its key by an alias.
pub(super) fn alias(request: &Request, is_destination: bool) -> Option<&str> {
    let identifier = key_identifier(request, is_destination)?;
    let resource =
        if identifier.starts_with("arn:") { identifier.splitn(6, ':').nth(5)? } else { identifier };
    resource.starts_with("alias/").then_some(resource)
}

/// Returns the key identifier of a request that accepts aliases.
pub(crate) fn key_identifier(request: &Request, is_destination: bool) -> Option<&str> {
    Some(match request {
        Request::Decapsulate(request) => &request.key_id,
        Request::Decrypt(request) => request.key_id.as_ref()?,
        Request::DeriveSharedSecret(request) => &request.key_id,
        Request::DescribeKey(request) => &request.key_id,
        Request::Encapsulate(request) => &request.key_id,
        Request::Encrypt(request) => &request.key_id,
        Request::GenerateDataKey(request) => &request.key_id,
        Request::GenerateDataKeyPair(request) => &request.key_id,
        Request::GenerateDataKeyPairWithoutPlaintext(request) => &request.key_id,
        Request::GenerateDataKeyWithoutPlaintext(request) => &request.key_id,
        Request::GenerateMac(request) => &request.key_id,
        Request::GetPublicKey(request) => &request.key_id,
        Request::ReEncrypt(request) if is_destination => &request.destination_key_id,
        Request::ReEncrypt(request) => request.source_key_id.as_ref()?,
        Request::Sign(request) => &request.key_id,
        Request::Verify(request) => &request.key_id,
        Request::VerifyMac(request) => &request.key_id,
        _ => return None,
    })
}

/// Returns the tags that a request adds to a key.
pub(super) fn tags(request: &Request) -> impl Iterator<Item = (&str, &str)> + Clone {
    let tags: &[Tag] = match request {
        Request::CreateKey(request) => &request.tags,
        Request::ReplicateKey(request) => &request.tags,
        Request::TagResource(request) => &request.tags,
        _ => &[],
    };
    tags.iter().map(|tag| (tag.tag_key.as_str(), tag.tag_value.as_str()))
}

/// Returns the names of the tags that a request adds to a key or removes from it.
pub(super) fn tag_keys(request: &Request) -> impl Iterator<Item = &str> {
    let removed = match request {
        Request::UntagResource(request) => request.tag_keys.as_slice(),
        _ => &[],
    };
    tags(request).map(|tag| tag.0).chain(removed.iter().map(String::as_str))
}

fn wire_value<T: WireEnum>(value: T) -> ContextValue<'static> {
    ContextValue::One(Cow::Borrowed(value.as_str()))
}

/// Returns the Unix time in seconds, with milliseconds if there are any.
fn epoch_seconds(at: Timestamp) -> String {
    at.as_epoch_seconds().to_string()
}

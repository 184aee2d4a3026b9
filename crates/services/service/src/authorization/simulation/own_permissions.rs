//! The permissions of the caller, for requests whose parameters are not known yet.

use meridian_model::{GrantOperation, WireEnum as _};
use meridian_model::{KeySpec, KeyUsageType, OriginType};
use meridian_policy::{GrantScope, Mismatch, Steps};
use meridian_policy::{GrantTerms, Inquiry, RequestContext, Target, action};

use super::action_name;
use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::{KeyProperties, Subject};

/// The most grants of the caller that are evaluated for one action.
const GRANTS_MAX: usize = 100;

/// Returns false if the caller lacks a permission of KMS. Returns true if it has it, or if a
/// condition on the parameters of the request decides. An ARN that ends with `:alias/*` has a name
/// that is not known yet.
pub(crate) fn could_be_allowed(access: &Access<'_>, action: &str, resource: &str) -> bool {
    let Ok(name) = action_name(action) else { return false };
    let action = format!("kms:{name}");
    let decide = |target, grants: &[&GrantTerms], inquiry: &Inquiry<'_>| {
        let explanation = inquiry.explain(&action, target, grants);
        // A statement about somebody else says nothing about the caller.
        let concerns_caller = |place, index| {
            let mut reports = explanation.statements.iter();
            reports.any(|it| {
                (it.place, it.index) == (place, index)
                    && matches!(it.outcome, Ok(_) | Err(Mismatch::Condition { .. }))
            })
        };
        explanation.decision.is_ok()
            || inquiry.policies_in_order(target).any(|(place, policy)| {
                policy.key_uses().any(|it| {
                    is_of_parameters(name, it.key.name()) && concerns_caller(place, it.index)
                })
            })
    };
    if action::IN_ACCOUNT.contains(&name) {
        let scope = access.scope();
        let on_account = |it: &Inquiry<'_>| decide(Target::Account(&scope), &[], it);
        return access.decide(name, subject_in_account(name), None, on_account);
    }
    if resource.contains(":alias/") {
        let target = Target::Resource { arn: resource, owner: access.account() };
        let has_open_name = resource.ends_with(":alias/*");
        return access.decide(name, Subject::Other, None, |inquiry| {
            let mut policies = inquiry.policies_in_order(target);
            decide(target, &[], inquiry)
                || has_open_name && policies.any(|(_, policy)| policy.could_allow(&action))
        });
    }
    let Ok(key) = access.find(resource, IdentifierForms::Key) else { return false };
    // The answer about a key of another account would tell about its policy, without a record
    // there.
    if key.account != access.account() {
        return false;
    }
    let arn = access.state.key_arn(&key);
    let request = RequestContext { encryption_context: None, source_arn: None };
    let wanted = || Some(GrantScope::of_request(GrantOperation::from_wire(name)?, &request));
    let search = Steps::of_decision();
    let grants = access.grants_on(key.key_id, None, &search, wanted).take(GRANTS_MAX);
    let grants: Vec<&GrantTerms> = grants.map(|grant| &grant.terms).collect();
    access.decide_on_key(name, &key, |it| decide(Target::Key { key: &arn, request }, &grants, it))
}

/// Returns the subject of an action that is not about an existing key.
pub(super) fn subject_in_account(action: &str) -> Subject<'static> {
    match action {
        "CreateKey" => Subject::NewKey(KeyProperties {
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            multi_region: None,
        }),
        action if action.contains("CustomKeyStore") => Subject::KeyStores,
        _ => Subject::Other,
    }
}

/// Returns whether the parameters of a request give a condition key its value.
fn is_of_parameters(action: &str, key: &str) -> bool {
    let is_of_key = key.starts_with("kms:key")
        || key.starts_with("kms:customermasterkey")
        || key.starts_with("kms:multiregion");
    match key {
        "aws:requesttag" | "aws:tagkeys" => true,
        "kms:resourcealiases" | "kms:calleraccount" | "kms:viaservice" => false,
        _ if is_of_key => action == "CreateKey",
        _ => key.starts_with("kms:"),
    }
}

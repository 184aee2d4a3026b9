//! AWS managed policies. They are part of the program, are the same in every account, and never
//! change.

use meridian_model::{AccountId, Partition, PolicyArn, ServiceError, Timestamp};
use meridian_policy::managed;
use meridian_policy::managed::ManagedPolicy;
use meridian_state::RegionState;
use meridian_state::rules::identities::refusals;
use meridian_state::tables::identities::PolicyUse;
use sha2::{Digest as _, Sha256};

use crate::iam::authority::Authority;
use crate::iam::response_members::Uses;

/// The only version of an AWS managed policy.
pub(super) const PROVIDED_VERSION: u32 = 1;

/// Creation time of the AWS managed policies: 6 February 2015, 18:39:46 UTC, the day on which AWS
/// published the first ones.
pub(super) const PROVIDED_AT: Timestamp = Timestamp::from_millis(1_423_247_986_000);

/// An AWS managed policy.
#[derive(Clone, Debug)]
pub(super) struct AwsManagedPolicy {
    pub(super) arn: PolicyArn,
    /// `ANPA…`, the same in every account.
    pub(super) id: String,
    pub(super) description: &'static str,
    pub(super) document: &'static str,
}

impl AwsManagedPolicy {
    fn new(arn: PolicyArn, policy: &ManagedPolicy) -> Self {
        let ManagedPolicy { description, document, .. } = *policy;
        Self { id: id(arn.name().as_str()), arn, description, document }
    }
}

/// Returns all AWS managed policies, ordered by name.
pub(super) fn aws_managed_policies(partition: Partition) -> impl Iterator<Item = AwsManagedPolicy> {
    let mut all: Vec<&ManagedPolicy> = managed::all().collect();
    all.sort_unstable_by_key(|policy| policy.name);
    all.into_iter().map(move |policy| {
        let text = format!("arn:{partition}:iam::aws:policy{}{}", policy.path, policy.name);
        AwsManagedPolicy::new(text.parse().expect("AWS managed policies have valid ARNs"), policy)
    })
}

/// Returns the AWS managed policy with the ARN `arn`.
pub(super) fn find_aws_managed_policy(
    authority: &Authority<'_>,
    arn: &PolicyArn,
) -> Result<AwsManagedPolicy, ServiceError> {
    if is_emulated(authority, arn) {
        return Ok(AwsManagedPolicy::new(arn.clone(), &managed::UNKNOWN));
    }
    aws_managed_policies(authority.state.partition())
        .find(|policy| policy.arn == *arn)
        .ok_or_else(|| refusals::no_such_policy(arn))
}

/// Returns whether this is an AWS managed policy that Meridian lacks, in a cluster that accepts it.
pub(super) fn is_emulated(authority: &Authority<'_>, arn: &PolicyArn) -> bool {
    authority.configured.danger_accepts_unknown_names()
        && arn.owner().is_none()
        && managed::document_of(arn).is_none()
}

/// Returns an ID that is derived from the name: `ANPA` and 17 base32 characters.
fn id(name: &str) -> String {
    const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let digest = Sha256::digest(name);
    let letters = digest.iter().take(17).map(|byte| char::from(ALPHABET[usize::from(byte % 32)]));
    "ANPA".chars().chain(letters).collect()
}

/// Counts the users, groups and roles of `account` that use a policy.
pub(super) fn uses(state: &RegionState, account: AccountId, arn: &PolicyArn) -> Uses {
    let mut uses = Uses::default();
    for (policy_use, entity) in state.identities().users_of_policy(arn) {
        let count = match policy_use {
            PolicyUse::Attached => &mut uses.attached,
            PolicyUse::Boundary => &mut uses.as_boundary,
        };
        *count += u64::from(entity.account == account);
    }
    uses
}

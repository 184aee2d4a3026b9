//! All policy documents of a Region, with their resources.

use meridian_model::PolicyTarget;
use meridian_policy::{PolicyKind, StoredPolicy};

use crate::records::identities::Policies;
use crate::records::rows::IdentityRow;
use crate::tables::identities::IdentityTable;
use crate::tables::region_state::RegionState;

/// A policy document and the resource that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyDocument {
    /// The ARN of the key, user, group, role or managed policy, or the account.
    pub resource: String,
    /// The name of an inline or service control policy, or the version of a managed one.
    pub name: Option<String>,
    /// The kind of the policy.
    pub kind: PolicyKind,
    /// The document.
    pub document: StoredPolicy,
}

impl RegionState {
    /// Returns all policy documents that were set by a request; default policies are not included.
    pub fn policy_documents(&self) -> impl Iterator<Item = PolicyDocument> + '_ {
        let of_keys = self.keys().filter_map(|key| {
            let document = self.key_policy(key.key_id)?.clone();
            Some(PolicyDocument {
                resource: self.key_arn(key).to_string(),
                name: None,
                kind: PolicyKind::Key,
                document,
            })
        });
        let identities = self.identities();
        of_keys
            .chain(identities.shared_rows().flat_map(move |row| self.policies_in(identities, &row)))
    }

    fn policies_in(&self, identities: &IdentityTable, row: &IdentityRow) -> Vec<PolicyDocument> {
        let partition = self.partition();
        match row {
            IdentityRow::User(row) => inline(&row.arn(partition), &row.policies),
            IdentityRow::Group(row) => inline(&row.arn(partition), &row.policies),
            IdentityRow::Role(row) => {
                let resource = row.arn(partition);
                let document = row.trust.clone();
                let mut all = inline(&resource, &row.policies);
                all.push(PolicyDocument {
                    resource,
                    name: None,
                    kind: PolicyKind::Trust,
                    document,
                });
                all
            }
            IdentityRow::Policy(policy) => {
                let resource = policy.arn(partition).to_string();
                let versions = identities.policy_versions(policy);
                let kept = versions.map(|version| PolicyDocument {
                    resource: resource.clone(),
                    name: Some(format!("v{}", version.version)),
                    kind: PolicyKind::Identity,
                    document: version.document.clone(),
                });
                kept.collect()
            }
            IdentityRow::ControlPolicy(policy) => vec![PolicyDocument {
                resource: format!("account {}", policy.account),
                name: Some(policy.name.to_string()),
                kind: PolicyKind::Identity,
                document: policy.document.clone(),
            }],
            IdentityRow::UnitPolicy(policy) => vec![PolicyDocument {
                resource: PolicyTarget::Unit(policy.unit.clone()).described(),
                name: Some(policy.name.to_string()),
                kind: PolicyKind::Identity,
                document: policy.document.clone(),
            }],
            IdentityRow::Regions(_)
            | IdentityRow::PolicyVersion(_)
            | IdentityRow::AccessKey(_)
            | IdentityRow::SessionKey(_)
            | IdentityRow::InstanceProfile(_)
            | IdentityRow::AccountAlias(_)
            | IdentityRow::Membership(_)
            | IdentityRow::OidcProvider(_) => Vec::new(),
        }
    }
}

fn inline(resource: &str, policies: &Policies) -> Vec<PolicyDocument> {
    let kept = policies.inline.iter().map(|(name, document)| PolicyDocument {
        resource: resource.to_owned(),
        name: Some(name.to_string()),
        kind: PolicyKind::Identity,
        document: document.clone(),
    });
    kept.collect()
}

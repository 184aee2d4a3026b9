//! The managed policies that the service includes. Those that are about many services of AWS have
//! only their actions of the services that Meridian has.
//!
//! AWS Managed Policy Reference Guide.

mod monitoring;

use std::sync::LazyLock;

use meridian_model::PolicyArn;

use crate::stored::StoredPolicy;

/// A managed policy that belongs to no account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManagedPolicy {
    /// Its path; its ARN is `arn:<partition>:iam::aws:policy<path><name>`.
    pub path: &'static str,
    /// Its name.
    pub name: &'static str,
    /// The description of its purpose.
    pub description: &'static str,
    /// Its document.
    pub document: &'static str,
}

/// Allows everything.
pub const ADMINISTRATOR_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "AdministratorAccess",
    description: "Provides full access to all services and resources.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
        r#""Action":"*","Resource":"*"}]}"#
    ),
};

/// Allows creating keys, and reading everything about all keys (AWS KMS Developer Guide, "AWS
/// managed policies for AWS KMS").
pub const KEY_MANAGEMENT_POWER_USER: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "AWSKeyManagementServicePowerUser",
    description: "Provides access to the key management service.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
        r#""Action":["kms:CreateAlias","kms:CreateKey","kms:DeleteAlias","kms:Describe*","#,
        r#""kms:GenerateRandom","kms:Get*","kms:List*","kms:TagResource","kms:UntagResource","#,
        r#""iam:ListGroups","iam:ListRoles","iam:ListUsers"],"Resource":"*"}]}"#
    ),
};

/// Allows reading and changing identities.
pub const IAM_FULL_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "IAMFullAccess",
    description: "Provides full access to identities.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
        r#""Action":["iam:*"],"Resource":"*"}]}"#
    ),
};

/// Allows reading identities.
pub const IAM_READ_ONLY_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "IAMReadOnlyAccess",
    description: "Provides read only access to identities.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
        r#""Action":["iam:Get*","iam:List*"],"Resource":"*"}]}"#
    ),
};

/// Allows reading everything.
const READ_ONLY_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "ReadOnlyAccess",
    description: "Provides read only access to all services and resources.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["#,
        r#""iam:Generate*","iam:Get*","iam:List*","iam:Simulate*","#,
        r#""kms:Describe*","kms:Get*","kms:List*","s3:Get*","s3:List*","#,
        r#""cloudformation:Describe*","cloudformation:Get*","cloudformation:List*","#,
        r#""cloudformation:ValidateTemplate","#,
        r#""cloudtrail:LookupEvents","cloudwatch:Describe*","cloudwatch:Get*","#,
        r#""cloudwatch:List*","events:Describe*","events:List*","events:Test*","#,
        r#""logs:Describe*","logs:ListTagsForResource","logs:TestMetricFilter","#,
        r#""servicequotas:Get*","servicequotas:List*","sns:Get*","sns:List*","tag:Get*","#,
        r#""sts:GetAccessKeyInfo","sts:GetCallerIdentity","sts:GetSessionToken"],"#,
        r#""Resource":"*"}]}"#
    ),
};

/// Allows reading the settings that matter for security.
const SECURITY_AUDIT: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "SecurityAudit",
    description: "Provides read access to the configuration of security.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["#,
        r#""iam:GenerateCredentialReport","iam:Get*","iam:List*","iam:Simulate*","#,
        r#""cloudtrail:LookupEvents","cloudwatch:Describe*","cloudwatch:ListTagsForResource","#,
        r#""events:Describe*","events:List*","events:TestEventPattern","servicequotas:Get*","#,
        r#""servicequotas:List*","sns:GetTopicAttributes","sns:ListSubscriptions","#,
        r#""sns:ListSubscriptionsByTopic","sns:ListTagsForResource","sns:ListTopics","#,
        r#""logs:Describe*","logs:ListTagsForResource","tag:GetResources","tag:GetTagKeys","#,
        r#""kms:Describe*","kms:Get*","kms:List*"],"Resource":"*"}]}"#
    ),
};

/// Allows everything except the management of identities.
const POWER_USER_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "PowerUserAccess",
    description: "Provides full access to all services, except the management of identities.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
        r#""NotAction":["iam:*","organizations:*","account:*"],"Resource":"*"},"#,
        r#"{"Effect":"Allow","Action":["iam:CreateServiceLinkedRole","#,
        r#""iam:DeleteServiceLinkedRole","iam:ListRoles"],"Resource":"*"}]}"#
    ),
};

/// Allows listing resources.
const VIEW_ONLY_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/job-function/",
    name: "ViewOnlyAccess",
    description: "Provides access to the lists of resources.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["#,
        r#""iam:GetAccountSummary","iam:GetLoginProfile","iam:List*","#,
        r#""kms:ListKeys","kms:ListResourceTags"],"Resource":"*"}]}"#
    ),
};

/// Allows only creating log groups here. Modules of Terraform attach it to the roles of functions.
const LAMBDA_BASIC_EXECUTION: ManagedPolicy = ManagedPolicy {
    path: "/service-role/",
    name: "AWSLambdaBasicExecutionRole",
    description: "Provides write access to logs.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["#,
        r#""logs:CreateLogGroup","logs:CreateLogStream","logs:PutLogEvents"],"Resource":"*"}]}"#
    ),
};

/// Allows reading stacks. `cdk bootstrap` attaches it to the role that deploys.
const CLOUDFORMATION_READ_ONLY_ACCESS: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "AWSCloudFormationReadOnlyAccess",
    description: "Provides read only access to CloudFormation.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["#,
        r#""cloudformation:Describe*","cloudformation:Get*","cloudformation:List*","#,
        r#""cloudformation:ValidateTemplate"],"Resource":"*"}]}"#
    ),
};

/// The policies, by the storage format from which every node has them.
const BY_FORMAT: [(u8, &[ManagedPolicy]); 4] = [
    (0, &[ADMINISTRATOR_ACCESS, KEY_MANAGEMENT_POWER_USER, IAM_FULL_ACCESS, IAM_READ_ONLY_ACCESS]),
    (
        11,
        &[
            READ_ONLY_ACCESS,
            SECURITY_AUDIT,
            POWER_USER_ACCESS,
            VIEW_ONLY_ACCESS,
            LAMBDA_BASIC_EXECUTION,
        ],
    ),
    (15, monitoring::POLICIES),
    (16, &[CLOUDFORMATION_READ_ONLY_ACCESS]),
];

/// Returns all managed policies.
pub fn all() -> impl Iterator<Item = &'static ManagedPolicy> {
    BY_FORMAT.iter().flat_map(|(_, policies)| *policies)
}

/// Returns the document of a policy without an account. It is compiled once and shared.
#[must_use]
pub fn document_of(arn: &PolicyArn) -> Option<&'static StoredPolicy> {
    static DOCUMENTS: LazyLock<Vec<StoredPolicy>> =
        LazyLock::new(|| all().map(|policy| StoredPolicy::from(policy.document)).collect());
    all().position(is_named_by(arn)).map(|at| &DOCUMENTS[at])
}

/// Stands in for an AWS managed policy that is not included. It allows nothing that Meridian does.
pub const UNKNOWN: ManagedPolicy = ManagedPolicy {
    path: "/",
    name: "Unknown",
    description: "Meridian does not know this policy. Here it allows and denies nothing.",
    document: concat!(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
        r#""Action":"none:Nothing","Resource":"*"}]}"#
    ),
};

/// Returns the document of [`UNKNOWN`].
#[must_use]
pub fn unknown_document() -> &'static StoredPolicy {
    static DOCUMENT: LazyLock<StoredPolicy> = LazyLock::new(|| UNKNOWN.document.into());
    &DOCUMENT
}

/// Returns whether every node that reads this storage format has the policy.
#[must_use]
pub fn is_known_in_format(arn: &PolicyArn, format: u8) -> bool {
    let known = BY_FORMAT.iter().filter(|(since, _)| *since <= format);
    known.flat_map(|(_, policies)| *policies).any(is_named_by(arn))
}

fn is_named_by(arn: &PolicyArn) -> impl Fn(&ManagedPolicy) -> bool {
    let name = arn.name();
    move |policy| policy.name == name.as_str() && policy.path == arn.path()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{Policy, PolicyKind};

    /// A node that doesn't know a policy yet ignores it, which must not give anyone more rights.
    #[test]
    fn no_included_policy_denies_anything() {
        assert!(all().all(|policy| !policy.document.contains("Deny")));
        assert!(crate::Policy::parse(UNKNOWN.document, crate::PolicyKind::Identity).is_ok());
    }

    #[test]
    fn all_are_valid() {
        for policy in all() {
            Policy::parse(policy.document, PolicyKind::Identity).expect(policy.name);
        }
    }

    #[test]
    fn a_new_policy_waits_until_every_node_has_it() {
        let arn = "arn:aws:iam::aws:policy/CloudWatchReadOnlyAccess".parse().unwrap();
        assert!(!is_known_in_format(&arn, 14) && is_known_in_format(&arn, 15));
        let policy = document_of(&arn).unwrap().compiled(PolicyKind::Identity);
        assert!(
            policy.could_allow("cloudwatch:GetMetricData") && !policy.could_allow("sns:Publish")
        );
    }
}

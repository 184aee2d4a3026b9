//! The requests that the console sends to IAM, and the parts of their responses that it reads.
//!
//! Users, groups and roles have the same operations under different names, so they share types.

use meridian_aws_protocol::documents::Time;
use meridian_aws_protocol::sigv4::Service;
use meridian_monitoring::shapes::Tag;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::Call;

/// The most items that IAM returns on one page.
pub(crate) const ITEMS_MAX: usize = 1_000;

/// Something that has policies. The names of the variants are those in the members of IAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entity {
    User,
    Group,
    Role,
}

macro_rules! responses {
    ($($name:ident { $($(#[$meta:meta])* $field:ident: $type:ty),+ $(,)? })+) => {$(
        #[derive(Clone, Debug, Default, Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        pub(crate) struct $name { $($(#[$meta])* pub(crate) $field: $type),+ }
    )+};
}

responses! {
    Identity {
        #[serde(alias = "UserName", alias = "GroupName", alias = "RoleName")]
        name: String,
        #[serde(alias = "UserId", alias = "GroupId", alias = "RoleId")]
        id: String,
        arn: String,
        path: String,
        create_date: Option<Time>,
        description: Option<String>,
        max_session_duration: Option<u64>,
        permissions_boundary: Option<Boundary>,
        assume_role_policy_document: Option<Document>,
        tags: Vec<Tag>,
        #[serde(alias = "UserPolicyList", alias = "GroupPolicyList", alias = "RolePolicyList")]
        inline_policies: Vec<InlinePolicy>,
        attached_managed_policies: Vec<AttachedPolicy>,
    }
    Boundary { permissions_boundary_arn: String }
    OneIdentity {
        #[serde(alias = "User", alias = "Group", alias = "Role")]
        identity: Identity,
    }
    Identities {
        #[serde(alias = "Users", alias = "Groups", alias = "Roles")]
        identities: Vec<Identity>,
        marker: Option<String>,
    }
    IdentityDetails {
        user_detail_list: Vec<Identity>,
        group_detail_list: Vec<Identity>,
        role_detail_list: Vec<Identity>,
        marker: Option<String>,
    }
    InlinePolicy { policy_name: String, policy_document: Document }
    InlinePolicyNames { policy_names: Vec<String> }
    AttachedPolicy { policy_arn: String }
    AttachedPolicies { attached_policies: Vec<AttachedPolicy> }
    ManagedPolicy {
        policy_name: String,
        arn: String,
        default_version_id: String,
        policy_version_list: Vec<PolicyVersion>,
    }
    OnePolicy { policy: ManagedPolicy }
    ManagedPolicies { policies: Vec<ManagedPolicy>, marker: Option<String> }
    PolicyVersion { document: Document, is_default_version: bool }
    OneVersion { policy_version: PolicyVersion }
    MatchedStatement { source_policy_type: String }
    Evaluation {
        eval_action_name: String,
        eval_decision: String,
        matched_statements: Vec<MatchedStatement>,
    }
    Evaluations { evaluation_results: Vec<Evaluation> }
}

/// A policy document, which IAM sends percent-encoded.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Document(String);

impl Document {
    pub(crate) fn text(&self) -> String {
        percent_decode_str(&self.0).decode_utf8_lossy().into_owned()
    }
}

fn call<T: DeserializeOwned>(operation: &'static str, parameters: Value) -> Call<T> {
    Call::of_json(Service::Iam, operation, parameters)
}

impl Entity {
    /// Returns the one of three operations that is for this kind.
    const fn operation(self, [of_user, of_group, of_role]: [&'static str; 3]) -> &'static str {
        match self {
            Self::User => of_user,
            Self::Group => of_group,
            Self::Role => of_role,
        }
    }

    const fn name_parameter(self) -> &'static str {
        self.operation(["UserName", "GroupName", "RoleName"])
    }

    pub(crate) fn list(self, most: usize, marker: Option<&str>) -> Call<Identities> {
        let operation = self.operation(["ListUsers", "ListGroups", "ListRoles"]);
        call(operation, json!({"MaxItems": most, "Marker": marker}))
    }

    /// Lists all of this kind with their policies.
    pub(crate) fn details(self, marker: Option<&str>) -> Call<IdentityDetails> {
        let filter = self.operation(["User", "Group", "Role"]);
        call("GetAccountAuthorizationDetails", json!({"Filter": [filter], "Marker": marker}))
    }

    pub(crate) fn get(self, name: &str) -> Call<OneIdentity> {
        call(
            self.operation(["GetUser", "GetGroup", "GetRole"]),
            json!({self.name_parameter(): name}),
        )
    }

    pub(crate) fn inline_policy(self, name: &str, policy: &str) -> Call<InlinePolicy> {
        let operation = self.operation(["GetUserPolicy", "GetGroupPolicy", "GetRolePolicy"]);
        call(operation, json!({self.name_parameter(): name, "PolicyName": policy}))
    }

    pub(crate) fn inline_policies(self, name: &str) -> Call<InlinePolicyNames> {
        self.list_of(
            name,
            self.operation(["ListUserPolicies", "ListGroupPolicies", "ListRolePolicies"]),
        )
    }

    pub(crate) fn attached_policies(self, name: &str) -> Call<AttachedPolicies> {
        let operations =
            ["ListAttachedUserPolicies", "ListAttachedGroupPolicies", "ListAttachedRolePolicies"];
        self.list_of(name, self.operation(operations))
    }

    fn list_of<T: DeserializeOwned>(self, name: &str, operation: &'static str) -> Call<T> {
        call(operation, json!({self.name_parameter(): name, "MaxItems": ITEMS_MAX}))
    }

    /// Returns a call that creates one of this kind, for display as a command.
    pub(crate) fn example(self) -> Call<OneIdentity> {
        let trust = "AssumeRolePolicyDocument";
        let operation = self.operation(["CreateUser", "CreateGroup", "CreateRole"]);
        let parameters =
            json!({self.name_parameter(): "example", trust: (self == Self::Role).then_some("")});
        call(operation, parameters).shown_as(trust, "file://trust-policy.json")
    }
}

pub(crate) fn groups_of(user: &str) -> Call<Identities> {
    Entity::User.list_of(user, "ListGroupsForUser")
}

pub(crate) fn policy(arn: &str) -> Call<OnePolicy> {
    call("GetPolicy", json!({"PolicyArn": arn}))
}

pub(crate) fn policy_version(arn: &str, version: &str) -> Call<OneVersion> {
    call("GetPolicyVersion", json!({"PolicyArn": arn, "VersionId": version}))
}

/// Lists the managed policies with their documents.
pub(crate) fn managed_policies(marker: Option<&str>) -> Call<ManagedPolicies> {
    let filter = ["LocalManagedPolicy", "AWSManagedPolicy"];
    call("GetAccountAuthorizationDetails", json!({"Filter": filter, "Marker": marker}))
}

pub(crate) fn simulate(principal: &str, actions: &[String], resource: &str) -> Call<Evaluations> {
    let parameters =
        json!({"PolicySourceArn": principal, "ActionNames": actions, "ResourceArns": [resource]});
    call("SimulatePrincipalPolicy", parameters)
}

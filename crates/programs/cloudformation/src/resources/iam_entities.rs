//! Roles, users, groups, instance profiles and OpenID Connect providers.

use serde_json::{Value, json};

use super::call::Service::Iam;
use super::call::{Call, Lookup, Step, items, steps};
use super::schema::Shape::{Integer, List, Object, Policy, Text};
use super::schema::{Property, TAGS, TEXTS, optional, required, unsupported};
use super::subject::Subject;
use super::{INERT, ResourceType};
use crate::template::evaluator::REF;

/// Nothing can exist under an invalid name, so a rollback has nothing to remove there either.
pub(super) const ABSENT: &[&str] = &["NoSuchEntity", "InvalidInput", "ValidationError"];

pub(super) const PATH: Property = optional("Path", Text).or("/");
const BOUNDARY: Property = optional("PermissionsBoundary", Text);
const MANAGED_POLICIES: Property = optional("ManagedPolicyArns", TEXTS).set_later();
const INLINE_POLICIES: Property = optional(
    "Policies",
    List(&Object(&[required("PolicyName", Text), required("PolicyDocument", Policy)])),
)
.set_later();

pub(super) const ROLE: ResourceType = ResourceType {
    name: "AWS::IAM::Role",
    properties: &[
        required("AssumeRolePolicyDocument", Policy),
        optional("Description", Text).dispensable(),
        MANAGED_POLICIES,
        optional("MaxSessionDuration", Integer(3_600, 43_200)),
        unsupported("MaxSigninSessionDuration").dispensable(),
        PATH.replacing(),
        BOUNDARY,
        INLINE_POLICIES,
        optional("RoleName", Text).replacing(),
        TAGS,
    ],
    values: &[
        (REF, |it| Kind::Role.name(it)),
        ("Arn", |it| Kind::Role.arn(it)),
        ("RoleId", |it| it.assigned_id.to_owned()),
    ],
    claims: |it| vec![Kind::Role.find(it)],
    create: Some(|it| Kind::Role.create(it)),
    assigned_field: Some("RoleId"),
    update: update_role,
    detach: |it| Kind::Role.detach(it),
    delete: |it| Kind::Role.delete(it),
    ..INERT
};

pub(super) const SERVICE_LINKED_ROLE: ResourceType = ResourceType {
    name: "AWS::IAM::ServiceLinkedRole",
    properties: &[
        required("AWSServiceName", Text).replacing(),
        optional("CustomSuffix", Text).replacing(),
        optional("Description", Text),
    ],
    values: &[(REF, |it| it.assigned_id.to_owned()), ("RoleName", |it| it.assigned_id.to_owned())],
    claims: |it| vec![find_linked_role(it)],
    create: Some(|it| Iam.call("CreateServiceLinkedRole", it.properties.clone().into())),
    assigned_field: Some("RoleName"),
    update: |old, new| {
        let role = json!({"RoleName": new.assigned_id, "Description": new.text("Description")});
        steps(old.differs(new, "Description").then(|| Iam.call("UpdateRole", role)))
    },
    delete: |it| {
        let delete = Iam.call("DeleteServiceLinkedRole", json!({"RoleName": it.assigned_id}));
        steps([delete.tolerating(ABSENT)])
    },
    ..INERT
};

pub(super) const USER: ResourceType = ResourceType {
    name: "AWS::IAM::User",
    properties: &[
        optional("Groups", TEXTS).set_later(),
        unsupported("LoginProfile").dispensable(),
        MANAGED_POLICIES,
        PATH,
        BOUNDARY,
        INLINE_POLICIES,
        TAGS,
        optional("UserName", Text).replacing(),
    ],
    values: &[(REF, |it| Kind::User.name(it)), ("Arn", |it| Kind::User.arn(it))],
    claims: |it| vec![Kind::User.find(it)],
    create: Some(|it| Kind::User.create(it)),
    update: |old, new| steps(Kind::User.update(old, new)),
    detach: |it| Kind::User.detach(it),
    delete: |it| Kind::User.delete(it),
    ..INERT
};

pub(super) const GROUP: ResourceType = ResourceType {
    name: "AWS::IAM::Group",
    properties: &[optional("GroupName", Text).replacing(), MANAGED_POLICIES, PATH, INLINE_POLICIES],
    values: &[(REF, |it| Kind::Group.name(it)), ("Arn", |it| Kind::Group.arn(it))],
    claims: |it| vec![Kind::Group.find(it)],
    create: Some(|it| Kind::Group.create(it)),
    update: |old, new| steps(Kind::Group.update(old, new)),
    detach: |it| Kind::Group.detach(it),
    delete: |it| Kind::Group.delete(it),
    ..INERT
};

pub(super) const USER_TO_GROUP_ADDITION: ResourceType = ResourceType {
    name: "AWS::IAM::UserToGroupAddition",
    properties: &[required("GroupName", Text).replacing(), required("Users", TEXTS).set_later()],
    holders: &["Users"],
    claims: |it| it.list("Users").iter().map(|user| find_membership(it, user)).collect(),
    update: |old, new| {
        let (before, after) = (memberships(old), memberships(new));
        let removed = before.iter().filter(|it| !after.contains(it)).cloned().map(leave_group);
        let added = after.iter().filter(|it| !before.contains(it)).cloned();
        steps(removed.chain(added.map(|membership| Iam.call("AddUserToGroup", membership))))
    },
    detach: |it| steps(memberships(it).into_iter().map(leave_group)),
    ..INERT
};

pub(super) const INSTANCE_PROFILE: ResourceType = ResourceType {
    name: "AWS::IAM::InstanceProfile",
    properties: &[
        optional("InstanceProfileName", Text).replacing(),
        PATH.replacing(),
        required("Roles", TEXTS).set_later(),
    ],
    values: &[(REF, |it| Kind::Profile.name(it)), ("Arn", |it| Kind::Profile.arn(it))],
    claims: |it| vec![Kind::Profile.find(it)],
    create: Some(|it| Kind::Profile.create(it)),
    update: |old, new| {
        let removed = old.items_not_in(new, "Roles").into_iter().map(|it| remove_role(new, it));
        let added = new.items_not_in(old, "Roles").into_iter().map(|it| add_role(new, it));
        removed.map(Step::Send).chain(added).collect()
    },
    detach: |it| steps(it.list("Roles").iter().map(|role| remove_role(it, role))),
    delete: |it| Kind::Profile.delete(it),
    ..INERT
};

pub(super) const OIDC_PROVIDER: ResourceType = ResourceType {
    name: "AWS::IAM::OIDCProvider",
    properties: &[
        optional("ClientIdList", TEXTS),
        unsupported("ContextProvider"),
        unsupported("IdentityCenterInstanceArn"),
        TAGS,
        optional("ThumbprintList", TEXTS),
        required("Url", Text).replacing(),
    ],
    values: &[(REF, provider_arn), ("Arn", provider_arn)],
    claims: |it| {
        let get = provider_call(it, "GetOpenIDConnectProvider", json!({}));
        let pick = |found: &Value| {
            let list = |name: &str| items(&found[name]).to_vec();
            Some(json!({"ClientIDList": list("ClientIDList"), "Tags": list("Tags")}))
        };
        vec![get.tolerating(ABSENT).picking(pick)]
    },
    create: Some(|it| {
        let mut parameters = it.select(&["Url", "ThumbprintList", "Tags"]);
        parameters["ClientIDList"] = it.get("ClientIdList").clone();
        Iam.call("CreateOpenIDConnectProvider", parameters)
    }),
    update: update_provider,
    delete: |it| {
        steps([provider_call(it, "DeleteOpenIDConnectProvider", json!({})).tolerating(ABSENT)])
    },
    ..INERT
};

/// The kinds of named entities. IAM's operations and parameters follow one pattern for all of them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Role,
    User,
    Group,
    Profile,
}

impl Kind {
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::Role => "Role",
            Self::User => "User",
            Self::Group => "Group",
            Self::Profile => "InstanceProfile",
        }
    }

    fn name(self, entity: &Subject<'_>) -> String {
        let length_max = if matches!(self, Self::Role | Self::User) { 64 } else { 128 };
        entity.name(&format!("{}Name", self.noun()), length_max)
    }

    fn arn(self, entity: &Subject<'_>) -> String {
        let prefix = self.noun().to_lowercase().replace("profile", "-profile");
        entity.place.arn("iam", &format!("{prefix}{}{}", entity.text("Path"), self.name(entity)))
    }

    /// Returns the request `<verb><noun><object>` about the entity with this name.
    pub(super) fn call_on(self, name: &Value, verb: &str, object: &str, mut rest: Value) -> Call {
        rest[format!("{}Name", self.noun())] = name.clone();
        let call = Iam.call(format!("{verb}{}{object}", self.noun()), rest);
        let is_idle_if_absent = matches!(verb, "Get" | "Delete" | "Detach" | "RemoveRoleFrom");
        if is_idle_if_absent { call.tolerating(ABSENT) } else { call }
    }

    fn call(self, entity: &Subject<'_>, verb: &str, object: &str, rest: Value) -> Call {
        self.call_on(&self.name(entity).into(), verb, object, rest)
    }

    fn find(self, entity: &Subject<'_>) -> Lookup {
        let pick = move |found: &Value| found.get(self.noun()).map(as_requested);
        self.call(entity, "Get", "", json!({})).picking(pick)
    }

    fn create(self, entity: &Subject<'_>) -> Call {
        let mut parameters = entity.select(&[
            "AssumeRolePolicyDocument",
            "Description",
            "Path",
            "PermissionsBoundary",
            "Tags",
        ]);
        if self == Self::Role {
            parameters["MaxSessionDuration"] = session_seconds(entity).into();
        }
        self.call(entity, "Create", "", parameters)
    }

    /// Changes what roles, users and groups have in common.
    fn update<'a>(self, old: &Subject<'a>, new: &Subject<'a>) -> Vec<Call> {
        let call = |verb, object, rest| self.call(new, verb, object, rest);
        let mut calls = Vec::new();
        if old.differs(new, "Path") {
            calls.push(call("Update", "", json!({"NewPath": new.get("Path")})));
        }
        if old.differs(new, "PermissionsBoundary") {
            let verb = if new.get("PermissionsBoundary").is_null() { "Delete" } else { "Put" };
            calls.push(call(verb, "PermissionsBoundary", new.select(&["PermissionsBoundary"])));
        }
        calls.extend(self.removals(old, new));
        for arn in new.items_not_in(old, "ManagedPolicyArns") {
            calls.push(call("Attach", "Policy", json!({"PolicyArn": arn})));
        }
        for policy in new.items_not_in(old, "Policies") {
            calls.push(call("Put", "Policy", policy.clone()));
        }
        for group in new.items_not_in(old, "Groups") {
            let membership = json!({"GroupName": group, "UserName": self.name(new)});
            calls.push(Iam.call("AddUserToGroup", membership));
        }
        let (removed, added) = old.tag_changes(new);
        calls.extend(removed.map(|keys| call("Untag", "", json!({"TagKeys": keys}))));
        calls.extend(added.map(|tags| call("Tag", "", json!({"Tags": tags}))));
        calls
    }

    /// Removes the policies and groups that `old` has and `new` doesn't.
    fn removals<'a>(self, old: &Subject<'a>, new: &Subject<'a>) -> Vec<Call> {
        let mut calls = Vec::new();
        for arn in old.items_not_in(new, "ManagedPolicyArns") {
            calls.push(self.call(old, "Detach", "Policy", json!({"PolicyArn": arn})));
        }
        for name in old.keys_not_in(new, "Policies", "PolicyName") {
            calls.push(self.call(old, "Delete", "Policy", json!({"PolicyName": name})));
        }
        for group in old.items_not_in(new, "Groups") {
            calls.push(leave_group(json!({"GroupName": group, "UserName": self.name(old)})));
        }
        calls
    }

    fn detach(self, entity: &Subject<'_>) -> Vec<Step> {
        steps(self.removals(entity, &Subject { properties: &serde_json::Map::new(), ..*entity }))
    }

    fn delete(self, entity: &Subject<'_>) -> Vec<Step> {
        steps([self.call(entity, "Delete", "", json!({}))])
    }
}

/// Gives the description of an entity the form of the request that creates it.
fn as_requested(entity: &Value) -> Value {
    let mut fields = entity.as_object().cloned().unwrap_or_default();
    let boundary = &entity["PermissionsBoundary"]["PermissionsBoundaryArn"];
    fields.insert("PermissionsBoundary".to_owned(), boundary.clone());
    fields.insert("Tags".to_owned(), items(&entity["Tags"]).into());
    fields.into()
}

fn session_seconds(role: &Subject<'_>) -> u64 {
    role.get("MaxSessionDuration").as_u64().unwrap_or(3_600)
}

fn update_role<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let mut calls = Kind::Role.update(old, new);
    if old.differs(new, "AssumeRolePolicyDocument") {
        let document = json!({"PolicyDocument": new.get("AssumeRolePolicyDocument")});
        calls.push(Kind::Role.call(new, "UpdateAssume", "Policy", document));
    }
    if old.differs(new, "Description") || old.differs(new, "MaxSessionDuration") {
        let seconds = session_seconds(new);
        let settings =
            json!({"Description": new.text("Description"), "MaxSessionDuration": seconds});
        calls.push(Kind::Role.call(new, "Update", "", settings));
    }
    steps(calls)
}

/// IAM chooses the role's name, and appends an underscore and the suffix if there is one.
fn find_linked_role(role: &Subject<'_>) -> Lookup {
    let path = format!("/aws-service-role/{}/", role.text("AWSServiceName"));
    let ending = role.get("CustomSuffix").as_str().map(|suffix| format!("_{suffix}"));
    let pick = move |listed: &Value| {
        let is_wanted = |role: &&Value| {
            let name = role["RoleName"].as_str().unwrap_or_default();
            ending.as_ref().map_or(!name.contains('_'), |ending| name.ends_with(ending))
        };
        items(&listed["Roles"]).iter().find(is_wanted).cloned()
    };
    Iam.call("ListRoles", json!({"PathPrefix": path, "MaxItems": 1_000})).picking(pick)
}

fn memberships(addition: &Subject<'_>) -> Vec<Value> {
    let group = addition.get("GroupName");
    addition.list("Users").iter().map(|it| json!({"GroupName": group, "UserName": it})).collect()
}

fn find_membership(addition: &Subject<'_>, user: &Value) -> Lookup {
    let name = addition.text("GroupName").to_owned();
    let is_named = move |group: &&Value| {
        group["GroupName"].as_str().is_some_and(|it| it.eq_ignore_ascii_case(&name))
    };
    let list = Iam.call("ListGroupsForUser", json!({"UserName": user})).tolerating(ABSENT);
    list.picking(move |found| items(&found["Groups"]).iter().find(&is_named).cloned())
}

fn leave_group(membership: Value) -> Call {
    Iam.call("RemoveUserFromGroup", membership).tolerating(ABSENT)
}

/// Looks first, because IAM refuses to add the role that a profile already has.
fn add_role(profile: &Subject<'_>, role: &Value) -> Step {
    let add = Kind::Profile.call(profile, "AddRoleTo", "", json!({"RoleName": role}));
    let unless_present = move |found: &Value| {
        let present = &found["InstanceProfile"]["Roles"][0]["RoleName"];
        if *present == add.parameters["RoleName"] { Vec::new() } else { vec![add.clone()] }
    };
    Step::ForEach(Kind::Profile.call(profile, "Get", "", json!({})), Box::new(unless_present))
}

fn remove_role(profile: &Subject<'_>, role: &Value) -> Call {
    Kind::Profile.call(profile, "RemoveRoleFrom", "", json!({"RoleName": role}))
}

fn provider_arn(provider: &Subject<'_>) -> String {
    let host_and_path = provider.text("Url").trim_start_matches("https://");
    provider.place.arn("iam", &format!("oidc-provider/{host_and_path}"))
}

fn provider_call(provider: &Subject<'_>, operation: &str, mut rest: Value) -> Call {
    rest["OpenIDConnectProviderArn"] = provider_arn(provider).into();
    Iam.call(operation, rest)
}

fn update_provider<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let call = |operation, rest| provider_call(new, operation, rest);
    let mut calls = Vec::new();
    for client in old.items_not_in(new, "ClientIdList") {
        calls.push(call("RemoveClientIDFromOpenIDConnectProvider", json!({"ClientID": client})));
    }
    for client in new.items_not_in(old, "ClientIdList") {
        calls.push(call("AddClientIDToOpenIDConnectProvider", json!({"ClientID": client})));
    }
    if old.differs(new, "ThumbprintList") {
        calls.push(call("UpdateOpenIDConnectProviderThumbprint", new.select(&["ThumbprintList"])));
    }
    let (removed, added) = old.tag_changes(new);
    calls.extend(removed.map(|keys| call("UntagOpenIDConnectProvider", json!({"TagKeys": keys}))));
    calls.extend(added.map(|tags| call("TagOpenIDConnectProvider", json!({"Tags": tags}))));
    steps(calls)
}

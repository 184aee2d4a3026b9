//! Managed policies, and inline policies that are resources of their own.

use serde_json::{Value, json};

use super::call::Service::Iam;
use super::call::{Call, Lookup, Step, items, steps};
use super::iam_entities::{ABSENT, Kind, PATH};
use super::schema::Shape::{Policy, Text};
use super::schema::{Property, TEXTS, optional, required};
use super::subject::Subject;
use super::{INERT, ResourceType};
use crate::template::error::invalid;
use crate::template::evaluator::REF;

const DOCUMENT: Property = required("PolicyDocument", Policy);
const POLICY_NAME: Property = required("PolicyName", Text);
const GROUPS: Property = optional("Groups", TEXTS).set_later();
const ROLES: Property = optional("Roles", TEXTS).set_later();
const USERS: Property = optional("Users", TEXTS).set_later();
const HOLDERS: &[&str] = &["Groups", "Roles", "Users", "GroupName", "RoleName", "UserName"];

pub(super) const MANAGED_POLICY: ResourceType = ResourceType {
    name: "AWS::IAM::ManagedPolicy",
    properties: &[
        optional("Description", Text).replacing(),
        optional("ManagedPolicyName", Text).replacing(),
        PATH.replacing(),
        DOCUMENT,
        GROUPS,
        ROLES,
        USERS,
    ],
    holders: HOLDERS,
    values: &[(REF, arn), ("PolicyArn", arn), ("PolicyId", |it| it.assigned_id.to_owned())],
    claims: |it| {
        let get = Iam.call("GetPolicy", json!({"PolicyArn": arn(it)}));
        vec![get.tolerating(ABSENT).picking_at("/Policy")]
    },
    details: |it| {
        let get = Iam.call("GetPolicyVersion", json!({"PolicyArn": arn(it), "VersionId": "v1"}));
        let pick =
            |found: &Value| Some(json!({"PolicyDocument": found["PolicyVersion"]["Document"]}));
        vec![get.picking(pick)]
    },
    create: Some(|it| {
        let mut parameters = it.select(&["Description", "Path", "PolicyDocument"]);
        parameters["PolicyName"] = it.name("ManagedPolicyName", 128).into();
        Iam.call("CreatePolicy", parameters)
    }),
    assigned_field: Some("PolicyId"),
    update: update_managed,
    detach: |it| steps(for_holders(it, "Detach", &json!({"PolicyArn": arn(it)}))),
    delete: |it| {
        let delete = Iam.call("DeletePolicy", json!({"PolicyArn": arn(it)})).tolerating(ABSENT);
        vec![delete_old_versions(it), Step::Send(delete)]
    },
    ..INERT
};

pub(super) const POLICY: ResourceType = ResourceType {
    name: "AWS::IAM::Policy",
    properties: &[DOCUMENT.set_later(), POLICY_NAME, GROUPS, ROLES, USERS],
    holders: HOLDERS,
    values: &[(REF, |it| it.name("", 128)), ("Id", |it| it.name("", 128))],
    check: |policy| {
        let has_holder = ["Groups", "Roles", "Users"].iter().any(|it| policy.contains_key(*it));
        has_holder.then_some(()).ok_or_else(|| invalid("Expected Groups, Roles or Users."))
    },
    claims: find_inline,
    update: update_inline,
    detach: |it| steps(delete_inline(it)),
    ..INERT
};

pub(super) const ROLE_POLICY: ResourceType = ResourceType {
    name: "AWS::IAM::RolePolicy",
    properties: &single_holder("RoleName"),
    values: &[(REF, single_holder_id)],
    check: INERT.check,
    ..POLICY
};

pub(super) const USER_POLICY: ResourceType = ResourceType {
    name: "AWS::IAM::UserPolicy",
    properties: &single_holder("UserName"),
    ..ROLE_POLICY
};

pub(super) const GROUP_POLICY: ResourceType = ResourceType {
    name: "AWS::IAM::GroupPolicy",
    properties: &single_holder("GroupName"),
    ..ROLE_POLICY
};

const fn single_holder(holder: &'static str) -> [Property; 3] {
    [DOCUMENT.set_later(), POLICY_NAME.replacing(), required(holder, Text).replacing()]
}

fn single_holder_id(policy: &Subject<'_>) -> String {
    let holder = ["RoleName", "UserName", "GroupName"].map(|name| policy.text(name)).concat();
    format!("{}|{holder}", policy.text("PolicyName"))
}

fn arn(policy: &Subject<'_>) -> String {
    let name = policy.name("ManagedPolicyName", 128);
    policy.place.arn("iam", &format!("policy{}{name}", policy.text("Path")))
}

/// Returns one request for each role, user and group that has the policy.
fn for_holders(policy: &Subject<'_>, verb: &str, parameters: &Value) -> Vec<Call> {
    let mut calls = Vec::new();
    for kind in [Kind::Role, Kind::User, Kind::Group] {
        let names = ["s", "Name"].map(|ending| policy.list(&format!("{}{ending}", kind.noun())));
        let call = |name| kind.call_on(name, verb, "Policy", parameters.clone());
        calls.extend(names.into_iter().flatten().map(call));
    }
    calls
}

fn except(mut calls: Vec<Call>, others: &[Call]) -> Vec<Call> {
    calls.retain(|call| !others.contains(call));
    calls
}

fn update_managed<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let policy = json!({"PolicyArn": arn(new)});
    let only_in = |verb, own, other| {
        except(for_holders(own, verb, &policy), &for_holders(other, verb, &policy))
    };
    let mut all = steps(only_in("Detach", old, new));
    if old.differs(new, "PolicyDocument") {
        let document = new.get("PolicyDocument");
        let version =
            json!({"PolicyArn": arn(new), "PolicyDocument": document, "SetAsDefault": true});
        all.extend([
            delete_old_versions(new),
            Step::Send(Iam.call("CreatePolicyVersion", version)),
        ]);
    }
    all.extend(steps(only_in("Attach", new, old)));
    all
}

/// A policy can have only five versions, and must have only one when it is deleted.
fn delete_old_versions(policy: &Subject<'_>) -> Step {
    let arn = arn(policy);
    let list = Iam.call("ListPolicyVersions", json!({"PolicyArn": arn})).tolerating(ABSENT);
    let deletions = move |listed: &Value| {
        let old = items(&listed["Versions"]).iter().filter(|it| it["IsDefaultVersion"] == false);
        let version = old.map(|it| json!({"PolicyArn": arn, "VersionId": it["VersionId"]}));
        version.map(|it| Iam.call("DeletePolicyVersion", it).tolerating(ABSENT)).collect()
    };
    Step::ForEach(list, Box::new(deletions))
}

fn find_inline(policy: &Subject<'_>) -> Vec<Lookup> {
    let reads = for_holders(policy, "Get", &policy.select(&["PolicyName"]));
    reads.into_iter().map(|read| read.picking_at("")).collect()
}

fn delete_inline(policy: &Subject<'_>) -> Vec<Call> {
    for_holders(policy, "Delete", &policy.select(&["PolicyName"]))
}

fn update_inline<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let puts = for_holders(new, "Put", &new.select(&["PolicyName", "PolicyDocument"]));
    steps(puts.into_iter().chain(except(delete_inline(old), &delete_inline(new))))
}

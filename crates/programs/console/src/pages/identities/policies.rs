//! The policies of a user or role. Their names are listed, and one document is read at a time.

use futures::future::join_all;
use serde_json::{Value, json};

use super::{Entity, ITEMS_MAX, document, text};
use crate::client::{Call, Failure};
use crate::visit::Visit;

/// A policy of an identity.
#[derive(Clone, Debug)]
pub(super) struct Policy {
    pub(super) name: String,
    /// The way in which the identity has it, such as `Group admins`.
    pub(super) through: String,
    source: Source,
}

#[derive(Clone, Debug)]
enum Source {
    /// The owner of an inline policy.
    Inline(Entity, String),
    /// The ARN of a managed policy.
    Managed(String),
}

impl Policy {
    pub(super) fn managed(arn: &str, through: &str) -> Self {
        let name = arn.rsplit('/').next().unwrap_or(arn).to_owned();
        Self { name, through: through.to_owned(), source: Source::Managed(arn.to_owned()) }
    }

    /// Returns its name in URLs.
    pub(super) fn id(&self) -> String {
        match &self.source {
            Source::Inline(entity, owner) => format!("{}/{owner}/{}", entity.noun(), self.name),
            Source::Managed(arn) => arn.clone(),
        }
    }

    pub(super) fn kind(&self) -> &'static str {
        match &self.source {
            Source::Inline(..) => "Inline",
            Source::Managed(arn) if arn.split(':').nth(4) == Some("aws") => "AWS managed",
            Source::Managed(_) => "Customer managed",
        }
    }

    /// Reads its document; of a managed policy, that of the default version.
    pub(super) async fn read(&self, visit: &Visit) -> Result<String, Failure> {
        match &self.source {
            Source::Inline(entity, owner) => {
                let get = entity.operation(["GetUserPolicy", "GetGroupPolicy", "GetRolePolicy"]);
                let parameters = json!({entity.name_member(): owner, "PolicyName": self.name});
                Ok(document(&visit.read(Call::iam(get, parameters)).await?["PolicyDocument"]))
            }
            Source::Managed(arn) => {
                let policy = visit.read(Call::iam("GetPolicy", json!({"PolicyArn": arn}))).await?;
                let version = &policy["Policy"]["DefaultVersionId"];
                let parameters = json!({"PolicyArn": arn, "VersionId": version});
                let version = visit.read(Call::iam("GetPolicyVersion", parameters)).await?;
                Ok(document(&version["PolicyVersion"]["Document"]))
            }
        }
    }
}

/// The policies of an identity, as far as the caller may list them.
#[derive(Debug, Default)]
pub(super) struct Policies {
    pub(super) all: Vec<Policy>,
    /// The names of its groups.
    pub(super) groups: Vec<String>,
    /// The reasons why some are missing.
    pub(super) failures: Vec<Failure>,
}

impl Policies {
    pub(super) async fn load(visit: &Visit, entity: Entity, name: &str) -> Self {
        let of_groups = async {
            match entity {
                Entity::User => Self::of_groups(visit, name).await,
                Entity::Group | Entity::Role => Self::default(),
            }
        };
        let (mut own, of_groups) = tokio::join!(Self::own(visit, entity, name), of_groups);
        own.add(of_groups);
        own
    }

    async fn of_groups(visit: &Visit, user: &str) -> Self {
        let mut found = Self::default();
        let listed = list(visit, "ListGroupsForUser", Entity::User, user).await;
        let groups = found.items(listed, "Groups");
        found.groups = groups.iter().map(|it| text(&it["GroupName"]).to_owned()).collect();
        let reads = found.groups.iter().map(|group| Self::own(visit, Entity::Group, group));
        for of_group in join_all(reads).await {
            found.add(of_group);
        }
        found
    }

    async fn own(visit: &Visit, entity: Entity, name: &str) -> Self {
        let inline = ["ListUserPolicies", "ListGroupPolicies", "ListRolePolicies"];
        let attached =
            ["ListAttachedUserPolicies", "ListAttachedGroupPolicies", "ListAttachedRolePolicies"];
        let (inline, attached) = tokio::join!(
            list(visit, entity.operation(inline), entity, name),
            list(visit, entity.operation(attached), entity, name),
        );
        let through = match entity {
            Entity::Group => format!("Group {name}"),
            Entity::User | Entity::Role => format!("The {}", entity.noun()),
        };
        let mut found = Self::default();
        for policy in found.items(inline, "PolicyNames") {
            let source = Source::Inline(entity, name.to_owned());
            found.all.push(Policy { name: text(&policy).into(), through: through.clone(), source });
        }
        for policy in found.items(attached, "AttachedPolicies") {
            found.all.push(Policy::managed(text(&policy["PolicyArn"]), &through));
        }
        found
    }

    /// Returns the list in a response, or notes the failure.
    fn items(&mut self, response: Result<Value, Failure>, member: &str) -> Vec<Value> {
        let response = response.map_err(|it| self.failures.push(it)).unwrap_or_default();
        response[member].as_array().cloned().unwrap_or_default()
    }

    fn add(&mut self, other: Self) {
        self.all.extend(other.all);
        self.groups.extend(other.groups);
        for failure in other.failures {
            if !self.failures.iter().any(|known| known.message == failure.message) {
                self.failures.push(failure);
            }
        }
    }
}

async fn list(
    visit: &Visit,
    operation: &'static str,
    entity: Entity,
    name: &str,
) -> Result<Value, Failure> {
    let parameters = json!({entity.name_member(): name, "MaxItems": ITEMS_MAX});
    visit.read(Call::iam(operation, parameters)).await
}

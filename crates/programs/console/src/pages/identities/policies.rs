//! The policies of a user or role. Their names are listed, and one document is read at a time.

use futures::future::join_all;

use crate::client::iam::Entity;
use crate::client::{Failure, iam};
use crate::context::RequestContext;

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
    pub(super) async fn read(&self, context: &RequestContext) -> Result<String, Failure> {
        match &self.source {
            Source::Inline(entity, owner) => Ok(context
                .read(entity.inline_policy(owner, &self.name))
                .await?
                .policy_document
                .text()),
            Source::Managed(arn) => {
                let policy = context.read(iam::policy(arn)).await?.policy;
                let version =
                    context.read(iam::policy_version(arn, &policy.default_version_id)).await?;
                Ok(version.policy_version.document.text())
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
    pub(super) async fn load(context: &RequestContext, entity: Entity, name: &str) -> Self {
        let of_groups = async {
            match entity {
                Entity::User => Self::of_groups(context, name).await,
                Entity::Group | Entity::Role => Self::default(),
            }
        };
        let (mut own, of_groups) = tokio::join!(Self::own(context, entity, name), of_groups);
        own.add(of_groups);
        own
    }

    async fn of_groups(context: &RequestContext, user: &str) -> Self {
        let mut found = Self::default();
        let groups = found.or_empty(context.read(iam::groups_of(user)).await).identities;
        found.groups = groups.into_iter().map(|group| group.name).collect();
        let reads = found.groups.iter().map(|group| Self::own(context, Entity::Group, group));
        for of_group in join_all(reads).await {
            found.add(of_group);
        }
        found
    }

    async fn own(context: &RequestContext, entity: Entity, name: &str) -> Self {
        let (inline, attached) = tokio::join!(
            context.read(entity.inline_policies(name)),
            context.read(entity.attached_policies(name))
        );
        let through = match entity {
            Entity::Group => format!("Group {name}"),
            Entity::User | Entity::Role => format!("The {}", entity.noun()),
        };
        let mut found = Self::default();
        for policy in found.or_empty(inline).policy_names {
            let source = Source::Inline(entity, name.to_owned());
            found.all.push(Policy { name: policy, through: through.clone(), source });
        }
        for policy in found.or_empty(attached).attached_policies {
            found.all.push(Policy::managed(&policy.policy_arn, &through));
        }
        found
    }

    /// Returns a response, or notes the failure and returns an empty one.
    fn or_empty<T: Default>(&mut self, response: Result<T, Failure>) -> T {
        response.map_err(|failure| self.failures.push(failure)).unwrap_or_default()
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

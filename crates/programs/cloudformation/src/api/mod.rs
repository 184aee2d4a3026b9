//! The operations of the CloudFormation API.
//!
//! An operation only decides on a [`Reply`]. A node then authorizes the request and records its
//! outcome, and only after that does the caller see the reply, or does a stack change.

mod change_sets;
mod input;
mod lifecycle;
mod other_stacks;
mod proposals;
mod reads;
mod views;
pub(crate) mod xml;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_identity::delegation::{Action, ServiceRole};
use meridian_model::{AccountId, Clock as _, Region, Timestamp};
use meridian_server::answer::Answer;
use meridian_system::SystemClock;
use serde_json::Value;

use self::input::{Input, check_name};
use self::other_stacks::Reads;
use crate::authorization::Incoming;
use crate::bootstrap::ObjectName;
use crate::engine;
use crate::error::{ApiError, Result, validation};
use crate::resources::Tags;
use crate::service::Shared;
use crate::stacks::store::Stacks;
use crate::stacks::{Authority, Change, Stack};
use crate::template::evaluator::Place;

/// The stacks that an account can have in one Region.
const STACKS_MAX: usize = 200;
/// How long a response waits for the operation that it has started. The AWS CLI looks at a stack
/// at once and then only every 30 seconds, so small stacks should be done by the first look.
const HEAD_START: Duration = Duration::from_secs(3);

/// The limit of AWS.
const ARN_LENGTH_MAX: usize = 2_048;

type Decide = fn(&Context<'_>, &mut Input) -> Result<Reply>;

const READS: [(&str, Decide); 14] = [
    ("DescribeChangeSet", change_sets::describe),
    ("DescribeStackEvents", reads::describe_events),
    ("DescribeStackResource", reads::describe_resource),
    ("DescribeStackResources", reads::describe_resources),
    ("DescribeStacks", reads::describe_stacks),
    ("GetStackPolicy", reads::get_policy),
    ("GetTemplate", reads::get_template),
    ("GetTemplateSummary", reads::summarize_template),
    ("ListChangeSets", change_sets::list),
    ("ListExports", reads::list_exports),
    ("ListImports", reads::list_imports),
    ("ListStackResources", reads::list_resources),
    ("ListStacks", reads::list_stacks),
    ("ValidateTemplate", reads::validate_template),
];

const WRITES: [(&str, Decide); 9] = [
    ("ContinueUpdateRollback", lifecycle::continue_rollback),
    ("CreateChangeSet", change_sets::create),
    ("CreateStack", lifecycle::create),
    ("DeleteChangeSet", change_sets::delete),
    ("DeleteStack", lifecycle::delete),
    ("ExecuteChangeSet", change_sets::execute),
    ("RollbackStack", lifecycle::roll_back),
    ("UpdateStack", lifecycle::update),
    ("UpdateTerminationProtection", lifecycle::protect),
];

/// Everything that an operation may read.
struct Context<'a> {
    shared: &'a Shared,
    stacks: &'a Stacks,
    account: AccountId,
    region: &'a Region,
    operation: &'static str,
    now: Timestamp,
    reads: &'a Reads,
}

/// The response to a request, and the changes that make it true.
struct Reply {
    result: Value,
    changes: Option<(Place, Vec<Change>)>,
}

impl From<Value> for Reply {
    fn from(result: Value) -> Self {
        Self { result, changes: None }
    }
}

impl Reply {
    fn changing(stack: &Stack, changes: Vec<Change>, result: Value) -> Self {
        Self { result, changes: Some((stack.place.clone(), changes)) }
    }

    fn begins_operation(&self) -> bool {
        let mut changes = self.changes.iter().flat_map(|(_, changes)| changes);
        changes.any(|change| matches!(change, Change::Begin(_)))
    }

    /// Returns the tags that the request gives a stack, at once or through a change set.
    fn proposed_tags(&self) -> Option<&Tags> {
        let mut changes = self.changes.iter().flat_map(|(_, changes)| changes);
        changes.find_map(|change| match change {
            Change::Deploy(deployment) => Some(&deployment.proposal.tags),
            Change::AddChangeSet(change_set) => Some(&change_set.proposal.tags),
            _ => None,
        })
    }
}

/// Boxed, so that the operations are compiled here and not in each crate that has a listener.
pub(crate) fn respond(shared: Arc<Shared>, incoming: Incoming) -> BoxFuture<'static, Answer> {
    Box::pin(async move {
        execute(shared, &incoming).await.unwrap_or_else(|error| xml::refusal(&error))
    })
}

async fn execute(shared: Arc<Shared>, incoming: &Incoming) -> Result<Answer> {
    let (account, region) = incoming.identify().await?;
    let (name, input) =
        Input::parse(incoming.parts.uri.query().unwrap_or_default(), &incoming.body)?;
    let found = READS.iter().chain(&WRITES).find(|(operation, _)| *operation == name);
    let &(operation, decide) = found.ok_or_else(|| {
        ApiError::bad_request("InvalidAction", format!("Meridian doesn't support {name:.100}."))
    })?;
    let stacks = shared.store.lock(account, &region).await;
    let own = Arc::clone(&shared);
    let deciding = shared.blocking(move || {
        let now = SystemClock.now();
        let reads = Reads::default();
        let context = Context {
            shared: &own,
            stacks: &stacks,
            account,
            region: &region,
            operation,
            now,
            reads: &reads,
        };
        let (action, reply) = context.decide(decide, input);
        // A reply that changes a stack stays valid only as long as the lock is held.
        let has_changes = reply.as_ref().is_ok_and(|reply| reply.changes.is_some());
        (action, reply, reads, has_changes.then_some(stacks))
    });
    let (mut action, mut reply, reads, stacks) = deciding.await;
    if let Err(refusal) = reads.check(&shared, incoming, &action).await {
        reply = Err(refusal);
    }
    action.error = reply.as_ref().err().map(|it| (it.code.to_owned(), it.message.clone()));
    action.needs_session = reply.as_ref().is_ok_and(Reply::begins_operation);
    let session = incoming.authorize(action).await?;
    let Reply { result, changes } = reply?;
    if let Some(((place, mut changes), mut stacks)) = changes.zip(stacks) {
        let (client, begins_operation) = (incoming.connection.peer(), session.is_some());
        changes.extend(session.map(|session| Change::Authorize(Authority { session, client })));
        let place = shared.blocking(move || stacks.commit(&place, changes).map(|()| place)).await?;
        if begins_operation {
            let running = shared.spawn(engine::drive(Arc::clone(&shared), place));
            let _may_go_on = tokio::time::timeout(HEAD_START, running).await;
        }
    }
    Ok(xml::success(operation, result))
}

impl Context<'_> {
    /// Returns the reply to a request, and what a node needs to authorize and record it.
    fn decide(&self, decide: Decide, mut input: Input) -> (Action, Result<Reply>) {
        let mut action = self.action(&input);
        let reply = decide(self, &mut input).and_then(|reply| input.finish().map(|()| reply));
        if let Some(tags) = reply.as_ref().ok().and_then(Reply::proposed_tags) {
            let removed = action.resource_tags.keys().filter(|key| !tags.contains_key(*key));
            action.removed_tag_keys = removed.cloned().collect();
        }
        (action, reply)
    }

    fn action(&self, input: &Input) -> Action {
        let stack = self.named_stack(input);
        let resource = if let Some(stack) = stack {
            stack.place.stack_id.clone()
        } else {
            // A policy that names a stack must give the same decision whether or not it exists.
            let name = input.peek("StackName").unwrap_or("*");
            let name = name.split('/').nth(1).unwrap_or(name);
            Place::new(self.account, self.region.clone(), &format!("{name:.128}"), "*").stack_id
        };
        let mut permissions = vec![(format!("cloudformation:{}", self.operation), resource)];
        let template = input.peek("TemplateURL").and_then(ObjectName::of_url);
        permissions.extend(template.map(|object| ("s3:GetObject".to_owned(), object.arn())));
        let recorded = [("StackName", "stackName"), ("ChangeSetName", "changeSetName")];
        let recorded = recorded.into_iter().filter_map(|(parameter, field)| {
            Some((field.to_owned(), format!("{:.512}", input.peek(parameter)?)))
        });
        let deployment = stack.and_then(|stack| stack.deployment.as_ref());
        let resource_tags: Tags = deployment.map(|it| it.proposal.tags.clone()).unwrap_or_default();
        let request_tags = input.clone().tags().ok().flatten();
        let is_read_only = READS.iter().any(|(name, _)| *name == self.operation);
        Action {
            operation: self.operation.to_owned(),
            permissions,
            resource_tags,
            request_tags: request_tags.unwrap_or_default(),
            parameters: recorded.collect(),
            is_read_only,
            role: if is_read_only { None } else { self.service_role(stack, input) },
            ..Action::default()
        }
    }

    /// Returns the role as which a request makes its stack act. A stack keeps its role until a
    /// deployment names another.
    fn service_role(&self, stack: Option<&Stack>, input: &Input) -> Option<ServiceRole> {
        let arn = match self.operation {
            "DeleteChangeSet" | "UpdateTerminationProtection" => return None,
            "ExecuteChangeSet" => {
                let name = input.peek("ChangeSetName")?;
                let mut change_sets = stack?.change_sets.iter();
                change_sets.find(|set| set.is_named(name))?.proposal.role_arn.as_deref()?
            }
            _ => match input.peek("RoleARN") {
                Some(arn) => arn,
                None => stack?.deployment.as_ref()?.proposal.role_arn.as_deref()?,
            },
        };
        // The CDK names this role even in an account that was never bootstrapped.
        let account = self.account;
        let region = self.region;
        let is_of_cdk = arn
            .starts_with(&format!("arn:{}:iam::{account}:role/cdk-", region.aws_partition()))
            && arn.ends_with(&format!("-cfn-exec-role-{account}-{region}"));
        Some(ServiceRole { arn: format!("{arn:.ARN_LENGTH_MAX$}"), may_be_absent: is_of_cdk })
    }

    /// Returns the stack that a request is about. Operations use no other, because this is the one
    /// that the caller's permission is checked for.
    fn named_stack(&self, input: &Input) -> Option<&Stack> {
        if let Some(name) = input.peek("StackName") {
            return self.stacks.find(name);
        }
        let id = input.peek("ChangeSetName")?;
        self.stacks.live().find(|stack| stack.change_sets.iter().any(|it| it.id == id))
    }

    /// Takes `StackName`, and returns that stack.
    fn stack(&self, input: &mut Input) -> Result<&Stack> {
        let name = input.required("StackName")?;
        self.stacks.find(&name).ok_or_else(|| match self.operation {
            "DescribeStackResource" => validation(format!("Stack '{name}' does not exist")),
            "DescribeStacks"
            | "DescribeStackResources"
            | "ListStackResources"
            | "GetTemplate"
            | "GetTemplateSummary" => validation(format!("Stack with id {name} does not exist")),
            _ => validation(format!("Stack [{name}] does not exist")),
        })
    }

    /// Returns a stack that isn't stored yet.
    fn new_stack(&self, name: &str) -> Result<Stack> {
        check_name("StackName", name)?;
        if self.stacks.live().count() >= STACKS_MAX {
            let message = format!("An account can have at most {STACKS_MAX} stacks in a Region.");
            return Err(ApiError::bad_request("LimitExceededException", message));
        }
        let id = uuid::Uuid::new_v4().to_string();
        Ok(Stack::new(Place::new(self.account, self.region.clone(), name, &id), self.now))
    }
}

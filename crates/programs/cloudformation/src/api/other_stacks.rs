//! `Fn::GetStackOutput`: reads the outputs of other stacks, and has a node check each read.
//!
//! As on AWS, a read is a `DescribeStacks` in the other stack's Region, by the stack's session or
//! by the role that the call names.
//!
//! Always true: until its reads are allowed, a caller learns no more of the other stack than a
//! denied `DescribeStacks` would tell it.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_identity::delegation::{Action, SESSION_NAME, StackSession};
use parking_lot::Mutex;
use serde_json::json;

use crate::authorization::Incoming;
use crate::client::Client;
use crate::error::{ApiError, Result, validation};
use crate::resources::call::Service;
use crate::service::Shared;
use crate::stacks::Authority;
use crate::stacks::published::{Publication, Published};
use crate::template::error::{self, invalid};
use crate::template::evaluator::Place;
use crate::template::stack_outputs::{OutputName, StackName};

/// A stack, and the role that reads it.
type Read = (StackName, Option<String>);

/// The stacks that one request has read. Each is read once, so that its outputs belong together.
#[derive(Default)]
pub(super) struct Reads(Mutex<BTreeMap<Read, Option<Arc<Publication>>>>);

impl Reads {
    pub(super) fn find(&self, published: &Published, name: &OutputName) -> error::Result<String> {
        let StackName { name: stack, region, .. } = &name.stack;
        let mut reads = self.0.lock();
        let read = (name.stack.clone(), name.role_arn.clone());
        let Some(found) = reads.entry(read).or_insert_with(|| published.find(&name.stack)) else {
            return Err(invalid(format!("There is no stack {stack} in {region}.")));
        };
        let value = found.outputs.get(&name.output).cloned();
        let output = &name.output;
        value.ok_or_else(|| {
            invalid(format!("The stack {stack} in {region} has no output {output}."))
        })
    }

    /// Checks that the request, whose meaning is `action`, may make all its reads.
    pub(super) async fn check(
        self,
        shared: &Shared,
        incoming: &Incoming,
        action: &Action,
    ) -> Result<()> {
        let reads = self.0.into_inner();
        if reads.is_empty() {
            return Ok(());
        }
        let session = incoming.try_out(action).await?;
        for ((stack, role_arn), found) in reads {
            let mut reader = client(shared, incoming, session.clone(), &stack);
            if let Some(role_arn) = role_arn {
                let assumed =
                    assume(&reader, &role_arn).await.map_err(|error| refusal(&stack, &error))?;
                reader = client(shared, incoming, assumed, &stack);
            }
            describe(&reader, &stack, found.as_deref())
                .await
                .map_err(|error| refusal(&stack, &error))?;
        }
        Ok(())
    }
}

fn client(
    shared: &Shared,
    incoming: &Incoming,
    session: StackSession,
    stack: &StackName,
) -> Client {
    let authority = Authority { session, client: incoming.connection.peer() };
    Client::new(Arc::clone(&shared.api), authority, stack.region.clone())
}

async fn assume(client: &Client, role_arn: &str) -> Result<StackSession> {
    let parameters = json!({"RoleArn": role_arn, "RoleSessionName": SESSION_NAME});
    let response = match client.send_once(&Service::Sts.call("AssumeRole", parameters)).await {
        Ok(response) => response,
        Err(error) if error.is_transient => return Err(ApiError::unavailable(error.to_string())),
        Err(error) => return Err(validation(error.to_string())),
    };
    let field = |name: &str| response["Credentials"][name].as_str().map(str::to_owned);
    Ok(StackSession {
        access_key_id: field("AccessKeyId").unwrap_or_default(),
        secret: field("SecretAccessKey").unwrap_or_default(),
        token: field("SessionToken"),
    })
}

async fn describe(client: &Client, stack: &StackName, found: Option<&Publication>) -> Result<()> {
    let name = format!("{:.128}", stack.name);
    let resource = match found {
        Some(found) => found.stack_id.clone(),
        None => Place::new(stack.account, stack.region.clone(), &name, "*").stack_id,
    };
    let call = Service::CloudFormation.call("DescribeStacks", json!({"StackName": name}));
    let action = Action {
        permissions: vec![(format!("cloudformation:{}", call.operation), resource)],
        operation: call.operation.clone(),
        resource_tags: found.map(|found| found.tags.clone()).unwrap_or_default(),
        parameters: [("stackName".to_owned(), name)].into(),
        is_read_only: true,
        ..Action::default()
    };
    let request = client.as_incoming(&call).ok_or_else(|| validation("It can't be signed."))?;
    request.authorize(action).await.map(drop)
}

/// The caller's own credentials are fine, so their error codes would mislead.
fn refusal(stack: &StackName, error: &ApiError) -> ApiError {
    let StackName { name, region, .. } = stack;
    let message =
        format!("Fn::GetStackOutput can't read {name:.128} in {region}: {}", error.message);
    if error.status.is_server_error() || matches!(error.code, "AccessDenied" | "Throttling") {
        return ApiError::new(error.status, error.code, message);
    }
    validation(message)
}

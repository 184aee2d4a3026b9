//! Brings the resources of a stack in line with its template, and sets its outputs.

use meridian_model::Clock as _;
use meridian_system::SystemClock;

use super::{Failure, Outcome, Run, after_failure, failed_to, put};
use crate::plan;
use crate::resources::ResourceType;
use crate::resources::schema::Properties;
use crate::skipping::{self, Omissions, Reading, Wanted};
use crate::stacks::deployment::{Deployment, Output};
use crate::stacks::resource::{Action, Existence, Resource, Undo};
use crate::stacks::status::Status;
use crate::stacks::store::{Stacks, StoreError};
use crate::stacks::{Change, Stack};
use crate::template::Template;
use crate::template::error::{Locate as _, TemplateError, invalid};
use crate::template::evaluator::{Evaluator, Inputs, Place};
use crate::template::secrets::Secrets;
use crate::template::source::Source;
use crate::template::stack_outputs::OutputName;

/// The reasons why a deployment stops early.
enum Halt {
    Store(StoreError),
    /// The changes are stored together with the stack's next status. If they were stored alone, a
    /// crash could resume the deployment from a resource that has already failed.
    Failed {
        changes: Vec<Change>,
        reason: String,
    },
}

impl From<TemplateError> for Halt {
    fn from(error: TemplateError) -> Self {
        Self::Failed { changes: Vec::new(), reason: error.to_string() }
    }
}

impl Run {
    /// Creates or updates all resources, and returns the next status.
    pub(super) async fn deploy(&self, status: Status) -> Result<Status, StoreError> {
        let deployment = self.read(|stack| stack.deployment.clone()).await;
        let deployment = deployment.expect("a stack is deployed only with a deployment");
        let (place, on_failure) = (self.place.clone(), self.operation.on_failure);
        let fail = move |changes, reason| after_failure(status, on_failure, changes, reason);
        let secrets = deployment.secrets();
        let (outputs, notice) = match self.deploy_resources(&deployment, &secrets).await {
            Ok((outputs, omissions)) => (outputs, omissions.notice()),
            Err(Halt::Store(error)) => return Err(error),
            Err(Halt::Failed { changes, reason }) => {
                let reason = secrets.redact(&reason);
                return self.conclude(move |_| fail(changes, reason)).await;
            }
        };
        let (next, reason) = match status {
            Status::CreateInProgress => (Status::CreateComplete, notice.clone()),
            _ => (Status::UpdateCompleteCleanupInProgress, None),
        };
        let accept = move |stacks: &Stacks| match check_exports(stacks, &place, &outputs) {
            Ok(()) => Outcome(vec![Change::Notice(notice), Change::Accept(outputs)], next, reason),
            Err(reason) => fail(Vec::new(), reason),
        };
        self.conclude(accept).await
    }

    /// Returns the outputs, and what has been left out.
    async fn deploy_resources(
        &self,
        deployment: &Deployment,
        secrets: &Secrets,
    ) -> Result<(Vec<Output>, Omissions), Halt> {
        let template = {
            let deployment = deployment.clone();
            let place = self.place.clone();
            self.shared.blocking(move || expand(&deployment, &place)).await?
        };
        let inputs = Inputs {
            arguments: &deployment.proposal.arguments,
            place: &self.place,
            exports: &deployment.imports,
            find_output: &|name| stored_output(deployment, name),
            secrets,
        };
        let mut evaluator = Evaluator::new(&template, inputs)?;
        // Stacks of version 0.4.0 don't have the setting.
        let skips_unsupported = deployment.skips_unsupported || deployment.notice.is_some();
        let reading = Reading::new(&deployment.proposal, skips_unsupported);
        let mut omissions = Omissions::default();
        for logical_id in &template.resource_order {
            let Some(planned) = deployment.resources.get(logical_id) else { continue };
            if self.operation.deadline.is_some_and(|deadline| SystemClock.now() > deadline) {
                let reason = "Stack creation time exceeded the specified timeout.".to_owned();
                return Err(Halt::Failed { changes: Vec::new(), reason });
            }
            let definition = &template.resources[logical_id];
            let existing = self.read(|stack| stack.current(logical_id).cloned()).await;
            // The plan didn't know which resources a service would refuse, so it is made again.
            let wanted = match &planned.skipped {
                Some(reason) => Wanted::Skipped(reason.clone()),
                None => reading
                    .wanted(definition, existing.as_ref(), &mut evaluator)
                    .at_entry("Resources", logical_id)?,
            };
            let (mut resource, change) =
                prepare(logical_id, &definition.type_name, existing, &wanted);
            let done = self.deploy_one(&mut resource, change, &wanted, reading, secrets).await;
            done.map_err(|failure| halt(&resource, failure, secrets))?;
            match wanted {
                Wanted::Properties { omitted, .. } if resource.existence != Existence::Skipped => {
                    omissions
                        .parts
                        .extend(omitted.iter().map(|path| format!("{logical_id}/{path}")));
                }
                Wanted::Properties { .. } | Wanted::Skipped(_) => {
                    omissions.resources.push(logical_id.clone());
                }
            }
            evaluator.define(logical_id, resource.values(&self.place));
        }
        let outputs = plan::outputs(&template, &mut evaluator, skips_unsupported)?;
        let skipped = outputs.iter().filter(|output| output.missing_value().is_some());
        omissions.outputs = skipped.map(|output| output.name.clone()).collect();
        Ok((outputs, omissions))
    }

    /// Creates, changes or skips one resource. `change` has its new properties if it must change.
    async fn deploy_one(
        &self,
        resource: &mut Resource,
        change: Option<Properties>,
        wanted: &Wanted,
        reading: Reading<'_>,
        secrets: &Secrets,
    ) -> Result<(), Failure> {
        let (kind, properties) = match wanted {
            Wanted::Skipped(reason) => return self.skip(resource, reason).await,
            Wanted::Properties { kind, properties, .. } => (*kind, properties),
        };
        if let Some(properties) = change {
            return self.modify(kind, resource, properties).await;
        }
        let refusal = match self.complete(kind, resource).await {
            Err(Failure::Call(error)) if error.refuses_settings() => error,
            done => return done,
        };
        if !skipping::may_skip_refused(kind, properties) || !self.is_first_of_its_id(resource).await
        {
            return Err(refusal.into());
        }
        if !reading.skips_unsupported {
            return Err(Failure::Skippable(refusal));
        }
        // A rule exists before its targets are refused, and must not stay without them.
        if resource.existence != Existence::Absent {
            self.remove(kind, resource).await?;
        }
        resource.existence = Existence::Skipped;
        resource.pending = None;
        resource.properties.clone_from(properties);
        self.skip(resource, &format!("Skipped: {}", secrets.redact(&refusal.to_string()))).await
    }

    /// Returns whether skipping a new resource would delete no predecessor.
    async fn is_first_of_its_id(&self, resource: &Resource) -> bool {
        match &resource.undo {
            Some(Undo::Delete { replaced: None }) => true,
            Some(Undo::Delete { replaced: Some(token) }) => {
                let existence =
                    self.read(|stack| Some(stack.resources.get(token)?.existence.clone()));
                existence.await == Some(Existence::Skipped)
            }
            Some(Undo::Restore(_)) | None => false,
        }
    }

    /// Does whatever is left to do for a resource that already has the wanted properties.
    async fn complete(&self, kind: &ResourceType, resource: &mut Resource) -> Result<(), Failure> {
        if !matches!(resource.existence, Existence::Created(_)) {
            return self.create(kind, resource).await;
        }
        self.configure(kind, resource, true).await
    }

    async fn skip(&self, resource: &mut Resource, reason: &str) -> Result<(), Failure> {
        if resource.status != Status::CreateComplete {
            self.report(resource, Status::CreateComplete, Some(reason)).await?;
        }
        Ok(())
    }
}

/// Returns the template with which a deployment was planned.
fn expand(deployment: &Deployment, place: &Place) -> Result<Template, TemplateError> {
    Source::parse(&deployment.proposal.body)?.expand(Inputs {
        arguments: &deployment.proposal.arguments,
        place,
        exports: &deployment.imports,
        find_output: &|name| stored_output(deployment, name),
        secrets: &deployment.secrets(),
    })
}

/// Returns only outputs for which the caller's permission was checked when the deployment began.
fn stored_output(deployment: &Deployment, name: &OutputName) -> Result<String, TemplateError> {
    let found = deployment.stack_outputs.iter().find(|(stored, _)| stored == name);
    let (_, value) = found.ok_or_else(|| invalid("This can't depend on a resource."))?;
    Ok(value.clone())
}

fn halt(resource: &Resource, failure: Failure, secrets: &Secrets) -> Halt {
    let (status, verb) = if resource.is_added() {
        (Status::CreateFailed, "create")
    } else {
        (Status::UpdateFailed, "update")
    };
    match failure.into_reason() {
        Ok(cause) => Halt::Failed {
            changes: vec![
                put(resource),
                Change::Report(resource.token.clone(), status, Some(secrets.redact(&cause))),
            ],
            reason: failed_to(verb, std::slice::from_ref(&resource.logical_id)),
        },
        Err(error) => Halt::Store(error),
    }
}

/// Returns the resource that is to have a logical ID, and its new properties if it must change.
fn prepare(
    logical_id: &str,
    type_name: &str,
    existing: Option<Resource>,
    wanted: &Wanted,
) -> (Resource, Option<Properties>) {
    let wanted = match wanted {
        Wanted::Properties { properties, .. } => Some(properties.clone()),
        Wanted::Skipped(_) => None,
    };
    let replaced = match (Action::decide(existing.as_ref(), wanted.as_ref()), existing) {
        (Action::Keep, Some(existing)) => return (existing, None),
        (Action::Modify, Some(existing)) => return (existing, wanted),
        (_, existing) => existing.map(|existing| existing.token),
    };
    let resource = Resource {
        token: uuid::Uuid::new_v4().simple().to_string(),
        logical_id: logical_id.to_owned(),
        type_name: type_name.to_owned(),
        existence: if wanted.is_some() { Existence::Absent } else { Existence::Skipped },
        properties: wanted.unwrap_or_default(),
        pending: None,
        undo: Some(Undo::Delete { replaced }),
        is_retained: false,
        status: Status::CreateInProgress,
        reason: None,
        updated_at: SystemClock.now(),
    };
    (resource, None)
}

/// Checks that no other stack has the new exports, or needs the former ones.
fn check_exports(stacks: &Stacks, place: &Place, outputs: &[Output]) -> Result<(), String> {
    let value_of = |name: &String| {
        outputs.iter().find(|it| it.export_name.as_ref() == Some(name)).map(|it| &it.value)
    };
    let former = stacks.find(&place.stack_id).into_iter().flat_map(Stack::exports);
    let changed: Vec<_> = former.filter(|(name, value)| value_of(name) != Some(value)).collect();
    for other in stacks.others(place) {
        let stack = &other.place.stack_name;
        if let Some((name, _)) = other.exports().find(|(name, _)| value_of(name).is_some()) {
            return Err(format!("Export with name {name} is already exported by stack {stack}"));
        }
        if let Some((name, _)) = changed.iter().find(|(name, _)| other.imports(name)) {
            let verb = if value_of(name).is_some() { "updated" } else { "deleted" };
            return Err(format!("Export {name} cannot be {verb} as it is in use by {stack}"));
        }
    }
    Ok(())
}

//! The state of a stack, and the changes that are stored in its journal.
//!
//! A resource is known by its token, not by its logical ID, because an update that replaces it has
//! two resources with the same logical ID for a while. A resource that is no longer *current* is
//! waiting to be deleted.
//!
//! Always true: a resource is in the state before the request that creates it is sent.

pub(crate) mod deployment;
mod journal;
pub(crate) mod published;
pub(crate) mod resource;
pub(crate) mod status;
pub(crate) mod store;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use meridian_identity::delegation::StackSession;
use meridian_model::Timestamp;
use meridian_server::Client;
use serde::{Deserialize, Serialize};

use self::deployment::{ChangeSet, DeletionPolicy, Deployment, Execution, Output};
use self::resource::{Resource, Undo};
use self::status::Status;
use crate::template::evaluator::Place;

/// Enough for a deployment of 500 resources and its rollback. Older events are dropped.
const EVENTS_MAX: usize = 5_000;
const STACK_TYPE: &str = "AWS::CloudFormation::Stack";

#[derive(Serialize, Deserialize)]
pub(crate) struct Stack {
    pub(crate) place: Place,
    pub(crate) status: Status,
    pub(crate) reason: Option<String>,
    pub(crate) created_at: Timestamp,
    pub(crate) updated_at: Option<Timestamp>,
    pub(crate) deleted_at: Option<Timestamp>,
    pub(crate) is_protected: bool,
    /// The latest operation.
    pub(crate) operation: Operation,
    /// Present while an operation is running.
    pub(crate) authority: Option<Authority>,
    /// The deployment that is in effect or in progress; `None` before the first one.
    pub(crate) deployment: Option<Deployment>,
    /// The deployment that `deployment` replaces, or that was rolled back in favor of it.
    pub(crate) other_deployment: Option<Deployment>,
    /// True from the start of a deployment until it is accepted or reverted.
    is_undecided: bool,
    /// By token.
    pub(crate) resources: BTreeMap<String, Resource>,
    /// The token for each logical ID.
    current: BTreeMap<String, String>,
    pub(crate) outputs: Vec<Output>,
    pub(crate) change_sets: Vec<ChangeSet>,
    pub(crate) events: VecDeque<Event>,
}

/// The settings of a request that creates, updates, rolls back or deletes a stack.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) name: String,
    /// True if the operation creates or updates resources.
    pub(crate) is_deployment: bool,
    pub(crate) client_token: Option<String>,
    pub(crate) change_set_id: Option<String>,
    pub(crate) on_failure: OnFailure,
    pub(crate) deadline: Option<Timestamp>,
    /// True if a rollback also deletes new resources that have the policy `Retain`.
    pub(crate) retains_except_on_create: bool,
    /// The logical IDs that a rollback or a deletion leaves as they are.
    pub(crate) skipped: BTreeSet<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OnFailure {
    #[default]
    RollBack,
    DoNothing,
    Delete,
}

/// The permissions with which an operation acts: those of the caller that started it, or of the
/// stack's role.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Authority {
    pub(crate) session: StackSession,
    pub(crate) client: Client,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) number: u64,
    pub(crate) at: Timestamp,
    pub(crate) logical_id: String,
    pub(crate) physical_id: String,
    pub(crate) type_name: String,
    pub(crate) status: Status,
    pub(crate) reason: Option<String>,
    pub(crate) client_token: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    Status(Status, Option<String>),
    Begin(Operation),
    Authorize(Authority),
    Deploy(Box<Deployment>),
    /// Stores a resource. A new one becomes current.
    Put(Box<Resource>),
    /// Sets the status of the resource with this token.
    Report(String, Status, Option<String>),
    Forget(String),
    /// Sets the list of what the deployment has skipped.
    Notice(Option<String>),
    /// Makes the deployment final.
    Accept(Vec<Output>),
    /// Makes the resources of the former deployment current again.
    Revert,
    /// Leaves no resource current.
    Release,
    Protect(bool),
    AddChangeSet(Box<ChangeSet>),
    RemoveChangeSet(String),
}

impl Stack {
    pub(crate) fn new(place: Place, now: Timestamp) -> Self {
        Self {
            place,
            status: Status::ReviewInProgress,
            reason: None,
            created_at: now,
            updated_at: None,
            deleted_at: None,
            is_protected: false,
            operation: Operation::default(),
            authority: None,
            deployment: None,
            other_deployment: None,
            is_undecided: false,
            resources: BTreeMap::new(),
            current: BTreeMap::new(),
            outputs: Vec::new(),
            change_sets: Vec::new(),
            events: VecDeque::new(),
        }
    }

    pub(crate) fn current(&self, logical_id: &str) -> Option<&Resource> {
        self.resources.get(self.current.get(logical_id)?)
    }

    pub(crate) fn is_current(&self, resource: &Resource) -> bool {
        self.current.get(&resource.logical_id) == Some(&resource.token)
    }

    pub(crate) fn deployments(&self) -> impl Iterator<Item = &Deployment> {
        self.deployment.iter().chain(&self.other_deployment)
    }

    pub(crate) fn imports(&self, export_name: &str) -> bool {
        !matches!(self.status, Status::DeleteComplete | Status::RollbackComplete)
            && self.deployments().any(|deployment| deployment.imports.contains_key(export_name))
    }

    /// Returns the names and values that other stacks can import.
    pub(crate) fn exports(&self) -> impl Iterator<Item = (&String, &String)> {
        self.outputs.iter().filter_map(|it| Some((it.export_name.as_ref()?, &it.value)))
    }

    pub(crate) fn apply(&mut self, change: Change, at: Timestamp) {
        match change {
            Change::Status(status, reason) => self.set_status(status, reason, at),
            Change::Begin(operation) => self.operation = operation,
            Change::Authorize(authority) => self.authority = Some(authority),
            Change::Deploy(deployment) => self.deploy(*deployment, at),
            Change::Put(resource) => {
                if !self.resources.contains_key(&resource.token) {
                    self.current.insert(resource.logical_id.clone(), resource.token.clone());
                }
                self.resources.insert(resource.token.clone(), *resource);
            }
            Change::Report(token, status, reason) => self.report(&token, status, reason, at),
            Change::Forget(token) => _ = self.resources.remove(&token),
            Change::Notice(notice) => {
                if let Some(deployment) = &mut self.deployment {
                    deployment.notice = notice;
                }
            }
            Change::Accept(outputs) => {
                self.outputs = outputs;
                self.accept();
            }
            Change::Revert => self.revert(true),
            Change::Release => self.release(),
            Change::Protect(is_protected) => self.is_protected = is_protected,
            Change::AddChangeSet(change_set) => self.change_sets.push(*change_set),
            Change::RemoveChangeSet(id) => self.change_sets.retain(|it| it.id != id),
        }
    }

    fn set_status(&mut self, status: Status, reason: Option<String>, at: Timestamp) {
        (self.status, self.reason) = (status, self.redacted(reason));
        let Place { stack_name, stack_id, .. } = self.place.clone();
        self.add_event(
            [stack_name, stack_id, STACK_TYPE.to_owned()],
            status,
            self.reason.clone(),
            at,
        );
        if status.is_running() {
            return;
        }
        self.authority = None;
        let has_succeeded = matches!(status, Status::CreateComplete | Status::UpdateComplete);
        for set in self.change_sets.iter_mut().filter(|it| it.execution == Execution::InProgress) {
            set.execution = if has_succeeded { Execution::Complete } else { Execution::Failed };
        }
        if !self.is_undecided && self.resources.len() == self.current.len() {
            self.other_deployment = None;
        }
        if status == Status::DeleteComplete {
            self.deleted_at = Some(at);
            self.change_sets.clear();
        }
    }

    fn deploy(&mut self, deployment: Deployment, at: Timestamp) {
        let executed = self.operation.change_set_id.as_ref();
        if self.deployment.is_some() || executed.is_some() {
            self.updated_at = Some(at);
        }
        // The other change sets were computed for resources that are about to change.
        self.change_sets.retain(|it| executed.is_none_or(|id| *id == it.id));
        for set in &mut self.change_sets {
            set.execution = match set.execution {
                _ if executed.is_some() => Execution::InProgress,
                Execution::Available => Execution::Obsolete,
                other => other,
            };
        }
        self.other_deployment = self.deployment.replace(deployment);
        self.is_undecided = true;
    }

    fn report(&mut self, token: &str, status: Status, reason: Option<String>, at: Timestamp) {
        // Only the reason for a failure can quote a value.
        let has_failed =
            matches!(status, Status::CreateFailed | Status::UpdateFailed | Status::DeleteFailed);
        let reason = if has_failed { self.redacted(reason) } else { reason };
        let Some(resource) = self.resources.get_mut(token) else { return };
        (resource.status, resource.updated_at) = (status, at);
        resource.reason.clone_from(&reason);
        let physical_id = resource.physical_id(&self.place).unwrap_or_default();
        let names = [resource.logical_id.clone(), physical_id, resource.type_name.clone()];
        self.add_event(names, status, reason, at);
    }

    /// Hides the stack's `NoEcho` values in a text.
    pub(crate) fn redact(&self, text: &str) -> String {
        let secrets = self.deployments().map(Deployment::secrets);
        secrets.fold(text.to_owned(), |text, secrets| secrets.redact(&text))
    }

    fn redacted(&self, reason: Option<String>) -> Option<String> {
        reason.map(|reason| self.redact(&reason))
    }

    fn add_event(
        &mut self,
        [logical_id, physical_id, type_name]: [String; 3],
        status: Status,
        reason: Option<String>,
        at: Timestamp,
    ) {
        let number = self.events.back().map_or(0, |last| last.number + 1);
        let client_token = self.operation.client_token.clone();
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        let event =
            Event { number, at, logical_id, physical_id, type_name, status, reason, client_token };
        self.events.push_back(event);
    }

    fn accept(&mut self) {
        let Some(deployment) = &self.deployment else { return };
        self.current.retain(|logical_id, _| deployment.resources.contains_key(logical_id));
        for resource in self.resources.values_mut() {
            resource.undo = None;
            resource.is_retained = match deployment.resources.get(&resource.logical_id) {
                Some(planned) => planned.is_retained_if_replaced,
                None => policy(self.other_deployment.as_ref(), resource) != DeletionPolicy::Delete,
            };
        }
        self.is_undecided = false;
    }

    fn revert(&mut self, is_rollback: bool) {
        if !std::mem::take(&mut self.is_undecided) {
            return;
        }
        for resource in self.resources.values_mut() {
            let Some(Undo::Delete { replaced }) = resource.undo.take() else { continue };
            resource.is_retained = match policy(self.deployment.as_ref(), resource) {
                DeletionPolicy::Delete => false,
                DeletionPolicy::Retain => !(is_rollback && self.operation.retains_except_on_create),
                DeletionPolicy::RetainExceptOnCreate => !is_rollback,
            };
            match replaced {
                Some(token) => self.current.insert(resource.logical_id.clone(), token),
                None => self.current.remove(&resource.logical_id),
            };
        }
        if self.other_deployment.is_some() {
            std::mem::swap(&mut self.deployment, &mut self.other_deployment);
        }
    }

    fn release(&mut self) {
        let has_failed = self.is_undecided;
        self.revert(false);
        self.outputs.clear();
        // Clients see the template of a failed update until it is rolled back, so it counts too.
        let failed = self.other_deployment.as_ref().filter(|_| has_failed);
        for token in std::mem::take(&mut self.current).into_values() {
            let Some(resource) = self.resources.get_mut(&token) else { continue };
            let shown = failed.and_then(|it| it.resources.get(&resource.logical_id));
            resource.is_retained = policy(self.deployment.as_ref(), resource)
                != DeletionPolicy::Delete
                || shown.is_some_and(|it| it.deletion_policy != DeletionPolicy::Delete);
        }
    }
}

/// Returns the `DeletionPolicy` of a resource. Without one to go by, nothing is deleted.
fn policy(deployment: Option<&Deployment>, resource: &Resource) -> DeletionPolicy {
    let planned = deployment.and_then(|it| it.resources.get(&resource.logical_id));
    planned.map_or(DeletionPolicy::Retain, |planned| planned.deletion_policy)
}

//! Carries out the operation of a stack, one resource at a time.
//!
//! The engine decides each step from the stored state alone. After a crash it starts again from
//! the top, and finds that the earlier steps have nothing left to do.

mod cleanup;
mod creation;
mod deployment;
mod update;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_system::error_text::with_causes;

use crate::client::{CallError, Client};
use crate::service::Shared;
use crate::skipping::ADVICE;
use crate::stacks::resource::Resource;
use crate::stacks::status::Status;
use crate::stacks::store::{Stacks, StoreError};
use crate::stacks::{Change, OnFailure, Operation, Stack};
use crate::template::evaluator::Place;

/// The pause after the state could not be stored.
const STORE_PAUSE: Duration = Duration::from_secs(5);

/// The reasons why work on a resource ends early.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// Not the stack's fault, so the operation is tried again.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(
        "{}. If AWS accepts these settings, they can be skipped. {ADVICE}",
        .0.to_string().trim_end_matches('.')
    )]
    Skippable(CallError),
    #[error("{0} already exists, and doesn't belong to this resource.")]
    Taken(String),
    #[error(
        "The topic already has a policy, or the user is already in the group. Deleting this \
         resource would undo that."
    )]
    AlreadySet,
    #[error(
        "The stack can't tell whether it has created {0}. If it has, delete that resource \
         yourself. Then run delete-stack with --retain-resources."
    )]
    Uncertain(String),
    #[error("{0} can't be changed. To get a new resource, give it another logical ID.")]
    Fixed(&'static str),
    #[error("The resource did not become usable in time.")]
    NotReady,
}

/// The end of a phase: its last changes, and the next status of the stack with its reason.
struct Outcome(Vec<Change>, Status, Option<String>);

/// One operation on one stack.
struct Run {
    shared: Arc<Shared>,
    place: Place,
    operation: Operation,
    client: Client,
}

/// Works on a stack until its operation has ended.
///
/// Boxed, so that the engine is compiled here and not in each crate that starts CloudFormation.
pub(crate) fn drive(shared: Arc<Shared>, place: Place) -> BoxFuture<'static, ()> {
    Box::pin(run_operation(shared, place))
}

async fn run_operation(shared: Arc<Shared>, place: Place) {
    let stacks = shared.store.lock(place.account, &place.region).await;
    let Some(stack) = stacks.find(&place.stack_id) else { return };
    let Some(authority) = stack.authority.clone() else { return };
    let (mut status, operation) = (stack.status, stack.operation.clone());
    drop(stacks);
    let client = Client::new(Arc::clone(&shared.api), authority, place.region.clone());
    let run = Run { shared, place, operation, client };
    // The status isn't read again: once it is final, another operation may begin at any moment.
    while status.is_running() {
        match run.advance(status).await {
            Ok(next) => status = next,
            Err(error) => {
                let (stack, error) = (&run.place.stack_id, with_causes(&error));
                tracing::error!(stack, error, "a stack can't be stored, so it makes no progress");
                tokio::time::sleep(STORE_PAUSE).await;
            }
        }
    }
}

impl Run {
    /// Completes the phase that `status` stands for, and returns the next status.
    async fn advance(&self, status: Status) -> Result<Status, StoreError> {
        use Status as S;
        let outcome = match status {
            S::CreateInProgress | S::UpdateInProgress => return self.deploy(status).await,
            S::UpdateRollbackInProgress => self.restore().await?,
            S::UpdateCompleteCleanupInProgress => self.finish_update().await?,
            S::RollbackInProgress => self.clean(S::RollbackComplete, S::RollbackFailed).await?,
            S::UpdateRollbackCompleteCleanupInProgress => {
                self.clean(S::UpdateRollbackComplete, S::UpdateRollbackFailed).await?
            }
            S::DeleteInProgress => self.clean(S::DeleteComplete, S::DeleteFailed).await?,
            _ => return Ok(status),
        };
        self.conclude(|_| outcome).await
    }

    /// Decides how a phase ends and stores that, while no other stack of the account can change.
    async fn conclude(
        &self,
        decide: impl FnOnce(&Stacks) -> Outcome + Send + 'static,
    ) -> Result<Status, StoreError> {
        let mut stacks = self.shared.store.lock(self.place.account, &self.place.region).await;
        let place = self.place.clone();
        self.shared
            .blocking(move || {
                let Outcome(mut changes, status, reason) = decide(&stacks);
                changes.push(Change::Status(status, reason));
                stacks.commit(&place, changes).map(|()| status)
            })
            .await
    }

    async fn commit(&self, changes: Vec<Change>) -> Result<(), StoreError> {
        let mut stacks = self.shared.store.lock(self.place.account, &self.place.region).await;
        let place = self.place.clone();
        self.shared.blocking(move || stacks.commit(&place, changes)).await
    }

    async fn save(&self, resource: &Resource) -> Result<(), StoreError> {
        self.commit(vec![put(resource)]).await
    }

    /// Stores a resource with a new status, which adds an event.
    async fn report(
        &self,
        resource: &mut Resource,
        status: Status,
        reason: Option<&str>,
    ) -> Result<(), StoreError> {
        (resource.status, resource.reason) = (status, None);
        let report = Change::Report(resource.token.clone(), status, reason.map(str::to_owned));
        self.commit(vec![put(resource), report]).await
    }

    async fn read<T>(&self, read: impl FnOnce(&Stack) -> T) -> T {
        let stacks = self.shared.store.lock(self.place.account, &self.place.region).await;
        read(stacks.find(&self.place.stack_id).expect("only deleted stacks are forgotten"))
    }
}

fn put(resource: &Resource) -> Change {
    Change::Put(Box::new(resource.clone()))
}

/// Returns what follows when the creation or update of a stack fails.
fn after_failure(
    status: Status,
    on_failure: OnFailure,
    mut changes: Vec<Change>,
    reason: String,
) -> Outcome {
    let (more, next) = match (status, on_failure) {
        (Status::CreateInProgress, OnFailure::DoNothing) => (vec![], Status::CreateFailed),
        (Status::CreateInProgress, OnFailure::RollBack) => {
            (vec![Change::Revert], Status::RollbackInProgress)
        }
        (Status::CreateInProgress, OnFailure::Delete) => {
            (vec![Change::Revert, Change::Release], Status::DeleteInProgress)
        }
        (_, OnFailure::DoNothing) => (vec![], Status::UpdateFailed),
        (_, OnFailure::RollBack | OnFailure::Delete) => (vec![], Status::UpdateRollbackInProgress),
    };
    changes.extend(more);
    Outcome(changes, next, Some(reason))
}

fn failed_to(verb: &str, logical_ids: &[String]) -> String {
    format!("The following resource(s) failed to {verb}: [{}].", logical_ids.join(", "))
}

impl Failure {
    /// Returns the reason for an event, unless it is the store that has failed.
    fn into_reason(self) -> Result<String, StoreError> {
        match self {
            Self::Store(error) => Err(error),
            other => Ok(other.to_string()),
        }
    }
}

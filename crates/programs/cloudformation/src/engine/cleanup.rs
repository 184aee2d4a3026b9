//! Deletes the resources that are no longer current: after an update, a rollback or `DeleteStack`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{Failure, Outcome, Run, failed_to};
use crate::resources::ResourceType;
use crate::resources::subject::Subject;
use crate::stacks::resource::{Existence, Resource};
use crate::stacks::status::Status;
use crate::stacks::store::StoreError;
use crate::stacks::{Change, Stack};

impl Run {
    /// Deletes the resources. Those that remain stay in the stack, for another attempt.
    pub(super) async fn clean(&self, done: Status, failed: Status) -> Result<Outcome, StoreError> {
        let failures = self.delete_all().await?;
        Ok(if failures.is_empty() {
            Outcome(Vec::new(), done, None)
        } else {
            Outcome(Vec::new(), failed, Some(failed_to("delete", &failures)))
        })
    }

    /// Deletes what an update has replaced or removed. As on AWS, the update stands even if that
    /// fails, and the stack lets go of the resources that remain.
    pub(super) async fn finish_update(&self) -> Result<Outcome, StoreError> {
        self.delete_all().await?;
        let remaining = self.in_deletion_order(|stack, it| !stack.is_current(it)).await;
        let name = |it: &Resource| it.physical_id(&self.place).unwrap_or_default();
        let names: Vec<_> = remaining.iter().map(|(resource, _)| name(resource)).collect();
        let warning = (!names.is_empty()).then(|| {
            let names = names.join(", ");
            format!("Update successful. One or more resources could not be deleted: [{names}].")
        });
        let notice = self.read(|stack| stack.deployment.as_ref()?.notice.clone()).await;
        let reason = warning.into_iter().chain(notice).reduce(|first, next| first + " " + &next);
        let changes = remaining.into_iter().map(|(resource, _)| Change::Forget(resource.token));
        Ok(Outcome(changes.collect(), Status::UpdateComplete, reason))
    }

    /// Returns the selected resources with the logical IDs that they need, users before the used.
    pub(super) async fn in_deletion_order(
        &self,
        select: fn(&Stack, &Resource) -> bool,
    ) -> Vec<(Resource, BTreeSet<String>)> {
        self.read(|stack| {
            // Resources that are left over from the other deployment were created in its order.
            let planned = |resource: &Resource| {
                let deployments = stack.other_deployment.iter().chain(&stack.deployment);
                let mut found = deployments.enumerate().filter_map(|(rank, deployment)| {
                    Some((rank, deployment.resources.get(&resource.logical_id)?))
                });
                found.next()
            };
            let mut all: Vec<_> = stack.resources.values().filter(|it| select(stack, it)).collect();
            all.sort_by_key(|it| planned(it).map(|(rank, it)| (rank, Reverse(it.position))));
            let needs = |it| planned(it).map(|(_, it)| it.needs.clone()).unwrap_or_default();
            all.into_iter().map(|resource| (resource.clone(), needs(resource))).collect()
        })
        .await
    }

    /// Returns the logical IDs of the resources that could not be deleted.
    async fn delete_all(&self) -> Result<Vec<String>, StoreError> {
        let (mut failures, mut still_needed) = (Vec::new(), BTreeSet::new());
        for (mut resource, needs) in self.in_deletion_order(|stack, it| !stack.is_current(it)).await
        {
            if still_needed.contains(&resource.logical_id) {
                still_needed.extend(needs);
                continue;
            }
            let Err(failure) = self.delete(&mut resource).await else { continue };
            let is_unavailable = matches!(&failure, Failure::Call(error) if error.is_transient);
            self.report(&mut resource, Status::DeleteFailed, Some(&failure.into_reason()?)).await?;
            failures.push(resource.logical_id);
            still_needed.extend(needs);
            if is_unavailable {
                break; // each further resource would take just as long to fail
            }
        }
        Ok(failures)
    }

    async fn delete(&self, resource: &mut Resource) -> Result<(), Failure> {
        let is_kept = resource.is_retained || self.operation.skipped.contains(&resource.logical_id);
        let kind = resource.resource_type().filter(|_| resource.existence != Existence::Absent);
        let status = match kind {
            Some(_) if is_kept => Status::DeleteSkipped,
            Some(kind) => {
                self.report(resource, Status::DeleteInProgress, None).await?;
                self.remove(kind, resource).await?;
                Status::DeleteComplete
            }
            None => Status::DeleteComplete,
        };
        let token = || resource.token.clone();
        Ok(self
            .commit(vec![Change::Report(token(), status, None), Change::Forget(token())])
            .await?)
    }

    /// Finds out whether a creation with an unknown outcome has left something to delete.
    async fn may_be_own(
        &self,
        kind: &ResourceType,
        resource: &mut Resource,
    ) -> Result<bool, Failure> {
        let subject = resource.subject(&self.place);
        // A key has no name to look up. Its ID is the stack's own, so deleting it does no harm if it
        // doesn't exist.
        let call = kind.create.map(|create| create(&subject));
        let is_key = call.as_ref().is_some_and(|call| call.creation_token.is_some());
        if !self.operation.is_deployment {
            // Another Region may still deliver a replica, however long that takes.
            if call.is_some_and(|call| call.region.is_some()) {
                return Err(self.uncertain(resource));
            }
            // Anyone may have taken the name since the deployment ended.
            return match self.require_free(kind, resource, (kind.claims)(&subject)).await {
                Ok(()) => Ok(is_key),
                Err(Failure::Taken(_)) => Err(self.uncertain(resource)),
                Err(Failure::AlreadySet) => Ok(false),
                Err(failure) => Err(failure),
            };
        }
        // The request may still be on its way, and would leave the resource behind. Only seeing the
        // creation through rules that out.
        match self.request(kind, resource, true).await {
            Ok(()) => self.save(resource).await.map(|()| true).map_err(Failure::from),
            Err(_) if resource.existence == Existence::Absent => Ok(false),
            Err(Failure::Call(error)) if is_key && !error.is_transient => Ok(true),
            Err(failure) => Err(failure),
        }
    }

    pub(super) async fn remove(
        &self,
        kind: &ResourceType,
        resource: &mut Resource,
    ) -> Result<(), Failure> {
        if resource.existence == Existence::Requested && !self.may_be_own(kind, resource).await? {
            return Ok(());
        }
        let subject = resource.subject(&self.place);
        let former =
            resource.pending.as_ref().map(|it| Subject { properties: &it.from, ..subject });
        let mut steps: Vec<_> = former.iter().chain([&subject]).flat_map(kind.detach).collect();
        steps.extend((kind.delete)(&subject));
        for step in &steps {
            self.take_step(step).await?;
        }
        Ok(())
    }
}

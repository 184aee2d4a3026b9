//! Identities: the operations of IAM and STS.
//!
//! | module | content |
//! |---|---|
//! | [`authority`] | authorization of actions on identities |
//! | [`request_conditions`] | condition keys of a request |
//! | [`names`] | names and ARNs from the parameters of a request |
//! | [`reads`] | operations that change nothing |
//! | [`changes`] | operations that change identities |
//! | [`account`], [`instance_profiles`], [`oidc_providers`], [`tags`] | actions on these |
//! | [`authorization_details`], [`credential_report`] | reports about the account |
//! | [`managed_policies`] | AWS managed policies |
//! | [`service_linked_roles`], [`linked_services`] | service-linked roles |
//! | [`simulation`] | decisions about requests that are not made |
//! | [`sessions`], [`session_keys`] | temporary credentials |
//! | [`web_identity`] | temporary credentials for users of other identity providers |
//! | [`administrator`] | the first user of a cluster |
//! | [`response_members`] | records as members of responses |
//! | [`audit_records`] | audit records |
//!
//! Every node serves reads and STS. Changes are made by the leader of the home Region of
//! identities, and the links replicate them to the other Regions. Any Region deletes access keys.

mod account;
mod administrator;
mod audit_records;
mod authority;
mod authorization_details;
mod changes;
mod credential_report;
mod instance_profiles;
mod linked_services;
mod managed_policies;
mod names;
mod oidc_providers;
mod reads;
mod request_conditions;
mod response_members;
mod service_linked_roles;
mod session_keys;
mod sessions;
mod simulation;
mod stack_roles;
mod tags;
mod web_identity;

use futures::future::BoxFuture;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

use futures::FutureExt;
use meridian_aws_protocol::query::{
    ActionOutput, Form, IamCall, IamRequest, QueryCall, QueryCode, QueryError, StsRequest,
};
use meridian_identity::{CallContext, Caller};
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::signed_promotions::Role;
use meridian_state::{Op, RegionState};
use meridian_system::workload::{Budget, await_share};
use tokio::sync::Semaphore;

use crate::audit_context::AuditContext;
use crate::authenticator::Authenticator;
use crate::authorization::service_calls::{check_query, lacks_mfa_for_iam};
use crate::changes::commit::Rejected;
use crate::changes::forwarding::ChangeRequest;
use crate::changes::plan::{CommittedChange, LeaderReply};
use crate::iam::authority::Authority;
use crate::iam::request_conditions::RequestConditions;
use crate::node::NodeContext;
use crate::queries::unless_abandoned;

/// Maximum number of concurrent requests for service-linked roles. While the home Region of
/// identities is unreachable, each one runs until its timeout.
const ROLE_REQUESTS_MAX: usize = 64;

/// Returns whether a call changes nothing, and costs less than a switch of threads would.
fn is_lookup(call: &QueryCall) -> bool {
    match call {
        QueryCall::Iam(call) => reads::is_lookup(&call.request),
        QueryCall::Sts(call) => call.request == StsRequest::GetCallerIdentity,
    }
}

/// IAM and STS on one node.
#[derive(Clone, Debug)]
pub struct Iam {
    node: NodeContext,
    authenticator: Authenticator,
    /// Permits for background requests to the home Region of identities.
    role_requests: Arc<Semaphore>,
}

impl Iam {
    pub(crate) fn new(node: NodeContext, authenticator: Authenticator) -> Self {
        Self { node, authenticator, role_requests: Arc::new(Semaphore::new(ROLE_REQUESTS_MAX)) }
    }

    /// Serves one authenticated request to IAM or STS: authorizes, executes and records it. Returns
    /// the output of the action.
    ///
    /// Anything but a lookup runs in a task that continues if the client disconnects, so that every
    /// committed change is also recorded.
    ///
    /// # Errors
    /// The errors of IAM and STS.
    #[must_use]
    pub fn query(
        &self,
        context: CallContext,
        service: meridian_aws_protocol::sigv4::Service,
        form: Form,
    ) -> BoxFuture<'_, Result<ActionOutput, QueryError>> {
        Box::pin(async move {
            let call = QueryCall::read(service, &form);
            let stays_here = call.as_ref().is_ok_and(is_lookup);
            let iam = self.clone();
            let client_left = CancellationToken::new();
            let _on_drop = client_left.clone().drop_guard();
            let answer = Box::pin(async move {
                iam.query_and_record(&context, service, &form, call, &client_left).await
            });
            if stays_here {
                return answer.await;
            }
            let task = self.node.detach(answer);
            task.await.unwrap_or_else(|panic| {
                tracing::error!(
                    %panic,
                    "the task for a request to IAM or STS panicked or was cancelled"
                );
                Err(QueryError::internal())
            })
        })
    }

    async fn query_and_record(
        &self,
        context: &CallContext,
        service: meridian_aws_protocol::sigv4::Service,
        form: &Form,
        call: Result<QueryCall, QueryError>,
        client_left: &CancellationToken,
    ) -> Result<ActionOutput, QueryError> {
        self.node.ring()?; // a sealed node refuses every request
        self.node.await_service(ErrorCode::ServiceUnavailable).await?;
        self.node.check_trail()?;
        self.node.admit_record(
            &context.caller,
            meridian_aws_protocol::query::is_read_only(form.action()),
        )?;
        if let Err(error) = &call
            && matches!(error.code, QueryCode::InvalidAction | QueryCode::UnsupportedOperation)
        {
            return Err(error.clone()); // without a known action, there is no event name to record
        }
        let mut audit_context = AuditContext::default();
        let refused = call.as_ref().ok().and_then(|call| check_query(&context.caller, call).err());
        let stored = self.await_first_use(&context.caller).await;
        let outcome = match call {
            Ok(_) if let Some(refusal) = refused => Err(refusal),
            Ok(_) if let Err(error) = stored => Err(error.into()),
            Ok(QueryCall::Iam(_)) if lacks_mfa_for_iam(&context.caller) => Err(not_for_iam()),
            Ok(QueryCall::Iam(call)) if call.is_read_only() => {
                let read = self.read_identities(context, call, &mut audit_context);
                unless_abandoned(client_left, read).await.map_err(QueryError::from)
            }
            Ok(QueryCall::Iam(call)) => self
                .change_identities(context, &call, form, &mut audit_context)
                .await
                .map_err(QueryError::from),
            Ok(QueryCall::Sts(call)) => self.answer_sts(context, &call, &mut audit_context).await,
            Err(error) => Err(error),
        };
        if !audit_context.is_unrecorded {
            self.record_query(context, service, form, &outcome).await?;
        }
        outcome
    }

    /// Keeps a caller waiting whose credential would otherwise look unused if this node failed.
    pub(crate) async fn await_first_use(&self, caller: &Caller) -> Result<(), ServiceError> {
        self.authenticator.usage.await_first_use(caller, ErrorCode::ServiceUnavailable).await
    }

    async fn read_identities(
        &self,
        context: &CallContext,
        call: IamCall,
        audit_context: &mut AuditContext,
    ) -> Result<ActionOutput, ServiceError> {
        self.node.await_current_state().await?;
        let (answer, is_unrecorded) = if reads::is_lookup(&call.request) {
            await_share().await?;
            self.read(context, &call, &Budget::default())?
        } else {
            self.node
                .query(self, context, move |iam, context, budget| iam.read(context, &call, budget))
                .await?
        };
        audit_context.is_unrecorded = is_unrecorded;
        answer
    }

    /// Returns the answer to a read, and whether it gets no audit record.
    fn read(
        &self,
        context: &CallContext,
        call: &IamCall,
        budget: &Budget,
    ) -> Result<(Result<ActionOutput, ServiceError>, bool), ServiceError> {
        let authority = self.authority(context)?;
        Ok((reads::answer(&authority, call, budget), authority.is_denied_by_endpoint_alone()))
    }

    /// Returns the authority for a request, on the newest state of this node.
    fn authority<'a>(&'a self, context: &'a CallContext) -> Result<Authority<'a>, ServiceError> {
        Authority::new(
            self.node.state(),
            self.node.configured_credentials(),
            context,
            self.node.now(),
        )
    }

    /// Checks that the caller may perform an action of another service in its own account.
    pub(crate) fn allow_in_account(
        &self,
        context: &CallContext,
        action: &str,
        resource: &str,
        tags: meridian_monitoring::TagFacts<'_>,
    ) -> Result<(), ServiceError> {
        self.authority(context)?.allow(action, resource, &RequestConditions::of_tags(tags))
    }

    /// Checks that no `Deny` names a part of a resource, such as a topic's subscription.
    pub(crate) fn check_part(
        &self,
        context: &CallContext,
        action: &str,
        part: &str,
        tags: meridian_monitoring::TagFacts<'_>,
    ) -> Result<(), ServiceError> {
        self.authority(context)?.check_part(action, part, &RequestConditions::of_tags(tags))
    }

    /// Changes identities through the leader of this Region.
    async fn change_identities(
        &self,
        context: &CallContext,
        call: &IamCall,
        form: &Form,
        audit_context: &mut AuditContext,
    ) -> Result<ActionOutput, ServiceError> {
        require_home(&self.node.state(), &call.request)?;
        let as_leader = || self.change_identities_as_leader(context, form).boxed();
        let (body, _) = self
            .node
            .change(context, ChangeRequest::Identities(form), audit_context, &as_leader)
            .await?;
        postcard::from_bytes(&body).map_err(|error| {
            tracing::error!(
                %error,
                "the leader's response cannot be decoded; do all nodes run the same version?"
            );
            ServiceError::internal()
        })
    }

    /// Executes a change of identities. Only the leader can do this.
    pub(crate) async fn change_identities_as_leader(
        &self,
        context: &CallContext,
        form: &Form,
    ) -> LeaderReply {
        if !self.node.is_leader() {
            return LeaderReply::NotLeader;
        }
        let mut audit_context = AuditContext::default();
        match self.make_identity_change(context, form, &mut audit_context).await {
            Ok((answer, log_index)) => {
                let body = postcard::to_stdvec(&answer)
                    .expect("responses contain only types that postcard can encode");
                LeaderReply::Done(CommittedChange::new(body, audit_context, log_index))
            }
            Err(Rejected::Refused(error)) => self.node.confirm_refusal(error, audit_context).await,
            Err(Rejected::NotLeader) => LeaderReply::NotLeader,
        }
    }

    async fn make_identity_change(
        &self,
        context: &CallContext,
        form: &Form,
        audit_context: &mut AuditContext,
    ) -> Result<(ActionOutput, u64), Rejected> {
        let call = IamCall::read(form).map_err(|error| {
            tracing::error!(
                %error,
                "a forwarded IAM request cannot be decoded; do all nodes run the same version?"
            );
            ServiceError::internal()
        })?;
        if matches!(call.request, IamRequest::CreateAccessKey { .. }) {
            self.node.ensure_domain_key().await?;
        }
        await_share().await.map_err(ServiceError::from)?;
        let authority = self.authority(context)?;
        let is_revocation = matches!(call.request, IamRequest::DeleteAccessKey { .. });
        let planned = changes::plan(&authority, self.node.ring()?, call);
        audit_context.is_unrecorded = authority.is_denied_by_endpoint_alone();
        let plan = match planned {
            Ok(plan) => plan,
            Err(error) if error.code == ErrorCode::AccessDenied => return Err(error.into()),
            Err(error) => {
                let refusal = std::future::ready(Err(error.into()));
                if is_revocation {
                    return self.node.confirmed_revocation(refusal).await;
                }
                return self.node.confirmed(Role::IdentityHome, refusal).await;
            }
        };
        let op = Op::Identity(Box::new(plan.change));
        let committed = self.node.commit_for(&context.caller, context.caller.account, op).await?;
        Ok(((plan.reply)(&self.node.state(), &committed.result), committed.log_index))
    }
}

fn not_for_iam() -> QueryError {
    QueryError::new(
        QueryCode::InvalidClientTokenId,
        "The security token included in the request is invalid.",
    )
}

/// Refuses changes outside of the home Region of identities, except the deletion of an access key.
fn require_home(state: &Arc<RegionState>, request: &IamRequest) -> Result<(), ServiceError> {
    let works_anywhere = matches!(request, IamRequest::DeleteAccessKey { .. });
    match state.identities().regions() {
        Some(_) if works_anywhere => Ok(()),
        Some(regions) if regions.home == *state.region() => Ok(()),
        Some(regions) => {
            let home = &regions.home;
            let is_deactivation =
                matches!(request, IamRequest::UpdateAccessKey { is_active: false, .. });
            let hint = if is_deactivation { " DeleteAccessKey works in every Region." } else { "" };
            let message = format!(
                "Identities can be changed only in {home}, the identity home. Send the request to \
                 an endpoint there.{hint}"
            );
            Err(ServiceError::new(ErrorCode::UnsupportedOperation, message))
        }
        None => {
            let message = "This Region doesn't know yet which Region is the identity home. Try the \
                           request again.";
            Err(ServiceError::new(ErrorCode::ServiceUnavailable, message))
        }
    }
}

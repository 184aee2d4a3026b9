//! Requests to the services for monitoring: authorize, execute, record. The crate `monitoring`
//! decides what each one does.

mod account_tasks;
mod alarms;
mod changes;
mod deliveries;
mod events;
mod filter_positions;
mod filters;
pub(crate) mod gaps;
mod local_state;
mod lost_trails;
mod metrics;
mod questions;
mod rates;
mod search;
mod tallies;
mod witnessing;

use std::path::Path;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_api_types::console::{DescribeCaller, DescribeCluster, ReadInRegion, Request as _};
use meridian_audit::{AuditRecord, EventType, JsonText, RecordedError, SourceAddress, ids};
use meridian_aws_protocol::documents::code_in_records;
use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_identity::{CallContext, VpcEndpoint};
use meridian_key_stores::KeyStores;
use meridian_model::{AccountId, ErrorCode, ServiceError};
use meridian_monitoring::{Host, MonitoringCall, Reply, Scope, TagFacts, Work};
use meridian_state::records::monitoring::Kind;
use meridian_system::workload::{Budget, Lane};
pub use questions::Questions;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::audit::{identity, tls_details};
use crate::audit_context::AuditContext;
use crate::authorization::service_calls::check_direct;
use crate::changes::forwarding::ChangeRequest;
use crate::changes::plan::LeaderReply;
use crate::iam::Iam;
use crate::monitoring::local_state::LocalState;
use crate::node::NodeContext;
use crate::queries::unless_abandoned;

/// The console's operations that show the cluster during an outage.
const NEED_NO_LEADER: [&str; 3] = [DescribeCaller::NAME, DescribeCluster::NAME, ReadInRegion::NAME];

/// The execution of one request.
pub(crate) type Execution<'a> = BoxFuture<'a, Result<Value, ServiceError>>;

/// CloudWatch, CloudTrail, EventBridge, Logs, SNS, Service Quotas and Tagging on one node.
#[derive(Clone, Debug)]
pub struct Monitoring {
    node: NodeContext,
    iam: Iam,
    key_stores: Arc<KeyStores>,
    local: Arc<LocalState>,
}

/// The node, for the operation of one request.
struct RequestHost<'a> {
    service: &'a Monitoring,
    context: &'a CallContext,
}

impl Host for RequestHost<'_> {
    fn allow(&self, action: &str, resource: &str, tags: TagFacts<'_>) -> Result<(), ServiceError> {
        self.service.iam.allow_in_account(self.context, action, resource, tags)
    }

    fn check_part(&self, action: &str, part: &str, tags: TagFacts<'_>) -> Result<(), ServiceError> {
        self.service.iam.check_part(self.context, action, part, tags)
    }

    fn seal(
        &self,
        place: &SecretBinding,
        secret: &SecretBytes,
    ) -> Result<SealedSecret, ServiceError> {
        self.service.node.ring()?.seal_secret(&self.service.node.state(), place, secret)
    }
}

impl Monitoring {
    /// `directory` holds the metrics, the positions of subscriptions and the witnessed heads.
    pub(crate) fn new(
        node: NodeContext,
        iam: Iam,
        key_stores: Arc<KeyStores>,
        directory: &Path,
    ) -> Self {
        let local = Arc::new(LocalState::new(directory, node.group().name().node.0));
        Self { node, iam, key_stores, local }
    }

    /// Authorizes, executes and records one authenticated request. Returns its response.
    ///
    /// The task continues if the client disconnects, so that every committed change is recorded.
    ///
    /// # Errors
    /// The errors of the API.
    pub(crate) async fn call(
        &self,
        context: CallContext,
        call: MonitoringCall,
    ) -> Result<Value, ServiceError> {
        self.execute_recorded(self.clone(), context, call, |monitoring, context, call| {
            monitoring.execute_monitoring(context, call).boxed()
        })
        .await
    }

    /// Does the same as [`Self::call`] for an operation that `executor` implements.
    pub(crate) async fn execute_recorded<E: Send + Sync + 'static>(
        &self,
        executor: E,
        context: CallContext,
        call: MonitoringCall,
        execute: for<'a> fn(&'a E, &'a CallContext, &'a MonitoringCall) -> Execution<'a>,
    ) -> Result<Value, ServiceError> {
        let service = self.clone();
        let client_left = CancellationToken::new();
        let _on_drop = client_left.clone().drop_guard();
        let task = self.node.detach(async move {
            service.node.ring()?; // a sealed node refuses every request
            if NEED_NO_LEADER.contains(&call.operation.name) {
                service.node.require_in_service()?;
                service.node.await_console_service().await?;
            } else {
                service.node.await_service(ErrorCode::ServiceUnavailable).await?;
            }
            service.node.check_trail()?;
            service.node.admit_record(&context.caller, call.operation.work != Work::Change)?;
            let stored = service.iam.await_first_use(&context.caller).await;
            let outcome = match check_direct(&context.caller, call.operation.name).and(stored) {
                Ok(()) if call.operation.work == Work::Change => {
                    execute(&executor, &context, &call).await
                }
                Ok(()) => unless_abandoned(&client_left, execute(&executor, &context, &call)).await,
                Err(error) => Err(error),
            };
            service.record_monitoring(&context, &call, &outcome).await?;
            outcome
        });
        task.await.unwrap_or_else(|panic| {
            tracing::error!(%panic, "the task for a request panicked or was cancelled");
            Err(ServiceError::internal())
        })
    }

    /// Returns the certificate of the key that signs notifications, as PEM.
    #[must_use]
    pub fn notification_certificate(&self) -> Option<String> {
        self.node.state().notification_key().map(|key| key.certificate.clone())
    }

    /// Returns the accounts whose definitions of this kind are in use.
    fn active_accounts(&self, kind: Kind) -> Vec<AccountId> {
        self.node
            .state()
            .accounts_with(kind)
            .filter(|account| !self.is_suspended(*account))
            .collect()
    }

    fn is_suspended(&self, account: AccountId) -> bool {
        self.node.configuration().suspended_accounts.contains(&account)
    }

    async fn execute_monitoring(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> Result<Value, ServiceError> {
        match call.operation.work {
            Work::Change => {
                let as_leader = || self.change_monitoring_as_leader(context, call).boxed();
                return self.change_on_leader(context, &as_leader).await;
            }
            // Records and metrics matter most during a failure, so they need no leader if this node
            // may use keys without one.
            Work::ReadRecords => {
                self.node.state_for_use(ErrorCode::ServiceUnavailable).await?;
            }
            Work::ReadMetrics => {
                self.node.state_for_use(ErrorCode::ServiceUnavailable).await?;
                let claim = self.node.claim(&context.caller, Lane::Queries);
                let _memory = claim.reserve(metrics::EXCHANGE_BYTES).await?;
                drop(claim.turn().await?);
                self.fetch_metrics(&claim, metrics::FOR_A_REQUEST).await;
            }
            Work::Read => self.node.await_current_state().await?,
            Work::OfNode | Work::InOtherRegion => return Err(ServiceError::internal()),
        }
        match self.run_operation(context, call).await? {
            Reply::Done(response) => Ok(response),
            Reply::Search(lookup) => self.look_up_events(&context.caller, &lookup).await,
            Reply::Change(..) | Reply::Record(_) | Reply::Tag(_) => Err(ServiceError::internal()),
        }
    }

    /// Forwards a change to the leader, or calls `as_leader` if this node leads.
    pub(crate) async fn change_on_leader<'a>(
        &self,
        context: &CallContext,
        as_leader: &(dyn Fn() -> BoxFuture<'a, LeaderReply> + Sync),
    ) -> Result<Value, ServiceError> {
        let unused = &mut AuditContext::default();
        let (body, _) =
            self.node.change(context, ChangeRequest::Monitoring, unused, as_leader).await?;
        serde_json::from_slice(&body).map_err(|_| ServiceError::outcome_unknown())
    }

    pub(crate) async fn run_operation(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> Result<Reply, ServiceError> {
        let call = call.clone();
        let run = move |service: &Self, context: &CallContext, budget: &Budget| {
            call.run(Scope {
                state: &service.node.state(),
                metrics: &service.local.store,
                rules: &service.local.rules,
                settings: &service.node.config().monitoring,
                host: &RequestHost { service, context },
                account: context.caller.account,
                is_suspended: service.is_suspended(context.caller.account),
                principal: &context.caller.arn,
                console: context.caller.console.as_ref(),
                is_secure: context.is_secure,
                api_url: &api_url(context).unwrap_or_default(),
                budget,
                now: service.node.now(),
            })
        };
        self.node.query(self, context, run).await
    }

    async fn record_monitoring(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
        outcome: &Result<Value, ServiceError>,
    ) -> Result<(), ServiceError> {
        let error = outcome.as_ref().err();
        if error.is_some_and(|refusal| refusal.code.status() < 500) {
            self.node.refusal_rates().admit_refusal(&context.caller)?;
        }
        let service = call.operation.service;
        let parameters = JsonText::from_value(&call.recorded_parameters());
        let elements = outcome.as_ref().ok().and_then(|response| call.recorded_response(response));
        let elements = elements.as_ref().map(JsonText::from_value);
        let state = self.node.state();
        let record = AuditRecord {
            identity: &identity(&context.caller),
            event_time: self.node.now(),
            event_source: &meridian_aws_protocol::sigv4::Service::Monitoring(service)
                .event_source(),
            event_name: call.operation.name,
            region: state.region(),
            source_address: SourceAddress::Ip(context.source_ip),
            user_agent: context.user_agent.as_deref(),
            error: error.map(|it| RecordedError {
                code: code_in_records(service, it.code),
                message: &it.message,
            }),
            request_parameters: Some(&parameters),
            response_elements: elements.as_ref(),
            additional_event_data: None,
            request_id: Some(&context.request_id),
            event_id: ids::unique_id(),
            read_only: call.operation.work != Work::Change,
            resources: None,
            event_type: EventType::AwsApiCall,
            recipient_account: context.caller.account,
            service_event_details: None,
            tls: tls_details(context),
            shared_event_id: None,
            vpc_endpoint_id: context.endpoint.as_ref().map(VpcEndpoint::id),
        };
        self.node.write_record(&record).await
    }
}

/// Returns scheme and host of a change, as its caller has signed them.
fn api_url(context: &CallContext) -> Option<String> {
    let parts = context.signed.as_ref()?.parts().ok()?;
    let header = parts.headers.get(http::header::HOST).and_then(|it| it.as_bytes().try_into().ok());
    let host: http::uri::Authority = header.or_else(|| parts.uri.authority().cloned())?;
    Some(format!("{}://{host}", if context.is_secure { "https" } else { "http" }))
}

//! Sign-in, and the operations of the console that need more than the state of the Region.

mod delegation;
mod key_search;
mod other_regions;
mod permissions;
mod sign_in;

use futures::future::BoxFuture;
use meridian_aws_protocol::sigv4::MonitoringService;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use meridian_api_types::admin::{Administration, AuditPage, KeySetStatus, Operator, Response};
use meridian_api_types::console::{
    CallerDescription, CheckPermissions, DescribeCaller, DescribeCluster, DescribeKeyStatus,
    ExplainAccess, KeyStatus, ReadInRegion, Request, SearchAudit, SearchKeys,
};
use meridian_audit::search::Filter;
use meridian_identity::CallContext;
use meridian_model::{ErrorCode, ServiceError, Timestamp};
use meridian_monitoring::audit_search::HISTORY_DAYS;
use meridian_monitoring::{MonitoringCall, TagFacts, Work};
use meridian_policy::action;
use serde_json::Value;
pub use sign_in::{SignIn, SignInError};

use crate::admin::{Admin, CONSOLE_OPERATOR};
use crate::authenticator::Authenticator;
use crate::authorization::access::IdentifierForms;
use crate::iam::Iam;
use crate::kms::Kms;
use crate::monitoring::Monitoring;
use crate::node::NodeContext;

/// Time for the leader's report. After it, the node reports what it knows itself.
const LEADER_TIME: Duration = Duration::from_millis(600);
/// Time for the records of another node. One that hangs must not hide those of the others.
const NODE_TIME: Duration = Duration::from_millis(1_200);
const RECORDS_PER_PAGE: usize = 50;
const TERMS_MAX: usize = 10;

/// The operations that only the console needs, on one node.
#[derive(Clone, Debug)]
pub struct ConsoleBackend {
    node: NodeContext,
    authenticator: Authenticator,
    iam: Iam,
    monitoring: Arc<Monitoring>,
    kms: Kms,
    admin: Arc<Admin>,
}

impl ConsoleBackend {
    pub(crate) fn new(
        node: NodeContext,
        authenticator: Authenticator,
        iam: Iam,
        monitoring: Arc<Monitoring>,
        kms: Kms,
        admin: Arc<Admin>,
    ) -> Self {
        Self { node, authenticator, iam, monitoring, kms, admin }
    }

    /// Authorizes, executes and records an authenticated request to one of the services for
    /// monitoring. Returns its response.
    ///
    /// # Errors
    /// The error for the caller.
    #[must_use]
    pub fn call_monitoring(
        &self,
        context: CallContext,
        call: MonitoringCall,
    ) -> BoxFuture<'_, Result<Value, ServiceError>> {
        Box::pin(async move {
            match call.operation.work {
                Work::OfNode | Work::InOtherRegion => {
                    self.monitoring
                        .execute_recorded(self.clone(), context, call, |console, context, call| {
                            console.execute_on_node(context, call).boxed()
                        })
                        .await
                }
                Work::Change if call.operation.service == MonitoringService::Tagging => {
                    self.kms.change_tags(context, call).await
                }
                Work::Read | Work::ReadRecords | Work::ReadMetrics | Work::Change => {
                    self.monitoring.call(context, call).await
                }
            }
        })
    }

    async fn execute_on_node(
        &self,
        context: &CallContext,
        call: &MonitoringCall,
    ) -> Result<Value, ServiceError> {
        // They succeed without a permission, and must not let anyone fill the audit trail.
        let needs_no_permission = [DescribeCaller::NAME, CheckPermissions::NAME];
        if needs_no_permission.contains(&call.operation.name) {
            self.node.refusal_rates().admit_refusal(&context.caller)?;
        }
        match call.operation.name {
            DescribeCaller::NAME => {
                decode::<DescribeCaller>(call)?;
                self.node.try_to_refresh().await;
                encode(&self.describe_caller(context).await?)
            }
            DescribeCluster::NAME => {
                decode::<DescribeCluster>(call)?;
                self.node.try_to_refresh().await;
                self.allow_cluster(context)?;
                self.status_for_console(None).await
            }
            CheckPermissions::NAME => {
                encode(&self.check_permissions(context, decode(call)?).await?)
            }
            DescribeKeyStatus::NAME => encode(&self.key_status(context, &decode(call)?).await?),
            ExplainAccess::NAME => encode(&self.explain_access(context, decode(call)?).await?),
            ReadInRegion::NAME => self.read_in_region(context, &decode(call)?).await,
            SearchAudit::NAME => encode(&self.search_own_records(context, decode(call)?).await?),
            SearchKeys::NAME => encode(&self.search_keys(context, decode(call)?).await?),
            _ => Err(ServiceError::internal()),
        }
    }

    async fn describe_caller(
        &self,
        context: &CallContext,
    ) -> Result<CallerDescription, ServiceError> {
        let caller = &context.caller;
        self.node.confirm_caller(caller).await?;
        Ok(CallerDescription {
            arn: caller.arn.clone(),
            entity_arn: caller.entity_arn().to_owned(),
            account: caller.account,
            sees_cluster: self.allow_cluster(context).is_ok(),
            regions: self.node.cluster_regions().regions.into_iter().collect(),
            node: self.node.group().name().node.0,
            has_leader: self.node.group().status().has_quorum,
            now: self.node.now(),
        })
    }

    fn allow_cluster(&self, context: &CallContext) -> Result<(), ServiceError> {
        self.iam.allow_in_account(context, "meridian:DescribeCluster", "*", TagFacts::default())?;
        let account = context.caller.account;
        if self.node.config().monitoring.shows_cluster_to(account) {
            return Ok(());
        }
        let message = format!("The account {account} is not in [console] cluster_accounts.");
        Err(ServiceError::new(ErrorCode::AccessDenied, message))
    }

    /// Returns the status of the Region or of a key set, from the leader if it answers in time.
    async fn status_for_console(&self, key_set: Option<String>) -> Result<Value, ServiceError> {
        let operator = Operator { name: CONSOLE_OPERATOR.to_owned(), source: None };
        let request = Administration::Status { key_set };
        let of_leader = Box::pin(self.admin.execute_on_any_node(&operator, &request));
        let response: Response = match tokio::time::timeout(LEADER_TIME, of_leader).await {
            Ok(response) => response?,
            Err(_) => self.admin.read_status(&operator, &request).await?,
        };
        let json = response.into_json().and_then(|json| serde_json::from_slice(&json));
        json.map_err(|_| ServiceError::internal())
    }

    async fn key_status(
        &self,
        context: &CallContext,
        request: &DescribeKeyStatus,
    ) -> Result<KeyStatus, ServiceError> {
        self.node.await_current_state().await?;
        let (key, _) = self.with_access(context, |access| {
            access.key::<action::DescribeKey>(&request.key_id, IdentifierForms::Key)
        })?;
        // The owner would have no record of this request.
        if key.account != context.caller.account {
            return Err(ServiceError::validation("The key must belong to the caller's account."));
        }
        let mut set: Option<KeySetStatus> = None;
        if key.multi_region.is_some() {
            let status = self.status_for_console(Some(key.key_id.to_string())).await?;
            set = serde_json::from_value(status).map_err(|_| ServiceError::internal())?;
        }
        if let Some(KeySetStatus { lag, primary, replicas, access, .. }) = &mut set {
            *access = None; // reading it takes more permissions than DescribeKey
            lag.retain(|it| it.peer == *primary || replicas.contains_key(&it.peer));
        }
        let state = self.node.state();
        let approvals_needed =
            if state.is_protected(key.key_id) { state.quorum().max(1) } else { 0 };
        Ok(KeyStatus { set, approvals_needed })
    }

    async fn search_own_records(
        &self,
        context: &CallContext,
        request: SearchAudit,
    ) -> Result<AuditPage, ServiceError> {
        let SearchAudit { since, until, terms, positions, limit } = request;
        if terms.len() > TERMS_MAX {
            return Err(ServiceError::validation(format!("Specify at most {TERMS_MAX} terms.")));
        }
        self.node.state_for_use(ErrorCode::ServiceUnavailable).await?;
        self.iam.allow_in_account(context, "cloudtrail:LookupEvents", "*", TagFacts::default())?;
        let account = context.caller.account;
        if terms.iter().any(|term| names_foreign_alias(term, &account.to_string())) {
            return Err(ServiceError::validation(
                "Use the ARN to specify a key in another account.",
            ));
        }
        let oldest = self.node.now().as_millis().saturating_sub(HISTORY_DAYS * 86_400_000);
        let since = since.max(Some(Timestamp::from_millis(oldest)));
        let mut filter =
            Filter { account: Some(account), since, until, terms, includes_internal: false };
        self.monitoring.resolve_keys(&mut filter)?;
        let limit = limit.unwrap_or(RECORDS_PER_PAGE);
        let (merged, missing) = self
            .monitoring
            .search_trails(
                Some(&context.caller),
                &filter,
                positions.as_ref(),
                limit,
                Some(NODE_TIME),
            )
            .await?;
        // The reasons can name files of the node.
        let reason = || "it didn't respond in time, or can't read its audit trail".to_owned();
        Ok(AuditPage {
            records: merged.found.into_iter().map(|(node, found)| (node, found.record)).collect(),
            counts: None,
            positions: merged.positions,
            missing: missing.into_keys().map(|node| (node, reason())).collect(),
            gaps: merged.gaps,
            is_key_unknown: false,
            last_use: None,
        })
    }
}

/// Returns whether a term would show that another account has an alias.
fn names_foreign_alias(term: &meridian_audit::search::Term, account: &str) -> bool {
    let meridian_audit::search::Term::Key(text) = term else { return false };
    let parts: Vec<&str> = text.splitn(6, ':').collect();
    let ["arn", _, _, _, owner, name] = parts[..] else { return false };
    owner != account && name.contains("alias/")
}

fn decode<R: Request>(call: &MonitoringCall) -> Result<R, ServiceError> {
    serde_json::from_value(Value::Object(call.parameters.clone())).map_err(|error| {
        let reason: String = error.to_string().chars().take(300).collect();
        ServiceError::validation(format!("The parameters are invalid: {reason}."))
    })
}

fn encode(response: &impl serde::Serialize) -> Result<Value, ServiceError> {
    serde_json::to_value(response).map_err(|_| ServiceError::internal())
}

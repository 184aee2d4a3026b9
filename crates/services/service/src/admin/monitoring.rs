//! Audit trails and quotas, for operators.

use meridian_api_types::admin::{
    AskWitnesses, AuditPage, ManageQuotas, PendingQuota, QuotaStatus, Quotas, Response,
    SearchAudit, Testimony,
};
use meridian_audit::search::Term;
use meridian_identity::ClaimedCredentials;
use meridian_model::{AccountId, NodeId, ServiceError};
use meridian_monitoring::quotas::requests::{self, requested};
use meridian_monitoring::quotas::{QUOTAS, Quota, units};
use meridian_state::records::monitoring::{Edit, Kind};

use crate::admin::Admin;
use crate::changes::commit::Rejected;

impl Admin {
    /// Searches the trails. It needs no leader and no root key.
    pub(crate) async fn search_audit(
        &self,
        search: &SearchAudit,
    ) -> Result<Response, ServiceError> {
        let mut filter = search.filter.clone();
        let names_key = filter.terms.iter().any(|term| matches!(term, Term::Key(_)));
        if names_key && search.positions.is_none() {
            // Another node may just have created the key or alias. Without a leader, this node's
            // state has to do.
            self.node.catch_up_before_refusal().await;
        }
        let (key, state) = (self.monitoring.resolve_keys(&mut filter)?, self.node.state());
        let is_key_unknown = key.is_some_and(|key| state.key(key).is_none());
        let last_use =
            key.and_then(|key| state.last_use(key)).map(|it| (it.operation.to_string(), it.at));
        let positions = search.positions.as_ref();
        let (merged, missing, counts) = if search.is_count {
            let (merged, missing, counts) =
                self.monitoring.count_in_trails(&filter, positions).await?;
            (merged, missing, Some(counts))
        } else {
            let (merged, missing) =
                self.monitoring.search_trails(None, &filter, positions, search.limit, None).await?;
            (merged, missing, None)
        };
        let records = merged.found.into_iter().map(|(node, found)| (node, found.record)).collect();
        Ok(Response::AuditPage(AuditPage {
            records,
            counts,
            positions: merged.positions,
            missing,
            gaps: merged.gaps,
            is_key_unknown,
            last_use,
        }))
    }

    /// Asks from this node, because the leader may be the node whose trail is in doubt.
    pub(super) async fn ask_witnesses(&self, question: &AskWitnesses) -> Response {
        Response::Testimony(Testimony {
            answered_by: self.node.group().name().clone(),
            statements: self.monitoring.collect_statements(&question.trail).await,
        })
    }

    pub(super) async fn acknowledge_audit_gap(
        &self,
        node: u64,
        gap: u64,
    ) -> Result<Response, Rejected> {
        self.monitoring.acknowledge_gap(NodeId(node), gap).await?;
        Ok(Response::Done)
    }

    pub(super) async fn manage_quotas(&self, request: &ManageQuotas) -> Result<Response, Rejected> {
        let (state, now) = (self.node.state(), self.node.now());
        if let ManageQuotas::List(Some(account)) | ManageQuotas::Set { account, .. } = request {
            self.require_account_for_quotas(*account)?;
        }
        let change = match request {
            ManageQuotas::List(account) => return Ok(Response::Quotas(self.list_quotas(*account))),
            ManageQuotas::Set { account, quota, value } => {
                let unknown = || {
                    format!(
                        "There is no quota {quota}. Run `meridian quota list --account {account}` \
                         to see them all. Cryptographic operations such as Encrypt share one quota \
                         per key type, for example CryptographicOperationsSymmetric."
                    )
                };
                let quota =
                    Quota::find(quota).ok_or_else(|| ServiceError::validation(unknown()))?;
                let value = value.as_deref().map(str::parse).transpose();
                let value =
                    value.map_err(|_| ServiceError::validation("The value must be a number."))?;
                requests::set(&state, *account, quota, value, now)?
            }
            ManageQuotas::Decide { id, is_approved } => {
                requests::decide(&state, id, *is_approved, now)?
            }
        };
        let changed = change.edits.iter().find_map(|edit| match edit {
            Edit::Put(row) if row.kind() == Kind::Quota => {
                Some((row.account, Quota::find(&row.name)?))
            }
            Edit::Delete(account, _, code) => Some((*account, Quota::find(code)?)),
            Edit::Put(_) => None,
        });
        self.monitoring.commit_monitoring(change).await?;
        let quotas = changed.map(|(account, quota)| self.quota_status(account, quota));
        Ok(Response::Quotas(Quotas { quotas: quotas.into_iter().collect(), requests: Vec::new() }))
    }

    fn require_account_for_quotas(&self, account: AccountId) -> Result<(), ServiceError> {
        let state = self.node.state();
        // A quota that was set by mistake can still be reset.
        let has_quotas = state.definition_count(account, Kind::Quota) > 0;
        // In a local cluster, each account ID is an access key, and tests set quotas in advance.
        let id = account.to_string();
        let claimed =
            ClaimedCredentials { access_key_id: &id, session_token: None, region: state.region() };
        let is_access_key = self.node.configured_credentials().lookup(claimed).is_ok();
        if has_quotas || is_access_key { Ok(()) } else { self.require_account(account) }
    }

    fn list_quotas(&self, account: Option<AccountId>) -> Quotas {
        let state = self.node.state();
        let quotas: Vec<(AccountId, &Quota)> = match account {
            Some(account) => QUOTAS.iter().map(|quota| (account, quota)).collect(),
            None => state
                .all_definitions(Kind::Quota)
                .filter_map(|it| Some((it.account, Quota::find(&it.name)?)))
                .collect(),
        };
        let all = state.all_definitions(Kind::QuotaRequest).filter_map(requested);
        let waiting = all.filter(|(row, it)| {
            it.decision.is_none() && account.is_none_or(|it| it == row.account)
        });
        let requests = waiting.filter_map(|(row, request)| {
            Some(PendingQuota {
                id: row.name.clone(),
                quota: self.quota_status(row.account, Quota::find(&request.code)?),
                desired: units(request.thousandths),
                requester: request.requester.clone(),
            })
        });
        let quotas = quotas.into_iter().map(|(account, quota)| self.quota_status(account, quota));
        Quotas { quotas: quotas.collect(), requests: requests.collect() }
    }

    fn quota_status(&self, account: AccountId, quota: &Quota) -> QuotaStatus {
        let state = self.node.state();
        QuotaStatus {
            account,
            code: quota.code.to_owned(),
            name: quota.name(),
            value: quota.value(&state, account),
            default: units(quota.default_in(&state)),
            enforced: quota
                .limit(&state, account, self.node.config().monitoring.enforces_rates)
                .is_some(),
        }
    }
}

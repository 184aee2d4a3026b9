//! Requests for higher quotas, and the changes that operators make.

use std::cmp::Reverse;

use meridian_aws_protocol::documents::Time;
use meridian_model::{AccountId, ErrorCode, ServiceError, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{
    Body, Definition, Edit, Kind, MonitoringChange, QuotaRequest, QuotaValue,
};
use serde_json::json;

use crate::Result;
use crate::input::{Input, invalid};
use crate::operations::Context;
use crate::quotas::api::{PER_PAGE, check_service, not_found, read_level, read_quota, service};
use crate::quotas::table::{Quota, QuotaKind, thousandths, units};
use crate::scope::Reply;
use crate::shapes::quotas::{OneQuotaChange, QuotaChange, QuotaChangeList};

const VALUE_MAX: f64 = 1e10;
/// Requests of an account above which a new one replaces the oldest decided one.
const KEPT_REQUESTS: usize = 500;
const STATES: &[&str] = &[
    "PENDING",
    "CASE_OPENED",
    "APPROVED",
    "DENIED",
    "CASE_CLOSED",
    "NOT_APPROVED",
    "INVALID_REQUEST",
];

/// A request with its row.
pub type Requested<'a> = (&'a Definition, &'a QuotaRequest);

/// Returns the request in a row, if it has one.
#[must_use]
pub fn requested(row: &std::sync::Arc<Definition>) -> Option<Requested<'_>> {
    if let Body::QuotaRequest(request) = &row.body { Some((row, request)) } else { None }
}

/// Returns the status of a request in the API.
#[must_use]
pub const fn status(request: &QuotaRequest) -> &'static str {
    match request.decision {
        None => "PENDING",
        Some((_, true)) => "APPROVED",
        Some((_, false)) => "DENIED",
    }
}

/// Returns a value in thousandths, if the quota can have it.
fn checked(quota: &Quota, value: f64) -> Result<u64> {
    let (name, stored) = (quota.name(), thousandths(value));
    match quota.kind {
        QuotaKind::Fixed => Err(invalid(format!("The quota '{name}' is not adjustable."))),
        _ if !(0.0..=VALUE_MAX).contains(&value) || stored == 0 && value > 0.0 => {
            Err(invalid(format!("A quota must be 0, or between 0.001 and {VALUE_MAX}.")))
        }
        QuotaKind::Count if value.fract() != 0.0 => {
            Err(invalid(format!("The quota '{name}' must be a whole number.")))
        }
        QuotaKind::Count | QuotaKind::Rate => Ok(stored),
    }
}

fn put_value(
    state: &RegionState,
    account: AccountId,
    code: &str,
    value: QuotaValue,
    now: Timestamp,
) -> Edit {
    let new = Definition::new(account, code.to_owned(), now, Body::Quota(value));
    let revision = state.definition(account, Kind::Quota, code).map_or(0, |it| it.revision);
    Edit::Put(Definition { revision, ..new })
}

/// Returns the change that gives a quota a value which always applies, or with `None` its default.
///
/// # Errors
/// If the quota cannot have that value.
pub fn set(
    state: &RegionState,
    account: AccountId,
    quota: &Quota,
    value: Option<f64>,
    now: Timestamp,
) -> Result<MonitoringChange> {
    let Some(value) = value else {
        return Ok(Edit::Delete(account, Kind::Quota, quota.code.to_owned()).into());
    };
    let value = QuotaValue { thousandths: checked(quota, value)?, is_always_enforced: true };
    Ok(put_value(state, account, quota.code, value, now).into())
}

/// Returns the change that approves or denies the request with this ID.
///
/// # Errors
/// If no such request waits.
pub fn decide(
    state: &RegionState,
    id: &str,
    is_approved: bool,
    now: Timestamp,
) -> Result<MonitoringChange> {
    let mut all = state.all_definitions(Kind::QuotaRequest).filter_map(requested);
    let found = all.find(|(row, _)| row.name == id);
    let (row, request) =
        found.ok_or_else(|| not_found(format!("This Region has no request {id}.")))?;
    if request.decision.is_some() {
        return Err(invalid(format!("The request {id} is already {}.", status(request))));
    }
    Ok(decided(state, (row, request), is_approved, now))
}

fn decided(
    state: &RegionState,
    (row, request): Requested<'_>,
    is_approved: bool,
    now: Timestamp,
) -> MonitoringChange {
    let decided = QuotaRequest { decision: Some((now, is_approved)), ..request.clone() };
    let mut change = MonitoringChange::from(Edit::Put(row.with(Body::QuotaRequest(decided))));
    let former = state.quota_value(row.account, &request.code);
    // An operator may have set a higher value in the meantime.
    if is_approved && former.is_none_or(|former| former.thousandths < request.thousandths) {
        let is_always_enforced = former.is_some_and(|former| former.is_always_enforced);
        let value = QuotaValue { thousandths: request.thousandths, is_always_enforced };
        change.edits.push(put_value(state, row.account, &request.code, value, now));
    }
    change
}

fn own_requests<'a>(context: &Context<'a>) -> impl Iterator<Item = Requested<'a>> + use<'a> {
    context.state.definitions(context.account, Kind::QuotaRequest, "").filter_map(requested)
}

fn describe(context: &Context<'_>, (row, request): Requested<'_>) -> QuotaChange {
    let requester = json!({"accountId": row.account.to_string(), "callerArn": request.requester});
    QuotaChange {
        id: row.name.clone(),
        service: service(),
        quota_code: request.code.clone(),
        quota_name: Quota::find(&request.code).map(Quota::name),
        desired_value: units(request.thousandths),
        status: status(request).to_owned(),
        created: Time(row.created_at),
        last_updated: Time(request.decision.map_or(row.created_at, |(at, _)| at)),
        requester: requester.to_string(),
        quota_arn: context.arn(Kind::Quota, &request.code),
        global_quota: false,
        unit: "None".to_owned(),
        quota_requested_at_level: "ACCOUNT".to_owned(),
    }
}

pub(crate) fn request_increase(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let desired = input.required("DesiredValue", Input::number)?;
    // There are no support cases.
    input.flag("SupportCaseAllowed")?;
    let quota = read_quota(context, input)?;
    let thousandths = checked(quota, desired)?;
    let current = quota.value(context.state, context.account);
    if desired <= current {
        return Err(invalid(format!(
            "The desired value must be greater than the current one, {current}."
        )));
    }
    if own_requests(context).any(|(_, it)| it.code == quota.code && it.decision.is_none()) {
        let message = "Only one open service quota increase request is allowed per quota.";
        return Err(ServiceError::new(ErrorCode::AlreadyExists, message));
    }
    let requester = context.principal.to_owned();
    let request =
        QuotaRequest { code: quota.code.to_owned(), thousandths, requester, decision: None };
    let id = meridian_audit::ids::unique_id().simple().to_string();
    let row = context.new_definition(&id, Body::QuotaRequest(request.clone()));
    let mut response = describe(context, (&row, &request));
    let mut change = if context.settings.is_for_development {
        "APPROVED".clone_into(&mut response.status);
        decided(context.state, (&row, &request), true, context.now)
    } else {
        Edit::Put(row).into()
    };
    if own_requests(context).count() >= KEPT_REQUESTS {
        let decided = own_requests(context).filter(|(_, request)| request.decision.is_some());
        let oldest = decided.min_by_key(|(row, _)| row.created_at).map(|(row, _)| row.name.clone());
        change.edits.extend(oldest.map(|id| Edit::Delete(context.account, Kind::QuotaRequest, id)));
    }
    Ok(Reply::change(change, OneQuotaChange { requested_quota: response }))
}

pub(crate) fn get(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let id = input.required_text("RequestId", 1..=128)?;
    context.allow("*")?;
    let found =
        context.state.definition(context.account, Kind::QuotaRequest, &id).and_then(requested);
    let found = found.ok_or_else(|| not_found(format!("There is no request {id}.")))?;
    Ok(Reply::done(OneQuotaChange { requested_quota: describe(context, found) }))
}

pub(crate) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let service = input.text("ServiceCode", 1..=63)?;
    context.allow("*")?;
    service.as_deref().map_or(Ok(()), check_service)?;
    page(context, input, None)
}

pub(crate) fn list_by_quota(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let quota = read_quota(context, input)?;
    page(context, input, Some(quota.code))
}

fn page(context: &Context<'_>, input: &mut Input, code: Option<&str>) -> Result<Reply> {
    let wanted = input.choice("Status", STATES)?;
    let is_of_accounts = read_level(input, "QuotaRequestedAtLevel")?;
    let limit = input.integer("MaxResults", 1..=PER_PAGE)?.unwrap_or(PER_PAGE);
    let first: Option<(Timestamp, String)> = context.pages.position(input, "NextToken")?;
    let position = |(row, _): &Requested<'_>| (row.created_at, row.name.clone());
    let mut found: Vec<_> = own_requests(context)
        .filter(|(_, request)| is_of_accounts && code.is_none_or(|code| request.code == code))
        .filter(|(_, request)| wanted.is_none_or(|wanted| status(request) == wanted))
        .filter(|it| first.as_ref().is_none_or(|first| position(it) <= *first))
        .collect();
    found.sort_by_cached_key(|it| Reverse(position(it)));
    let (page, token) = context.pages.cut(found.into_iter(), limit, position);
    let requests: Vec<_> = page.into_iter().map(|it| describe(context, it)).collect();
    Ok(Reply::done(QuotaChangeList { requested_quotas: requests, next_token: token }))
}

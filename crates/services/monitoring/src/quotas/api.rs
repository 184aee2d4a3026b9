//! The operations of Service Quotas that read quotas.

use meridian_aws_protocol::documents::Entries;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::monitoring::Kind;

use crate::Result;
use crate::input::Input;
use crate::operations::Context;
use crate::quotas::table::{QUOTAS, Quota, QuotaKind, units};
use crate::scope::Reply;
use crate::shapes::quotas::{
    OneQuota, QuotaList, QuotaPeriod, Service, ServiceList, ServiceQuota, UsageMetric,
};

const SERVICE_CODE: &str = "kms";
const SERVICE_NAME: &str = "AWS Key Management Service (AWS KMS)";
pub(super) const PER_PAGE: u32 = 100;

pub(super) fn not_found(message: String) -> ServiceError {
    ServiceError::new(ErrorCode::NotFound, message)
}

pub(super) fn check_service(code: &str) -> Result<()> {
    if code == SERVICE_CODE {
        return Ok(());
    }
    Err(not_found(format!("Meridian has quotas only for the service code kms, not for {code}.")))
}

/// Takes `ServiceCode` and `QuotaCode`, and checks that the caller is allowed.
pub(super) fn read_quota(context: &Context<'_>, input: &mut Input) -> Result<&'static Quota> {
    let service = input.required_text("ServiceCode", 1..=63)?;
    let code = input.required_text("QuotaCode", 1..=128)?;
    context.allow(&context.arn(Kind::Quota, &code))?;
    check_service(&service)?;
    let found = QUOTAS.iter().find(|quota| quota.code == code);
    found.ok_or_else(|| not_found(format!("The service kms has no quota {code}.")))
}

/// Takes a filter by level. Returns false if it leaves out the quotas of accounts, which all are.
pub(super) fn read_level(input: &mut Input, name: &str) -> Result<bool> {
    Ok(input.choice(name, &["ACCOUNT", "RESOURCE", "ALL"])? != Some("RESOURCE"))
}

pub(super) fn service() -> Service {
    Service { service_code: SERVICE_CODE.to_owned(), service_name: SERVICE_NAME.to_owned() }
}

fn describe(context: &Context<'_>, quota: &Quota, is_default: bool) -> ServiceQuota {
    let (state, account) = (context.state, context.account);
    let is_rate = quota.kind == QuotaKind::Rate;
    let usage_metric = quota.usage(account).map(|series| UsageMetric {
        metric_namespace: series.namespace,
        metric_name: series.name,
        metric_dimensions: Entries(series.dimensions),
        metric_statistic_recommendation: if is_rate { "Sum" } else { "Maximum" }.to_owned(),
    });
    let mut quota_arn = context.arn(Kind::Quota, quota.code);
    if is_default {
        quota_arn = quota_arn.replace(&format!(":{account}:"), "::");
    }
    ServiceQuota {
        service: service(),
        quota_arn,
        quota_code: quota.code.to_owned(),
        quota_name: quota.name(),
        value: if is_default {
            units(quota.default_in(state))
        } else {
            quota.value(state, account)
        },
        unit: "None".to_owned(),
        adjustable: quota.kind != QuotaKind::Fixed,
        global_quota: false,
        usage_metric,
        period: is_rate.then(|| QuotaPeriod { period_value: 1, period_unit: "SECOND".to_owned() }),
        quota_applied_at_level: "ACCOUNT".to_owned(),
    }
}

pub(crate) fn list_services(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    input.integer("MaxResults", 1..=PER_PAGE)?;
    context.pages.position::<()>(input, "NextToken")?;
    context.allow("*")?;
    Ok(Reply::done(ServiceList { services: vec![service()] }))
}

pub(crate) fn get(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    Ok(Reply::done(OneQuota { quota: describe(context, read_quota(context, input)?, false) }))
}

pub(crate) fn get_default(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    Ok(Reply::done(OneQuota { quota: describe(context, read_quota(context, input)?, true) }))
}

pub(crate) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let code = input.text("QuotaCode", 1..=128)?;
    let is_of_accounts = read_level(input, "QuotaAppliedAtLevel")?;
    let is_wanted =
        |quota: &Quota| is_of_accounts && code.as_ref().is_none_or(|it| it == quota.code);
    page(context, input, is_wanted, false)
}

pub(crate) fn list_defaults(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    page(context, input, |_| true, true)
}

fn page(
    context: &Context<'_>,
    input: &mut Input,
    is_wanted: impl Fn(&Quota) -> bool,
    is_default: bool,
) -> Result<Reply> {
    let service = input.required_text("ServiceCode", 1..=63)?;
    let limit = input.integer("MaxResults", 1..=PER_PAGE)?.unwrap_or(PER_PAGE);
    let first = context.pages.position(input, "NextToken")?.unwrap_or(0);
    context.allow("*")?;
    check_service(&service)?;
    let quotas = QUOTAS.iter().enumerate().skip(first).filter(|(_, quota)| is_wanted(quota));
    let (page, token) = context.pages.cut(quotas, limit, |(index, _)| *index);
    let quotas: Vec<_> =
        page.iter().map(|(_, quota)| describe(context, quota, is_default)).collect();
    Ok(Reply::done(QuotaList { quotas, next_token: token }))
}

//! Service Quotas.

use meridian_aws_protocol::documents::{Entries, Time};
use meridian_aws_protocol::sigv4::MonitoringService;

shapes! {
    Service { service_code: String, service_name: String }
    ServiceList { services: Vec<Service> }
    UsageMetric {
        metric_namespace: String,
        metric_name: String,
        metric_dimensions: Entries<String>,
        metric_statistic_recommendation: String,
    }
    QuotaPeriod { period_value: u32, period_unit: String }
    ServiceQuota {
        #[serde(flatten)]
        service: Service,
        quota_arn: String,
        quota_code: String,
        quota_name: String,
        value: f64,
        unit: String,
        adjustable: bool,
        global_quota: bool,
        usage_metric: Option<UsageMetric>,
        period: Option<QuotaPeriod>,
        quota_applied_at_level: String,
    }
    OneQuota { quota: ServiceQuota }
    QuotaList { quotas: Vec<ServiceQuota>, next_token: Option<String> }
    QuotaChange {
        id: String,
        #[serde(flatten)]
        service: Service,
        quota_code: String,
        quota_name: Option<String>,
        desired_value: f64,
        status: String,
        created: Time,
        last_updated: Time,
        /// JSON with `accountId` and `callerArn`.
        requester: String,
        quota_arn: String,
        global_quota: bool,
        unit: String,
        quota_requested_at_level: String,
    }
    OneQuotaChange { requested_quota: QuotaChange }
    QuotaChangeList { requested_quotas: Vec<QuotaChange>, next_token: Option<String> }
}

requests! {
    ServiceQuotas:
    ListRequestedServiceQuotaChangeHistory { next_token: Option<String> } -> QuotaChangeList;
    ListServiceQuotas { service_code: String, next_token: Option<String> } -> QuotaList;
    RequestServiceQuotaIncrease {
        service_code: String,
        quota_code: String,
        desired_value: Option<serde_json::Number>,
    } -> OneQuotaChange;
}

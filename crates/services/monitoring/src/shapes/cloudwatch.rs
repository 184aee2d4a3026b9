//! CloudWatch: metrics and alarms.

use std::collections::BTreeMap;

use meridian_aws_protocol::documents::{Entries, Time};
use meridian_aws_protocol::sigv4::MonitoringService;

use super::Empty;

shapes! {
    #[derive(Eq, PartialOrd, Ord)]
    #[serde(deny_unknown_fields)]
    Dimension { name: String, value: String }
    DimensionFilter { name: String, value: Option<String> }
    #[serde(deny_unknown_fields)]
    Metric { namespace: String, metric_name: String, dimensions: Vec<Dimension> }
    #[serde(deny_unknown_fields)]
    MetricStat { metric: Metric, period: u32, stat: String, unit: Option<String> }
    #[serde(deny_unknown_fields)]
    Query {
        id: String,
        metric_stat: Option<MetricStat>,
        expression: Option<String>,
        label: Option<String>,
        return_data: Option<bool>,
        period: Option<u32>,
        account_id: Option<String>,
    }
    MetricList {
        metrics: Vec<Metric>,
        next_token: Option<String>,
        owning_accounts: Option<Vec<String>>,
    }
    Datapoint {
        timestamp: Time,
        unit: String,
        extended_statistics: Option<Entries<f64>>,
        /// By name, such as `Sum`.
        #[serde(flatten)]
        statistics: BTreeMap<String, f64>,
    }
    Datapoints { label: String, datapoints: Vec<Datapoint> }
    MetricDataResult {
        id: String,
        label: String,
        #[serde(serialize_with = "meridian_aws_protocol::documents::serialize_times")]
        timestamps: Vec<Time>,
        values: Vec<f64>,
        status_code: String,
    }
    MessageData { code: String, value: String }
    MetricData {
        metric_data_results: Vec<MetricDataResult>,
        next_token: Option<String>,
        messages: Vec<MessageData>,
    }

    /// The settings of an alarm. Their JSON is also the stored form.
    AlarmSettings {
        alarm_description: Option<String>,
        #[serde(rename = "OKActions")]
        ok_actions: Vec<String>,
        alarm_actions: Vec<String>,
        insufficient_data_actions: Vec<String>,
        metric_name: Option<String>,
        namespace: Option<String>,
        statistic: Option<String>,
        extended_statistic: Option<String>,
        dimensions: Vec<Dimension>,
        period: Option<u32>,
        unit: Option<String>,
        metrics: Option<Vec<Query>>,
        evaluation_periods: u32,
        datapoints_to_alarm: Option<u32>,
        threshold: f64,
        comparison_operator: String,
        treat_missing_data: Option<String>,
        evaluate_low_sample_count_percentile: Option<String>,
    }
    MetricAlarm {
        alarm_name: String,
        alarm_arn: String,
        alarm_configuration_updated_timestamp: Time,
        actions_enabled: bool,
        state_value: String,
        state_reason: String,
        state_reason_data: Option<String>,
        state_updated_timestamp: Time,
        state_transitioned_timestamp: Time,
        #[serde(flatten)]
        settings: AlarmSettings,
    }
    AlarmList {
        metric_alarms: Vec<MetricAlarm>,
        composite_alarms: Option<Vec<Empty>>,
        next_token: Option<String>,
    }
    AlarmHistoryItem {
        alarm_name: String,
        alarm_type: String,
        timestamp: Time,
        history_item_type: String,
        history_summary: String,
        history_data: String,
    }
    AlarmHistory { alarm_history_items: Vec<AlarmHistoryItem>, next_token: Option<String> }
}

requests! {
    CloudWatch:
    DeleteAlarms { alarm_names: Vec<String> } -> Empty;
    DescribeAlarmHistory {
        alarm_name: String,
        max_records: usize,
        next_token: Option<String>,
    } -> AlarmHistory;
    DescribeAlarms {
        alarm_names: Vec<String>,
        state_value: Option<String>,
        max_records: Option<usize>,
        next_token: Option<String>,
    } -> AlarmList;
    DisableAlarmActions { alarm_names: Vec<String> } -> Empty;
    EnableAlarmActions { alarm_names: Vec<String> } -> Empty;
    GetMetricData { metric_data_queries: Vec<Query>, start_time: f64, end_time: f64 } -> MetricData;
    GetMetricStatistics {
        namespace: String,
        metric_name: String,
        dimensions: Vec<Dimension>,
        statistics: Vec<String>,
        extended_statistics: Vec<String>,
        period: u64,
        start_time: String,
        end_time: String,
    } -> Datapoints;
    ListMetrics {
        namespace: Option<String>,
        metric_name: Option<String>,
        dimensions: Vec<DimensionFilter>,
        recently_active: Option<String>,
        next_token: Option<String>,
    } -> MetricList;
    PutMetricAlarm {
        alarm_name: String,
        actions_enabled: Option<bool>,
        #[serde(flatten)]
        settings: AlarmSettings,
    } -> Empty;
}

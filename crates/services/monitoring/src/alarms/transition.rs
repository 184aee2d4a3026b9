//! A change of the state of an alarm: the new row, the history, the notifications and the event.
//! They are one change, so that a new leader cannot repeat a part of it.

use meridian_aws_protocol::documents::to_json;
use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_state::records::monitoring::{
    Alarm, AlarmState, Body, Definition, Edit, HistoryItem, Kind, MonitoringChange,
};
use meridian_system::time_text::iso_millis;
use serde_json::{Value, json};

use crate::alarms::{Stored, name_of};
use crate::events::{ALARM_STATE_CHANGE, Event, Router};
use crate::plan::Plan;
use crate::resources::{arn, name_in};
use crate::shapes::cloudwatch::{AlarmSettings, Dimension, Query};
use crate::text::{shortened, stable_id};
use crate::topics::notification;

/// The zone in the times of CloudWatch's messages.
const UTC: &str = "+0000";

pub(super) fn history_item(
    row: &Definition,
    at: Timestamp,
    kind: &str,
    summary: &str,
    data: &Value,
) -> HistoryItem {
    HistoryItem {
        account: row.account,
        alarm: row.name.clone(),
        at,
        kind: kind.to_owned(),
        summary: shortened(summary, 255),
        data: data.to_string(),
    }
}

pub(super) struct Transition<'a> {
    pub(super) state: &'a RegionState,
    pub(super) alarm: Stored<'a>,
    pub(super) settings: &'a AlarmSettings,
    pub(super) new: AlarmState,
}

impl Transition<'_> {
    pub(super) fn add_to(&self, plan: &mut Plan, router: &Router<'_>) {
        let change = &mut plan.change;
        let ((row, alarm), new) = (self.alarm, &self.new);
        change
            .edits
            .push(Edit::Put(row.with(Body::Alarm(Alarm { state: new.clone(), ..alarm.clone() }))));
        let summary =
            format!("Alarm updated from {} to {}", name_of(alarm.state.value), name_of(new.value));
        let in_history =
            |it: &AlarmState| json!({"stateValue": name_of(it.value), "stateReason": it.reason});
        let data = json!({
            "version": "1.0",
            "oldState": in_history(&alarm.state),
            "newState": in_history(new),
        });
        change.history.push(history_item(row, new.since, "StateUpdate", &summary, &data));
        if alarm.has_actions_enabled {
            for action in self.settings.actions(new.value) {
                self.add_action(change, action);
            }
        }
        router.route(&self.event(), plan);
    }

    fn arn(&self) -> String {
        arn(self.state, self.alarm.0.account, Kind::Alarm, &self.alarm.0.name)
    }

    /// Returns an ID that no other transition or `purpose` has.
    fn id(&self, purpose: &str) -> String {
        let moment = format!("{} {}", self.alarm.0.revision, self.new.since.as_millis());
        stable_id(&[&self.arn(), &moment, purpose])
    }

    fn add_action(&self, change: &mut MonitoringChange, action: &str) {
        let (row, at) = (self.alarm.0, self.new.since);
        let Some(topic) = name_in(self.state, row.account, Kind::Topic, action) else { return };
        let (summary, outcome) = match self.state.definition(row.account, Kind::Topic, topic) {
            Some(_) => (format!("Successfully executed action {action}"), "Succeeded"),
            None => {
                (format!("Failed to execute action {action}: the topic does not exist"), "Failed")
            }
        };
        let data = json!({
            "actionState": outcome,
            "stateUpdateTimestamp": at.as_millis(),
            "notificationResource": action,
        });
        change.history.push(history_item(row, at, "Action", &summary, &data));
        // Without its topic, the message is counted as dropped when it is committed.
        let mut message =
            notification(row.account, topic, self.id(action), at, self.message().to_string());
        let name = shortened(&row.name, 50);
        message.subject =
            Some(format!("{}: \"{name}\" in {}", name_of(self.new.value), self.state.region()));
        change.notifications.push(message);
    }

    /// Returns the message that CloudWatch publishes to a topic.
    fn message(&self) -> Value {
        let ((row, alarm), settings) = (self.alarm, self.settings);
        json!({
            "AlarmName": row.name,
            "AlarmDescription": settings.alarm_description,
            "AWSAccountId": row.account.to_string(),
            "AlarmConfigurationUpdatedTimestamp": iso_millis(alarm.configured_at, UTC),
            "NewStateValue": name_of(self.new.value),
            "NewStateReason": self.new.reason,
            "StateChangeTime": iso_millis(self.new.since, UTC),
            "Region": self.state.region().as_str(),
            "AlarmArn": self.arn(),
            "OldStateValue": name_of(alarm.state.value),
            "OKActions": settings.ok_actions,
            "AlarmActions": settings.alarm_actions,
            "InsufficientDataActions": settings.insufficient_data_actions,
            "Trigger": trigger(settings),
        })
    }

    fn event(&self) -> Event {
        let (row, alarm) = self.alarm;
        let state = |it: &AlarmState| {
            json!({
                "value": name_of(it.value),
                "reason": it.reason,
                "reasonData": it.reason_data,
                "timestamp": iso_millis(it.since, UTC),
            })
        };
        let metrics: Vec<_> =
            self.settings.queries().unwrap_or_default().iter().map(query_in_event).collect();
        let detail = json!({
            "alarmName": row.name,
            "state": to_json(&state(&self.new)),
            "previousState": to_json(&state(&alarm.state)),
            "configuration": {"description": self.settings.alarm_description, "metrics": metrics},
        });
        Event {
            resources: vec![self.arn()],
            detail,
            ..Event::new(
                self.id("event"),
                row.account,
                self.new.since,
                "aws.cloudwatch",
                ALARM_STATE_CHANGE,
            )
        }
    }
}

fn trigger(settings: &AlarmSettings) -> Value {
    let dimension = |it: &Dimension| json!({"value": it.value, "name": it.name});
    let is_single = settings.metrics.is_none();
    let of_metrics =
        settings.metrics.iter().flatten().find_map(|it| Some(it.metric_stat.as_ref()?.period));
    let kind = if settings.statistic.is_some() { "Statistic" } else { "ExtendedStatistic" };
    to_json(&json!({
        "MetricName": settings.metric_name,
        "Namespace": settings.namespace,
        "StatisticType": is_single.then_some(kind),
        "Statistic":
            settings.statistic.as_ref().map(|it| it.replace("eC", "e_C").to_ascii_uppercase()),
        "ExtendedStatistic": settings.extended_statistic,
        "Unit": settings.unit,
        "Dimensions":
            is_single.then(|| settings.dimensions.iter().map(dimension).collect::<Vec<_>>()),
        "Period": settings.period.or(of_metrics),
        "EvaluationPeriods": settings.evaluation_periods,
        "DatapointsToAlarm": settings.datapoints_to_alarm,
        "ComparisonOperator": settings.comparison_operator,
        "Threshold": settings.threshold,
        "TreatMissingData": settings.treat_missing_data.as_deref().unwrap_or("missing"),
        "Metrics": settings.metrics,
        "EvaluateLowSampleCountPercentile":
            settings.evaluate_low_sample_count_percentile.as_deref().unwrap_or(""),
    }))
}

fn query_in_event(query: &Query) -> Value {
    let mut shown = to_json(&json!({
        "id": query.id,
        "expression": query.expression,
        "label": query.label,
        "returnData": query.is_returned(),
    }));
    if let Some(stat) = &query.metric_stat {
        let dimensions: Value =
            stat.metric.dimensions.iter().map(|it| (&*it.name, &*it.value)).collect();
        shown["metricStat"] = json!({
            "metric": {
                "namespace": stat.metric.namespace,
                "name": stat.metric.metric_name,
                "dimensions": dimensions,
            },
            "period": stat.period,
            "stat": stat.stat,
        });
    }
    shown
}

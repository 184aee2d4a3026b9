//! EventBridge rules, CloudWatch alarms, log groups and metric filters.

use serde_json::{Value, json};

use super::call::Service::{self, CloudWatch, Events, Logs};
use super::call::{Call, Step, items, steps};
use super::schema::Shape::{self, Flag, Json, List, Number, Object, Supported, Text, TextMap};
use super::schema::{COUNT, TAGS, TEXTS, optional, required, unsupported};
use super::subject::Subject;
use super::{INERT, ResourceType};
use crate::template::evaluator::REF;

const NOT_FOUND: &[&str] = &["ResourceNotFoundException", "ResourceNotFound"];

const TARGET: Shape = Object(&[
    required("Arn", Text),
    unsupported("AppSyncParameters"),
    unsupported("BatchParameters"),
    unsupported("DeadLetterConfig"),
    unsupported("EcsParameters"),
    unsupported("HttpParameters"),
    unsupported("KinesisParameters"),
    unsupported("RedshiftDataParameters"),
    unsupported("RunCommandParameters"),
    unsupported("SageMakerPipelineParameters"),
    unsupported("SqsParameters"),
    required("Id", Shape::Sized(1, 64)),
    optional("Input", Text),
    optional("InputPath", Text),
    optional(
        "InputTransformer",
        Object(&[optional("InputPathsMap", TextMap), required("InputTemplate", Text)]),
    ),
    optional(
        "RetryPolicy",
        Object(&[
            optional("MaximumEventAgeInSeconds", COUNT),
            optional("MaximumRetryAttempts", COUNT),
        ]),
    ),
    optional("RoleArn", Text),
]);

pub(super) const RULE: ResourceType = ResourceType {
    name: "AWS::Events::Rule",
    properties: &[
        unsupported("ScheduleExpression"),
        optional("Description", Text),
        optional("EventBusName", Supported(&["default"])),
        required("EventPattern", Json),
        optional("Name", Text).replacing(),
        optional("RoleArn", Text),
        optional("State", Text),
        TAGS,
        optional("Targets", List(&TARGET)).set_later(),
    ],
    values: &[(REF, rule_name), ("RuleName", rule_name), ("Arn", rule_arn)],
    claims: |it| {
        let describe = Events.call("DescribeRule", json!({"Name": rule_name(it)}));
        vec![describe.tolerating(NOT_FOUND).picking_at("")]
    },
    create: Some(put_rule),
    update: update_rule,
    detach: |it| {
        let ids = it.list("Targets").iter().filter_map(|target| target["Id"].as_str());
        steps(remove_targets(it, &ids.collect::<Vec<_>>()))
    },
    delete: |it| steps([Events.call("DeleteRule", json!({"Name": rule_name(it)}))]),
    ..INERT
};

const DIMENSIONS: Shape = List(&Object(&[required("Name", Text), required("Value", Text)]));
const METRIC: Shape = Object(&[
    optional("Dimensions", DIMENSIONS),
    optional("MetricName", Text),
    optional("Namespace", Text),
]);
const METRIC_QUERY: Shape = Object(&[
    optional("AccountId", Text),
    optional("Expression", Text),
    required("Id", Text),
    optional("Label", Text),
    optional(
        "MetricStat",
        Object(&[
            required("Metric", METRIC),
            required("Period", COUNT),
            required("Stat", Text),
            optional("Unit", Text),
        ]),
    ),
    optional("Period", COUNT),
    optional("ReturnData", Flag),
]);

pub(super) const ALARM: ResourceType = ResourceType {
    name: "AWS::CloudWatch::Alarm",
    properties: &[
        unsupported("ActionConfiguration"),
        optional("ActionsEnabled", Flag),
        optional("AlarmActions", TEXTS),
        optional("AlarmDescription", Text),
        optional("AlarmName", Text).replacing(),
        required("ComparisonOperator", Text),
        optional("DatapointsToAlarm", COUNT),
        optional("Dimensions", DIMENSIONS),
        optional("EvaluateLowSampleCountPercentile", Text),
        unsupported("EvaluationCriteria"),
        unsupported("EvaluationInterval"),
        required("EvaluationPeriods", COUNT),
        unsupported("EvaluationWindow"),
        optional("ExtendedStatistic", Text),
        optional("InsufficientDataActions", TEXTS),
        optional("MetricName", Text),
        optional("Metrics", List(&METRIC_QUERY)),
        optional("Namespace", Text),
        optional("OKActions", TEXTS),
        optional("Period", COUNT),
        optional("Statistic", Text),
        TAGS,
        optional("Threshold", Number),
        unsupported("ThresholdMetricId"),
        optional("TreatMissingData", Text),
        optional("Unit", Text),
        unsupported("WarmUpConfiguration"),
    ],
    values: &[(REF, alarm_name), ("Arn", alarm_arn)],
    claims: |it| {
        let describe = CloudWatch.call("DescribeAlarms", json!({"AlarmNames": [alarm_name(it)]}));
        vec![describe.picking_at("/MetricAlarms/0")]
    },
    create: Some(put_alarm),
    update: |old, new| {
        let put = (old.properties != new.properties).then(|| put_alarm(new));
        steps(put.into_iter().chain(retag(CloudWatch, ("ResourceARN", &alarm_arn(new)), old, new)))
    },
    delete: |it| {
        let delete = CloudWatch.call("DeleteAlarms", json!({"AlarmNames": [alarm_name(it)]}));
        steps([delete.tolerating(NOT_FOUND)])
    },
    ..INERT
};

pub(super) const LOG_GROUP: ResourceType = ResourceType {
    name: "AWS::Logs::LogGroup",
    properties: &[
        unsupported("BearerTokenAuthenticationEnabled"),
        unsupported("DataProtectionPolicy"),
        unsupported("DeletionProtectionEnabled"),
        unsupported("FieldIndexPolicies"),
        // Changing it would take AssociateKmsKey, which Meridian doesn't have.
        optional("KmsKeyId", Text).fixed(),
        optional("LogGroupClass", Supported(&["STANDARD"])),
        optional("LogGroupName", Text).replacing(),
        unsupported("ResourcePolicyDocument"),
        optional("RetentionInDays", COUNT).set_later(),
        TAGS,
    ],
    values: &[(REF, group_name), ("Arn", |it| group_arn(it) + ":*"), ("LogGroupArn", group_arn)],
    claims: |it| {
        let name = group_name(it);
        let describe = Logs.call("DescribeLogGroups", json!({"logGroupNamePrefix": name}));
        vec![describe.picking(move |listed| named(&listed["logGroups"], "logGroupName", &name))]
    },
    create: Some(|it| {
        let tags = it.properties.get("Tags").map(|tags| tag_map(items(tags)));
        let group =
            json!({"logGroupName": group_name(it), "kmsKeyId": it.get("KmsKeyId"), "tags": tags});
        Logs.call("CreateLogGroup", group)
    }),
    update: update_group,
    delete: |it| {
        let delete = Logs.call("DeleteLogGroup", json!({"logGroupName": group_name(it)}));
        steps([delete.tolerating(NOT_FOUND)])
    },
    ..INERT
};

const TRANSFORMATION: Shape = Object(&[
    optional("DefaultValue", Number),
    optional("Dimensions", List(&Object(&[required("Key", Text), required("Value", Text)]))),
    required("MetricName", Text),
    required("MetricNamespace", Text),
    required("MetricValue", Text),
    optional("Unit", Text),
]);

pub(super) const METRIC_FILTER: ResourceType = ResourceType {
    name: "AWS::Logs::MetricFilter",
    properties: &[
        unsupported("ApplyOnTransformedLogs"),
        unsupported("EmitSystemFieldDimensions"),
        unsupported("FieldSelectionCriteria"),
        optional("FilterName", Text).replacing(),
        required("FilterPattern", Text),
        required("LogGroupName", Text).replacing(),
        required("MetricTransformations", List(&TRANSFORMATION)),
    ],
    values: &[(REF, filter_name)],
    claims: |it| {
        let name = filter_name(it);
        let filter = json!({"logGroupName": it.get("LogGroupName"), "filterNamePrefix": name});
        let describe = Logs.call("DescribeMetricFilters", filter).tolerating(NOT_FOUND);
        vec![describe.picking(move |listed| named(&listed["metricFilters"], "filterName", &name))]
    },
    create: Some(put_filter),
    update: |old, new| steps((old.properties != new.properties).then(|| put_filter(new))),
    delete: |it| {
        let filter = json!({"logGroupName": it.get("LogGroupName"), "filterName": filter_name(it)});
        steps([Logs.call("DeleteMetricFilter", filter).tolerating(NOT_FOUND)])
    },
    ..INERT
};

/// Changes the tags of a topic, rule or alarm. The services spell the ARN's parameter differently.
pub(super) fn retag<'a>(
    service: Service,
    (parameter, arn): (&str, &str),
    old: &Subject<'a>,
    new: &Subject<'a>,
) -> Vec<Call> {
    let (removed, added) = old.tag_changes(new);
    let untag = |keys| service.call("UntagResource", json!({parameter: arn, "TagKeys": keys}));
    let tag = |tags| service.call("TagResource", json!({parameter: arn, "Tags": tags}));
    removed.map(untag).into_iter().chain(added.map(tag)).collect()
}

fn rule_name(rule: &Subject<'_>) -> String {
    rule.name("Name", 64)
}

fn rule_arn(rule: &Subject<'_>) -> String {
    rule.place.arn("events", &format!("rule/{}", rule_name(rule)))
}

fn put_rule(rule: &Subject<'_>) -> Call {
    let mut parameters =
        rule.select(&["Description", "EventBusName", "EventPattern", "RoleArn", "State", "Tags"]);
    parameters["Name"] = rule_name(rule).into();
    Events.call("PutRule", parameters)
}

fn remove_targets(rule: &Subject<'_>, ids: &[&str]) -> Option<Call> {
    let call = Events.call("RemoveTargets", json!({"Rule": rule_name(rule), "Ids": ids}));
    // An invalid ID can't belong to a target, so a rollback has nothing to remove.
    let call = call.tolerating(&["ResourceNotFoundException", "ValidationException"]);
    (!ids.is_empty()).then_some(call)
}

fn update_rule<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let mut calls = Vec::from_iter(Some(put_rule(new)).filter(|put| *put != put_rule(old)));
    calls.extend(remove_targets(new, &old.keys_not_in(new, "Targets", "Id")));
    let targets = new.items_not_in(old, "Targets");
    if !targets.is_empty() {
        calls.push(Events.call("PutTargets", json!({"Rule": rule_name(new), "Targets": targets})));
    }
    calls.extend(retag(Events, ("ResourceARN", &rule_arn(new)), old, new));
    steps(calls)
}

fn alarm_name(alarm: &Subject<'_>) -> String {
    alarm.name("AlarmName", 255)
}

fn alarm_arn(alarm: &Subject<'_>) -> String {
    alarm.place.arn("cloudwatch", &format!("alarm:{}", alarm_name(alarm)))
}

fn put_alarm(alarm: &Subject<'_>) -> Call {
    let mut parameters = Value::from(alarm.properties.clone());
    parameters["AlarmName"] = alarm_name(alarm).into();
    CloudWatch.call("PutMetricAlarm", parameters)
}

fn group_name(group: &Subject<'_>) -> String {
    group.name("LogGroupName", 512)
}

fn group_arn(group: &Subject<'_>) -> String {
    group.place.arn("logs", &format!("log-group:{}", group_name(group)))
}

fn update_group<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let mut calls = Vec::new();
    if old.differs(new, "RetentionInDays") {
        let days = new.get("RetentionInDays");
        let operation = if days.is_null() { "DeleteRetentionPolicy" } else { "PutRetentionPolicy" };
        let retention = json!({"logGroupName": group_name(new), "retentionInDays": days});
        calls.push(Logs.call(operation, retention));
    }
    let (arn, (removed, added)) = (group_arn(new), old.tag_changes(new));
    let untag = |keys| Logs.call("UntagResource", json!({"resourceArn": arn, "tagKeys": keys}));
    let tag = |tags| Logs.call("TagResource", json!({"resourceArn": arn, "tags": tag_map(tags)}));
    steps(calls.into_iter().chain(removed.map(untag)).chain(added.map(tag)))
}

fn filter_name(filter: &Subject<'_>) -> String {
    filter.name("FilterName", 512)
}

fn put_filter(filter: &Subject<'_>) -> Call {
    let field = |(name, value): (&String, &Value)| {
        let value = if name == "Dimensions" { tag_map(items(value)) } else { value.clone() };
        (name[..1].to_lowercase() + &name[1..], value)
    };
    let transformation = |it: &Value| it.as_object().into_iter().flatten().map(field).collect();
    let transformations: Vec<Value> =
        filter.list("MetricTransformations").iter().map(transformation).collect();
    let parameters = json!({
        "logGroupName": filter.get("LogGroupName"),
        "filterName": filter_name(filter),
        "filterPattern": filter.get("FilterPattern"),
        "metricTransformations": transformations,
    });
    Logs.call("PutMetricFilter", parameters)
}

/// Turns a list of keys and values into a map.
fn tag_map<'a>(tags: impl IntoIterator<Item = &'a Value>) -> Value {
    tags.into_iter().filter_map(|tag| Some((tag["Key"].as_str()?, tag["Value"].clone()))).collect()
}

/// Finds a name in the first page of a search by prefix, where an exact match comes first.
fn named(list: &Value, field: &str, name: &str) -> Option<Value> {
    items(list).iter().find(|item| item[field] == name).cloned()
}

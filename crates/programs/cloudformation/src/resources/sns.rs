//! Topics, their subscriptions and their policies.

use serde_json::{Value, json};

use super::call::Service::Sns;
use super::call::{Call, Lookup, Step, items, steps};
use super::monitoring::retag;
use super::schema::Shape::{Flag, Json, List, Object, Policy, Supported, Text};
use super::schema::{Property, TAGS, TEXTS, optional, required, unsupported};
use super::subject::Subject;
use super::{INERT, ResourceType};
use crate::template::evaluator::REF;

/// Nothing can exist under an invalid ARN, so a rollback has nothing to remove there either.
const ABSENT: &[&str] = &["NotFoundException", "InvalidParameterException"];
const TOPIC_ATTRIBUTES: &[&str] = &[
    "ContentBasedDeduplication",
    "DisplayName",
    "FifoTopic",
    "KmsMasterKeyId",
    "SignatureVersion",
    "TracingConfig",
];
/// The actions in the policy that SNS gives a new topic.
const DEFAULT_ACTIONS: [&str; 8] = [
    "SNS:GetTopicAttributes",
    "SNS:SetTopicAttributes",
    "SNS:AddPermission",
    "SNS:RemovePermission",
    "SNS:DeleteTopic",
    "SNS:Subscribe",
    "SNS:ListSubscriptionsByTopic",
    "SNS:Publish",
];
const SUBSCRIPTION_ATTRIBUTES: &[&str] = &["DeliveryPolicy", "RawMessageDelivery"];
const PROTOCOL: Property = required("Protocol", Supported(&["http", "https"]));
const DOCUMENT: Property = required("PolicyDocument", Policy).set_later();

pub(super) const TOPIC: ResourceType = ResourceType {
    name: "AWS::SNS::Topic",
    properties: &[
        unsupported("ArchivePolicy"),
        optional("ContentBasedDeduplication", Flag),
        unsupported("DataProtectionPolicy"),
        unsupported("DeliveryStatusLogging").dispensable(),
        optional("DisplayName", Text),
        unsupported("FifoThroughputScope"),
        optional("FifoTopic", Flag).or("false").replacing(),
        optional("KmsMasterKeyId", Text),
        unsupported("MaximumMessageSize"),
        optional("SignatureVersion", Text),
        optional("Subscription", List(&Object(&[required("Endpoint", Text), PROTOCOL])))
            .set_later()
            .dispensable(),
        TAGS,
        optional("TopicName", Text).replacing(),
        optional("TracingConfig", Text),
    ],
    values: &[(REF, topic_arn), ("TopicArn", topic_arn), ("TopicName", topic_name)],
    claims: |it| {
        let get = Sns.call("GetTopicAttributes", json!({"TopicArn": topic_arn(it)}));
        vec![get.tolerating(ABSENT).picking_at("")]
    },
    create: Some(|it| {
        let attributes = attributes(it, TOPIC_ATTRIBUTES);
        let topic =
            json!({"Name": topic_name(it), "Attributes": attributes, "Tags": it.get("Tags")});
        Sns.call("CreateTopic", topic)
    }),
    update: update_topic,
    delete: |it| steps([Sns.call("DeleteTopic", json!({"TopicArn": topic_arn(it)}))]),
    ..INERT
};

pub(super) const SUBSCRIPTION: ResourceType = ResourceType {
    name: "AWS::SNS::Subscription",
    properties: &[
        optional("DeliveryPolicy", Json),
        required("Endpoint", Text).replacing(),
        unsupported("FilterPolicy"),
        unsupported("FilterPolicyScope"),
        PROTOCOL.replacing(),
        optional("RawMessageDelivery", Flag).or("false"),
        unsupported("RedrivePolicy"),
        unsupported("Region"),
        unsupported("ReplayPolicy"),
        unsupported("SubscriptionRoleArn"),
        required("TopicArn", Text).replacing(),
    ],
    values: &[(REF, |it| it.assigned_id.to_owned()), ("Arn", |it| it.assigned_id.to_owned())],
    claims: |it| {
        let endpoint = it.get("Endpoint").clone();
        let pick = move |listed: &Value| find_subscription(listed, &endpoint);
        vec![list_subscriptions(it.text("TopicArn")).picking(pick)]
    },
    create: Some(|it| {
        let mut parameters = it.select(&["TopicArn", "Protocol", "Endpoint"]);
        parameters["Attributes"] = attributes(it, SUBSCRIPTION_ATTRIBUTES);
        Sns.call("Subscribe", parameters)
    }),
    assigned_field: Some("SubscriptionArn"),
    update: |old, new| {
        let target = json!({"SubscriptionArn": new.assigned_id});
        let changes = changed_attributes(old, new, SUBSCRIPTION_ATTRIBUTES, &target);
        steps(changes.into_iter().map(|change| Sns.call("SetSubscriptionAttributes", change)))
    },
    delete: |it| steps([unsubscribe(json!({"SubscriptionArn": it.assigned_id}))]),
    ..INERT
};

pub(super) const TOPIC_POLICY: ResourceType = ResourceType {
    name: "AWS::SNS::TopicPolicy",
    properties: &[DOCUMENT, required("Topics", TEXTS).set_later()],
    holders: &["Topics", "TopicArn"],
    claims: |it| it.list("Topics").iter().chain(it.list("TopicArn")).map(find_policy).collect(),
    update: |old, new| {
        let removed = old.items_not_in(new, "Topics").into_iter().map(reset_policy);
        let topics = new.list("Topics").iter().chain(new.list("TopicArn"));
        steps(topics.map(|topic| set_policy(topic, new.text("PolicyDocument"))).chain(removed))
    },
    detach: |it| steps(it.list("Topics").iter().chain(it.list("TopicArn")).map(reset_policy)),
    ..INERT
};

pub(super) const TOPIC_INLINE_POLICY: ResourceType = ResourceType {
    name: "AWS::SNS::TopicInlinePolicy",
    properties: &[DOCUMENT, required("TopicArn", Text).replacing()],
    values: &[(REF, |it| it.text("TopicArn").to_owned())],
    ..TOPIC_POLICY
};

fn topic_name(topic: &Subject<'_>) -> String {
    topic.name("TopicName", 256)
}

fn topic_arn(topic: &Subject<'_>) -> String {
    topic.place.arn("sns", &topic_name(topic))
}

/// Returns a property as an attribute, which is always a string. An empty one removes it.
fn attribute(subject: &Subject<'_>, name: &str) -> String {
    subject.get(name).as_bool().map_or_else(|| subject.text(name).to_owned(), |it| it.to_string())
}

fn attributes(subject: &Subject<'_>, names: &[&str]) -> Value {
    let all = names.iter().map(|name| (*name, attribute(subject, name)));
    all.filter(|(_, value)| !value.is_empty()).collect()
}

fn changed_attributes<'a>(
    old: &Subject<'a>,
    new: &Subject<'a>,
    names: &[&str],
    target: &Value,
) -> Vec<Value> {
    let change = |name: &&str| {
        let mut parameters = target.clone();
        parameters["AttributeName"] = (*name).into();
        parameters["AttributeValue"] = attribute(new, name).into();
        parameters
    };
    names.iter().filter(|name| old.differs(new, name)).map(change).collect()
}

fn update_topic<'a>(old: &Subject<'a>, new: &Subject<'a>) -> Vec<Step> {
    let arn = topic_arn(new);
    let changes = changed_attributes(old, new, TOPIC_ATTRIBUTES, &json!({"TopicArn": arn}));
    let mut all = steps(changes.into_iter().map(|change| Sns.call("SetTopicAttributes", change)));
    for removed in old.items_not_in(new, "Subscription") {
        let endpoint = removed["Endpoint"].clone();
        let calls = move |listed: &Value| {
            find_subscription(listed, &endpoint).into_iter().map(unsubscribe).collect()
        };
        all.push(Step::ForEach(list_subscriptions(&arn), Box::new(calls)));
    }
    for added in new.items_not_in(old, "Subscription") {
        let mut parameters = added.clone();
        parameters["TopicArn"] = arn.as_str().into();
        all.push(Step::Send(Sns.call("Subscribe", parameters)));
    }
    all.extend(steps(retag(Sns, ("ResourceArn", &arn), old, new)));
    all
}

/// One page is enough: it holds as many subscriptions as a topic can have.
fn list_subscriptions(topic_arn: &str) -> Call {
    Sns.call("ListSubscriptionsByTopic", json!({"TopicArn": topic_arn})).tolerating(ABSENT)
}

fn find_subscription(listed: &Value, endpoint: &Value) -> Option<Value> {
    let wanted = without_password(endpoint.as_str()?);
    let is_wanted = |it: &&Value| it["Endpoint"].as_str().map(without_password) == Some(wanted);
    let found = items(&listed["Subscriptions"]).iter().find(is_wanted)?;
    Some(json!({"SubscriptionArn": found["SubscriptionArn"]}))
}

/// Returns the parts of a URL before and after its password, which SNS hides in responses.
fn without_password(url: &str) -> (&str, &str) {
    let start = url.find("://").map_or(0, |at| at + "://".len());
    let authority = url[start..].split('/').next().unwrap_or_default();
    let user_end = authority.rfind('@');
    let bounds = user_end.and_then(|end| Some((authority[..end].find(':')?, end)));
    bounds.map_or((url, ""), |(colon, end)| (&url[..start + colon], &url[start + end..]))
}

fn unsubscribe(subscription: Value) -> Call {
    Sns.call("Unsubscribe", subscription).tolerating(ABSENT)
}

fn set_policy(topic: &Value, policy: &str) -> Call {
    let parameters =
        json!({"TopicArn": topic, "AttributeName": "Policy", "AttributeValue": policy});
    Sns.call("SetTopicAttributes", parameters)
}

/// Finds a topic's policy, unless it is the one that every new topic has.
fn find_policy(topic: &Value) -> Lookup {
    let get = Sns.call("GetTopicAttributes", json!({"TopicArn": topic}));
    get.tolerating(ABSENT).picking(|found| {
        let policy: Value = serde_json::from_str(found["Attributes"]["Policy"].as_str()?).ok()?;
        let attributes = &found["Attributes"];
        let default = json!({
            "Sid": "__default_statement_ID",
            "Effect": "Allow",
            "Principal": {"AWS": "*"},
            "Action": DEFAULT_ACTIONS,
            "Resource": attributes["TopicArn"],
            "Condition": {"StringEquals": {"AWS:SourceOwner": attributes["Owner"]}},
        });
        let is_default = items(&policy["Statement"]) == [default];
        (!is_default).then_some(policy)
    })
}

fn reset_policy(topic: &Value) -> Call {
    set_policy(topic, "").tolerating(ABSENT)
}

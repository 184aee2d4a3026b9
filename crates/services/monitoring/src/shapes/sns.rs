//! SNS: topics and subscriptions.

use std::collections::BTreeMap;

use meridian_aws_protocol::documents::Entries;
use meridian_aws_protocol::sigv4::MonitoringService;

use super::Empty;

shapes! {
    Topic { topic_arn: String }
    TopicList { topics: Vec<Topic>, next_token: Option<String> }
    AttributeMap { attributes: Entries<String> }
    Published { message_id: String }
    Subscribed { subscription_arn: String }
    Subscription {
        subscription_arn: String,
        topic_arn: String,
        owner: String,
        protocol: String,
        endpoint: String,
    }
    SubscriptionList { subscriptions: Vec<Subscription>, next_token: Option<String> }
}

requests! {
    Sns:
    CreateTopic { name: String } -> Topic;
    DeleteTopic { topic_arn: String } -> Empty;
    GetSubscriptionAttributes { subscription_arn: String } -> AttributeMap;
    ListSubscriptions { next_token: Option<String> } -> SubscriptionList;
    ListSubscriptionsByTopic { topic_arn: String, next_token: Option<String> } -> SubscriptionList;
    ListTopics { next_token: Option<String> } -> TopicList;
    Publish { topic_arn: String, subject: Option<String>, message: String } -> Published;
    SetSubscriptionAttributes {
        subscription_arn: String,
        attribute_name: String,
        attribute_value: String,
    } -> Empty;
    Subscribe {
        topic_arn: String,
        protocol: String,
        endpoint: String,
        attributes: Option<BTreeMap<String, String>>,
    } -> Subscribed;
    Unsubscribe { subscription_arn: String } -> Empty;
}

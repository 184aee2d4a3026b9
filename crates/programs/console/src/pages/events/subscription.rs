//! The page of one subscription.

use maud::{Markup, html};
use serde_json::{Value, json};

use super::subscriptions::{Backlogs, Subscription};
use super::topics;
use crate::client::{Call, Failure};
use crate::forms::{Action, Done, Field, Plan};
use crate::listing::{self, text};
use crate::page::{self, Page};
use crate::ui::{self, Card, Tone, Width, format};
use crate::visit::{Values, Visit};

const SET: &str = "sns:SetSubscriptionAttributes";
const UNSUBSCRIBE: &str = "sns:Unsubscribe";
const RAW: &str = "RawMessageDelivery";
const FORMATS: [[&str; 3]; 2] = [
    ["false", "In the envelope of SNS", "JSON with the subject and a signature"],
    ["true", "The message alone", "Without a signature"],
];

pub(super) async fn page(visit: &Visit, topic: &str, id: &str) -> Result<Page, Failure> {
    let topic_arn = listing::arn(visit, "sns", topic);
    let arn = format!("{topic_arn}:{id}");
    let wanted = [SET, UNSUBSCRIBE].map(|action| (action, topic_arn.as_str()));
    let (described, backlogs, permissions) = tokio::join!(
        visit.read(Call::sns("GetSubscriptionAttributes", json!({"SubscriptionArn": arn}))),
        Backlogs::load(visit),
        visit.permissions(&wanted),
    );
    let attributes = &described?["Attributes"];
    let subscription = Subscription::of(attributes);
    let backlog = backlogs.as_ref().ok().and_then(|it| it.of(&subscription));
    let edit = edit(visit, &arn, text(attributes, RAW)).unless(permissions.missing(SET));
    let remove = remove(visit, &subscription).unless(permissions.missing(UNSUBSCRIBE));
    let way = html! {
        a href=(visit.link(&["events", "topics"])) { "Topics" } " / " (topics::link(visit, &arn))
        " / Subscription"
    };
    let buttons = html! { (page::updated(visit)) (remove.button()) (edit.main_button()) };
    let content = html! {
        (listing::heading(way, (&subscription.receiver, ""), &arn, buttons))
        (Card::new("Details", Width::Full).with(facts(visit, &subscription, attributes, backlog)))
    };
    Ok(Page::new("Subscription", content).actions([edit, remove]).live())
}

fn facts(
    visit: &Visit,
    subscription: &Subscription,
    attributes: &Value,
    backlog: Option<&Value>,
) -> Markup {
    let waiting = match text(attributes, "WaitingMessages").parse::<u64>().unwrap_or_default() {
        0 => ui::state(Tone::Good, "No messages"),
        count => ui::state(Tone::Warn, format::count(count, "message")),
    };
    let kind = FORMATS.iter().find(|[value, ..]| attributes[RAW] == *value);
    let code = |member: &str| attributes[member].as_str().map(|it| html! { code { (it) } });
    let webhook = html! {
        (subscription.receiver)
        span.muted { " · user, path and query are hidden, because they are often secrets" }
    };
    listing::known_facts([
        ("Webhook", Some(webhook)),
        ("Topic", Some(topics::link(visit, &subscription.arn))),
        ("Format", kind.map(|[_, title, _]| html! { (title) })),
        ("Delivery policy", code("DeliveryPolicy")),
        ("Subscribed by", code("SubscriptionPrincipal")),
        ("Waiting", Some(waiting)),
        ("Oldest message", backlog.map(|it| listing::ago(visit, &it["OldestTime"]))),
    ])
}

fn edit(visit: &Visit, arn: &str, current: &str) -> Action {
    let arn = arn.to_owned();
    let plan = move |visit: &Visit, values: &Values| {
        let parameters = json!({
            "SubscriptionArn": arn, "AttributeName": RAW, "AttributeValue": values.text("raw"),
        });
        let call = Call::sns("SetSubscriptionAttributes", parameters);
        Ok(Plan::call(visit, call, "The format is changed."))
    };
    Action::new(visit, "format", "Change format", plan)
        .fields([Field::radios("raw", "Format of the messages", FORMATS).value(current)])
        .submit("Save")
}

fn remove(visit: &Visit, subscription: &Subscription) -> Action {
    let call = Call::sns("Unsubscribe", json!({"SubscriptionArn": subscription.arn}));
    let topic = visit.link(&["events", "topics", subscription.topic()]);
    let plan = move |visit: &Visit, _: &_| {
        let done = Done::at(topic.clone(), "The webhook is unsubscribed.");
        Ok(Plan::calls(visit, vec![call.clone()], done))
    };
    Action::new(visit, "unsubscribe", "Unsubscribe", plan)
        .text(html! { p {
            b { (subscription.receiver) } " gets no more messages, nor those that are waiting."
        } })
        .dangerous()
}

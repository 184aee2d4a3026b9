//! The page of one topic.

use maud::html;
use meridian_monitoring::shapes::sns::{DeleteTopic, Publish, Subscribe};

use super::subscriptions::{self, Backlogs};
use crate::client::{ApiRequest, Call, Failure, Kind};
use crate::forms::{Action, Done, Field, Plan};
use crate::listing;
use crate::page::{self, Page};
use crate::ui::{self, Card, Width};
use crate::visit::{Values, Visit};

const SUBSCRIBE: &str = "sns:Subscribe";
const PUBLISH: &str = "sns:Publish";
const DELETE: &str = "sns:DeleteTopic";

pub(super) async fn page(visit: &Visit, name: &str) -> Result<Page, Failure> {
    let arn = listing::arn(visit, "sns", name);
    let wanted = [SUBSCRIBE, PUBLISH, DELETE].map(|action| (action, arn.as_str()));
    let (listed, backlogs, permissions) = tokio::join!(
        subscriptions::load(visit, Some(&arn)),
        Backlogs::load(visit),
        visit.permissions(&wanted),
    );
    if let Err(failure @ Failure { kind: Kind::NotFound, .. }) = listed {
        return Err(failure);
    }
    let subscribe = subscribe(visit, &arn).unless(permissions.missing(SUBSCRIBE));
    let publish = publish(visit, &arn).unless(permissions.missing(PUBLISH));
    let delete = delete(visit, &arn, name).unless(permissions.missing(DELETE));
    let way = html! { a href=(visit.link(&["events", "topics"])) { "Topics" } " / Topic" };
    let menu = html! { (publish.link("Publish a test message")) (delete.link("Delete")) };
    let menu = ui::menu("Topic actions", menu);
    let buttons = html! { (page::updated(visit)) (menu) (subscribe.main_button()) };
    let card = Card::new("Subscriptions", Width::Full).of(&listed, |listed| {
        if listed.is_empty() {
            let command = visit.client.command(&subscription(&arn, "", false));
            let sentence = "This topic has no webhooks, so its messages reach nobody.";
            return ui::empty("link", sentence, subscribe.button(), &[command]);
        }
        subscriptions::table(visit, listed, &backlogs)
    });
    let content = html! { (listing::heading(way, (name, ""), &arn, buttons)) (card) };
    Ok(Page::new(name, content).actions([subscribe, publish, delete]).live())
}

fn subscription(topic: &str, url: &str, is_raw: bool) -> Call {
    let request = Subscribe {
        topic_arn: topic.into(),
        protocol: if url.starts_with("http:") { "http" } else { "https" }.into(),
        endpoint: url.into(),
        attributes: is_raw.then(|| [("RawMessageDelivery".into(), "true".into())].into()),
    };
    Call::of(request)
        .shown_as("Protocol", r#""${WEBHOOK_URL%%:*}""#)
        .shown_as("Endpoint", r#""$WEBHOOK_URL""#)
}

fn subscribe(visit: &Visit, arn: &str) -> Action {
    let arn = arn.to_owned();
    let plan = move |visit: &Visit, values: &Values| {
        let call = subscription(&arn, values.text("Endpoint").trim(), values.is_set("raw"));
        Ok(Plan::call(visit, call, "The webhook is subscribed."))
    };
    let url = Field::secret("Endpoint", "URL")
        .required()
        .for_errors(&["InvalidParameterException", "InvalidParameter"])
        .hint(
            "An operator must have allowed it. The console shows only its host again. A password \
             as in `https://user:password@host/` is sealed, but the API returns path and query.",
        );
    let raw = Field::flag("raw", "Send the message alone, without envelope and signature");
    Action::new(visit, "subscribe", "Add webhook", plan).fields([url, raw])
}

fn publish(visit: &Visit, arn: &str) -> Action {
    let arn = arn.to_owned();
    let plan = move |visit: &Visit, values: &Values| {
        let request = Publish {
            topic_arn: arn.clone(),
            subject: values.owned("Subject"),
            message: values.text("Message").into(),
        };
        let client = visit.client.clone();
        let call = request.call();
        let here = visit.here();
        Ok(Plan::new(vec![client.command(&call)], async move {
            let id = client.send(&call).await?.message_id;
            Ok(Done::at(here, format!("The message {id} is published.")))
        }))
    };
    Action::new(visit, "publish", "Publish a test message", plan)
        .text(html! { p { "Every webhook of this topic gets it, like a real message." } })
        .fields([
            Field::text("Subject", "Subject").value("Test"),
            Field::lines("Message", "Message", 5).value("This is a test.").required(),
        ])
        .submit("Publish")
}

fn delete(visit: &Visit, arn: &str, name: &str) -> Action {
    let call = Call::of(DeleteTopic { topic_arn: arn.into() });
    let plan = move |visit: &Visit, _: &_| {
        let done = Done::at(visit.link(&["events", "topics"]), "The topic is deleted.");
        Ok(Plan::calls(visit, vec![call.clone()], done))
    };
    Action::new(visit, "delete", "Delete topic", plan)
        .text(html! { p {
            "Its subscriptions and their waiting messages are deleted too. "
            "Rules and alarms that name it stay, but reach nobody through it."
        } })
        .fields([Field::confirmation(name)])
        .dangerous()
}

//! The list of topics, and the fields that choose among them.

use maud::{Markup, html};
use meridian_monitoring::shapes::sns::{CreateTopic, ListTopics};

use super::subscriptions::{self, Subscription};
use crate::client::{Call, Failure};
use crate::context::{RequestContext, Values};
use crate::forms::{Action, Done, Field, Plan};
use crate::listing;
use crate::page::Page;
use crate::ui::{self, Card, Filter, Width};

const CREATE: &str = "sns:CreateTopic";
const FILTERS: [Filter; 1] = [Filter::text("q", "Name")];

/// Returns the name in the ARN of a topic, or of one of its subscriptions.
pub(crate) fn name(arn: &str) -> &str {
    arn.split(':').nth(5).unwrap_or(arn)
}

/// Returns the name of a topic as a link to its page.
pub(crate) fn link(context: &RequestContext, arn: &str) -> Markup {
    html! { a href=(context.link(&["events", "topics", name(arn)])) { (name(arn)) } }
}

/// Returns the ARNs of all topics.
async fn load(context: &RequestContext) -> Result<Vec<String>, Failure> {
    let topics = context.read_all(|next_token| ListTopics { next_token }).await?.items;
    Ok(topics.into_iter().map(|topic| topic.topic_arn).collect())
}

/// The topics that a form offers.
pub(crate) struct Choices(Result<Vec<String>, Failure>);

impl Choices {
    /// Reads the topics only while the form of this action is open.
    pub(crate) async fn load(context: &RequestContext, action: &str) -> Self {
        Self(if context.is_open(action) { load(context).await } else { Ok(Vec::new()) })
    }

    /// Returns a box for each topic. Those in `chosen` are offered even if they are not listed, so
    /// that saving the form does not remove them.
    pub(crate) fn boxes(&self, field: &'static str, label: &str, chosen: &[String]) -> Field {
        let listed = self.0.as_deref().unwrap_or_default();
        let others = chosen.iter().filter(|arn| !listed.iter().any(|it| it == *arn));
        let absence = if self.0.is_ok() { "It does not exist." } else { "" };
        let options = listed.iter().map(|arn| [arn.as_str(), name(arn), ""]);
        let options = options.chain(others.map(|arn| [arn.as_str(), name(arn), absence]));
        Field::boxes(field, label, options).values(chosen).hint(self.hint())
    }

    /// Returns a list from which one topic is chosen.
    pub(super) fn list(&self, field: &'static str, label: &str) -> Field {
        let options = self.0.iter().flatten().map(|arn| (arn, name(arn)));
        Field::select(field, label, options).required().hint(self.hint())
    }

    fn hint(&self) -> String {
        match &self.0 {
            Ok(topics) if topics.is_empty() => "Create one under Events, Topics.".to_owned(),
            Ok(_) => String::new(),
            Err(failure) => format!("The topics cannot be listed. {failure}"),
        }
    }
}

pub(super) async fn page(context: &RequestContext) -> Page {
    let any = listing::arn(context, "sns", "*");
    let wanted = [(CREATE, any.as_str())];
    let (topics, subscriptions, permissions) = tokio::join!(
        load(context),
        subscriptions::load(context, None),
        context.permissions(&wanted)
    );
    let create = action(context).unless(permissions.missing(CREATE));
    let table =
        |topics: &Vec<String>| table(context, topics, subscriptions.as_deref().ok(), &create);
    let card = html! {
        (ui::filters(context, &FILTERS))
        (topics.as_ref().map_or_else(ui::missing, table))
        @if let (Ok(_), Err(failure)) = (&topics, &subscriptions) { footer { (failure.message) } }
    };
    let markup = html! {
        (super::heading(context, create.main_button()))
        (Card::new("Topics", Width::Full).with(card))
    };
    Page::new("Topics", markup).actions([create])
}

fn table(
    context: &RequestContext,
    topics: &[String],
    subscriptions: Option<&[Subscription]>,
    create: &Action,
) -> Markup {
    let is_wanted = |arn: &&String| listing::matches(context.query("q"), &[name(arn)]);
    let found: Vec<&String> = topics.iter().filter(is_wanted).collect();
    if found.is_empty() {
        let sentence = format!("No topics in {} yet.", context.region());
        let command = [context.client.command(&creation("keys"))];
        let nothing = || ui::empty("bell", &sentence, create.button(), &command);
        return ui::no_match(context, &FILTERS).unwrap_or_else(nothing);
    }
    let head = html! { th { "Name" } th { "ARN" } th.number { "Subscriptions" } };
    listing::paged(context, "Topics", head, &found, |arn| {
        let count = |all: &[Subscription]| all.iter().filter(|it| it.topic() == name(arn)).count();
        html! {
            tr data-key=(arn) {
                td.clip { (link(context, arn)) }
                td.muted { (ui::identifier(arn, "the ARN")) }
                td.number {
                    @if let Some(all) = subscriptions { (count(all)) }
                    @else { span.muted { "Not known" } }
                }
            }
        }
    })
}

fn creation(name: &str) -> Call {
    Call::of(CreateTopic { name: name.into() })
}

fn action(context: &RequestContext) -> Action {
    let plan = |context: &RequestContext, values: &Values| {
        let name = values.text("Name").trim();
        let done = Done::at(context.link(&["events", "topics", name]), "The topic is ready.");
        Ok(Plan::calls(context, vec![creation(name)], done))
    };
    let hint = "Up to 256 letters, digits, hyphens and underscores.";
    Action::new(context, "create", "Create topic", plan)
        .fields([Field::text("Name", "Name").required().hint(hint)])
}

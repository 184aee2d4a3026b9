//! The list of rules, and the form for a new one.

use maud::{Markup, html};
use serde_json::{Value, json};

use super::patterns::{self, PRESETS};
use super::topics::Choices;
use crate::client::{Call, Failure};
use crate::forms::{Action, Done, Field, Plan};
use crate::listing::{self, NAME_TAKEN, text};
use crate::page::Page;
use crate::ui::{self, Card, Filter, Tone, Width};
use crate::visit::{Link, Mistake, Values, Visit};

pub(super) const PUT: &str = "events:PutRule";
pub(super) const WITH_READS: &str = "ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS";
const STATES: [(&str, &str); 3] =
    [("ENABLED", "Enabled"), (WITH_READS, "Enabled, also for reads"), ("DISABLED", "Disabled")];

pub(super) fn arn(visit: &Visit, name: &str) -> String {
    listing::arn(visit, "events", &format!("rule/{name}"))
}

fn link(visit: &Visit, name: &str) -> Link {
    listing::link_to(visit, &["events", "rules"], name)
}

pub(super) fn badge(rule: &Value) -> Markup {
    let state = text(rule, "State");
    let tone = if state == "DISABLED" { Tone::Plain } else { Tone::Good };
    ui::badge(tone, listing::words(&STATES, state))
}

pub(super) fn state_field() -> Field {
    Field::select("State", "State", STATES)
        .hint("Calls that only read, such as Decrypt, reach only rules that are enabled for reads.")
}

pub(super) async fn page(visit: &Visit) -> Page {
    let any = arn(visit, "*");
    let wanted = [(PUT, any.as_str())];
    let call = |token: Option<&str>| Call::events("ListRules", json!({"NextToken": token}));
    let (rules, permissions, topics) = tokio::join!(
        visit.read_all("Rules", call),
        visit.permissions(&wanted),
        Choices::load(visit, "create"),
    );
    let create = action(visit, &topics).unless(permissions.missing(PUT));
    let filters = [Filter::text("q", "Name or pattern"), Filter::list("state", "State", STATES)];
    let card = html! {
        (ui::filters(visit, &filters))
        (rules.as_ref().map_or_else(ui::missing, |it| table(visit, &it.items, &filters, &create)))
    };
    let content = html! {
        (super::heading(visit, create.main_button()))
        (Card::new("Rules", Width::Full).with(card))
    };
    Page::new("Events", content).actions([create])
}

fn table(visit: &Visit, rules: &[Value], filters: &[Filter], create: &Action) -> Markup {
    let is_wanted = |rule: &&Value| {
        let texts = ["Name", "Description", "EventPattern"].map(|member| text(rule, member));
        listing::matches(visit.query("q"), &texts)
            && visit.query("state").is_none_or(|state| rule["State"] == state)
    };
    let found: Vec<&Value> = rules.iter().filter(is_wanted).collect();
    if found.is_empty() {
        return ui::no_match(visit, filters).unwrap_or_else(|| nothing(visit, create));
    }
    let head = html! { th { "Name" } th { "State" } th { "Events" } th { "Description" } };
    listing::paged(visit, "Rules", head, &found, |rule| {
        let name = text(rule, "Name");
        let pattern = text(rule, "EventPattern");
        html! {
            tr data-key=(name) {
                td.clip { a href=(link(visit, name)) { (name) } }
                td { (badge(rule)) }
                td.clip {
                    @if let Some(title) = patterns::title(pattern) { (title) }
                    @else { code { (pattern) } }
                }
                td.clip { (text(rule, "Description")) }
            }
        }
    })
}

fn nothing(visit: &Visit, create: &Action) -> Markup {
    let pattern = patterns::preset("rotation").map(|it| it.to_string());
    let call = Call::events("PutRule", json!({"Name": "rotations", "EventPattern": pattern}));
    let sentence = format!("No rules in {} yet.", visit.region());
    ui::empty("bolt", &sentence, create.button(), &[visit.client.command(&call)])
}

fn action(visit: &Visit, topics: &Choices) -> Action {
    let kinds = PRESETS.into_iter().chain([["own", "Your own pattern", "Any events, also calls"]]);
    Action::new(visit, "create", "Create rule", plan).fields([
        Field::text("Name", "Name")
            .required()
            .hint("Up to 64 letters, digits, dots, hyphens and underscores.")
            .for_errors(&[NAME_TAKEN]),
        Field::text("Description", "Description"),
        Field::radios("preset", "Events", kinds),
        patterns::field(r#"{"source": ["aws.kms"]}"#).only_if("preset", &["own"]),
        state_field(),
        topics.boxes("Targets", "Topics that get the events", &[]),
    ])
}

fn plan(visit: &Visit, values: &Values) -> Result<Plan, Mistake> {
    let name = values.text("Name").trim();
    let pattern = patterns::preset(values.text("preset"))
        .map_or_else(|| values.text("EventPattern").to_owned(), |it| it.to_string());
    let rule = json!({
        "Name": name,
        "Description": values.optional("Description"),
        "EventPattern": pattern,
        "State": values.text("State"),
    });
    let target = |(arn, number)| json!({"Id": format!("topic-{number}"), "Arn": arn});
    let targets: Vec<Value> = values.all("Targets").zip(1..).map(target).collect();
    if targets.len() > super::targets::MOST {
        return Err(Mistake::new("Targets", super::targets::TOO_MANY));
    }
    let lookup = Call::events("DescribeRule", json!({"Name": name}));
    let put = Call::events("PutRule", rule);
    let add = (!targets.is_empty())
        .then(|| Call::events("PutTargets", json!({"Rule": name, "Targets": targets})));
    let client = visit.client.clone();
    let link = link(visit, name);
    let commands = [&put].into_iter().chain(&add).map(|call| client.command(call)).collect();
    Ok(Plan::new(commands, async move {
        listing::refuse_if_taken(&client, &lookup, "/Name").await?;
        client.send(&put).await?;
        let failure: Option<Failure> = match &add {
            Some(call) => client.send(call).await.err(),
            None => None,
        };
        Ok(match failure {
            Some(failure) => {
                let notice = format!("The rule is created, but check its targets. {failure}");
                Done::Go(link, Tone::Warn, notice)
            }
            None => Done::at(link, "The rule is created."),
        })
    }))
}

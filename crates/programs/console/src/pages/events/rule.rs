//! The page of one rule.

use maud::{Markup, html};
use serde_json::{Value, json};

use super::rules::{self, PUT, WITH_READS};
use super::topics::Choices;
use super::{patterns, targets};
use crate::client::{Call, Failure};
use crate::forms::{Action, Done, Field, Plan};
use crate::listing::{self, items, text};
use crate::page::Page;
use crate::ui::{self, Card, Width, format};
use crate::visit::{Permissions, Values, Visit};

const ENABLE: &str = "events:EnableRule";
const DISABLE: &str = "events:DisableRule";
const DELETE: &str = "events:DeleteRule";

pub(super) async fn page(visit: &Visit, name: &str) -> Result<Page, Failure> {
    let arn = rules::arn(visit, name);
    let wanted = [PUT, ENABLE, DISABLE, DELETE, targets::ADD, targets::REMOVE];
    let wanted = wanted.map(|action| (action, arn.as_str()));
    let (rule, listed, permissions, topics) = tokio::join!(
        visit.read(Call::events("DescribeRule", json!({"Name": name}))),
        visit.read(Call::events("ListTargetsByRule", json!({"Rule": name}))),
        visit.permissions(&wanted),
        Choices::load(visit, "add-target"),
    );
    let rule = rule?;
    let listed = listed.map(|response| items(&response, "Targets").to_vec());
    let edit = edit(visit, &rule).unless(permissions.missing(PUT));
    let [enable, disable] = switches(visit, &rule, &permissions);
    let delete = delete(visit, name, listed.as_deref().unwrap_or_default(), &permissions);
    let add = targets::add(visit, name, &listed, &topics).unless(permissions.missing(targets::ADD));
    let remove = targets::remove(visit, name, listed.as_deref().unwrap_or_default())
        .unless(permissions.missing(targets::REMOVE));
    let menu = html! {
        @if rule["State"] == "DISABLED" { (enable.link("Enable")) }
        @else { (disable.link("Disable")) }
        (delete.link("Delete"))
    };
    let way = html! { a href=(visit.link(&["events"])) { "Events" } " / Rule" };
    let buttons = html! { (ui::menu("Rule actions", menu)) (edit.main_button()) };
    let content = html! {
        (listing::heading(way, (name, rules::badge(&rule)), &arn, buttons))
        (Card::new("Targets", Width::Full)
            .links(add.link("Add target"))
            .of(&listed, |listed| targets::table(visit, listed, &remove)))
        (pattern_card(visit, &rule))
    };
    Ok(Page::new(name, content).actions([edit, enable, disable, delete, add, remove]))
}

fn pattern_card(visit: &Visit, rule: &Value) -> Markup {
    let pattern = text(rule, "EventPattern");
    let description = text(rule, "Description");
    let test = visit.link(&["events", "test"]).with("rule", text(rule, "Name"));
    let content = html! {
        @if !description.is_empty() { (ui::facts([("Description", html! { (description) })])) }
        (ui::code_block("The pattern", &patterns::readable(pattern)))
    };
    Card::new("Pattern", Width::Full)
        .note(patterns::title(pattern).unwrap_or_default())
        .links(html! { a href=(test) { "Test the pattern" } })
        .with(content)
}

fn edit(visit: &Visit, rule: &Value) -> Action {
    let former = rule.clone();
    let plan = move |visit: &Visit, values: &Values| {
        let parameters = json!({
            "Name": former["Name"],
            "RoleArn": former["RoleArn"],
            "Description": values.optional("Description"),
            "EventPattern": values.text("EventPattern"),
            "State": values.text("State"),
        });
        Ok(Plan::call(visit, Call::events("PutRule", parameters), "The rule is changed."))
    };
    Action::new(visit, "edit", "Edit rule", plan).submit("Save").asking_after_changes().fields([
        Field::lines("Description", "Description", 2).value(text(rule, "Description")),
        patterns::field(text(rule, "EventPattern")),
        rules::state_field().value(text(rule, "State")),
    ])
}

fn switches(visit: &Visit, rule: &Value, permissions: &Permissions) -> [Action; 2] {
    let action = |name, title, permission: &'static str, notice: &'static str| {
        let operation = permission.trim_start_matches("events:");
        let call = Call::events(operation, json!({"Name": rule["Name"]}));
        let plan = move |visit: &Visit, _: &_| Ok(Plan::call(visit, call.clone(), notice));
        Action::new(visit, name, title, plan).unless(permissions.missing(permission))
    };
    let consequences = html! {
        p { "Its targets get no events while it is disabled, and do not get these later." }
        @if rule["State"] == WITH_READS {
            p { "It also forgets that it is for reads. To get these again, edit its state." }
        }
    };
    [
        action("enable", "Enable rule", ENABLE, "The rule is enabled.")
            .text(html! { p { "Its targets get the events from now on." } }),
        action("disable", "Disable rule", DISABLE, "The rule is disabled.")
            .text(consequences)
            .dangerous(),
    ]
}

/// Returns the action that deletes a rule. The API demands that its targets are removed first.
fn delete(visit: &Visit, name: &str, listed: &[Value], permissions: &Permissions) -> Action {
    let ids: Vec<&str> = listed.iter().map(|target| text(target, "Id")).collect();
    let removal = (!ids.is_empty()).then(|| targets::removal(name, &ids));
    let refusal = permissions.missing(targets::REMOVE).filter(|_| removal.is_some());
    let calls: Vec<Call> =
        removal.into_iter().chain([Call::events("DeleteRule", json!({"Name": name}))]).collect();
    let plan = move |visit: &Visit, _: &_| {
        let done = Done::at(visit.link(&["events"]), "The rule is deleted.");
        Ok(Plan::calls(visit, calls.clone(), done))
    };
    Action::new(visit, "delete", "Delete rule", plan)
        .text(html! { p {
            b { (name) } " is deleted at once, with " (format::count(ids.len(), "target"))
            ". The topics stay."
        } })
        .fields([Field::hidden("targets", ids.join(" "))])
        .asking_after_changes()
        .dangerous()
        .unless(permissions.missing(DELETE))
        .unless(refusal)
}

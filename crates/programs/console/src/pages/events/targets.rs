//! The targets of a rule.

use maud::{Markup, html};
use serde_json::{Map, Value, json};

use super::topics::{self, Choices};
use crate::client::{Call, Failure};
use crate::forms::{Action, Field, Plan};
use crate::listing::text;
use crate::ui;
use crate::visit::{Mistake, Values, Visit};

pub(super) const ADD: &str = "events:PutTargets";
pub(super) const REMOVE: &str = "events:RemoveTargets";
pub(super) const MOST: usize = 5;
pub(super) const TOO_MANY: &str = "A rule can have at most five targets.";

const MESSAGES: [[&str; 3]; 4] = [
    ["event", "The whole event", ""],
    ["part", "A part of the event", ""],
    ["fixed", "A fixed text", ""],
    ["template", "A template with values", ""],
];

pub(super) fn table(visit: &Visit, targets: &[Value], remove: &Action) -> Markup {
    if targets.is_empty() {
        return ui::empty("link", "This rule has no targets, so it sends nothing.", "", &[]);
    }
    let head =
        html! { th { "Topic" } th { "ID" } th { "Message" } th { span.unseen { "Actions" } } };
    let rows = html! {
        @for target in targets {
            tr {
                td.clip { (topics::link(visit, text(target, "Arn"))) }
                td.clip { code { (text(target, "Id")) } }
                td.wrap { (message(target)) }
                @let row = [("Id", text(target, "Id")), ("Arn", text(target, "Arn"))];
                td.actions { (remove.link_for("Remove", &row)) }
            }
        }
    };
    html! {
        (ui::table("Targets", head, rows))
        @if let Some(reason) = remove.reason() { footer { (reason) } }
    }
}

fn message(target: &Value) -> Markup {
    let kinds = [
        ("/InputPath", "The part"),
        ("/Input", "The text"),
        ("/InputTransformer/InputTemplate", "The template"),
    ];
    let found = kinds.iter().find_map(|(path, kind)| Some((kind, target.pointer(path)?.as_str()?)));
    let paths = target["InputTransformer"]["InputPathsMap"].as_object().into_iter().flatten();
    html! {
        @if let Some((kind, text)) = found { (kind) " " code { (text) } }
        @else { "The whole event" }
        @for (name, path) in paths {
            " " code.tag { (name) "=" (path.as_str().unwrap_or_default()) }
        }
    }
}

pub(super) fn add(
    visit: &Visit,
    rule: &str,
    listed: &Result<Vec<Value>, Failure>,
    topics: &Choices,
) -> Action {
    // Without the list, the new ID could replace a target.
    let id = listed.as_ref().map_err(ToString::to_string).and_then(|it| free_id(it));
    let rule = rule.to_owned();
    let refusal = id.clone().err();
    let plan = move |visit: &Visit, values: &Values| {
        let mut target = transformation(values)?;
        target["Id"] = id.as_deref().ok().into();
        target["Arn"] = values.text("Arn").into();
        let call = Call::events("PutTargets", json!({"Rule": rule, "Targets": [target]}));
        Ok(Plan::call(visit, call, "The target is added."))
    };
    let only_for = |field: Field, kind| field.required().only_if("message", &[kind]);
    Action::new(visit, "add-target", "Add target", plan).unless(refusal).fields([
        topics.list("Arn", "Topic"),
        Field::radios("message", "Message", MESSAGES),
        only_for(Field::text("InputPath", "Path").hint("Such as `$.detail`."), "part"),
        only_for(Field::lines("Input", "Text as JSON", 4), "fixed"),
        Field::lines("InputPathsMap", "Values", 3)
            .hint("One in each line, such as `key=$.detail.key-id`.")
            .only_if("message", &["template"]),
        only_for(Field::lines("InputTemplate", "Template", 4), "template")
            .hint("Such as `{\"text\": \"The key <key> is deleted.\"}`."),
    ])
}

fn free_id(targets: &[Value]) -> Result<String, String> {
    let mut ids = (1..=MOST).map(|number| format!("topic-{number}"));
    let free = ids.find(|id| targets.iter().all(|target| target["Id"] != *id));
    free.filter(|_| targets.len() < MOST).ok_or_else(|| TOO_MANY.to_owned())
}

/// Returns the members of a target that say what its message is.
fn transformation(values: &Values) -> Result<Value, Mistake> {
    Ok(match values.text("message") {
        "part" => json!({"InputPath": values.optional("InputPath")}),
        "fixed" => json!({"Input": values.optional("Input")}),
        "template" => {
            let pair = |line: &str| {
                let (name, path) = line.split_once('=')?;
                Some((name.trim().to_owned(), path.trim().into()))
            };
            let paths: Option<Map<_, _>> =
                values.lines("InputPathsMap").into_iter().map(pair).collect();
            let mistake = || Mistake::new("InputPathsMap", "Each line must be name=path.");
            json!({"InputTransformer": {
                "InputPathsMap": paths.ok_or_else(mistake)?,
                "InputTemplate": values.optional("InputTemplate"),
            }})
        }
        _ => json!({}),
    })
}

pub(super) fn removal(rule: &str, ids: &[&str]) -> Call {
    Call::events("RemoveTargets", json!({"Rule": rule, "Ids": ids}))
}

pub(super) fn remove(visit: &Visit, rule: &str, targets: &[Value]) -> Action {
    let rule = rule.to_owned();
    let targets = targets.to_vec();
    let plan = move |visit: &Visit, values: &Values| {
        // A later target can have the same ID.
        if !targets
            .iter()
            .any(|it| it["Id"] == values.text("Id") && it["Arn"] == values.text("Arn"))
        {
            return Err(Mistake::new("Id", "The rule has no such target any more."));
        }
        Ok(Plan::call(visit, removal(&rule, &[values.text("Id")]), "The target is removed."))
    };
    Action::new(visit, "remove-target", "Remove target", plan)
        .text(html! { p { "Its topic stays, but gets no more events through this target." } })
        .fields([Field::fixed(visit, "Id", "Target"), Field::fixed(visit, "Arn", "Topic")])
        .dangerous()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_target_replaces_none() {
        let of =
            |ids: &[&str]| free_id(&ids.iter().map(|id| json!({"Id": id})).collect::<Vec<_>>());
        assert_eq!(of(&["topic-1", "other", "topic-3"]), Ok("topic-2".into()));
        assert!(of(&["a", "b", "c", "d", "e"]).is_err());
    }
}

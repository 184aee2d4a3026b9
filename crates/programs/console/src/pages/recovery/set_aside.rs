//! Identity changes that a promotion has set aside, and an operator's decision about them.

use maud::{Markup, html};
use meridian_api_types::admin::{ManageSetAside, SetAsideChange, SetAsideChanges};
use meridian_model::Region;

use crate::context::{FieldError, RequestContext, Values};
use crate::forms::{Action, Done, Field, Plan};
use crate::pages::cluster::survey::Survey;
use crate::pages::cluster::{operator, or_dash};
use crate::ui::{self, Card, Width, format};

/// The field with the IDs of the chosen changes.
const CHANGES: &str = "changes";
const DECISION: &str = "decision";
const PUT_BACK: &str = "put-back";
const DISMISS: &str = "dismiss";

/// What the page knows about set-aside changes.
pub(super) struct SetAside {
    home: Region,
    count: usize,
    /// Only an operator's connection shows them, because they belong to any account.
    listed: Option<SetAsideChanges>,
}

impl SetAside {
    /// Returns `None` if nothing is set aside.
    pub(super) async fn load(context: &RequestContext, survey: &Survey) -> Option<Self> {
        let status = survey.serving().find(|status| status.set_aside_changes > 0)?;
        let home = status.identity_home.clone()?;
        let asked = operator::in_region(context, &home).map_or(context.region(), |_| &home);
        let listed = match context.operator() {
            Some(operator) => operator.client.call(Some(asked), ManageSetAside::List).await.ok(),
            None => None,
        };
        Some(Self { count: status.set_aside_changes, home, listed })
    }

    fn changes(&self) -> &[SetAsideChange] {
        self.listed.as_ref().map_or(&[], |listed| &listed.changes)
    }

    pub(super) fn card(&self, context: &RequestContext, decide: &Action) -> Markup {
        let card = Card::new("Set-aside identity changes", Width::Full)
            .note("requests must be allowed by both versions");
        let count = format::count(self.count, "change");
        if self.changes().is_empty() {
            let command = operator::command(context, &self.home, &["region", "set-aside"]);
            return card.with(html! {
                (ui::commands(&[command]))
                footer { "An operator can review " (count) " with this command." }
            });
        }
        let head = html! {
            th { "Change" } th { "Identity" } th { "Property" } th { "Current" } th { "Set aside" }
        };
        let rows = html! { @for change in self.changes() { (rows_of(change)) } };
        card.links(decide.button()).with(html! {
            (ui::table("Set-aside identity changes", head, rows))
            @if self.count > self.changes().len() {
                footer { (self.changes().len()) " of " (count) " are shown." }
            }
        })
    }

    pub(super) fn action(&self, context: &RequestContext) -> Action {
        let changes = self.changes().iter().map(|change| {
            let what = format!("{}, {}", change.id, change.summary());
            [change.id.clone(), change.identity.clone(), what]
        });
        let decisions = [
            [PUT_BACK, "Put back", "The set-aside versions become the current ones."],
            [DISMISS, "Dismiss", "The current versions stay, and alone decide about requests."],
        ];
        let home = self.home.clone();
        let plan = move |context: &RequestContext, values: &Values| plan(context, values, &home);
        let action = Action::new(context, "set-aside", "Put back or dismiss", plan)
            .fields([
                Field::boxes(CHANGES, "Changes", changes),
                Field::radios(DECISION, "Decision", decisions),
            ])
            .submit("Decide");
        let can_run = operator::in_region(context, &self.home).is_some();
        operator::explained(action, can_run, "Either decision can grant access, in every Region.")
    }
}

fn rows_of(change: &SetAsideChange) -> Markup {
    html! {
        tr data-key=(change.id) {
            td { code { (change.id) } }
            td.wrap { (change.identity) }
            td colspan="3" { span.muted { (change.summary()) } }
        }
        @for difference in change.differences() {
            tr {
                td colspan="2" {}
                td.wrap { (difference.property) }
                td.wrap { (or_dash(difference.current)) }
                td.wrap { (or_dash(difference.set_aside)) }
            }
        }
    }
}

fn plan(context: &RequestContext, values: &Values, home: &Region) -> Result<Plan, FieldError> {
    let ids: Vec<String> = values.all(CHANGES).map(str::to_owned).collect();
    // An ID must not be taken for an option, or for "all", in the command that is shown.
    if ids.is_empty() || !ids.iter().all(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        return Err(FieldError::new(CHANGES, "Choose at least one change."));
    }
    let count = format::count(ids.len(), "change");
    let (option, notice, put_back, dismiss) = match values.text(DECISION) {
        PUT_BACK => ("--put-back", format!("You have put back {count}."), ids.clone(), Vec::new()),
        DISMISS => ("--dismiss", format!("You have dismissed {count}."), Vec::new(), ids.clone()),
        _ => return Err(FieldError::new(DECISION, "Choose what to do with the changes.")),
    };
    let mut words = vec!["region", "set-aside", option];
    words.extend(ids.iter().map(String::as_str));
    let commands = vec![operator::command(context, home, &words)];
    let Some(operator) = operator::in_region(context, home) else {
        return Ok(Plan::only_commands(commands));
    };
    let (client, home) = (operator.client.clone(), home.clone());
    let done = Done::at(context.here(), notice);
    Ok(Plan::new(commands, async move {
        client.call(Some(&home), ManageSetAside::Decide { put_back, dismiss }).await?;
        Ok(done)
    }))
}

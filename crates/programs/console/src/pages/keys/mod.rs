//! The list of keys. Other pages use its table.

mod bulk;
mod columns;
mod query;
mod table;

pub(super) use columns::{Column, name_of};
use maud::{Markup, html};
use meridian_api_types::console::FoundKeys;
use meridian_model::CreateKeyRequest;
pub(super) use query::{listed, offset};
pub(super) use table::{beyond_the_end, hidden_values, no_rows, pager, table};

use self::bulk::Selection;
use crate::client::Call;
use crate::page::{Outcome, Page};
use crate::ui::{self, Card, Filter, Width};
use crate::visit::{Link, Visit};

pub(super) async fn page(visit: &Visit) -> Outcome {
    let request = query::request(visit);
    let is_managed = request.is_managed == Some(true);
    let (found, permissions, selection) = tokio::join!(
        visit.read(request),
        visit.permissions(&[("kms:CreateKey", "*")]),
        Selection::load(visit),
    );
    let keys = found.as_ref().map_or(&[][..], |found| &found.keys);
    let action = selection.map(|selection| selection.action(visit, keys));
    let refusal = permissions.missing("kms:CreateKey");
    let create =
        |class| create_button(visit, class, &visit.link(&["keys", "new"]), refusal.as_deref());
    let filters = query::filters(visit, is_managed);
    let columns = Column::chosen(visit);
    let is_selectable = !is_managed && !keys.is_empty();
    let tools = html! {
        @if is_selectable { (bulk::buttons(visit)) }
        (columns::menu(visit, &columns))
    };
    let rows = |found: &FoundKeys| {
        html! {
            @if found.keys.is_empty() {
                (nothing(visit, &filters, is_managed, &create("button")))
            } @else {
                (table::sortable(visit, &found.keys, &columns, is_selectable))
                (pager(visit, found, "Keys"))
            }
        }
    };
    let title = if is_managed { "AWS managed keys" } else { "Customer managed keys" };
    let list = html! {
        div.many-filters { (ui::filters(visit, &filters)) }
        (found.as_ref().map_or_else(ui::missing, rows))
    };
    let sentence = format!("The keys of this account in {}.", visit.region());
    let content = html! {
        (ui::heading("Keys", sentence, create("button main")))
        (manager_tabs(visit, "keys"))
        (Card::new(title, Width::Full).links(tools).with(list))
    };
    Ok(Page::new("Keys", content).actions(action).into())
}

/// Returns the link to the creation of a key, or a disabled button with the reason.
pub(super) fn create_button(
    visit: &Visit,
    class: &str,
    link: &Link,
    refusal: Option<&str>,
) -> Markup {
    html! {
        @if let Some(reason) = refusal.map(str::to_owned).or_else(|| obstacle(visit)) {
            span.unavailable {
                button class=(class) type="button" disabled { "Create key" }
                span.reason { (reason) }
            }
        } @else {
            a class=(class) href=(link) { "Create key" }
        }
    }
}

fn obstacle(visit: &Visit) -> Option<String> {
    visit.obstacle.as_ref().map(|_| format!("{} makes no changes now.", visit.region()))
}

/// Returns the tabs for customer managed and AWS managed keys, on the page `segment`.
pub(super) fn manager_tabs(visit: &Visit, segment: &str) -> Markup {
    let link = visit.link(&[segment]);
    let is_managed = query::is_managed(visit);
    let tabs = [
        (html! { "Customer managed" }, link.clone(), !is_managed),
        (html! { "AWS managed" }, link.with("manager", "aws"), is_managed),
    ];
    ui::tabs("Managers of keys", tabs)
}

/// Returns hidden fields with which a form with the method GET leads to `link`.
pub(super) fn kept_parameters(link: &Link) -> Markup {
    html! { @for (name, value) in link.query() { input type="hidden" name=(name) value=(value); } }
}

fn nothing(visit: &Visit, filters: &[Filter], is_managed: bool, create: &Markup) -> Markup {
    let region = visit.region();
    no_rows(visit, filters).unwrap_or_else(|| {
        if is_managed {
            let sentence = format!(
                "No AWS managed keys in {region} yet. One is created when its service needs it."
            );
            return ui::empty("key", &sentence, "", &[]);
        }
        let command = visit.client.command(&Call::of(CreateKeyRequest::default()));
        ui::empty("key", &format!("No keys in {region} yet."), create, &[command])
    })
}

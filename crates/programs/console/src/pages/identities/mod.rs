//! The users and roles of the account, with their policies. These pages change nothing.

mod identity;
mod policies;

use maud::{Markup, html};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::client::{Call, Failure};
use crate::page::{Outcome, Page};
use crate::pages::keys::{beyond_the_end, offset};
use crate::ui::{self, Card, Filter, Width, format};
use crate::visit::{Items, Link, Visit};

const ROWS_PER_PAGE: usize = 50;
/// The most items of one response of IAM.
const ITEMS_MAX: usize = 1_000;

/// Something that has policies. The names of the variants are those in the members of IAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entity {
    User,
    Group,
    Role,
}

impl Entity {
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
        }
    }

    /// Returns the address of its page. Groups have none.
    pub(super) fn link(self, visit: &Visit, name: &str) -> Option<Link> {
        let list = format!("{}s", self.noun());
        (self != Self::Group).then(|| visit.link(&["identities", &list, name]))
    }

    /// Returns the one of three operations that is for this kind.
    const fn operation(self, [of_user, of_group, of_role]: [&'static str; 3]) -> &'static str {
        match self {
            Self::User => of_user,
            Self::Group => of_group,
            Self::Role => of_role,
        }
    }

    /// Returns the member with its name, such as `UserName`.
    pub(super) fn name_member(self) -> String {
        format!("{self:?}Name")
    }

    /// Returns the member that lists all of this kind, such as `Users`.
    fn plural(self) -> String {
        format!("{self:?}s")
    }

    fn list(self, most: usize, marker: Option<&str>) -> Call {
        let operation = self.operation(["ListUsers", "ListGroups", "ListRoles"]);
        Call::iam(operation, json!({"MaxItems": most, "Marker": marker}))
    }

    fn list_link(self, visit: &Visit) -> Link {
        visit.link(&["identities"]).with("tab", if self == Self::Role { "roles" } else { "" })
    }
}

/// Returns the text of a policy, which IAM sends with percent-encoding.
pub(super) fn document(encoded: &Value) -> String {
    percent_decode_str(text(encoded)).decode_utf8_lossy().into_owned()
}

/// Returns the ARNs of the first users or roles; none if the caller may not list them.
pub(super) async fn first_arns(visit: &Visit, entity: Entity, most: usize) -> Vec<String> {
    let response = visit.read(entity.list(most, None)).await.unwrap_or_default();
    let all = response[entity.plural()].as_array().into_iter().flatten();
    all.map(|it| text(&it["Arn"]).to_owned()).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) async fn page(visit: &Visit, rest: &[&str]) -> Outcome {
    match rest {
        [] if visit.query("tab") == Some("roles") => Ok(list(visit, Entity::Role).await.into()),
        [] => Ok(list(visit, Entity::User).await.into()),
        ["users", name] => identity::page(visit, Entity::User, name).await,
        ["roles", name] => identity::page(visit, Entity::Role, name).await,
        [..] => Err(Failure::no_such_page()),
    }
}

async fn list(visit: &Visit, entity: Entity) -> Page {
    let all = visit.read_all(&entity.plural(), |marker| entity.list(ITEMS_MAX, marker)).await;
    let filters = [Filter::text("q", "Name or path")];
    let tab = |it: Entity| (html! { (it.plural()) }, it.list_link(visit), it == entity);
    let list = html! {
        (ui::filters(visit, &filters))
        (all.as_ref().map_or_else(ui::missing, |all| table(visit, entity, all, &filters)))
    };
    let sentence = "The users and roles of this account. Change them with the IAM API.";
    let content = html! {
        (ui::heading("Identities", sentence, ""))
        (ui::tabs("Kinds of identities", [Entity::User, Entity::Role].map(tab)))
        (Card::new(entity.plural(), Width::Full).with(list))
    };
    Page::new("Identities", content)
}

/// Returns the identities whose path and name contain a text, in the order that `sort` names.
fn matching<'a>(all: &'a [Value], member: &str, wanted: &str, sort: &str) -> Vec<&'a Value> {
    let wanted = wanted.trim().to_lowercase();
    let name = |it: &Value| text(&it[member]).to_lowercase();
    let is_wanted = |it: &&Value| (text(&it["Path"]).to_lowercase() + &name(it)).contains(&wanted);
    let created = |it: &Value| it["CreateDate"].as_u64().filter(|_| sort.ends_with("created"));
    let mut found: Vec<&Value> = all.iter().filter(is_wanted).collect();
    found.sort_by_cached_key(|it| (created(it), name(it)));
    if sort.starts_with('-') {
        found.reverse();
    }
    found
}

fn table(visit: &Visit, entity: Entity, all: &Items, filters: &[Filter]) -> Markup {
    let query = |name| visit.query(name).unwrap_or_default();
    let found = matching(&all.items, &entity.name_member(), query("q"), query("sort"));
    let start = offset(visit);
    let end = found.len().min(start + ROWS_PER_PAGE);
    let Some(shown) = found.get(start..end).filter(|it| !it.is_empty()) else {
        let other = beyond_the_end(visit).or(ui::no_match(visit, filters));
        return other.unwrap_or_else(|| nothing(visit, entity));
    };
    let head = html! {
        (ui::sortable(visit, "Name", "name")) th { "ARN" }
        (ui::sortable(visit, "Created", "created")) th { span.unseen { "Actions" } }
    };
    let rows = html! { @for identity in shown { (row(visit, entity, identity)) } };
    let more = if all.is_partial { " or more" } else { "" };
    let position = format!("{} {}–{end} of {}{more}", entity.plural(), start + 1, found.len());
    let previous = (start > 0).then(|| start.saturating_sub(ROWS_PER_PAGE).to_string());
    html! {
        (ui::table(&entity.plural(), head, rows))
        (ui::pager(visit, &position, previous, (end < found.len()).then(|| end.to_string())))
    }
}

fn row(visit: &Visit, entity: Entity, identity: &Value) -> Markup {
    let name = text(&identity[entity.name_member()]);
    let arn = text(&identity["Arn"]);
    html! {
        tr data-key=(arn) {
            td.clip { a href=[entity.link(visit, name)] { (name) } }
            td { (ui::identifier(arn, "the ARN")) }
            td {
                @if let Some(at) = format::timestamp(&identity["CreateDate"]) {
                    (format::time_as(at, &format::date(at)))
                }
            }
            td.actions {
                a href=(visit.link(&["access"]).with("principal", arn)) {
                    "Check access" span.unseen { " of " (name) }
                }
            }
        }
    }
}

fn nothing(visit: &Visit, entity: Entity) -> Markup {
    let trust = "AssumeRolePolicyDocument";
    let call = if entity == Entity::Role {
        Call::iam("CreateRole", json!({"RoleName": "example", trust: ""}))
            .shown_as(trust, "file://trust-policy.json")
    } else {
        Call::iam("CreateUser", json!({"UserName": "example"}))
    };
    let sentence = format!("No {}s in this account yet.", entity.noun());
    ui::empty("user", &sentence, "", &[visit.client.command(&call)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_found_by_path_and_name_and_sorted() {
        let all = [("/", "bob", 1), ("/ops/", "Ann", 3), ("/ops/", "eve", 2)]
            .map(|(path, name, at)| json!({"Path": path, "UserName": name, "CreateDate": at}));
        let names = |wanted, sort| -> Vec<&str> {
            let found = matching(&all, "UserName", wanted, sort);
            found.into_iter().map(|it| text(&it["UserName"])).collect()
        };
        assert_eq!(names("", ""), ["Ann", "bob", "eve"]);
        assert_eq!(names("", "-created"), ["Ann", "eve", "bob"]);
        assert_eq!(names("OPS/a", "name"), ["Ann"]);
    }
}

//! The grants of a key.

mod form;
pub(super) mod paging;

use std::collections::BTreeMap;

use maud::{Markup, html};
use meridian_model::{
    AccountId, CreateGrantRequest, GrantListEntry, GrantOperation, ListGrantsRequest,
    ListGrantsResponse, Partition, WireEnum as _,
};

use super::Key;
use super::policy::principals::{arn_of, principal};
use crate::client::{Call, Failure, Kind};
use crate::forms::Action;
use crate::page::Outcome;
use crate::ui::{self, Card, Filter, Width, format};
use crate::visit::Visit;

const FILTERS: [Filter; 2] =
    [Filter::text("grantee", "Grantee (whole ARN)"), Filter::text("grant", "Grant ID")];

pub(super) async fn page(visit: &Visit, key: &Key) -> Outcome {
    let arn = super::policy::arn(key)?;
    let (grants, old) =
        tokio::join!(list(visit, request(visit, key, arn.partition)), replaced(visit, key));
    let create = form::create(visit, key, arn.partition);
    let replace = form::replace(visit, key, arn.partition, old.as_ref());
    let revoke = form::revoke(visit, key);
    let is_filtered = ui::no_match(visit, &FILTERS);
    let is_whole = is_filtered.is_none() && paging::marker(visit).is_none();
    let content = match &grants {
        Err(failure) if is_whole => ui::missing(failure),
        Ok(page) if is_whole && page.grants.is_empty() => empty(visit, key, &create),
        Err(failure) => html! { (ui::filters(visit, &FILTERS)) (ui::missing(failure)) },
        Ok(page) => html! {
            (ui::filters(visit, &FILTERS))
            @if let Some(no_match) = is_filtered.filter(|_| page.grants.is_empty()) { (no_match) }
            @else { (table(visit, page, arn.account, [&replace, &revoke])) }
        },
    };
    let card = Card::new("Grants", Width::Full)
        .note(revoke.reason().unwrap_or("allow operations in addition to the policies"))
        .with(content);
    Ok(key.page(visit, Some(create.main_button()), card).actions([create, replace, revoke]).into())
}

/// Returns a page of grants. A grant without a name has an empty one, which the model refuses.
pub(super) async fn list(
    visit: &Visit,
    request: ListGrantsRequest,
) -> Result<ListGrantsResponse, Failure> {
    visit.read_in(visit.region(), request).await
}

fn request(visit: &Visit, key: &Key, partition: Partition) -> ListGrantsRequest {
    let grantee = visit.query("grantee").map(str::trim);
    let is_service = |name: &&str| name.contains('.') && !name.contains(':');
    ListGrantsRequest {
        key_id: key.id.clone(),
        limit: Some(paging::ROWS),
        marker: paging::marker(visit),
        grant_id: visit.query("grant").map(|id| id.trim().to_owned()),
        grantee_principal: grantee
            .filter(|name| !is_service(name))
            .map(|name| arn_of(name, partition).unwrap_or_else(|| name.to_owned())),
        grantee_service_principal: grantee.filter(is_service).map(str::to_owned),
    }
}

/// Returns the grant that is being replaced; `None` if that form is closed.
async fn replaced(visit: &Visit, key: &Key) -> Option<Result<GrantListEntry, Failure>> {
    let id = visit.query("_grant").filter(|_| visit.is_open(form::REPLACE))?;
    let request = ListGrantsRequest {
        key_id: key.id.clone(),
        grant_id: Some(id.to_owned()),
        ..ListGrantsRequest::default()
    };
    let gone = || Failure::new(Kind::NotFound, "The key does not have this grant any more.");
    Some(
        list(visit, request).await.and_then(|page| page.grants.into_iter().next().ok_or_else(gone)),
    )
}

fn grantee(grant: &GrantListEntry) -> Option<&str> {
    grant.grantee_service_principal.as_deref().or(grant.grantee_principal.as_deref())
}

fn retiring(grant: &GrantListEntry) -> Option<&str> {
    grant.retiring_service_principal.as_deref().or(grant.retiring_principal.as_deref())
}

/// Returns the pairs that requests must have, and whether they must have no others.
fn context(grant: &GrantListEntry) -> Option<(&BTreeMap<String, String>, bool)> {
    let constraints = grant.constraints.as_ref()?;
    let exact = constraints.encryption_context_equals.as_ref().map(|pairs| (pairs, true));
    exact.or(constraints.encryption_context_subset.as_ref().map(|pairs| (pairs, false)))
}

fn empty(visit: &Visit, key: &Key, create: &Action) -> Markup {
    let request = CreateGrantRequest {
        key_id: key.id.clone(),
        grantee_principal: Some(String::new()),
        operations: vec![GrantOperation::DescribeKey],
        ..CreateGrantRequest::default()
    };
    let call = Call::of(request).shown_as("GranteePrincipal", "\"$ROLE_ARN\"");
    ui::empty("shield", "This key has no grants.", create.button(), &[visit.client.command(&call)])
}

fn table(
    visit: &Visit,
    page: &ListGrantsResponse,
    own: AccountId,
    [replace, revoke]: [&Action; 2],
) -> Markup {
    let head = html! {
        th { "Grant" } th { "Grantee" } th { "Operations" } th { "Constraints" } th { "Created" }
        th { span.unseen { "Actions" } }
    };
    let rows = html! {
        @for grant in &page.grants {
            @let (id, name) = (grant.grant_id.as_str(), grantee(grant).unwrap_or_default());
            @let operations: Vec<_> = grant.operations.iter().map(|it| it.as_str()).collect();
            tr data-key=(id) {
                td.grant {
                    @if let Some(name) = &grant.name {
                        div { b { (name) } }
                    }
                    span.identifier title=(id) {
                        code { (id.get(..12).unwrap_or(id)) "…" } (ui::copy(id, "the grant ID"))
                    }
                }
                td.grant {
                    (principal(visit, name, own))
                    @if let Some(name) = retiring(grant) {
                        div.muted.small { "Can be retired by" } (principal(visit, name, own))
                    }
                }
                td.grant { (operations.join(", ")) }
                td.grant { (constraints(grant)) }
                td { (format::time(grant.creation_date)) }
                td.actions {
                    (replace.link_for("Replace", &[("grant", id)]))
                    (revoke.link_for("Revoke", &[("grant", id), ("grantee", name)]))
                }
            }
        }
    };
    html! {
        (ui::table("Grants", head, rows))
        (paging::footer(visit, (page.grants.len(), "grant"), page.next_marker.as_deref()))
    }
}

fn constraints(grant: &GrantListEntry) -> Markup {
    let source = grant.constraints.as_ref().and_then(|it| it.source_arn.as_ref());
    html! {
        @if let Some((pairs, is_exact)) = context(grant) {
            small { (if is_exact { "The context is exactly" } else { "The context includes" }) }
            @for (key, value) in pairs { code.tag { (key) "=" (value) } " " }
            @if pairs.is_empty() { "no pairs" }
        } @else if source.is_none() { span.muted { "None" } }
        @if let Some(arn) = source { small { "Only for" } code { (arn) } }
    }
}

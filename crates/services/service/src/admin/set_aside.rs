//! Operator requests about the identity changes that a promotion has set aside.

use std::collections::BTreeSet;
use std::fmt::Display;

use meridian_api_types::admin::{
    ManageSetAside, Properties, Response, SetAsideChange, SetAsideChanges,
};
use meridian_model::{PolicyArn, ServiceError, UniqueId};
use meridian_state::records::identities::{AccessKeyStatus, Policies, Tags};
use meridian_state::records::rows::IdentityRowId;
use meridian_state::records::set_aside::{SetAsideChoice, SetAsideId, SetAsideRow};
use meridian_state::{IdentityChange, IdentityRow, Op, RegionState};

use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;

/// The most changes in one response. A request has room for all their IDs.
const CHANGES_MAX: usize = 1_000;
/// A response ends with the change whose properties exceed this size.
const BYTES_MAX: usize = 512 << 10;

impl Admin {
    pub(super) async fn manage_set_aside(
        &self,
        request: &ManageSetAside,
    ) -> Result<Response, Rejected> {
        match request {
            ManageSetAside::List => {}
            ManageSetAside::Decide { put_back, dismiss } => {
                let choice = SetAsideChoice { put_back: ids(put_back)?, dismiss: ids(dismiss)? };
                if choice == SetAsideChoice::default() {
                    return Err(invalid("Name the changes to put back or dismiss.").into());
                }
                self.require_identity_home()?;
                let op = Op::Identity(Box::new(IdentityChange::DecideSetAside(choice)));
                self.node.commit_shared(op).await?;
            }
        }
        Ok(Response::SetAside(list(&self.node.state())))
    }
}

fn ids(texts: &[String]) -> Result<BTreeSet<SetAsideId>, ServiceError> {
    let ids: Result<_, _> = texts.iter().map(|text| text.parse::<SetAsideId>()).collect();
    ids.map_err(|error| invalid(format!("That is not a valid ID: {error}.")))
}

fn list(state: &RegionState) -> SetAsideChanges {
    let mut rows: Vec<&SetAsideRow> = state.set_aside().map(AsRef::as_ref).collect();
    rows.sort_by_key(|row| {
        (row.listing.restricted(), row.version.is_none(), stage(&row.listing.row), &row.listing.row)
    });
    let mut changes = Vec::new();
    let mut bytes = 0;
    for row in rows.iter().take(CHANGES_MAX) {
        let change = describe(state, row);
        let properties = change.current.iter().chain(&change.set_aside).flatten();
        bytes += properties.map(|(name, value)| name.len() + value.len()).sum::<usize>();
        changes.push(change);
        if bytes > BYTES_MAX {
            break;
        }
    }
    SetAsideChanges { count: rows.len(), changes }
}

/// Sorts a row after those that it can depend on, and keeps a policy's versions next to it.
const fn stage(id: &IdentityRowId) -> (u8, Option<&UniqueId>) {
    match id {
        IdentityRowId::Policy(policy) | IdentityRowId::PolicyVersion(policy, _) => {
            (0, Some(policy))
        }
        IdentityRowId::Group(_) => (1, None),
        _ => (2, None),
    }
}

fn describe(state: &RegionState, row: &SetAsideRow) -> SetAsideChange {
    // Another Region may have discarded the rows itself, and would name all of them.
    let may_undo = state.identities().is_home(state.region()) && state.may_undo_an_edit(row);
    SetAsideChange {
        id: row.id.to_string(),
        account: row.listing.restricted(),
        identity: one_line(&state.name_of_set_aside(row)),
        made_in: row.listing.origin.home.clone(),
        at_ms: row.listing.at.as_millis(),
        may_undo,
        current: state.current_version(row).map(|row| properties(state, &row)),
        set_aside: row.version.as_ref().map(|row| properties(state, row)),
    }
}

/// Another Region wrote these texts, and they end up on an operator's terminal.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Returns everything in a row that bears on access. An operator decides by what this shows.
fn properties(state: &RegionState, row: &IdentityRow) -> Properties {
    let partition = state.partition();
    let mut sheet = Sheet::default();
    match row {
        IdentityRow::User(user) => {
            sheet.entity(&user.arn(partition), &user.id, &user.tags);
            sheet.policies(&user.policies, user.boundary.as_ref());
            for id in &user.groups {
                let name = state.name_of_identity(&IdentityRowId::Group(id.clone()));
                sheet.add(&format!("member of group {id}"), name);
            }
        }
        IdentityRow::Group(group) => {
            sheet.entity(&group.arn(partition), &group.id, &Tags::new());
            sheet.policies(&group.policies, None);
        }
        IdentityRow::Role(role) => {
            sheet.entity(&role.arn(partition), &role.id, &role.tags);
            sheet.policies(&role.policies, role.boundary.as_ref());
            sheet.add("trust policy", role.trust.text());
            sheet.add("longest session in seconds", role.session_seconds_max);
            sheet.add("description", &role.description);
            sheet.add("linked service", role.linked_service.as_deref().unwrap_or_default());
        }
        IdentityRow::Policy(policy) => {
            sheet.entity(policy.arn(partition).as_str(), &policy.id, &policy.tags);
            sheet.add("default version", format!("v{}", policy.default_version));
            sheet.add("newest version", format!("v{}", policy.newest_version));
        }
        IdentityRow::PolicyVersion(version) => sheet.add("document", version.document.text()),
        IdentityRow::AccessKey(key) => {
            let owner = match &key.user {
                Some(user) => state.name_of_identity(&IdentityRowId::User(user.clone())),
                None => format!("arn:{partition}:iam::{}:root", key.account),
            };
            sheet.add("owner", owner);
            let is_active = key.status == AccessKeyStatus::Active;
            sheet.add("status", if is_active { "Active" } else { "Inactive" });
        }
        IdentityRow::InstanceProfile(profile) => {
            sheet.entity(&profile.arn(partition), &profile.id, &profile.tags);
            if let Some(role) = &profile.role {
                sheet.add("role", state.name_of_identity(&IdentityRowId::Role(role.clone())));
            }
        }
        IdentityRow::AccountAlias(alias) => sheet.add("alias", &alias.alias),
        IdentityRow::OidcProvider(provider) => {
            sheet.add("URL", &provider.url);
            sheet.add("thumbprints", provider.thumbprints.join(", "));
            sheet.tags(&provider.tags);
            for client in &provider.client_ids {
                sheet.add(&format!("client ID {client}"), "accepted");
            }
        }
        IdentityRow::Membership(member) => sheet.add("organization", &member.path),
        IdentityRow::ControlPolicy(policy) => sheet.add("document", policy.document.text()),
        IdentityRow::UnitPolicy(policy) => sheet.add("document", policy.document.text()),
        IdentityRow::Regions(_) | IdentityRow::SessionKey(_) => {} // never set aside
    }
    sheet.0
}

#[derive(Default)]
struct Sheet(Properties);

impl Sheet {
    fn add(&mut self, name: &str, value: impl Display) {
        let value = one_line(&value.to_string());
        if !value.is_empty() {
            self.0.insert(one_line(name), value);
        }
    }

    fn entity(&mut self, arn: &str, id: &UniqueId, tags: &Tags) {
        self.add("ARN", arn);
        self.add("ID", id);
        self.tags(tags);
    }

    fn tags(&mut self, tags: &Tags) {
        for (key, value) in tags {
            self.add(&format!("tag {key}"), format!("\"{value}\""));
        }
    }

    fn policies(&mut self, policies: &Policies, boundary: Option<&PolicyArn>) {
        for (name, document) in &policies.inline {
            self.add(&format!("inline policy {name}"), document.text());
        }
        for arn in &policies.attached {
            self.add(&format!("policy {arn}"), "attached");
        }
        self.add("permissions boundary", boundary.map(PolicyArn::as_str).unwrap_or_default());
    }
}

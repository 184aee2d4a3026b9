//! Reads from the identities which changes they contain.
//!
//! Every name in the workload ends with a number that is never used again, so each change leaves a
//! [`Fact`] in the rows. A removal would leave none, and look as if the part had never been added.
//! So the workload first tags the user or role with the number of the part.

use std::collections::BTreeSet;

use meridian_model::UniqueId;
use meridian_state::records::identities::{
    AccessKeyRecord, AccessKeyStatus, Policies, Tags, UserRecord,
};
use meridian_state::records::rows::IdentityRowId;
use meridian_state::records::set_aside::SetAsideRow;
use meridian_state::{IdentityRow, RegionState};

use crate::users::account;

/// The start of the tag that precedes a removal.
pub(crate) const REMOVAL_TAG: &str = "had";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Row {
    User(u32),
    Group(u32),
    Role(u32),
    Policy(u32),
    AccessKey(u32),
    SessionKey(u32),
}

impl Row {
    pub(crate) const fn number(self) -> u32 {
        let (Self::User(number)
        | Self::Group(number)
        | Self::Role(number)
        | Self::Policy(number)
        | Self::AccessKey(number)
        | Self::SessionKey(number)) = self;
        number
    }

    /// Returns whether somebody can sign in with this row.
    pub(crate) const fn is_credential(self) -> bool {
        !matches!(self, Self::Group(_) | Self::Policy(_))
    }

    pub(crate) const fn with(self, event: Event) -> Fact {
        Fact { row: self, event }
    }
}

/// A *part* is an inline policy, an attached policy, a group membership or a policy version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    Created,
    Tagged(u32),
    PartAdded(u32),
    PartRemoved(u32),
    Deactivated,
    Deleted,
}

/// What a change has done to one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fact {
    pub(crate) row: Row,
    pub(crate) event: Event,
}

impl Fact {
    /// Returns whether somebody may have lost access. Every policy in the workload denies.
    pub(crate) const fn takes_access_away(self) -> bool {
        !matches!(self.event, Event::Created | Event::Tagged(_))
    }
}

/// Returns the last number in a name, an ARN or a policy document.
pub(crate) fn number_in(text: &str) -> u32 {
    let digits = text.trim_end_matches(|it: char| !it.is_ascii_digit());
    let start = digits.trim_end_matches(|it: char| it.is_ascii_digit()).len();
    digits[start..].parse().unwrap()
}

pub(crate) fn facts_of(state: &RegionState) -> BTreeSet<Fact> {
    let identities = state.identities();
    let mut facts = Vec::new();
    add_access_keys(&mut facts, state, None);
    for user in identities.users(account(), None) {
        add_user(&mut facts, user);
        add_access_keys(&mut facts, state, Some(&user.id));
    }
    for group in identities.groups(account(), None) {
        let row = Row::Group(number_in(group.name.as_str()));
        add_row(&mut facts, row, parts_of(&group.policies), &Tags::new());
    }
    for role in identities.roles(account(), None) {
        let row = Row::Role(number_in(role.name.as_str()));
        add_row(&mut facts, row, parts_of(&role.policies), &role.tags);
    }
    for policy in identities.policies(account(), None) {
        let versions = identities.policy_versions(policy).map(|it| number_in(it.document.text()));
        add_row(&mut facts, Row::Policy(number_in(policy.name.as_str())), versions, &policy.tags);
    }
    for key in identities.session_keys() {
        let number = u128::from_be_bytes(key.id.0).try_into().unwrap();
        facts.push(Row::SessionKey(number).with(Event::Created));
    }
    facts.into_iter().collect()
}

/// Returns the row under which the ledger knows a stored one. A version is a part of its policy.
pub(crate) fn row_of(id: &IdentityRowId) -> Option<Row> {
    match id {
        IdentityRowId::User(id) => Some(Row::User(number_in(id.as_str()))),
        IdentityRowId::Group(id) => Some(Row::Group(number_in(id.as_str()))),
        IdentityRowId::Role(id) => Some(Row::Role(number_in(id.as_str()))),
        IdentityRowId::Policy(id) | IdentityRowId::PolicyVersion(id, _) => {
            Some(Row::Policy(number_in(id.as_str())))
        }
        IdentityRowId::AccessKey(id) => Some(Row::AccessKey(number_in(id.as_str()))),
        _ => None,
    }
}

pub(crate) fn facts_of_set_aside(listed: &SetAsideRow) -> Vec<Fact> {
    let mut facts = Vec::new();
    let Some(row) = row_of(&listed.listing.row) else { return facts };
    match &listed.version {
        Some(IdentityRow::User(user)) => add_user(&mut facts, user),
        Some(IdentityRow::Group(group)) => {
            add_row(&mut facts, row, parts_of(&group.policies), &Tags::new());
        }
        Some(IdentityRow::Role(role)) => {
            add_row(&mut facts, row, parts_of(&role.policies), &role.tags);
        }
        Some(IdentityRow::PolicyVersion(version)) => {
            facts.push(row.with(Event::PartAdded(number_in(version.document.text()))));
        }
        Some(IdentityRow::AccessKey(key)) => add_access_key(&mut facts, key),
        Some(_) => facts.push(row.with(Event::Created)),
        None if matches!(listed.listing.row, IdentityRowId::PolicyVersion(..)) => {}
        None => facts.push(row.with(Event::Deleted)),
    }
    facts
}

fn add_user(facts: &mut Vec<Fact>, user: &UserRecord) {
    let groups = user.groups.iter().map(|id| number_in(id.as_str()));
    let parts = parts_of(&user.policies).chain(groups);
    add_row(facts, Row::User(number_in(user.name.as_str())), parts, &user.tags);
}

fn parts_of(policies: &Policies) -> impl Iterator<Item = u32> {
    let inline = policies.inline.keys().map(|name| number_in(name.as_str()));
    inline.chain(policies.attached.iter().map(|arn| number_in(arn.as_str())))
}

fn add_row(facts: &mut Vec<Fact>, row: Row, parts: impl Iterator<Item = u32>, tags: &Tags) {
    let first = facts.len();
    facts.push(row.with(Event::Created));
    facts.extend(parts.map(|part| row.with(Event::PartAdded(part))));
    for tag in tags.keys() {
        let number = number_in(tag);
        let added = row.with(Event::PartAdded(number));
        if tag.starts_with(REMOVAL_TAG) && !facts[first..].contains(&added) {
            facts.extend([added, row.with(Event::PartRemoved(number))]);
        }
        facts.push(row.with(Event::Tagged(number)));
    }
}

fn add_access_keys(facts: &mut Vec<Fact>, state: &RegionState, user: Option<&UniqueId>) {
    for key in state.identities().access_keys_of(account(), user) {
        add_access_key(facts, key);
    }
}

fn add_access_key(facts: &mut Vec<Fact>, key: &AccessKeyRecord) {
    let row = Row::AccessKey(number_in(key.id.as_str()));
    facts.push(row.with(Event::Created));
    if key.status == AccessKeyStatus::Inactive {
        facts.push(row.with(Event::Deactivated));
    }
}

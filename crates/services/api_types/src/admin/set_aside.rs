//! Requests about the identity changes that a promotion has set aside.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{AccountId, Region};
use serde::{Deserialize, Serialize};

use crate::admin::{AdminCall, Administration, Request};

/// Lists the set-aside changes, or decides about some. The response has those that remain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ManageSetAside {
    /// Changes nothing. Any Region answers this.
    List,
    /// Decides about all the named changes, or about none. Only the identity home accepts this.
    Decide {
        /// The IDs of the changes that replace the current versions.
        put_back: Vec<String>,
        /// The IDs of the changes that are dropped.
        dismiss: Vec<String>,
    },
}

impl AdminCall for ManageSetAside {
    type Response = SetAsideChanges;

    fn into_request(self) -> Request {
        Request::Region(Administration::SetAside(self))
    }
}

/// The changes about which nobody has decided yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetAsideChanges {
    /// Their number.
    pub count: usize,
    /// The first ones. A change comes after those that it depends on.
    pub changes: Vec<SetAsideChange>,
}

/// The properties of one version of an identity, by name. It never has a secret.
pub type Properties = BTreeMap<String, String>;

/// An identity with its two versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetAsideChange {
    /// The ID of the change.
    pub id: String,
    /// The account whose requests it restricts; `None` for the policy of an organization or unit.
    pub account: Option<AccountId>,
    /// The identity's ARN or name.
    pub identity: String,
    /// The Region that was the identity home, according to the Region that listed the change.
    pub made_in: Region,
    /// When it was set aside, in milliseconds since 1970.
    pub at_ms: u64,
    /// Whether putting it back may undo a later change. Only the identity home sets this.
    pub may_undo: bool,
    /// The current version; `None` if the identity doesn't exist.
    pub current: Option<Properties>,
    /// The set-aside version; `None` if the change deleted the identity.
    pub set_aside: Option<Properties>,
}

/// A property in which the two versions differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference<'a> {
    /// The property's name.
    pub property: &'a str,
    /// Its current value.
    pub current: Option<&'a str>,
    /// Its set-aside value.
    pub set_aside: Option<&'a str>,
}

impl SetAsideChange {
    /// Returns what the change did, in one word.
    const fn verb(&self) -> &'static str {
        match (&self.current, &self.set_aside) {
            (_, None) => "deleted",
            (None, Some(_)) => "created",
            (Some(_), Some(_)) => "changed",
        }
    }

    /// Returns what the change did and where, and whether the identity has changed since.
    #[must_use]
    pub fn summary(&self) -> String {
        let conflict = if self.may_undo { "; putting it back may undo a later change" } else { "" };
        format!("{} in {}{conflict}", self.verb(), self.made_in)
    }

    /// Returns the properties in which the two versions differ.
    #[must_use]
    pub fn differences(&self) -> Vec<Difference<'_>> {
        let versions = self.current.iter().chain(&self.set_aside);
        let names: BTreeSet<&String> = versions.flat_map(BTreeMap::keys).collect();
        let all = names.into_iter().map(|property| Difference {
            property,
            current: value_in(self.current.as_ref(), property),
            set_aside: value_in(self.set_aside.as_ref(), property),
        });
        all.filter(|it| it.current != it.set_aside).collect()
    }
}

fn value_in<'a>(version: Option<&'a Properties>, property: &str) -> Option<&'a str> {
    version?.get(property).map(String::as_str)
}

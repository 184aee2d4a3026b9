//! The conditions of a search, and the decisions whether a record matches and whether a block can
//! contain a match.

use meridian_model::{AccountId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::blocks::Record;
use crate::fields::{Fields, key_uses, last_segment};
use crate::index::{Attribute, Digest, Times, hash};
use crate::record::{EVENT_SOURCE_INTERNAL, RESOURCE_KEY};

/// The conditions of a search. All of them must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// The `recipientAccountId`.
    pub account: Option<AccountId>,
    /// The earliest `eventTime`, inclusive. Fractions of a second are ignored.
    pub since: Option<Timestamp>,
    /// The latest `eventTime`, inclusive. Fractions of a second are ignored.
    pub until: Option<Timestamp>,
    /// Conditions on other members.
    pub terms: Vec<Term>,
    /// True if records with the `eventSource` `meridian.internal` can match.
    pub includes_internal: bool,
}

/// A condition on a record. Texts must be equal, including their case. Nodes exchange terms
/// by their position, so add new ones at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    /// The `eventID`.
    EventId(String),
    /// The `eventName`.
    EventName(String),
    /// The `eventSource`.
    EventSource(String),
    /// The name of the user, the session name of an assumed role or federated user, or `root`.
    Username(String),
    /// The access key that signed the request.
    AccessKeyId(String),
    /// The `readOnly` member.
    ReadOnly(bool),
    /// A key ARN or key ID. Finds changes of the key, also refused ones, but not its uses.
    ResourceName(String),
    /// `AWS::KMS::Key` finds the changes of all keys. Other types find nothing.
    ResourceType(String),
    /// A key ARN or key ID. Finds every record with this key in `resources`.
    Key(String),
    /// The ARN of the caller, the ARN of the role of its session, or its [`Term::Username`].
    Principal(String),
    /// The `requestID`.
    RequestId(String),
    /// The `errorCode`.
    ErrorCode(String),
    /// Finds every record with an `errorCode`.
    Failed,
    /// Finds changes and cryptographic uses of any key.
    KeyActivity,
}

impl Term {
    fn holds(&self, fields: &Fields<'_>) -> bool {
        let names = |key: &str, arn: &str| arn == key || last_segment(arn) == key;
        match self {
            Self::EventId(id) => fields.event_id == *id,
            Self::EventName(name) => fields.event_name == *name,
            Self::EventSource(source) => fields.event_source == *source,
            Self::Username(name) => fields.username() == Some(name),
            Self::AccessKeyId(id) => fields.access_key_id() == Some(id),
            Self::ReadOnly(read_only) => fields.read_only == *read_only,
            Self::ResourceName(key) => fields.changed_keys().any(|arn| names(key, arn)),
            Self::ResourceType(kind) => {
                kind == RESOURCE_KEY && fields.changed_keys().next().is_some()
            }
            Self::Key(key) => fields.keys().any(|arn| names(key, arn)),
            Self::Principal(name) => {
                [fields.caller_arn(), fields.role_arn(), fields.username()].contains(&Some(name))
            }
            Self::RequestId(id) => fields.request_id.as_deref() == Some(id),
            Self::ErrorCode(code) => fields.error_code.as_deref() == Some(code),
            Self::Failed => fields.error_code.is_some(),
            Self::KeyActivity => fields.used_or_changed_keys().next().is_some(),
        }
    }

    /// The hashes of which a block has at least one if the term holds for one of its records.
    fn hashes(&self) -> Vec<u64> {
        let (attributes, value): (&[Attribute], &str) = match self {
            Self::EventId(id) => (&[Attribute::EventId], id),
            Self::EventName(name) => (&[Attribute::EventName], name),
            Self::EventSource(source) => (&[Attribute::EventSource], source),
            Self::Username(name) => (&[Attribute::Username], name),
            Self::AccessKeyId(id) => (&[Attribute::AccessKeyId], id),
            Self::ReadOnly(true) => (&[Attribute::ReadOnly], ""),
            Self::ReadOnly(false) => (&[Attribute::NotReadOnly], ""),
            Self::ResourceName(key) => (&[Attribute::ChangedKeyId], last_segment(key)),
            Self::ResourceType(kind) if kind == RESOURCE_KEY => (&[Attribute::ChangesKey], ""),
            Self::ResourceType(_) => (&[], ""),
            Self::Key(key) => (&[Attribute::KeyId], last_segment(key)),
            Self::Principal(name) => {
                (&[Attribute::CallerArn, Attribute::RoleArn, Attribute::Username], name)
            }
            Self::RequestId(id) => (&[Attribute::RequestId], id),
            Self::ErrorCode(code) => (&[Attribute::ErrorCode], code),
            Self::Failed => (&[Attribute::Failed], ""),
            Self::KeyActivity => {
                let uses = key_uses().map(|name| hash(Attribute::EventName, name));
                return uses.chain([hash(Attribute::ChangesKey, "")]).collect();
            }
        };
        attributes.iter().map(|attribute| hash(*attribute, value)).collect()
    }
}

/// A filter that is prepared for many comparisons.
pub(super) struct Query<'a> {
    filter: &'a Filter,
    account: Option<String>,
    pub(super) times: Times,
    /// A block must have one hash of each list.
    hashes: Vec<Vec<u64>>,
}

impl<'a> Query<'a> {
    pub(super) fn new(filter: &'a Filter) -> Self {
        let account = filter.account.map(|account| account.to_string());
        let of_account = account.iter().map(|account| vec![hash(Attribute::Account, account)]);
        let hashes = filter.terms.iter().map(Term::hashes).chain(of_account).collect();
        let since_millis = filter.since.map_or(0, Timestamp::as_millis);
        let times = Times {
            lowest: Timestamp::from_millis(since_millis - since_millis % 1000),
            highest: filter.until.unwrap_or(Timestamp::from_millis(u64::MAX)),
        };
        Self { filter, account, times, hashes }
    }

    pub(super) fn matches(&self, record: &Record<'_>) -> bool {
        self.times.overlaps(Times::at(record.time)) && self.matches_at_any_time(&record.fields)
    }

    pub(super) fn matches_at_any_time(&self, fields: &Fields<'_>) -> bool {
        self.account.as_ref().is_none_or(|account| fields.account == *account)
            && (self.filter.includes_internal || fields.event_source != EVENT_SOURCE_INTERNAL)
            && self.filter.terms.iter().all(|term| term.holds(fields))
    }

    /// Returns whether the tallies of a block show which of its records match. They have no IDs,
    /// and no times apart from the last one.
    pub(super) fn is_decided_by_tallies(&self, digest: &Digest) -> bool {
        let mut terms = self.filter.terms.iter();
        let needs_id = terms.any(|term| matches!(term, Term::EventId(_) | Term::RequestId(_)));
        let is_within_times = self.times.union(digest.times) == self.times;
        is_within_times && !needs_id
    }

    /// Returns false only if no record of the block matches.
    pub(super) fn may_match(&self, digest: &Digest) -> bool {
        self.times.overlaps(digest.times)
            && self.hashes.iter().all(|any| any.iter().any(|hash| digest.may_contain(*hash)))
    }
}

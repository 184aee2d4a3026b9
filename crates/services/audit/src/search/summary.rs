//! The members of a record that `LookupEvents` of AWS CloudTrail returns beside its text.

use crate::fields::Fields;
use crate::record::EventType;

/// The main members of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The `eventID`.
    pub event_id: String,
    /// The `eventName`.
    pub event_name: String,
    /// The `eventSource`.
    pub event_source: String,
    /// The `readOnly` member.
    pub read_only: bool,
    /// The access key that signed the request.
    pub access_key_id: Option<String>,
    /// The name that [`super::Term::Username`] finds.
    pub username: Option<String>,
    /// The `recipientAccountId`.
    pub account: String,
    /// True if the `eventType` is `AwsApiCall`.
    pub is_api_call: bool,
    /// The ARNs of the keys that the event uses or changes.
    pub keys: Vec<String>,
}

impl Summary {
    /// Reads the JSON text of a record. Returns `None` if it is not one.
    #[must_use]
    pub fn of(record: &str) -> Option<Self> {
        let fields = Fields::parse(record).filter(|fields| fields.time().is_some())?;
        Some(Self {
            access_key_id: fields.access_key_id().map(str::to_owned),
            username: fields.username().map(str::to_owned),
            keys: fields.used_or_changed_keys().map(str::to_owned).collect(),
            is_api_call: fields.event_type == EventType::AwsApiCall.as_str(),
            read_only: fields.read_only,
            event_id: fields.event_id.into_owned(),
            event_name: fields.event_name.into_owned(),
            event_source: fields.event_source.into_owned(),
            account: fields.account.into_owned(),
        })
    }
}

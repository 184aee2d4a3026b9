//! The events of a Region (AWS KMS Developer Guide, "Monitoring with Amazon EventBridge").

use meridian_aws_protocol::documents::to_json;
use meridian_model::{AccountId, KeyArn, Timestamp};
use meridian_state::records::messages::Message;
use meridian_state::{OutboxRow, RegionState};
use serde_json::{Value, json};

use crate::text::stable_id;

pub(super) const API_CALL: &str = "AWS API Call via CloudTrail";
pub(super) const SERVICE_EVENT: &str = "AWS Service Event via CloudTrail";
pub(super) const KEY_DELETION: &str = "KMS CMK Deletion";
pub(super) const KEY_ROTATION: &str = "KMS CMK Rotation";
pub(super) const MATERIAL_EXPIRATION: &str = "KMS Imported Key Material Expiration";
pub(crate) const ALARM_STATE_CHANGE: &str = "CloudWatch Alarm State Change";

/// An event on the bus of an account.
#[derive(Clone, Debug)]
pub struct Event {
    pub(crate) id: String,
    /// The owner of the bus.
    pub account: AccountId,
    pub(crate) at: Timestamp,
    pub(crate) source: String,
    pub(crate) detail_type: &'static str,
    pub(crate) resources: Vec<String>,
    pub(crate) detail: Value,
}

impl Event {
    pub(crate) fn new(
        id: String,
        account: AccountId,
        at: Timestamp,
        source: &str,
        detail_type: &'static str,
    ) -> Self {
        Self {
            id,
            account,
            at,
            source: source.to_owned(),
            detail_type,
            resources: Vec::new(),
            detail: json!({}),
        }
    }

    /// Returns the event of a row in the outbox of the Region; `None` if it has only an audit
    /// record.
    #[must_use]
    pub fn of_outbox(state: &RegionState, row: &OutboxRow) -> Option<Self> {
        let (account, key_id, detail_type, mut detail) = match &row.message {
            Message::KeyDeleted { account, key_id } => (*account, *key_id, KEY_DELETION, json!({})),
            Message::ImportedMaterialExpired { account, key_id, material_id } => {
                let detail = json!({"key-material-id": material_id.to_string()});
                (*account, *key_id, MATERIAL_EXPIRATION, detail)
            }
            Message::KeyRotated(rotated) => {
                let detail = json!({
                    "key-origin": rotated.origin.to_string(),
                    "rotation-type": rotated.kind.to_string(),
                    "previous-key-material-id": rotated.previous.map(|id| id.to_string()),
                    "current-key-material-id": rotated.current.to_string(),
                });
                (rotated.account, rotated.key_id, KEY_ROTATION, to_json(&detail))
            }
            _ => return None,
        };
        detail["key-id"] = key_id.to_string().into();
        let region = state.region().clone();
        let arn = KeyArn { partition: state.partition(), region, account, key_id }.to_string();
        let id = stable_id(&[&arn, &format!("{} {}", row.sequence, row.committed_at.as_millis())]);
        let event = Self::new(id, account, row.committed_at, "aws.kms", detail_type);
        Some(Self { resources: vec![arn], detail, ..event })
    }

    /// Returns the event of an audit record, if it belongs to `account`.
    pub(super) fn of_record(account: AccountId, at: Timestamp, record: &str) -> Option<Self> {
        let detail = meridian_audit::parse_record(record.as_bytes())?;
        let service = detail["eventSource"].as_str()?.strip_suffix(".amazonaws.com")?;
        // A dropped notification must not cause another one.
        if detail["recipientAccountId"] != account.to_string()
            || detail["eventName"] == "DropNotifications"
        {
            return None;
        }
        let kind = if detail["eventType"] == "AwsApiCall" { API_CALL } else { SERVICE_EVENT };
        let id = stable_id(&[detail["eventID"].as_str()?]);
        let event = Self::new(id, account, at, &format!("aws.{service}"), kind);
        Some(Self { resources: resources_of(&detail), detail, ..event })
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.detail_type == KEY_DELETION
    }

    pub(super) fn is_read(&self) -> bool {
        self.detail_type == API_CALL && self.detail["readOnly"] == true
    }

    pub(super) fn to_json(&self, region: &str) -> Value {
        json!({
            "version": "0",
            "id": self.id,
            "detail-type": self.detail_type,
            "source": self.source,
            "account": self.account.to_string(),
            "time": meridian_system::time_text::iso_seconds(self.at),
            "region": region,
            "resources": self.resources,
            "detail": self.detail,
        })
    }
}

/// Returns the keys or the role that an audit record is about. AWS leaves an event's list empty, so
/// a rule that names its key there never fires.
fn resources_of(record: &Value) -> Vec<String> {
    let parameter = |name: &str| record["requestParameters"][name].as_str();
    // As on AWS, these records have no list of their own.
    let unlisted = match record["eventName"].as_str() {
        Some("AssumeRole" | "AssumeRoleWithWebIdentity") => parameter("roleArn"),
        Some("UpdatePrimaryRegion") => parameter("keyId"),
        Some(_) | None => None,
    };
    match record["resources"].as_array() {
        Some(listed) => {
            listed.iter().filter_map(|it| it["ARN"].as_str()).map(str::to_owned).collect()
        }
        None => unlisted.map(str::to_owned).into_iter().collect(),
    }
}

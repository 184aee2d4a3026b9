//! Retention records: records of the trail that state up to which position older files were
//! deleted.
//!
//! A retention record is in the chain and synced to the disk before the first file that it covers
//! is deleted. Always true: the newest retention record is later than all deleted records. So a
//! trail without its first records contains the reason; if it does not, [`crate::verify()`] reports
//! a fault.

use meridian_model::{AccountId, Region, Timestamp};

use crate::chain::Head;
use crate::ids::unique_id;
use crate::json::JsonText;
use crate::record::{
    AWS_INTERNAL, AuditRecord, EVENT_SOURCE_INTERNAL, EventType, SourceAddress, UserIdentity,
};

/// Creates the retention record for the deletion of the files up to `through`.
pub(crate) fn retention_record(
    region: &Region,
    at: Timestamp,
    through: Head,
    files: usize,
) -> JsonText {
    let details = JsonText::object(|object| {
        object
            .unescaped(THROUGH, through)
            .number("files", i64::try_from(files).unwrap_or(i64::MAX));
    });
    let account: AccountId = OPERATORS_ACCOUNT.parse().expect("twelve digits");
    let record = AuditRecord {
        identity: &UserIdentity::internal(account),
        event_time: at,
        event_source: EVENT_SOURCE_INTERNAL,
        event_name: EVENT_NAME,
        region,
        source_address: SourceAddress::Name(AWS_INTERNAL),
        user_agent: Some(AWS_INTERNAL),
        error: None,
        request_parameters: None,
        response_elements: None,
        additional_event_data: None,
        request_id: None,
        event_id: unique_id(),
        read_only: false,
        resources: None,
        event_type: EventType::AwsServiceEvent,
        recipient_account: account,
        service_event_details: Some(&details),
        tls: None,
        shared_event_id: None,
        vpc_endpoint_id: None,
    };
    record.to_json()
}

/// The end of the deleted files, if `record` is a retention record.
pub(crate) fn deleted_through(record: &[u8]) -> Option<Head> {
    // Retention records are rare, so the text is searched before it is parsed. Callers can choose
    // names and values of nested members, so only the top-level members decide.
    memchr::memmem::find(record, EVENT_NAME.as_bytes())?;
    let record: serde_json::Value = serde_json::from_slice(record).ok()?;
    let is_statement =
        record["eventName"] == EVENT_NAME && record["eventSource"] == EVENT_SOURCE_INTERNAL;
    record["serviceEventDetails"][THROUGH].as_str().filter(|_| is_statement)?.parse().ok()
}

/// Returns whether a trail may begin after `start` if its newest retention record covers the files
/// up to `through`. After a crash between two deletions, some of these files still exist.
pub(crate) fn allows_start(through: Option<Head>, start: Head) -> bool {
    through.is_some_and(|through| through == start || through.sequence > start.sequence)
}

const EVENT_NAME: &str = "DeleteAuditFiles";
/// The account whose log contains the actions of operators and nodes.
const OPERATORS_ACCOUNT: &str = "000000000000";
const THROUGH: &str = "deletedThrough";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_record_is_recognized_and_cannot_be_forged() {
        let head = Head::genesis("us-east-1/1").next(b"{}");
        let region = "us-east-1".parse().unwrap();
        let text = retention_record(&region, Timestamp::from_millis(0), head, 3);
        assert_eq!(deleted_through(text.as_str().as_bytes()), Some(head));
        let nested = format!(
            "{{\"eventName\":\"Encrypt\",\"requestParameters\":{{\"encryptionContext\":{}}}}}",
            text.as_str()
        );
        assert_eq!(deleted_through(nested.as_bytes()), None);
    }

    #[test]
    fn a_retention_record_allows_no_later_start() {
        let first = Head::genesis("n").next(b"{}");
        let second = first.next(b"{}");
        assert!(allows_start(Some(second), second) && allows_start(Some(second), first));
        assert!(!allows_start(Some(first), second) && !allows_start(None, first));
        assert!(!allows_start(Some(Head { hash: [0; 32], ..first }), first));
    }
}

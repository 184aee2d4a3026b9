//! Retention records: records of the trail that state up to which position older files were
//! deleted.
//!
//! A retention record is in the chain and synced to the disk before the first file that it covers
//! is deleted. Always true: the newest retention record is later than all deleted records. So a
//! trail without its first records contains the reason; if it does not, [`crate::verify()`] reports
//! a fault.

use meridian_model::Region;

use crate::chain::Head;
use crate::json::JsonText;
use crate::own_records;

/// Why files were deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The operator has chosen an age or a size.
    #[default]
    Settings,
    /// The trail has reached its share of the disk. Nobody asked for that, so it is a gap.
    Space,
}

/// Creates the retention record for the deletion of the files up to `through`.
pub(crate) fn retention_record(
    region: &Region,
    through: Head,
    files: usize,
    reason: Reason,
) -> JsonText {
    let details = JsonText::object(|object| {
        object
            .unescaped(THROUGH, through)
            .number("files", i64::try_from(files).unwrap_or(i64::MAX));
        if reason == Reason::Space {
            object.unescaped("reason", SPACE);
        }
    });
    own_records::create(region, EVENT_NAME, &details)
}

/// The end of the deleted files and the reason, if `record` is a retention record.
pub(crate) fn deletion(record: &[u8]) -> Option<(Head, Reason)> {
    let details = &own_records::parse(record, EVENT_NAME)?["serviceEventDetails"];
    let reason = if details["reason"] == SPACE { Reason::Space } else { Reason::Settings };
    Some((details[THROUGH].as_str()?.parse().ok()?, reason))
}

/// Returns whether a trail may begin after `start` if its newest retention record covers the files
/// up to `through`. After a crash between two deletions, some of these files still exist.
pub(crate) fn allows_start(through: Option<Head>, start: Head) -> bool {
    through.is_some_and(|through| through == start || through.sequence > start.sequence)
}

pub(crate) const EVENT_NAME: &str = "DeleteAuditFiles";
const THROUGH: &str = "deletedThrough";
const SPACE: &str = "diskSpace";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_record_is_recognized_and_cannot_be_forged() {
        let head = Head::genesis("us-east-1/1").next(b"{}");
        let region = "us-east-1".parse().unwrap();
        let text = retention_record(&region, head, 3, Reason::Space);
        assert_eq!(deletion(text.as_str().as_bytes()), Some((head, Reason::Space)));
        let nested = format!(
            "{{\"eventName\":\"Encrypt\",\"requestParameters\":{{\"encryptionContext\":{}}}}}",
            text.as_str()
        );
        assert_eq!(deletion(nested.as_bytes()), None);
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

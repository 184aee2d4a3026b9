//! The changes in a trail, which show what a restored Region lacks.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use meridian_model::{Region, ServiceError, Timestamp};
use serde_json::Value;

use crate::files::{list_files, open_content};
use crate::record::iso_seconds;
use crate::verify::LINE_BYTES_MAX;

/// The object of a change that the leader has executed for another node or Region. Only the trail
/// there has the other objects and the outcome.
pub const FORWARDED_BY: &str = "forwardedBy";

/// Members of requests and responses that name the object of a change, or its new value.
const OBJECTS: [&str; 19] = [
    "accessKeyId",
    "aliasName",
    "customKeyStoreId",
    FORWARDED_BY,
    "grantId",
    "groupName",
    "instanceProfileName",
    "keyId",
    "keyMaterialId",
    "policyArn",
    "policyName",
    "roleName",
    "status",
    "userName",
    "lost",
    "protectKey",
    "restored",
    "setQuorum",
    "unprotectKey",
];

/// Events that leave nothing that an operator would repeat after a restore.
const WITHOUT_LASTING_EFFECT: [&str; 22] = [
    "AcknowledgeMissingChanges",
    "AddNode",
    "AdmitRegion",
    "ApproveAction",
    "ApproveForcedChanges",
    "CreateBackup",
    "CreateBackupWithRootKey",
    "DeleteAuditFiles",
    "FailBack",
    "RecordBackup",
    "RecoverRegion",
    "RelayRequest",
    "ReloadConfiguration",
    "RemoveNode",
    "RestartNode",
    "RestoreRegion",
    "ResumeRegion",
    "Seal",
    "SynchronizeMultiRegionKey",
    "TransferLeader",
    "Unseal",
    "WithdrawApprovals",
];

/// Files are dated by the clock of the machine, and records by the time of the Region.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_hours(48);

/// A change by a client, an operator or the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The same in all records and copies of one event.
    pub event: String,
    /// The time in whole seconds, ISO 8601.
    pub time: String,
    /// The event name.
    pub name: String,
    /// False if the record does not show the outcome. It may even have been refused.
    pub is_certain: bool,
    /// The ARNs of its resources.
    pub resources: Vec<String>,
    /// The other objects, by the name of their member: `grantId`, `accessKeyId` and so on.
    pub objects: BTreeMap<&'static str, String>,
}

/// The part of a trail after some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The node that wrote the trail, such as `us-east-1/1`; `None` if its first line is damaged.
    pub node: Option<String>,
    /// True if the trail has records from before and after that time, and none is damaged.
    pub is_complete: bool,
    /// The changes, in the order of the trail.
    pub changes: Vec<Change>,
}

/// Returns the changes in `region` from the second of `since` on; `None` if `directory` has no
/// trail. Skips damaged lines and files, because the trail may come from a damaged disk.
///
/// # Errors
/// If the folder or its first file cannot be opened.
pub fn since(directory: &Path, region: &Region, since: Timestamp) -> io::Result<Option<Changes>> {
    let files = list_files(directory)?;
    let Some(first) = files.first() else { return Ok(None) };
    let (node, began) = beginning(open_content(first)?);
    let mut scan =
        Scan { region, start: iso_seconds(since), changes: Vec::new(), last: Vec::new() };
    let mut is_intact = true;
    for file in files.iter().filter(|file| !is_closed_before(file, since)) {
        is_intact &= open_content(file).and_then(|content| scan.read(content)).unwrap_or(false);
    }
    let is_complete = is_intact
        && began.is_some_and(|began| began <= scan.start)
        && time_of(&scan.last).is_some_and(|ended| ended >= scan.start);
    Ok(Some(Changes { node, is_complete, changes: scan.changes }))
}

struct Scan<'a> {
    region: &'a Region,
    start: String,
    changes: Vec<Change>,
    /// The last line with a record.
    last: Vec<u8>,
}

impl Scan<'_> {
    /// Returns whether all lines look like records.
    fn read(&mut self, content: impl Read) -> io::Result<bool> {
        let mut content = BufReader::new(content);
        let mut is_intact = next_line(&mut content)?.is_some(); // the header
        while let Some(line) = next_line(&mut content)? {
            if line.starts_with(b"{\"sequence\":") && line.ends_with(b"}\n") {
                let change = parse(&line, self.region);
                self.changes.extend(change.filter(|change| change.time >= self.start));
                self.last = line;
            } else {
                // The request of an unfinished last line was not answered.
                is_intact &= !line.ends_with(b"\n");
            }
        }
        Ok(is_intact)
    }
}

fn next_line(content: &mut impl BufRead) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let length = content.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    Ok((length > 0).then_some(line))
}

/// Returns the node in the header of a file, and the time of its first record.
fn beginning(content: impl Read) -> (Option<String>, Option<String>) {
    let mut content = BufReader::new(content);
    let mut next = || next_line(&mut content).ok().flatten().unwrap_or_default();
    let header: Value = serde_json::from_slice(&next()).unwrap_or_default();
    (text(&header["node"]), time_of(&next()))
}

fn time_of(line: &[u8]) -> Option<String> {
    text(&serde_json::from_slice::<Value>(line).ok()?["record"]["eventTime"])
}

fn is_closed_before(file: &Path, since: Timestamp) -> bool {
    let limit = Duration::from_millis(since.as_millis()).saturating_sub(CLOCK_DIFFERENCE_MAX);
    let modified = file.metadata().and_then(|metadata| metadata.modified()).ok();
    // Some archives set all times to 0.
    let age = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    age.is_some_and(|at| at > CLOCK_DIFFERENCE_MAX && at < limit)
}

fn parse(line: &[u8], region: &Region) -> Option<Change> {
    // Nearly all records are of cryptographic operations, and need not be parsed.
    let line = str::from_utf8(line).ok().filter(|line| line.contains(r#""readOnly":false"#))?;
    let record = &serde_json::from_str::<Value>(line).ok()?["record"];
    let is_forwarded = record["eventName"] == "AcceptForwardedRequest";
    let named = if is_forwarded { &record["requestParameters"] } else { record };
    let name = text(&named["eventName"])?;
    let is_certain = record["errorCode"].is_null();
    let is_change = record["readOnly"] == false
        && (is_certain || record["errorMessage"] == ServiceError::outcome_unknown().message)
        && record["awsRegion"] == region.as_str()
        && !WITHOUT_LASTING_EFFECT.contains(&name.as_str());
    let resources = record["resources"].as_array().into_iter().flatten();
    let resources: Vec<String> = resources.filter_map(|resource| text(&resource["ARN"])).collect();
    let objects = OBJECTS.into_iter().filter(|name| *name != "keyId" || resources.is_empty());
    is_change.then_some(Change {
        event: text(&record["sharedEventID"]).or_else(|| text(&record["eventID"]))?,
        time: text(&record["eventTime"])?,
        name,
        is_certain: is_certain && !is_forwarded,
        objects: objects.filter_map(|name| Some((name, object(record, name)?))).collect(),
        resources,
    })
}

/// Finds a member in the request or the response, or in one of their members.
fn object(record: &Value, name: &str) -> Option<String> {
    let parts = ["requestParameters", "additionalEventData", "responseElements"];
    let own = parts.into_iter().filter_map(|part| record[part].as_object());
    // Clients of IAM can add members of their own to a request.
    let is_of_operator = record["eventSource"] == "meridian.internal";
    let outer = &record[if is_of_operator { "requestParameters" } else { "responseElements" }];
    let nested = outer.as_object().into_iter().flatten().filter_map(|(_, inner)| inner.as_object());
    own.chain(nested).find_map(|members| match members.get(name)? {
        Value::Number(number) => Some(number.to_string()),
        other => text(other),
    })
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn change(name: &str, members: &Value) -> Option<Change> {
        let mut record = json!({
            "eventName": name, "eventTime": "2026-01-01T00:00:00Z", "eventID": "1",
            "readOnly": false, "awsRegion": "us-east-1",
        });
        record.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        parse(json!({"record": record}).to_string().as_bytes(), &"us-east-1".parse().unwrap())
    }

    #[test]
    fn changes_name_their_objects() {
        for (members, expected) in [
            (json!({"requestParameters": {"accessKeyId": "A", "x": 1}}), ("accessKeyId", "A")),
            (json!({"additionalEventData": {"grantId": "g"}}), ("grantId", "g")),
            (
                json!({"responseElements": {"accessKey": {"accessKeyId": "A"}}}),
                ("accessKeyId", "A"),
            ),
            (json!({"requestParameters": {"setQuorum": 2}}), ("setQuorum", "2")),
        ] {
            let objects = change("Change", &members).unwrap().objects;
            assert_eq!(objects, [(expected.0, expected.1.to_owned())].into());
        }
    }

    #[test]
    fn a_request_with_an_unknown_outcome_is_an_uncertain_change() {
        let message = ServiceError::outcome_unknown().message;
        let members = json!({"errorCode": "KMSInternalException", "errorMessage": message});
        assert!(!change("DisableKey", &members).unwrap().is_certain);
    }

    #[test]
    fn a_forwarded_request_is_an_uncertain_change_of_its_node() {
        let parameters = json!({"eventName": "RevokeGrant", "forwardedBy": "us-east-1/2"});
        let found = change("AcceptForwardedRequest", &json!({"requestParameters": parameters}));
        let Change { name, is_certain, objects, .. } = found.unwrap();
        assert_eq!((name.as_str(), is_certain), ("RevokeGrant", false));
        assert_eq!(objects[FORWARDED_BY], "us-east-1/2");
    }

    #[test]
    fn only_an_intact_trail_around_the_time_is_complete() {
        let line = |second: u8| {
            let record = json!({"eventTime": format!("1970-01-01T00:00:0{second}Z")});
            format!("{{\"sequence\":{second},\"record\":{record}}}\n")
        };
        for (lines, is_complete) in [
            (line(1) + &line(3), true),
            (line(1) + &line(3) + "{\"seq", true),
            (line(1) + "damaged\n" + &line(3), false),
            (line(1), false),
            (line(3), false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let content = format!("{{\"node\":\"us-east-1/1\"}}\n{lines}");
            std::fs::write(folder.path().join(crate::files::file_name(1)), content).unwrap();
            let region = "us-east-1".parse().unwrap();
            let found = since(folder.path(), &region, Timestamp::from_millis(2_000)).unwrap();
            assert_eq!(found.unwrap().is_complete, is_complete, "{lines}");
        }
    }

    #[test]
    fn other_records_are_no_changes() {
        assert_eq!(change("DisableKey", &json!({"errorCode": "AccessDenied"})), None);
        assert_eq!(change("DisableKey", &json!({"awsRegion": "eu-west-1"})), None);
        assert_eq!(change("Decrypt", &json!({"readOnly": true})), None);
        assert_eq!(change("RecordBackup", &json!({})), None);
    }
}

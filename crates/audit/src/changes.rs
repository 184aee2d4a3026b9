//! The successful changes in a trail, which show what a restored Region lacks.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use meridian_model::{Region, Timestamp};
use serde_json::Value;

use crate::files::{list_files, open_content};
use crate::record::iso_seconds;
use crate::verify::LINE_BYTES_MAX;

/// Members of requests and responses that name the object of a change, or its new value.
const OBJECTS: [&str; 17] = [
    "accessKeyId",
    "aliasName",
    "customKeyStoreId",
    "grantId",
    "groupName",
    "instanceProfileName",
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

/// Events that concern one node or one request, and leave nothing that a restore could lose.
const WITHOUT_LASTING_EFFECT: [&str; 15] = [
    "AcceptForwardedRequest",
    "AddNode",
    "ApproveAction",
    "ApproveForcedChanges",
    "CreateBackup",
    "CreateBackupWithRootKey",
    "DeleteAuditFiles",
    "RecordBackup",
    "RecoverRegion",
    "ReloadConfiguration",
    "RemoveNode",
    "RestoreRegion",
    "Seal",
    "TransferLeader",
    "Unseal",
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
    /// True if the trail began before that time.
    pub is_complete: bool,
    /// The changes, in the order of the trail.
    pub changes: Vec<Change>,
}

/// Returns the changes in `region` from the second of `since` on; `None` if `directory` has no
/// trail. Skips damaged lines, because the trail may come from a damaged disk.
///
/// # Errors
/// If a file cannot be read.
pub fn since(directory: &Path, region: &Region, since: Timestamp) -> io::Result<Option<Changes>> {
    let files = list_files(directory)?;
    let Some(first) = files.first() else { return Ok(None) };
    let start = iso_seconds(since);
    let (node, began) = beginning(first)?;
    let mut changes = Vec::new();
    for file in files.iter().filter(|file| !is_closed_before(file, since)) {
        let mut content = BufReader::new(open_content(file)?);
        while let Some(line) = next_line(&mut content)? {
            changes.extend(parse(&line, region).filter(|change| change.time >= start));
        }
    }
    Ok(Some(Changes { node, is_complete: began.is_some_and(|began| began <= start), changes }))
}

fn next_line(content: &mut impl BufRead) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let length = content.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    Ok((length > 0).then_some(line))
}

/// Returns the node in the header of a file, and the time of its first record.
fn beginning(file: &Path) -> io::Result<(Option<String>, Option<String>)> {
    let mut content = BufReader::new(open_content(file)?);
    let mut next = || {
        let line = next_line(&mut content)?.unwrap_or_default();
        io::Result::Ok(serde_json::from_slice::<Value>(&line).unwrap_or_default())
    };
    let node = text(&next()?["node"]);
    Ok((node, text(&next()?["record"]["eventTime"])))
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
    let name = text(&record["eventName"])?;
    let is_change = record["readOnly"] == false
        && record["errorCode"].is_null()
        && record["awsRegion"] == region.as_str()
        && !WITHOUT_LASTING_EFFECT.contains(&name.as_str());
    let resources = record["resources"].as_array().into_iter().flatten();
    is_change.then_some(Change {
        event: text(&record["sharedEventID"]).or_else(|| text(&record["eventID"]))?,
        time: text(&record["eventTime"])?,
        name,
        resources: resources.filter_map(|resource| text(&resource["ARN"])).collect(),
        objects: OBJECTS
            .into_iter()
            .filter_map(|name| Some((name, object(record, name)?)))
            .collect(),
    })
}

/// Finds a member in the request or the response, or in one of their members.
fn object(record: &Value, name: &str) -> Option<String> {
    let parts = ["requestParameters", "additionalEventData", "responseElements"];
    let parts = parts.into_iter().filter_map(|part| record[part].as_object());
    let nested = parts.clone().flat_map(|part| part.values().filter_map(Value::as_object));
    parts.chain(nested).find_map(|members| match members.get(name)? {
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
    fn other_records_are_no_changes() {
        assert_eq!(change("DisableKey", &json!({"errorCode": "AccessDenied"})), None);
        assert_eq!(change("DisableKey", &json!({"awsRegion": "eu-west-1"})), None);
        assert_eq!(change("Decrypt", &json!({"readOnly": true})), None);
        assert_eq!(change("RecordBackup", &json!({})), None);
    }
}

//! The successful changes in a trail, which show what a restored Region lacks.

use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use meridian_model::{Region, Timestamp};
use serde_json::Value;

use crate::files::{list_files, open_content};
use crate::record::iso_seconds;
use crate::verify::LINE_BYTES_MAX;

/// A change by a client or by the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The time in whole seconds, ISO 8601.
    pub time: String,
    /// The event name.
    pub name: String,
    /// The ARNs of its resources.
    pub resources: Vec<String>,
}

/// Returns the changes in `region` from the second of `since` on. Skips damaged lines, because the
/// trail may come from a damaged disk.
///
/// # Errors
/// If `directory` has no trail, or a file cannot be read.
pub fn since(directory: &Path, region: &Region, since: Timestamp) -> io::Result<Vec<Change>> {
    let files = list_files(directory)?;
    if files.is_empty() {
        return Err(io::Error::other("the folder contains no audit trail"));
    }
    let since = iso_seconds(since);
    let (mut changes, mut line) = (Vec::new(), Vec::new());
    for file in files {
        let mut content = BufReader::new(open_content(&file)?);
        while content.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
            changes.extend(parse(&line, region).filter(|change| change.time >= since));
            line.clear();
        }
    }
    Ok(changes)
}

fn parse(line: &[u8], region: &Region) -> Option<Change> {
    // Nearly all records are of cryptographic operations, and need not be parsed.
    let line = str::from_utf8(line).ok().filter(|line| line.contains(r#""readOnly":false"#))?;
    let record = &serde_json::from_str::<Value>(line).ok()?["record"];
    let is_change = record["readOnly"] == false
        && record["errorCode"].is_null()
        && record["awsRegion"] == region.as_str()
        && record["eventSource"].as_str()?.ends_with(".amazonaws.com");
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let resources = record["resources"].as_array().into_iter().flatten();
    is_change.then_some(Change {
        time: text(&record["eventTime"])?,
        name: text(&record["eventName"])?,
        resources: resources.filter_map(|resource| text(&resource["ARN"])).collect(),
    })
}

//! Functions for the tests that write trails and read their content.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use meridian_audit::verify::{read, verify};
use meridian_audit::{
    AuditRecord, EventType, Fault, Head, SourceAddress, Trail, TrailConfig, TrailError,
    UserIdentity, VerifyError, ids,
};
use meridian_model::{Region, Timestamp};

pub(crate) fn config(directory: &Path) -> TrailConfig {
    TrailConfig {
        sync_interval: Duration::from_millis(20),
        ..TrailConfig::new(directory, "us-east-1".parse().unwrap(), 1)
    }
}

pub(crate) async fn record(trail: &Trail, request_id: &str) -> Result<(), TrailError> {
    record_with(trail, Some(request_id)).await
}

/// Writes the record of a request of a client or, without a request ID, of an operator.
pub(crate) async fn record_with(trail: &Trail, request_id: Option<&str>) -> Result<(), TrailError> {
    let region: Region = "us-east-1".parse().unwrap();
    let account = "111122223333".parse().unwrap();
    let record = AuditRecord {
        identity: &UserIdentity::internal(account),
        event_time: Timestamp::from_millis(1_660_171_107_475),
        event_source: meridian_audit::record::EVENT_SOURCE_KMS,
        event_name: "DescribeKey",
        region: &region,
        source_address: SourceAddress::Ip("127.0.0.1".parse().unwrap()),
        user_agent: None,
        error: None,
        request_parameters: None,
        response_elements: None,
        additional_event_data: None,
        request_id,
        event_id: ids::unique_id(),
        read_only: true,
        resources: Some(&[]),
        event_type: EventType::AwsApiCall,
        recipient_account: account,
        service_event_details: None,
        tls: None,
        shared_event_id: None,
        vpc_endpoint_id: None,
    };
    let written = trail.record(&record);
    written.await
}

pub(crate) async fn written(directory: &Path, ids: std::ops::Range<u32>) -> Head {
    let trail = Trail::open(config(directory)).unwrap();
    for id in ids {
        record(&trail, &id.to_string()).await.unwrap();
    }
    trail.close().await.unwrap();
    trail.head()
}

pub(crate) fn request_ids(directory: &Path) -> Vec<String> {
    let mut ids = Vec::new();
    let visited = read(directory, None, |line| {
        let record: serde_json::Value = serde_json::from_slice(line.record).unwrap();
        // retention records have none
        ids.extend(record["requestID"].as_str().map(str::to_owned));
    });
    visited.unwrap();
    ids
}

pub(crate) fn files(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> =
        entries.filter(|path| path.to_str().unwrap().contains(suffix)).collect();
    files.sort();
    files
}

pub(crate) fn fault(directory: &Path, noted: Option<Head>) -> (u64, Fault) {
    match verify(directory, noted) {
        Err(VerifyError::Broken(found)) => (found.line, found.fault),
        other => panic!("expected a break, got {other:?}"),
    }
}

/// Waits until `is_reached` returns true.
pub(crate) fn wait_for(state: &str, is_reached: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_reached() {
        assert!(begun.elapsed() < Duration::from_secs(30), "{state}: not within 30 s");
        std::thread::sleep(Duration::from_millis(5));
    }
}

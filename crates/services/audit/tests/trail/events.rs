//! Records with chosen members, and complete searches, for the tests that read a running trail.

use std::path::Path;
use std::time::Duration;

use meridian_audit::record::{EVENT_SOURCE_KMS, RESOURCE_KEY};
use meridian_audit::search::{Counts, Filter, GapPeriod, SearchError, Term};
use meridian_audit::{
    AuditRecord, EventType, IdentityType, JsonText, RecordedError, Resource, SourceAddress, Trail,
    TrailConfig, TrailReader, UserIdentity,
};
use meridian_model::Timestamp;
use uuid::Uuid;

use crate::support::{config, files, wait_for};

pub(crate) const ACCOUNT: &str = "111122223333";

/// The members of a record that tests choose.
#[derive(Clone)]
pub(crate) struct Event<'a> {
    pub(crate) identity: UserIdentity<'a>,
    pub(crate) second: u64,
    pub(crate) source: &'a str,
    pub(crate) name: &'a str,
    pub(crate) error: Option<&'a str>,
    pub(crate) parameters: Option<JsonText>,
    pub(crate) read_only: bool,
    pub(crate) keys: Vec<&'a str>,
    pub(crate) account: &'a str,
}

impl<'a> Event<'a> {
    /// A use of `key` by the root user.
    pub(crate) fn using(key: &'a str) -> Self {
        Self {
            identity: UserIdentity { kind: Some(IdentityType::Root), ..UserIdentity::default() },
            second: 1_000,
            source: EVENT_SOURCE_KMS,
            name: "Encrypt",
            error: None,
            parameters: None,
            read_only: true,
            keys: vec![key],
            account: ACCOUNT,
        }
    }

    /// Makes the record longer, so that few records fill a block.
    pub(crate) fn padded(self, bytes: usize) -> Self {
        let parameters = JsonText::object(|object| {
            object.unescaped("padding", "x".repeat(bytes));
        });
        Self { parameters: Some(parameters), ..self }
    }

    /// Writes the record. Its request ID and event ID are derived from its sequence number.
    pub(crate) async fn write(&self, trail: &Trail) {
        let sequence = trail.head().sequence + 1;
        let account = self.account.parse().unwrap();
        let resource = |key: &&str| Resource { account, kind: RESOURCE_KEY, arn: arn(key).into() };
        let resources: Vec<Resource<'_>> = self.keys.iter().map(resource).collect();
        let record = AuditRecord {
            identity: &self.identity,
            event_time: Timestamp::from_millis(self.second * 1000 + 500),
            event_source: self.source,
            event_name: self.name,
            region: &"us-east-1".parse().unwrap(),
            source_address: SourceAddress::Name("test"),
            user_agent: None,
            error: self.error.map(|code| RecordedError { code, message: "No." }),
            request_parameters: self.parameters.as_ref(),
            response_elements: None,
            additional_event_data: None,
            request_id: Some(&format!("request-{sequence}")),
            event_id: Uuid::from_u128(sequence.into()),
            read_only: self.read_only,
            resources: Some(&resources),
            event_type: EventType::AwsApiCall,
            recipient_account: account,
            service_event_details: None,
            tls: None,
            shared_event_id: None,
            vpc_endpoint_id: None,
        };
        trail.record(&record).await.unwrap();
    }
}

pub(crate) fn arn(key: &str) -> String {
    format!("arn:aws:kms:us-east-1:{ACCOUNT}:key/{key}")
}

pub(crate) fn of_key(key: &str) -> Filter {
    Filter { terms: vec![Term::Key(key.to_owned())], ..Filter::default() }
}

/// Configures a trail with a very short maintenance interval.
pub(crate) fn maintained(directory: &Path, rotate_bytes: u64) -> TrailConfig {
    TrailConfig {
        rotate_bytes,
        maintenance_interval: Duration::from_millis(2),
        ..config(directory)
    }
}

pub(crate) fn wait_for_indexes(directory: &Path, count: usize) {
    wait_for("the closed files are indexed", || {
        let indexes = files(directory, ".index");
        indexes.iter().filter(|path| path.extension().unwrap() == "index").count() == count
    });
}

pub(crate) fn wait_for_compression(directory: &Path, count: usize) {
    wait_for("the closed files are compressed", || {
        let all = files(directory, ".jsonl");
        let compressed = all.iter().filter(|path| path.extension().unwrap() == "gz");
        compressed.count() == count && all.len() == count + 1
    });
}

/// The counts on all pages.
pub(crate) fn count(reader: &TrailReader, filter: &Filter) -> Result<Counts, SearchError> {
    let mut all = Counts::default();
    let mut before = None;
    loop {
        let (page, counts) = reader.count(filter, before)?;
        all.add(counts);
        let Some(rest) = page.rest else { return Ok(all) };
        before = Some(rest.before);
    }
}

pub(crate) fn total(counts: &Counts) -> u64 {
    counts.tallies().values().map(|tally| tally.count).sum()
}

/// The sequence numbers on all pages of a search.
pub(crate) fn find(
    reader: &TrailReader,
    filter: &Filter,
    limit: usize,
) -> Result<Vec<u64>, SearchError> {
    let mut sequences = Vec::new();
    let mut before = None;
    loop {
        let page = reader.search(filter, before, limit)?;
        assert!(page.found.len() <= limit);
        sequences.extend(page.found.iter().map(|found| found.sequence));
        let Some(rest) = page.rest else { return Ok(sequences) };
        assert!(before.is_none_or(|before| rest.before < before), "no progress");
        before = Some(rest.before);
    }
}

/// The bounds, in seconds, of the gaps that a search with `filter` reports.
pub(crate) fn gap_bounds(reader: &TrailReader, filter: &Filter) -> Vec<(Option<u64>, u64)> {
    let second = |time: Timestamp| time.as_millis() / 1000;
    let bounds = |gap: GapPeriod| (gap.after.map(second), second(gap.before));
    reader.search(filter, None, 1).unwrap().gaps.into_iter().map(bounds).collect()
}

/// The sequence numbers of all records after `sequence`.
pub(crate) fn follow(reader: &TrailReader, mut sequence: u64, bytes_max: usize) -> Vec<u64> {
    let mut sequences = Vec::new();
    loop {
        let found = reader.read_after(sequence, bytes_max, true).unwrap().0;
        let bytes: usize = found.iter().map(|found| found.record.len()).sum();
        assert!(found.len() == 1 || bytes <= bytes_max);
        let Some(last) = found.last() else { return sequences };
        sequence = last.sequence;
        sequences.extend(found.iter().map(|found| found.sequence));
    }
}

//! Measures the index and the search with a large trail, on Linux.
//!
//! `cargo run --release -p meridian-audit --example search_large_trail -- FOLDER GIGABYTES`
//!
//! The folder must not exist. The trail covers 30 days of Encrypt calls of 50 role sessions with
//! 1,000 keys; one more key is used five times. With a third argument `compress`, the searches are
//! repeated after the files are compressed.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use meridian_audit::record::{EVENT_SOURCE_KMS, RESOURCE_KEY};
use meridian_audit::search::{Filter, Term};
use meridian_audit::{
    AuditRecord, EventType, IdentityType, JsonText, Resource, SessionContext, SessionIssuer,
    SourceAddress, Trail, TrailConfig, TrailError, TrailReader, UserIdentity, ids,
};
use meridian_model::{AccountId, Region, Timestamp};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (folder, gigabytes, compress) = match arguments.as_slice() {
        [folder, gigabytes] => (Path::new(folder), gigabytes, false),
        [folder, gigabytes, word] if word == "compress" => (Path::new(folder), gigabytes, true),
        _ => return Err("usage: search_large_trail FOLDER GIGABYTES [compress]".into()),
    };
    let bytes: u64 = format!("{:.0}", gigabytes.parse::<f64>()? * 1e9).parse()?;
    let records = (bytes / LINE_BYTES).max(1_000);
    fs::create_dir(folder)?;
    let config = TrailConfig::new(folder, "us-east-1".parse()?, 1);
    // Even a small trail has several files, and nearly all of it is in closed ones.
    let file_count = bytes.div_ceil(config.rotate_bytes).max(4);
    let config = TrailConfig { rotate_bytes: bytes / file_count * 99 / 100, ..config };
    let trail = Trail::open(config.clone())?;
    write(&trail, &config.region, records).await?;
    wait_until(|| Ok(count(folder, "index")? + 1 == count(folder, "jsonl")?))?;
    println!("records: {records} in {} bytes", size(folder, "jsonl")?);
    println!("indexing: {} ns of CPU time per record", maintenance_nanos()? / records);
    println!("index: {} bytes", size(folder, "index")?);
    measure_searches(&trail.reader())?;
    trail.close().await?;
    if compress {
        let trail = Trail::open(TrailConfig { compress, ..config })?;
        wait_until(|| Ok(count(folder, "jsonl")? == 1))?;
        println!("compressed: {} bytes", size(folder, "gz")?);
        measure_searches(&trail.reader())?;
        trail.close().await?;
    }
    let status = fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    println!("peak memory: {}", peak.unwrap_or("unknown").trim());
    Ok(())
}

async fn write(trail: &Trail, region: &Region, records: u64) -> Result<()> {
    let account = "111122223333".parse()?;
    let mut random = fastrand::Rng::with_seed(1);
    for number in 0..records {
        let is_rare = number % records.div_ceil(5) == 0;
        let age_seconds = SPAN_SECONDS * (records - number) / records;
        let call = Call {
            time: Timestamp::from_millis(END_MILLIS - age_seconds * 1000),
            key: if is_rare { RARE_KEY } else { random.u32(..RARE_KEY) },
            caller: random.u32(..50),
        };
        call.record(trail, region, account).await?;
    }
    Ok(())
}

/// One Encrypt call.
struct Call {
    time: Timestamp,
    key: u32,
    caller: u32,
}

impl Call {
    async fn record(
        &self,
        trail: &Trail,
        region: &Region,
        account: AccountId,
    ) -> std::result::Result<(), TrailError> {
        let role = format!("service-{}", self.caller);
        let issuer = SessionIssuer {
            principal_id: "AROAEXAMPLEEXAMPLE123",
            arn: &format!("arn:aws:iam::{account}:role/{role}"),
            account,
            role_name: &role,
        };
        let identity = UserIdentity {
            kind: Some(IdentityType::AssumedRole),
            principal_id: Some(&format!("{}:worker-{}", issuer.principal_id, self.caller)),
            arn: Some(&format!(
                "arn:aws:sts::{account}:assumed-role/{role}/worker-{}",
                self.caller
            )),
            account: Some(account),
            access_key_id: Some(&format!("ASIA{:016}", self.caller)),
            session: Some(SessionContext {
                mfa_authenticated: false,
                creation_date: self.time,
                issuer: Some(issuer),
                source_identity: None,
            }),
            ..UserIdentity::default()
        };
        let key_id = key_id(self.key);
        let parameters = JsonText::object(|object| {
            object.string("keyId", &key_id).string("encryptionAlgorithm", "SYMMETRIC_DEFAULT");
        });
        let arn = format!("arn:aws:kms:{region}:{account}:key/{key_id}").into();
        let record = AuditRecord {
            identity: &identity,
            event_time: self.time,
            event_source: EVENT_SOURCE_KMS,
            event_name: "Encrypt",
            region,
            source_address: SourceAddress::Ip([192, 0, 2, 7].into()),
            user_agent: Some("aws-sdk-rust/1.3.0 os/linux lang/rust/1.94.1"),
            error: None,
            request_parameters: Some(&parameters),
            response_elements: None,
            additional_event_data: None,
            request_id: Some(&ids::unique_id().to_string()),
            event_id: ids::unique_id(),
            read_only: true,
            resources: Some(&[Resource { account, kind: RESOURCE_KEY, arn }]),
            event_type: EventType::AwsApiCall,
            recipient_account: account,
            service_event_details: None,
            tls: None,
            shared_event_id: None,
            vpc_endpoint_id: None,
        };
        trail.record(&record).await
    }
}

fn key_id(number: u32) -> String {
    format!("1234abcd-12ab-34cd-56ef-{number:012}")
}

fn measure_searches(reader: &TrailReader) -> Result<()> {
    let since = Some(Timestamp::from_millis(END_MILLIS - 3_600_000));
    measure("last hour", reader, &Filter { since, ..Filter::default() })?;
    let terms = vec![Term::Key(key_id(RARE_KEY))];
    measure("rare key", reader, &Filter { terms, ..Filter::default() })
}

/// Fetches all pages of a search.
fn measure(name: &str, reader: &TrailReader, filter: &Filter) -> Result<()> {
    let began = Instant::now();
    let mut page = reader.search(filter, None, PAGE_RECORDS)?;
    let first = began.elapsed();
    let mut found = page.found.len();
    while let Some(rest) = page.rest {
        page = reader.search(filter, Some(rest.before), PAGE_RECORDS)?;
        found += page.found.len();
    }
    println!("{name}: first page in {first:.1?}, all {found} records in {:.1?}", began.elapsed());
    Ok(())
}

/// The CPU time of the thread that builds the index.
fn maintenance_nanos() -> Result<u64> {
    for task in fs::read_dir("/proc/self/task")? {
        let task = task?.path();
        if fs::read_to_string(task.join("comm"))?.trim() == "audit-files" {
            let statistics = fs::read_to_string(task.join("schedstat"))?;
            return Ok(statistics.split(' ').next().unwrap_or_default().parse()?);
        }
    }
    Err("the maintenance thread has ended".into())
}

fn wait_until(is_reached: impl Fn() -> Result<bool>) -> Result<()> {
    while !is_reached()? {
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn count(folder: &Path, extension: &str) -> Result<usize> {
    Ok(entries(folder, extension)?.len())
}

fn size(folder: &Path, extension: &str) -> Result<u64> {
    entries(folder, extension)?.iter().map(|entry| Ok(entry.metadata()?.len())).sum()
}

fn entries(folder: &Path, extension: &str) -> Result<Vec<fs::DirEntry>> {
    let mut entries = fs::read_dir(folder)?.collect::<std::io::Result<Vec<_>>>()?;
    entries.retain(|entry| entry.path().extension().is_some_and(|found| found == extension));
    Ok(entries)
}

/// The approximate length of the lines that are written.
const LINE_BYTES: u64 = 1_330;
const PAGE_RECORDS: usize = 1_000;
const RARE_KEY: u32 = 1_000;
const END_MILLIS: u64 = 1_800_000_000_000;
const SPAN_SECONDS: u64 = 30 * 86_400;

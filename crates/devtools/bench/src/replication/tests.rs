//! The benchmark against Regions whose delays and stalls are known exactly, in virtual time.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::StatusCode;
use meridian_client::{CallError, Refusal};
use meridian_model::{Request, Response};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until};

use super::arguments::tests::parse;
use super::regions::Kms;
use super::*;
use crate::test_server::metadata;

const DELAY: Duration = Duration::from_millis(50);
/// How long ReplicateKey and EnableKeyRotation take, as with a failover plan.
const CALL_TIME: Duration = Duration::from_millis(200);

/// Faults that apply to a range of the changes. A stall lasts one second from the first of them.
#[derive(Default)]
struct Faults {
    link_stalls_at: Option<usize>,
    primary_stalls_at: Option<usize>,
    refused: Range<usize>,
    lost: Range<usize>,
}

#[derive(Default)]
struct World {
    faults: Faults,
    keys: usize,
    changes: usize,
    link_is_back_at: Option<Instant>,
    primary_is_back_at: Option<Instant>,
    /// When each key arrives in the other Region, with period 0, and when each later period does.
    arrivals: BTreeMap<String, Vec<(Instant, u32)>>,
}

struct Fake(Mutex<World>);

impl Fake {
    async fn answer(&self, request: &Request) -> Result<Value, &'static str> {
        match request {
            Request::CreateKey(_) => {
                let mut world = self.0.lock();
                world.keys += 1;
                Ok(json!({"KeyMetadata": metadata(&format!("mrk-{:032}", world.keys))}))
            }
            Request::ReplicateKey(request) => {
                self.send(&request.key_id, 0);
                sleep(CALL_TIME).await;
                Ok(json!({"ReplicaKeyMetadata": metadata(&request.key_id), "ReplicaPolicy": "{}"}))
            }
            Request::EnableKeyRotation(request) => {
                self.change(&request.key_id, request.rotation_period_in_days.unwrap()).await
            }
            Request::Encrypt(request) => {
                self.period(&request.key_id).ok_or("NotFoundException")?;
                Ok(
                    json!({"KeyId": "k", "CiphertextBlob": "AQID", "EncryptionAlgorithm": "SYMMETRIC_DEFAULT"}),
                )
            }
            Request::GetKeyRotationStatus(request) => {
                let days = self.period(&request.key_id).filter(|days| *days > 0);
                Ok(
                    json!({"KeyId": "k", "KeyRotationEnabled": days.is_some(), "RotationPeriodInDays": days}),
                )
            }
            Request::ScheduleKeyDeletion(_) => {
                Ok(json!({"KeyId": "k", "KeyState": "PendingDeletion", "PendingWindowInDays": 7}))
            }
            _ => Ok(json!({})),
        }
    }

    async fn change(&self, key_id: &str, days: u32) -> Result<Value, &'static str> {
        let (is_lost, primary_is_back_at) = {
            let mut world = self.0.lock();
            let number = world.changes;
            world.changes += 1;
            let in_a_second = Some(Instant::now() + Duration::from_secs(1));
            if world.faults.link_stalls_at == Some(number) {
                world.link_is_back_at = in_a_second;
            }
            if world.faults.primary_stalls_at == Some(number) {
                world.primary_is_back_at = in_a_second;
            }
            if world.faults.refused.contains(&number) {
                return Err("ThrottlingException");
            }
            (world.faults.lost.contains(&number), world.primary_is_back_at)
        };
        sleep_until(primary_is_back_at.unwrap_or_else(Instant::now)).await;
        if !is_lost {
            self.send(key_id, days);
        }
        sleep(CALL_TIME).await;
        Ok(json!({}))
    }

    fn send(&self, key_id: &str, days: u32) {
        let mut world = self.0.lock();
        let sent_at = Instant::now().max(world.link_is_back_at.unwrap_or_else(Instant::now));
        world.arrivals.entry(key_id.to_owned()).or_default().push((sent_at + DELAY, days));
    }

    fn period(&self, key_id: &str) -> Option<u32> {
        let world = self.0.lock();
        let arrived = world.arrivals.get(key_id)?.iter().rfind(|(at, _)| *at <= Instant::now());
        arrived.map(|(_, days)| *days)
    }
}

impl Kms for Fake {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Response, CallError>> {
        async move {
            let body = self.answer(&request).await.map_err(|code| CallError::Refused {
                operation: request.operation(),
                refusal: Refusal {
                    status: StatusCode::BAD_REQUEST,
                    code: Some(code.to_owned()),
                    message: "no".to_owned(),
                },
            })?;
            Ok(Response::decode(request.operation(), body.to_string().as_bytes()).unwrap())
        }
        .boxed()
    }
}

/// Returns the reason for a failure, the results as JSON, and the page.
async fn bench(line: &str, faults: Faults) -> (Option<&'static str>, Value, String) {
    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("lag.html");
    let arguments = parse(&format!("{line} --report {}", page.display())).unwrap();
    let kms: Arc<dyn Kms> = Arc::new(Fake(Mutex::new(World { faults, ..World::default() })));
    let to = Destination {
        region: "eu-west-1".parse().unwrap(),
        kms: Arc::clone(&kms),
        distance: Some(Distance::simulated(DELAY)),
    };
    let regions = Arc::new(Regions { primary: kms, from: arguments.from.clone(), to: vec![to] });
    let findings = measure(&arguments, &regions, String::new(), &|_| {}).await.unwrap();
    let report = findings.conclude(&arguments, None, &|_| {}).unwrap();
    let json: Value = serde_json::from_str(&report.json).unwrap();
    (report.failure, json["results"].clone(), std::fs::read_to_string(page).unwrap())
}

#[track_caller]
fn assert_millis(results: &Value, measure: &str, figure: &str, expected: Range<f64>) {
    let rows = results["lags"].as_array().unwrap();
    let row = rows.iter().find(|row| row["measure"] == measure).unwrap();
    let millis = row["latency"][figure].as_f64().unwrap() / 1e3;
    assert!(expected.contains(&millis), "{measure}, {figure}: {millis}");
}

#[tokio::test(start_paused = true)]
async fn an_effect_is_seen_while_its_call_is_still_running() {
    let (failure, results, page) = bench("--key-count 20", Faults::default()).await;
    assert_eq!(failure, None);
    assert_millis(&results, "call until Enabled", "max_us", 50.0..53.0);
    assert_millis(&results, "shared change", "max_us", 50.0..53.0);
    assert_millis(&results, "ReplicateKey call", "p50_us", 200.0..202.0);
    let limits: Vec<_> =
        results["lags"].as_array().unwrap().iter().map(|row| &row["limit_us"]).collect();
    assert_eq!(limits, [50_000.0, 100_000.0, 50_000.0, 50_000.0]);
    assert_eq!([&results["keys_created"], &results["keys_scheduled_for_deletion"]], [42, 42]);
    assert!(page.contains("Lag over time") && page.contains("50 ms to eu-west-1"), "{page}");
}

#[tokio::test(start_paused = true)]
async fn a_stall_counts_against_every_change_that_was_due_in_it() {
    let in_the_link = Faults { link_stalls_at: Some(300), ..Faults::default() };
    let in_the_primary = Faults { primary_stalls_at: Some(300), ..Faults::default() };
    for faults in [in_the_link, in_the_primary] {
        let (failure, results, _) = bench("--duration 5s --threshold p99=65ms", faults).await;
        // A fifth of the changes waits, each between nothing and a second.
        assert_millis(&results, "shared change", "p50_us", 50.0..53.0);
        assert_millis(&results, "shared change", "p90_us", 540.0..620.0);
        assert_millis(&results, "shared change", "p99_us", 990.0..1_120.0);
        assert_eq!(failure, Some("a check has failed"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_high_rate_is_sent_in_full_and_watched_in_part() {
    let (failure, results, _) =
        bench("--rate 300 --duration 5s --threshold p99=53ms", Faults::default()).await;
    assert_eq!((failure, &results["lags"][0]["latency"]["count"]), (None, &json!(500)));
}

#[tokio::test(start_paused = true)]
async fn a_run_with_failures_says_so_and_cannot_be_a_baseline() {
    let refused = Faults { refused: 5..7, ..Faults::default() };
    let lost = Faults { lost: 5..6, ..Faults::default() };
    for (faults, error) in [
        (refused, "changing a key: EnableKeyRotation: ThrottlingException: no (2 times)"),
        (lost, "waiting for a change: not done after 1 s"),
    ] {
        let (failure, results, page) = bench("--timeout 1s --threshold max=1s", faults).await;
        assert_eq!(results["checks"], json!([]));
        assert_eq!((failure, &results["errors"]), (Some("some requests failed"), &json!([error])));
        assert!(page.contains("This run has failed") && !page.contains("Every request succeeded"));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, json!({"results": results}).to_string()).unwrap();
        assert!(Baseline::read(file.path(), 1).unwrap_err().to_string().contains("had failures"));
    }
}

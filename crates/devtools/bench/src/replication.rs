//! Measures how long multi-Region keys and their changes take to reach other Regions.
//!
//! This client measures all times with its own monotonic clock, so the clocks of the Regions have
//! no influence. Keys are measured one after the other, without other load.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use futures::future::join_all;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::Endpoint;
use meridian_faults::FaultClient;
use meridian_model::{
    EnableKeyRotationRequest, Region, ReplicateKeyRequest, UpdateKeyDescriptionRequest,
};
use meridian_system::shown_text::server_url;
use meridian_system::time_text::DurationArgument;
use serde::Serialize;

use super::arguments::Credentials;
use super::client::KmsClient;
use super::lags::{self, EVERYWHERE, Lags, Limits, Measure, Results};
use super::report::{Document, Report, Show, check_files};
use super::samples::{Samples, Summary};
use super::simulated::{self, SimulationArguments};
use super::watch::{Condition, Observation, PollOptions, WatchError, watch};
use super::{keys, link_delays, page};

/// Durable writes for the measurement of one commit.
const COMMITS: usize = 50;
/// Consecutive failed keys after which the run ends.
const FAILURES_IN_A_ROW_MAX: usize = 3;
/// Placeholder for the Region in an endpoint.
const REGION_PLACEHOLDER: &str = "{region}";

/// Arguments of `meridian bench replication`.
#[derive(Clone, Debug, Args, Serialize)]
pub struct ReplicationArguments {
    /// URL of a gateway that serves all Regions. To use a separate endpoint for each Region, put
    /// {region} in the URL.
    #[arg(long, default_value = "http://127.0.0.1:7600")]
    #[arg(value_name = "URL")]
    #[arg(value_parser = server_url)]
    endpoint: String,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long = "ca", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    credentials: Credentials,
    /// Region to create the primary keys in.
    #[arg(long, value_name = "REGION", default_value = "us-east-1")]
    from: Region,
    /// Comma-separated list of Regions to replicate to, in order.
    #[arg(
        long,
        value_name = "REGIONS",
        value_delimiter = ',',
        default_value = "us-west-2,eu-west-1"
    )]
    to: Vec<Region>,
    /// Number of keys to measure.
    #[arg(long = "key-count", value_name = "N")]
    #[arg(default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1000))]
    keys: u16,
    /// Number of warm-up keys to replicate before measuring starts.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=100))]
    #[arg(value_name = "N")]
    warmup_keys: u16,
    /// How often to poll each Region.
    #[arg(long, value_name = "DURATION", default_value = "1ms")]
    poll_interval: DurationArgument,
    /// How long to wait for a change before counting it as failed.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    timeout: DurationArgument,
    /// One-way delay between Regions that the cluster was started with, in milliseconds. The report
    /// uses it to show how much of the lag is due to the network. Defaults to the delay that the
    /// gateway's faults add.
    #[arg(long, value_name = "MS")]
    link_delay_ms: Option<u16>,
    /// Stop measuring new keys after this long.
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    max_time: DurationArgument,
    /// Write a JSON report to this file.
    #[arg(long, value_name = "FILE")]
    #[serde(rename = "json")]
    out: Option<PathBuf>,
    /// Write an HTML report to this file.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub(super) report: Option<PathBuf>,
    #[command(flatten)]
    simulation: SimulationArguments,
}

impl ReplicationArguments {
    fn check(&self) -> Result<()> {
        check_files([self.out(), self.report.as_deref()])?;
        ensure!(
            !self.poll_interval.0.is_zero(),
            "--poll-interval must not be zero, because continuous polling would slow down the \
             cluster"
        );
        for (at, region) in self.to.iter().enumerate() {
            ensure!(
                *region != self.from,
                "--to must not contain {region}, which is already the --from Region"
            );
            ensure!(!self.to[..at].contains(region), "--to contains {region} twice");
        }
        Ok(())
    }

    /// Returns the same arguments for another cluster, with its gateway and Regions. The primary
    /// keys are in the first Region.
    pub(super) fn on_cluster(&self, gateway: String, regions: &[Region]) -> Self {
        let (from, to) = regions.split_first().expect("a cluster has at least one Region");
        Self { endpoint: gateway, from: from.clone(), to: to.to_vec(), ..self.clone() }
    }

    pub(super) fn simulation(&self) -> &SimulationArguments {
        &self.simulation
    }

    pub(super) fn out(&self) -> Option<&Path> {
        self.out.as_deref()
    }

    fn endpoint(&self, region: &Region) -> Result<Endpoint> {
        Endpoint::parse(
            &self.endpoint.replace(REGION_PLACEHOLDER, region.as_str()),
            self.ca_file.as_deref(),
        )
    }
}

/// Runs the benchmark, shows the results and writes the report.
pub(super) async fn run(arguments: ReplicationArguments, show: Show<'_>) -> Result<Report> {
    arguments.check()?;
    if arguments.simulation.is_asked_for() {
        return simulated::run(&arguments, show).await;
    }
    let faults = FaultClient(arguments.endpoint(&arguments.from)?).list().await.ok();
    let one_way = |to: &Region| {
        let given = arguments.link_delay_ms.map(|millis| Duration::from_millis(millis.into()));
        given.or_else(|| Some(link_delays::one_way(faults.as_ref()?, &arguments.from, to)))
    };
    let results = measure_keys(&arguments, &one_way).await?;
    let document = Document::new("replication", &arguments, &results);
    let remarks = results.remarks().join("\n");
    let answers = lags::answers(&results.lags).join("\n");
    show(&format!("{}\n\n{answers}\n\n{}\n{remarks}\n", document.heading(), results.table()));
    if let Some(file) = &arguments.report {
        let content = page::of_keys(&results, arguments.from.as_str(), "");
        let delay = |to: &Region| {
            Some(format!(" Simulated delay to {to}: {} ms.", one_way(to)?.as_millis()))
        };
        let delays: String = arguments.to.iter().filter_map(delay).collect();
        let description =
            format!("{} keys, one at a time, at {}.{delays}", arguments.keys, arguments.endpoint);
        document.write_page(file, &description, page::verdict(&results), content)?;
    }
    let failure = if results.has_samples() {
        (!results.errors.is_empty()).then_some("some keys could not be measured")
    } else {
        Some("nothing could be measured")
    };
    Ok(Report { failure, ..document.finish(arguments.out())? })
}

/// Measures one key after the other; `one_way` returns the delay of messages to a Region, if it is
/// known.
pub(super) async fn measure_keys(
    arguments: &ReplicationArguments,
    one_way: &dyn Fn(&Region) -> Option<Duration>,
) -> Result<Results> {
    let mut bench = Bench::prepare(arguments)?;
    let measured = bench.measure().await;
    // even after an error, so that no keys are left over
    let scheduled = bench.clean_up().await;
    Ok(bench.results(measured?.summary(), one_way, scheduled))
}

struct Bench<'a> {
    arguments: &'a ReplicationArguments,
    credentials: ClientCredentials,
    endpoints: BTreeMap<Region, Endpoint>,
    clients: BTreeMap<Region, KmsClient>,
    lags: Lags,
    /// Keys of all Regions, in the order of creation.
    created: Vec<(Region, String)>,
    errors: Vec<String>,
    notes: Vec<String>,
}

impl<'a> Bench<'a> {
    fn prepare(arguments: &'a ReplicationArguments) -> Result<Self> {
        let credentials = arguments.credentials.resolve()?;
        let regions = std::iter::once(&arguments.from).chain(&arguments.to);
        let endpoints = regions
            .map(|region| Ok((region.clone(), arguments.endpoint(region)?)))
            .collect::<Result<BTreeMap<_, _>>>()?;
        let client = |(region, endpoint): (&Region, &Endpoint)| {
            (region.clone(), KmsClient::new(endpoint.clone(), credentials.clone(), region.clone()))
        };
        let clients = endpoints.iter().map(client).collect();
        let lags = Lags::default();
        let created = Vec::new();
        let errors = Vec::new();
        let notes = Vec::new();
        Ok(Self { arguments, credentials, endpoints, clients, lags, created, errors, notes })
    }

    /// Measures all keys; returns the durations of durable commits.
    async fn measure(&mut self) -> Result<Samples> {
        let commit = self.durable_commits().await?;
        let deadline = Instant::now() + self.arguments.max_time.0;
        let warmup = self.arguments.warmup_keys;
        let mut failures_in_a_row = 0;
        for at in 0..warmup + self.arguments.keys {
            if at == warmup {
                self.lags = Lags::default();
            }
            if Instant::now() > deadline {
                self.notes.push(format!(
                    "Stopped by --max-time after {at} of {} keys.",
                    warmup + self.arguments.keys
                ));
                break;
            }
            let measured = self.key().await;
            failures_in_a_row = if measured.is_ok() { 0 } else { failures_in_a_row + 1 };
            if let Err(error) = measured {
                self.errors.push(format!("{error:#}"));
            }
            if failures_in_a_row == FAILURES_IN_A_ROW_MAX {
                self.notes
                    .push(format!("Stopped after {FAILURES_IN_A_ROW_MAX} keys failed in a row."));
                break;
            }
        }
        Ok(commit)
    }

    /// Measures durable writes in the Region of the primary keys, including HTTP.
    async fn durable_commits(&mut self) -> Result<Samples> {
        let from = self.arguments.from.clone();
        let key_id = self.create(false).await?;
        let mut commits = Samples::default();
        for at in 0..COMMITS {
            // every description is different, because an unchanged one might not be written
            let request = UpdateKeyDescriptionRequest {
                key_id: key_id.clone(),
                description: format!("meridian bench {at}"),
            };
            let started = Instant::now();
            self.client(&from).call(request).await.context("measuring durable commits")?;
            commits.record(started.elapsed());
        }
        Ok(commits)
    }

    /// Measures one key: replicates it to every Region, then changes it.
    async fn key(&mut self) -> Result<()> {
        let key_id = self.create(true).await?;
        let mut members = vec![self.arguments.from.clone()];
        for to in self.arguments.to.clone() {
            self.replicate(&key_id, &to, &members)
                .await
                .with_context(|| format!("replicating to {to}"))?;
            members.push(to);
        }
        self.rotate(&key_id).await
    }

    /// Replicates a key, and waits until the replica is visible in its own Region and in the
    /// Regions that had the key before.
    async fn replicate(&mut self, key_id: &str, to: &Region, members: &[Region]) -> Result<()> {
        let request = ReplicateKeyRequest {
            key_id: key_id.to_owned(),
            replica_region: to.to_string(),
            ..ReplicateKeyRequest::default()
        };
        let from = self.arguments.from.clone();
        let started = Instant::now();
        self.client(&from).call(request).await?;
        let answered = Instant::now();
        self.created.push((to.clone(), key_id.to_owned()));
        self.lags.record(Measure::ReplicateCall, to.as_str(), answered - started);
        let sight_in = |region: &Region| match region {
            region if region == to => Some(Condition::Enabled),
            region => members.contains(region).then(|| Condition::ReplicaIn(to.clone())),
        };
        for (region, seen) in self.watch(key_id, sight_in).await {
            let seen = seen.with_context(|| format!("watching {region}"))?;
            if region == *to {
                self.lags.record(Measure::CallUntilEnabled, region.as_str(), seen.at - started);
                self.lags.record_observation(
                    Measure::AnswerUntilEnabled,
                    region.as_str(),
                    answered,
                    seen,
                );
            } else {
                self.lags.record_observation(
                    Measure::ReplicaListed,
                    region.as_str(),
                    answered,
                    seen,
                );
            }
        }
        Ok(())
    }

    /// Changes a shared property of the primary key, and waits until it is visible in the other
    /// Regions. Skipped with a note if the server does not support rotation.
    async fn rotate(&mut self, key_id: &str) -> Result<()> {
        let from = self.arguments.from.clone();
        let request =
            EnableKeyRotationRequest { key_id: key_id.to_owned(), rotation_period_in_days: None };
        let started = Instant::now();
        match self.client(&from).call(request).await {
            Err(error) if error.has_code("UnsupportedOperationException") => {
                let note = format!("Not measured: rotation status. {error}");
                self.notes.retain(|known| *known != note);
                self.notes.push(note);
                return Ok(());
            }
            response => response.map(drop)?,
        }
        let answered = Instant::now();
        let mut last = None;
        for (region, seen) in
            self.watch(key_id, |region| (*region != from).then_some(Condition::Rotation)).await
        {
            let seen =
                seen.with_context(|| format!("watching {region} for the rotation status"))?;
            self.lags.record_observation(Measure::RotationStatus, region.as_str(), answered, seen);
            last = last.max(Some(seen.at));
        }
        if let Some(last) = last {
            self.lags.record(Measure::ChangeEverywhere, EVERYWHERE, last - started);
        }
        Ok(())
    }

    /// Polls several Regions at the same time.
    async fn watch(
        &mut self,
        key_id: &str,
        sight_in: impl Fn(&Region) -> Option<Condition>,
    ) -> Vec<(Region, Result<Observation, WatchError>)> {
        let pace = PollOptions {
            interval: self.arguments.poll_interval.0,
            timeout: self.arguments.timeout.0,
        };
        let watches = self.clients.iter_mut().filter_map(|(region, client)| {
            let sight = sight_in(region)?;
            Some(async move { (region.clone(), watch(client, key_id, &sight, pace).await) })
        });
        join_all(watches).await
    }

    async fn create(&mut self, multi_region: bool) -> Result<String> {
        let from = self.arguments.from.clone();
        let key = keys::create(self.client(&from), multi_region).await?;
        self.created.push((from, key.key_id.clone()));
        Ok(key.key_id)
    }

    fn client(&mut self, region: &Region) -> &mut KmsClient {
        self.clients.get_mut(region).expect("there is a client for --from and each of --to")
    }

    /// Schedules the deletion of replicas first, because a primary key is deleted only after them.
    async fn clean_up(&self) -> usize {
        let mut scheduled = 0;
        for region in self.arguments.to.iter().chain([&self.arguments.from]) {
            let of_region = self.created.iter().filter(|(created_in, _)| created_in == region);
            let key_ids: Vec<String> = of_region.map(|(_, key_id)| key_id.clone()).collect();
            let endpoint = &self.endpoints[region];
            let connect =
                || KmsClient::new(endpoint.clone(), self.credentials.clone(), region.clone());
            scheduled += keys::schedule_deletion(connect, &key_ids).await;
        }
        scheduled
    }

    fn results(
        &mut self,
        commit: Option<Summary>,
        one_way: &dyn Fn(&Region) -> Option<Duration>,
        keys_scheduled_for_deletion: usize,
    ) -> Results {
        let limits = |place: &str| {
            let regions =
                self.arguments.to.iter().filter(|it| [it.as_str(), EVERYWHERE].contains(&place));
            Some(Limits { delay: regions.filter_map(one_way).max()?, commit: commit?.p50 })
        };
        let lags = std::mem::take(&mut self.lags);
        Results {
            durable_commit: commit,
            lags: lags.rows(limits),
            granularity: lags.granularity.summary(),
            keys_created: self.created.len(),
            keys_scheduled_for_deletion,
            errors: std::mem::take(&mut self.errors),
            notes: std::mem::take(&mut self.notes),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::test_server::TestServer;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: ReplicationArguments,
    }

    fn parse(line: &[&str]) -> Result<ReplicationArguments> {
        let line = Line::try_parse_from([&["bench"], line].concat())?;
        line.arguments.check().map(|()| line.arguments)
    }

    #[test]
    fn regions_are_told_apart() {
        for (line, part) in [
            (&["--to", "us-east-1"][..], "already the --from Region"),
            (&["--to", "us-west-2,eu-west-1,us-west-2"], "us-west-2 twice"),
            (&["--poll-interval", "0s"], "--poll-interval"),
            (&["--key-count", "0"], "0"),
        ] {
            let error = parse(line).err().map(|error| error.to_string());
            assert!(
                error.as_deref().is_some_and(|text| text.contains(part)),
                "{line:?}: {error:?}"
            );
        }
    }

    #[test]
    fn an_endpoint_may_name_its_region() {
        let arguments = parse(&["--endpoint", "http://kms.{region}.test:7600"]).expect("valid");
        let endpoint = arguments.endpoint(&arguments.from).expect("a URL");
        assert_eq!(endpoint.authority(), "kms.us-east-1.test:7600");
    }

    async fn report(
        server: &TestServer,
        more: &[&str],
    ) -> (Result<(), &'static str>, serde_json::Value) {
        let folder = tempfile::tempdir().expect("a folder");
        let json = folder.path().join("report.json");
        let url = server.url();
        let line = [
            &[
                "--endpoint",
                &url,
                "--access-key",
                "test",
                "--secret-key",
                "test",
                "--out",
                json.to_str().expect("text"),
            ],
            more,
        ];
        let outcome = run(parse(&line.concat()).expect("valid"), &|_| {}).await;
        let outcome = outcome.expect("a report").failure.map_or(Ok(()), Err);
        let written = std::fs::read(json).expect("written");
        (outcome, serde_json::from_slice(&written).expect("JSON"))
    }

    #[tokio::test]
    async fn a_whole_run_against_a_server() {
        let server = TestServer::start().await;
        server.know_rotation();
        let (outcome, report) =
            report(&server, &["--key-count", "2", "--link-delay-ms", "10"]).await;
        outcome.expect("measured");
        let lags = report["results"]["lags"].as_array().expect("rows");
        let measures: Vec<_> = lags
            .iter()
            .map(|row| (row["measure"].as_str(), row["latency"]["count"].as_u64()))
            .collect();
        assert_eq!(
            measures,
            [
                (Some("ReplicateKey call"), Some(2)),
                (Some("ReplicateKey call"), Some(2)),
                (Some("answer until Enabled"), Some(2)),
                (Some("answer until Enabled"), Some(2)),
                (Some("call until Enabled"), Some(2)),
                (Some("call until Enabled"), Some(2)),
                (Some("replica listed"), Some(4)),
                (Some("replica listed"), Some(2)),
                (Some("rotation status"), Some(2)),
                (Some("rotation status"), Some(2)),
                (Some("shared change"), Some(2)),
            ]
        );
        assert!(lags[4]["limit_us"].as_f64() > Some(40_000.0), "two round trips of 20 ms");
        assert_eq!(report["results"]["errors"], serde_json::json!([]));
        assert_eq!(
            report["results"]["keys_created"],
            report["results"]["keys_scheduled_for_deletion"]
        );
    }

    #[tokio::test]
    async fn a_server_without_rotation_is_measured_without_it() {
        let server = TestServer::start().await;
        let (outcome, report) = report(&server, &["--key-count", "2"]).await;
        outcome.expect("replicas were measured");
        let notes = report["results"]["notes"].as_array().expect("texts");
        assert_eq!(notes.len(), 1, "once, not for each key: {notes:?}");
        assert!(
            notes[0].as_str().is_some_and(|text| text.contains("EnableKeyRotation")),
            "{notes:?}"
        );
        assert_eq!(report["results"]["errors"], serde_json::json!([]));
    }

    #[tokio::test]
    async fn a_run_that_keeps_failing_ends_and_says_why() {
        let server = TestServer::start().await;
        let (outcome, report) =
            report(&server, &["--key-count", "50", "--to", "ap-northeast-1"]).await;
        outcome.expect_err("the server refuses that Region");
        let errors = report["results"]["errors"].as_array().expect("texts");
        assert_eq!(errors.len(), FAILURES_IN_A_ROW_MAX);
        let expected = "replicating to ap-northeast-1: ReplicateKey: ValidationException";
        assert!(errors[0].as_str().is_some_and(|text| text.starts_with(expected)), "{errors:?}");
        assert_eq!(report["results"]["notes"][0], "Stopped after 3 keys failed in a row.");
    }
}

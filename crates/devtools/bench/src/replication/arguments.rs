//! The command line of `meridian bench replication`, and what is checked before anything runs.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use meridian_client::Endpoint;
use meridian_model::Region;
use meridian_system::shown_text::server_url;
use meridian_system::time_text::DurationArgument;
use serde::Serialize;

use super::checks::Threshold;
use super::intervals::BLOCKS;
use super::schedule::Load;
use crate::arguments::Credentials;
use crate::report::check_files;
use crate::simulated::{SimulatedCase, SimulationArguments};

/// Placeholder for the Region in an endpoint.
const REGION_PLACEHOLDER: &str = "{region}";
const DEFAULT_RATE: u32 = 100;
const DEFAULT_DURATION: Duration = Duration::from_secs(10);
/// The most keys that a steady load may need.
const LOAD_KEYS_MAX: usize = 20_000;

/// Arguments of `meridian bench replication`.
#[derive(Clone, Debug, Args, Serialize)]
pub struct ReplicationArguments {
    /// URL of a gateway that serves all Regions. To use a separate endpoint for each Region, put
    /// {region} in the URL.
    #[arg(long, default_value = "http://127.0.0.1:7600")]
    #[arg(value_name = "URL")]
    #[arg(value_parser = server_url)]
    pub(super) endpoint: String,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long = "ca", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) credentials: Credentials,
    /// Region to create the primary keys in.
    #[arg(long, value_name = "REGION", default_value = "us-east-1")]
    pub(super) from: Region,
    /// Comma-separated list of Regions to replicate to.
    #[arg(
        long,
        value_name = "REGIONS",
        value_delimiter = ',',
        default_value = "us-west-2,eu-west-1"
    )]
    pub(super) to: Vec<Region>,
    /// Number of keys to measure.
    #[arg(long = "key-count", value_name = "N")]
    #[arg(default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(super) keys: u16,
    /// Number of warm-up keys to replicate before measuring starts.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=100))]
    #[arg(value_name = "N")]
    pub(super) warmup_keys: u16,
    /// Shared changes per second in the `changes` case, 100 by default. Without --cases, this
    /// option selects that case alone.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=20_000))]
    rate: Option<u32>,
    /// How long the `changes` case measures, 10s by default. Without --cases, this option selects
    /// that case alone.
    #[arg(long, value_name = "DURATION")]
    duration: Option<DurationArgument>,
    /// Fail if a lag is above this limit, such as p99=65ms. The figure can be median, p90, p99 or
    /// max. You can repeat this option.
    #[arg(long = "threshold", value_name = "FIGURE=DURATION")]
    pub(super) thresholds: Vec<Threshold>,
    /// Compare with an earlier run's --out file, and fail if this run is clearly slower.
    #[arg(long, value_name = "FILE")]
    pub(super) baseline: Option<PathBuf>,
    /// How often to poll each Region.
    #[arg(long, value_name = "DURATION", default_value = "1ms")]
    pub(super) poll_interval: DurationArgument,
    /// How long to wait for a change before counting it as failed.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub(super) timeout: DurationArgument,
    /// One-way delay between the cluster's Regions, in milliseconds. The report shows it as the
    /// physical limit. Defaults to the delay that a test cluster simulates.
    #[arg(long, value_name = "MS")]
    pub(super) link_delay_ms: Option<u16>,
    /// Stop sending new requests in a case after this long.
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    pub(super) max_time: DurationArgument,
    /// Write a JSON report to this file.
    #[arg(long, value_name = "FILE")]
    #[serde(rename = "json")]
    pub(super) out: Option<PathBuf>,
    /// Write an HTML report to this file.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub(super) report: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) simulation: SimulationArguments,
}

impl ReplicationArguments {
    /// Chooses the cases, unless they are given, and refuses options that can't take effect.
    pub(super) fn checked(mut self) -> Result<Self> {
        let has_load = self.rate.is_some() || self.duration.is_some();
        self.simulation.choose_cases(has_load)?;
        self.check_files()?;
        ensure!(
            !self.poll_interval.0.is_zero(),
            "--poll-interval must not be zero, because continuous polling would slow down the \
             cluster"
        );
        ensure!(!self.timeout.0.is_zero(), "--timeout must not be zero");
        for (at, region) in self.to.iter().enumerate() {
            ensure!(
                *region != self.from,
                "--to must not contain {region}, which is already the --from Region"
            );
            ensure!(!self.to[..at].contains(region), "--to contains {region} twice");
        }
        if self.simulation.has(SimulatedCase::Changes) {
            self.check_load()?;
        }
        self.check_sample_counts()?;
        Ok(self)
    }

    fn check_files(&self) -> Result<()> {
        let outputs = [self.out.as_deref(), self.report.as_deref(), self.simulation.plot()];
        check_files(outputs)?;
        // A slow run would replace the baseline, and the next one would pass.
        let mut named = BTreeSet::new();
        for file in outputs.into_iter().chain([self.baseline.as_deref()]).flatten() {
            let place = file.canonicalize().or_else(|_| std::path::absolute(file))?;
            ensure!(
                named.insert(place),
                "{} is named twice; each option needs a file of its own",
                file.display()
            );
        }
        Ok(())
    }

    fn check_load(&self) -> Result<()> {
        let load = self.load();
        ensure!(load.duration < self.max_time.0, "--duration must be shorter than --max-time");
        ensure!(load.watched() > 0, "--duration is too short to watch a single change");
        ensure!(
            load.keys() <= LOAD_KEYS_MAX,
            "this load needs more than {LOAD_KEYS_MAX} keys; lower --rate or --duration"
        );
        Ok(())
    }

    /// A check that passed for lack of samples would be a false success.
    fn check_sample_counts(&self) -> Result<()> {
        let cases = [
            (
                SimulatedCase::Keys,
                usize::from(self.keys),
                "raise --key-count, or leave out that case",
            ),
            (SimulatedCase::Changes, self.load().watched(), "raise --duration"),
        ];
        let cases: Vec<_> = cases.iter().filter(|(case, ..)| self.simulation.has(*case)).collect();
        let thresholds = self.thresholds.iter().map(|threshold| {
            (format!("--threshold {threshold}"), threshold.statistic.samples_needed())
        });
        let baseline = self.baseline.iter().map(|_| ("--baseline".to_owned(), BLOCKS));
        for (option, needed) in thresholds.chain(baseline) {
            ensure!(!cases.is_empty(), "{option} applies only to the cases keys and changes");
            for (case, samples, remedy) in &cases {
                ensure!(
                    *samples >= needed,
                    "{option} needs {needed} samples, but the case {case} takes {samples}; {remedy}"
                );
            }
        }
        Ok(())
    }

    pub(crate) fn load(&self) -> Load {
        let duration = self.duration.map_or(DEFAULT_DURATION, |given| given.0);
        Load::new(self.rate.unwrap_or(DEFAULT_RATE), duration, self.poll_interval.0)
    }

    pub(super) fn endpoint(&self, region: &Region) -> Result<Endpoint> {
        let url = self.endpoint.replace(REGION_PLACEHOLDER, region.as_str());
        Endpoint::parse(&url, self.ca_file.as_deref())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: ReplicationArguments,
    }

    pub(crate) fn parse(line: &str) -> Result<ReplicationArguments> {
        let words = std::iter::once("bench").chain(line.split_whitespace());
        Line::try_parse_from(words)?.arguments.checked()
    }

    #[test]
    fn options_that_cannot_take_effect_are_refused() {
        for (line, part) in [
            ("--to us-east-1", "already the --from Region"),
            ("--to us-west-2,eu-west-1,us-west-2", "us-west-2 twice"),
            ("--poll-interval 0s", "--poll-interval"),
            ("--key-count 0", "0"),
            ("--baseline old.json --out ./old.json", "named twice"),
            ("--rate 10 --cases keys", "the case changes"),
            ("--cases bulk", "needs --delay"),
            ("--duration 0s", "too short"),
            ("--duration 1h", "--max-time"),
            ("--threshold p99=65ms", "needs 500 samples, but the case keys takes 20"),
            ("--threshold p99=65ms --duration 4s", "the case changes takes 400"),
            ("--threshold p98=65ms", "p99=65ms"),
            ("--baseline old.json --key-count 9", "needs 10 samples"),
            ("--baseline old.json --delay 1ms --cases bulk", "only to the cases"),
        ] {
            let error = parse(line).expect_err(line).to_string();
            assert!(error.contains(part), "{line}: {error}");
        }
    }

    #[test]
    fn an_endpoint_may_name_its_region() {
        let arguments = parse("--endpoint http://kms.{region}.test:7600").expect("valid");
        let endpoint = arguments.endpoint(&arguments.from).expect("a URL");
        assert_eq!(endpoint.authority(), "kms.us-east-1.test:7600");
    }
}

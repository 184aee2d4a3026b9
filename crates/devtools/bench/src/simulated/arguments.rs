//! Arguments of a simulation: links, Regions, cases and their sizes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use meridian_faults::Percent;
use meridian_faults::links::{LOSS_MAX, LinkConditions};
use meridian_model::Region;
use meridian_system::time_text::DurationArgument;
use serde::Serialize;

/// Regions of a simulation; with fewer Regions, the first ones. The primary keys are in the first
/// Region.
const REGIONS: [&str; 5] = ["us-east-1", "us-west-2", "eu-west-1", "ap-southeast-1", "sa-east-1"];

/// Arguments for simulated links; all of them need `--delay`.
#[derive(Clone, Debug, Args, Serialize)]
pub struct SimulationArguments {
    /// Comma-separated list of one-way delays to simulate between Regions. The benchmark starts its
    /// own in-process cluster for each delay.
    #[arg(
        long, value_name = "DURATIONS",
        value_delimiter = ',',
        conflicts_with_all = [
            "endpoint", "ca_file", "access_key", "secret_key", "from", "to", "link_delay_ms"
        ]
    )]
    delay: Vec<DurationArgument>,
    /// Maximum random delay to add to each message.
    #[arg(long, default_value = "0ms", requires = "delay")]
    #[arg(value_name = "DURATION")]
    jitter: DurationArgument,
    /// Percentage of messages to drop. As with TCP, a dropped message is retransmitted and arrives
    /// at least 200 ms late.
    #[arg(long, default_value = "0%", requires = "delay", value_parser = parse_loss)]
    #[arg(value_name = "PERCENT")]
    loss: Percent,
    /// Number of Regions to simulate.
    #[arg(
        long = "region-count",
        value_name = "N",
        default_value_t = 3,
        requires = "delay",
        value_parser = clap::value_parser!(u8).range(1..=5)
    )]
    regions: u8,
    /// Number of nodes in each Region.
    #[arg(
        long, value_name = "N",
        default_value_t = 3,
        requires = "delay",
        value_parser = clap::value_parser!(u8).range(1..=7)
    )]
    nodes_per_region: u8,
    /// Random seed for jitter and message loss.
    #[arg(long = "random-seed", value_name = "N")]
    #[arg(default_value_t = 1, requires = "delay")]
    seed: u64,
    /// Comma-separated list of cases to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_values_t = SimulatedCase::USUAL,
        requires = "delay"
    )]
    cases: Vec<SimulatedCase>,
    /// Number of keys to replicate to every Region and then promote.
    #[arg(
        long, value_name = "N",
        default_value_t = 10_000,
        requires = "delay",
        value_parser = clap::value_parser!(u32).range(1..=100_000)
    )]
    bulk_keys: u32,
    /// Number of shared changes to make in a burst, and while a Region is disconnected. Each change
    /// affects a different key.
    #[arg(
        long, value_name = "N",
        default_value_t = 1_000,
        requires = "delay",
        value_parser = clap::value_parser!(u32).range(1..=100_000)
    )]
    burst: u32,
    /// How long a Region stays disconnected before it catches up, measured on the cluster's virtual
    /// clock.
    #[arg(long, default_value = "10m", requires = "delay")]
    #[arg(value_name = "DURATION")]
    away: DurationArgument,
    /// Maximum number of concurrent requests.
    #[arg(
        long, value_name = "N",
        default_value_t = 128,
        requires = "delay",
        value_parser = clap::value_parser!(u16).range(1..=1024)
    )]
    clients: u16,
    /// Write an SVG chart to this file, showing each link's lag while the last Region fails and
    /// recovers. Uses the first --delay value.
    #[arg(long, value_name = "FILE", requires = "delay")]
    plot: Option<PathBuf>,
    /// How long the Region is down in the chart. The chart also covers a third of this time before
    /// and after the outage.
    #[arg(long, default_value = "30s", requires = "plot")]
    #[arg(value_name = "DURATION")]
    plot_outage: DurationArgument,
}

/// Cases for simulated links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SimulatedCase {
    /// Replicate and change keys one at a time, measuring from the client.
    Keys,
    /// Make shared changes one at a time, measuring inside the cluster.
    Changes,
    /// Replicate many keys at once.
    Bulk,
    /// Make many shared changes at once.
    Burst,
    /// Disconnect a Region and measure how long it takes to catch up.
    CatchUp,
    /// Stop the primary Region and promote all keys in another Region.
    Promotion,
    /// Like `promotion`, which it replaces, but using automatic failover.
    Takeover,
}

impl SimulatedCase {
    const USUAL: [Self; 6] =
        [Self::Keys, Self::Changes, Self::Bulk, Self::Burst, Self::CatchUp, Self::Promotion];

    /// Returns whether the case needs the keys of [`SimulatedCase::Bulk`].
    pub(super) fn needs_many_keys(self) -> bool {
        !matches!(self, Self::Keys | Self::Changes)
    }
}

impl SimulationArguments {
    pub(crate) fn is_asked_for(&self) -> bool {
        !self.delay.is_empty()
    }

    /// Returns the link conditions of each cluster.
    pub(super) fn conditions(&self) -> impl Iterator<Item = LinkConditions> + '_ {
        let jitter = self.jitter.0;
        let loss = self.loss;
        self.delay.iter().map(move |delay| LinkConditions { delay: delay.0, jitter, loss })
    }

    pub(super) fn regions(&self) -> Vec<Region> {
        let name = |name: &&str| name.parse().expect("every constant is a Region");
        REGIONS.iter().take(self.regions.into()).map(name).collect()
    }

    /// Returns the witness that two Regions need for a takeover.
    pub(super) fn witness(&self) -> Option<Region> {
        meridian_dev::witness_for(&self.regions()).filter(|_| self.has(SimulatedCase::Takeover))
    }

    pub(super) fn nodes_per_region(&self) -> u64 {
        self.nodes_per_region.into()
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }

    pub(super) fn has(&self, case: SimulatedCase) -> bool {
        self.cases.contains(&case)
    }

    pub(super) fn needs_many_keys(&self) -> bool {
        self.regions > 1 && self.cases.iter().any(|case| case.needs_many_keys())
    }

    /// Returns the mean one-way time of a message without loss.
    pub(super) fn mean_one_way(conditions: LinkConditions) -> Duration {
        conditions.delay + conditions.jitter / 2
    }

    pub(super) fn bulk_keys(&self) -> usize {
        self.bulk_keys.try_into().unwrap_or(usize::MAX)
    }

    pub(super) fn burst(&self) -> usize {
        self.burst.try_into().unwrap_or(usize::MAX)
    }

    pub(super) fn away(&self) -> Duration {
        self.away.0
    }

    pub(super) fn clients(&self) -> usize {
        self.clients.into()
    }

    pub(super) fn plot(&self) -> Option<&Path> {
        self.plot.as_deref()
    }

    pub(super) fn plot_outage(&self) -> Duration {
        self.plot_outage.0
    }
}

fn parse_loss(text: &str) -> Result<Percent, String> {
    let loss = text.parse().ok().filter(|loss| *loss <= LOSS_MAX);
    loss.ok_or_else(|| format!("'{text}' is not a percentage from 0% to {LOSS_MAX}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::ReplicationArguments;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: ReplicationArguments,
    }

    fn parse(line: &str) -> Result<SimulationArguments, clap::Error> {
        let line = Line::try_parse_from(std::iter::once("bench").chain(line.split_whitespace()))?;
        Ok(line.arguments.simulation().clone())
    }

    #[test]
    fn a_list_of_delays_makes_a_list_of_links() {
        let arguments =
            parse("--delay 1ms,50ms,150ms --jitter 5ms --loss 1% --region-count 5").expect("valid");
        let conditions: Vec<LinkConditions> = arguments.conditions().collect();
        assert_eq!(
            conditions.iter().map(|links| links.delay.as_millis()).collect::<Vec<_>>(),
            [1, 50, 150]
        );
        let loss = "1%".parse().expect("a share");
        assert!(
            conditions
                .iter()
                .all(|links| links.jitter == Duration::from_millis(5) && links.loss == loss)
        );
        assert_eq!(arguments.regions().len(), 5);
    }

    #[test]
    fn without_a_delay_nothing_is_simulated() {
        assert!(!parse("").expect("valid").is_asked_for());
        for line in
            ["--jitter 5ms", "--loss 1%", "--region-count 2", "--bulk-keys 5", "--plot a.svg"]
        {
            assert!(parse(line).is_err(), "{line} needs --delay");
        }
    }

    #[test]
    fn a_simulation_refuses_options_for_running_clusters() {
        for other in
            ["--endpoint http://h:1", "--from eu-west-1", "--to eu-west-1", "--link-delay-ms 5"]
        {
            assert!(parse(&format!("--delay 1ms {other}")).is_err(), "{other}");
        }
        for wrong in
            ["--region-count 0", "--region-count 6", "--loss 60%", "--bulk-keys 0", "--cases none"]
        {
            assert!(parse(&format!("--delay 1ms {wrong}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn one_region_has_nothing_to_replicate() {
        assert!(!parse("--delay 1ms --region-count 1").expect("valid").needs_many_keys());
        assert!(!parse("--delay 1ms --cases keys").expect("valid").needs_many_keys());
        assert!(parse("--delay 1ms --cases catch-up").expect("valid").needs_many_keys());
    }
}

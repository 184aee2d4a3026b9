//! Arguments of a simulation: links, Regions, cases and their sizes.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args, ValueEnum};
use meridian_faults::Percent;
use meridian_faults::links::LinkConditions;
use meridian_model::Region;
use meridian_system::time_text::DurationArgument;
use serde::{Deserialize, Serialize};

use super::network::{Network, Pair, parse_loss};

/// With more, a handshake would take longer than a link waits for it.
const ONE_WAY_MAX: Duration = Duration::from_millis(1_400);

/// Regions of a simulation; with fewer Regions, the first ones. The primary keys are in the first
/// Region.
const REGIONS: [&str; 5] = ["us-east-1", "us-west-2", "eu-west-1", "ap-southeast-1", "sa-east-1"];

/// Arguments for simulated links; all of them but `--cases` need `--delay`.
#[derive(Clone, Debug, Args, Serialize)]
// Without this group, an option that conflicts with --delay would waive the need for it.
#[command(group = ArgGroup::new("simulated")
    .multiple(true)
    .args([
        "delay", "jitter", "loss", "links", "regions", "nodes_per_region", "seed", "bulk_keys",
        "burst", "away", "clients", "plot", "plot_outage",
    ])
    .conflicts_with_all([
        "endpoint", "ca_file", "access_key", "secret_key", "from", "to", "link_delay_ms",
    ]))]
pub struct SimulationArguments {
    /// Comma-separated list of one-way delays to simulate between Regions. The benchmark starts its
    /// own in-process cluster for each delay.
    #[arg(long, value_name = "DURATIONS", value_delimiter = ',')]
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
    /// Different conditions for one pair of Regions, such as
    /// us-east-1,eu-west-1,delay=40ms,jitter=5ms,loss=1%. You can repeat this option.
    #[arg(long = "link", value_name = "PAIR", requires = "delay")]
    links: Vec<Pair>,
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
    /// Comma-separated list of cases to measure. A running cluster supports `keys`, the default,
    /// and `changes`. With --delay, the default is all cases but `takeover`.
    #[arg(long, value_enum, value_delimiter = ',')]
    cases: Vec<SimulatedCase>,
    /// Number of keys in the cases `bulk`, `promotion` and `takeover`.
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

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SimulatedCase {
    /// Replicate keys and change each once, without other load.
    Keys,
    /// Make shared changes at a steady rate.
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

    /// Returns whether the case reaches into the cluster.
    const fn needs_own_cluster(self) -> bool {
        !matches!(self, Self::Keys | Self::Changes)
    }
}

impl fmt::Display for SimulatedCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no case is hidden").get_name())
    }
}

impl SimulationArguments {
    pub(crate) fn is_asked_for(&self) -> bool {
        !self.delay.is_empty()
    }

    /// Fills in the default cases, and checks that these options fit together.
    pub(crate) fn choose_cases(&mut self, has_load: bool) -> Result<()> {
        if self.cases.is_empty() {
            self.cases = match (has_load, self.is_asked_for()) {
                (true, _) => vec![SimulatedCase::Changes],
                (false, true) => SimulatedCase::USUAL.into(),
                (false, false) => vec![SimulatedCase::Keys],
            };
        }
        ensure!(
            !has_load || self.has(SimulatedCase::Changes),
            "--rate and --duration apply only to the case changes"
        );
        for case in self.cases.iter().filter(|case| case.needs_own_cluster()) {
            ensure!(self.is_asked_for(), "the case {case} needs --delay");
        }
        self.check_networks()
    }

    fn check_networks(&self) -> Result<()> {
        let known = self.regions();
        for (at, Pair { regions, .. }) in self.links.iter().enumerate() {
            let names = REGIONS[..known.len()].join(", ");
            for region in regions {
                ensure!(
                    known.contains(region),
                    "--link names {region}, but the Regions are {names}"
                );
            }
            let is_repeated = self.links[..at]
                .iter()
                .any(|earlier| regions.iter().all(|region| earlier.regions.contains(region)));
            ensure!(!is_repeated, "--link names {} and {} twice", regions[0], regions[1]);
        }
        for network in self.networks() {
            ensure!(
                network.all_conditions().all(|link| link.delay + link.jitter <= ONE_WAY_MAX),
                "delay and jitter must not add up to more than {} ms, or no link can connect",
                ONE_WAY_MAX.as_millis()
            );
        }
        Ok(())
    }

    /// Returns the network of each cluster.
    pub(crate) fn networks(&self) -> impl Iterator<Item = Network<'_>> {
        self.delay.iter().map(|delay| Network {
            usual: LinkConditions { delay: delay.0, jitter: self.jitter.0, loss: self.loss },
            pairs: &self.links,
        })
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

    pub(crate) fn has(&self, case: SimulatedCase) -> bool {
        self.cases.contains(&case)
    }

    /// Returns the number of replicated keys that the cases inside the cluster need.
    pub(super) fn many_keys(&self) -> usize {
        use SimulatedCase::{Bulk, Burst, CatchUp, Promotion, Takeover};

        if self.regions == 1 {
            0
        } else if [Bulk, Promotion, Takeover].into_iter().any(|case| self.has(case)) {
            self.bulk_keys.try_into().unwrap_or(usize::MAX)
        } else if self.has(Burst) || self.has(CatchUp) {
            self.burst()
        } else {
            0
        }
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

    pub(crate) fn plot(&self) -> Option<&Path> {
        self.plot.as_deref()
    }

    pub(super) fn plot_outage(&self) -> Duration {
        self.plot_outage.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<SimulationArguments> {
        Ok(crate::replication::arguments::tests::parse(line)?.simulation)
    }

    #[test]
    fn each_delay_makes_a_network_and_a_pair_can_differ() {
        let line = "--delay 1ms,50ms --jitter 5ms --link eu-west-1,us-east-1,delay=80ms,loss=1%";
        let arguments = parse(line).expect("valid");
        let networks: Vec<_> = arguments.networks().collect();
        assert_eq!(
            networks[1].to_string(),
            "50 ms one way, up to 5 ms of jitter; between eu-west-1 and us-east-1, 80 ms one way, \
             up to 5 ms of jitter, 1% lost"
        );
        let regions = arguments.regions();
        let links = networks[0].links(1);
        let delays = [(0, 1), (0, 2), (2, 0), (1, 2)]
            .map(|(from, to)| links.conditions(&regions[from], &regions[to]).delay.as_millis());
        assert_eq!(delays, [1, 80, 80, 1]);
    }

    #[test]
    fn without_a_delay_nothing_is_simulated() {
        assert!(!parse("").expect("valid").is_asked_for());
        for line in
            ["--jitter 5ms", "--loss 1%", "--region-count 2", "--bulk-keys 5", "--plot a.svg"]
        {
            assert!(parse(line).is_err(), "{line} needs --delay");
            assert!(parse(&format!("{line} --to eu-west-1")).is_err(), "{line} needs --delay");
        }
    }

    #[test]
    fn a_simulation_refuses_what_it_cannot_do() {
        for wrong in [
            "--endpoint http://h:1",
            "--from eu-west-1",
            "--to eu-west-1",
            "--link-delay-ms 5",
            "--region-count 0",
            "--region-count 6",
            "--loss 60%",
            "--jitter 2s",
            "--bulk-keys 0",
            "--cases none",
            "--link us-east-1,eu-west-1",
            "--link us-east-1,us-east-1,delay=1ms",
            "--link us-east-1,sa-east-1,delay=1ms",
            "--link us-east-1,eu-west-1,speed=1ms",
            "--link us-east-1,eu-west-1,delay=1ms --link eu-west-1,us-east-1,loss=1%",
        ] {
            assert!(parse(&format!("--delay 1ms {wrong}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_case_gets_only_the_keys_that_it_needs() {
        for (options, keys) in [
            ("--region-count 1", 0),
            ("--cases keys", 0),
            ("--rate 5", 0),
            ("--cases changes,burst", 1_000),
            ("--cases catch-up --burst 7", 7),
            ("--cases burst,promotion", 10_000),
        ] {
            assert_eq!(parse(&format!("--delay 1ms {options}")).expect("valid").many_keys(), keys);
        }
    }
}

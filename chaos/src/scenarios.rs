//! The scenarios: faults of a cluster while clients send requests, and the course of a run.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use meridian_fuzz_support::Seed;
use meridian_reports::checks::{self, Check};
use meridian_reports::report::{Findings, Report, StepKind, StepRun};
use meridian_system::time_text::millis;
use tokio::time::sleep;

use crate::binaries::Binary;
use crate::careless::Careless;
use crate::clients::Clients;
use crate::clocks::{self, Clocks};
use crate::cluster::{Cluster, REGIONS};
use crate::disks::{self, Disks};
use crate::key_stores::{self, KeyStores};
use crate::leader_change::Followers;
use crate::multi_region_keys::MultiRegionKeys;
use crate::robustness::Robustness;
use crate::versions::Versions;
use crate::{copies, disasters};

/// Time after the end of a fault within which a Region must acknowledge writes again.
pub(crate) const RECOVERY: Duration = Duration::from_secs(30);
/// Number of acknowledged writes between two faults.
pub(crate) const WRITES_BETWEEN: u64 = 50;

/// A fault of a Region of three nodes, or of one of two such Regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// The leader is killed and restarted.
    LeaderKilled,
    /// The leader and the other nodes cannot reach each other.
    LeaderIsolated,
    /// The leader can send messages, but receives none.
    LeaderDeaf,
    /// The process of the leader is suspended and resumed.
    LeaderFrozen,
    /// All nodes are killed at once and restarted.
    AllKilled,
    /// Connections between nodes are cut and restored at random.
    Flapping,
    /// All of these at random, several at once, also without a majority.
    Storm,
    /// All nodes of the Region of the primaries are killed, its replicas are promoted by a forced
    /// failover, and the Region returns.
    RegionLost,
    /// The links between the Regions are cut while primaries move to the other Region.
    LinksCut,
    /// The clock of one node at a time jumps, stops or runs fast. At the end all clocks jump
    /// together.
    ClockJumps,
    /// A node gets an old copy of its data while the only other node with the newest entries cannot
    /// be reached.
    RestoredCopy,
    /// The disk of the leader is full, then the disks of all nodes.
    DiskFull,
    /// A Region of the released version is upgraded node by node, while the leadership moves
    /// between the versions.
    MixedVersions,
    /// An XKS proxy hangs and HSMs disappear, and both return. The leader is killed while it
    /// connects the key stores.
    KeyStoreFails,
    /// The leader loses its disk, is removed, and joins as a new node.
    NodeReplaced,
    /// Two nodes lose their disks, and the Region is recovered from the third one.
    MajorityLost,
    /// The Region of the primaries loses all disks, is restored from a backup, and gets its
    /// primaries back.
    RestoredRegion,
    /// An operator runs random commands in the first of two Regions: backups, restores, recoveries,
    /// starts with empty or old disks, promotions, admissions, and changes of slots and members.
    CarelessOperator,
    /// Random combinations of partitions, crashes, pauses, lost and foreign disks and wrong root
    /// keys, while clients change keys, aliases, grants, policies and IAM users.
    Robustness,
}

/// Options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The `meridian` binary.
    pub binary: PathBuf,
    /// Number of faults.
    pub faults: u32,
    /// The seed of all random choices.
    pub seed: Seed,
    /// Environment variables of the nodes.
    pub settings: Vec<(&'static str, &'static str)>,
}

impl Scenario {
    /// Returns the name of the scenario on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::LeaderKilled => "leader-killed",
            Self::LeaderIsolated => "leader-isolated",
            Self::LeaderDeaf => "leader-deaf",
            Self::LeaderFrozen => "leader-frozen",
            Self::AllKilled => "all-killed",
            Self::Flapping => "flapping",
            Self::Storm => "storm",
            Self::RegionLost => "region-lost",
            Self::LinksCut => "links-cut",
            Self::ClockJumps => "clock-jumps",
            Self::RestoredCopy => "restored-copy",
            Self::DiskFull => "disk-full",
            Self::MixedVersions => "mixed-versions",
            Self::KeyStoreFails => "key-store-fails",
            Self::NodeReplaced => "node-replaced",
            Self::MajorityLost => "majority-lost",
            Self::RestoredRegion => "restored-region",
            Self::CarelessOperator => "careless-operator",
            Self::Robustness => "robustness",
        }
    }

    /// Returns the additional binary that the scenario needs, if this machine can run the scenario.
    #[must_use]
    pub fn additional_binary(self) -> Option<Binary> {
        match self {
            Self::ClockJumps if clocks::library().is_some() => Some(Binary::Dynamic),
            Self::MixedVersions => Some(Binary::Released),
            Self::KeyStoreFails => Some(Binary::HsmAgent),
            _ => None,
        }
    }

    /// Returns the reason why the scenario cannot run on this machine, with a remedy; `None` if it
    /// can.
    ///
    /// # Errors
    /// If there is no temporary folder.
    pub fn skip_reason(self) -> Result<Option<String>> {
        let reason = match self {
            Self::ClockJumps if clocks::library().is_none() => {
                "libfaketime is not installed; on Debian and Ubuntu: apt-get install faketime"
            }
            Self::ClockJumps if Binary::Dynamic.path().is_none() => {
                "it needs a binary that is linked dynamically; `cargo chaos clock-jumps` builds it"
            }
            Self::MixedVersions if Binary::Released.path().is_none() => {
                "it needs the released version, which `cargo chaos mixed-versions` builds in a \
                 clone with its whole history"
            }
            Self::KeyStoreFails => return Ok(key_stores::skip_reason().map(str::to_owned)),
            Self::DiskFull => return disks::skip_reason(),
            _ => return Ok(None),
        };
        Ok(Some(reason.to_owned()))
    }

    /// Returns the number of Regions that the scenario needs.
    fn regions(self) -> u8 {
        let has_two = matches!(
            self,
            Self::RegionLost | Self::LinksCut | Self::RestoredRegion | Self::CarelessOperator
        );
        if has_two { 2 } else { 1 }
    }

    /// Runs the scenario on a new cluster.
    ///
    /// # Errors
    /// If the fault had no effect, or the cluster did not recover from it.
    pub async fn run(self, options: &Options) -> Result<Report> {
        let folder = tempfile::Builder::new()
            .prefix("meridian-chaos-")
            .tempdir()
            .context("a temporary folder")?;
        let findings = self.run_in_folder(options, folder.path()).await;
        let findings = match findings {
            Ok(findings) => findings,
            Err(error) => {
                println!("logs and data of the failed run are in {}", folder.keep().display());
                return Err(error);
            }
        };
        let help = self.to_possible_value().and_then(|it| it.get_help().map(ToString::to_string));
        let description = format!("{}.", help.unwrap_or_default().trim_end_matches('.'));
        let mut report = Report::new(self.name(), &description, options.seed.to_string(), findings);
        report.faults = options.faults as usize; // an upgrade is one step
        if !report.passed {
            let kept = folder.keep();
            report.kept = Some(kept.clone());
            report.write(&kept)?;
        }
        Ok(report)
    }

    async fn run_in_folder(self, options: &Options, folder: &Path) -> Result<Findings> {
        let mut cluster =
            Cluster::make(&options.binary, folder, self.regions(), &options.settings).await?;
        let mut stage = self.start(&mut cluster, folder, options.seed).await?;
        let region = self.regions(); // of two Regions, clients use the second one
        let mut clients = Clients::start(&cluster, region, options.seed).await?;
        let mut seed = options.seed.derive(self.name());
        clients.await_writes(WRITES_BETWEEN, RECOVERY).await?;
        let mut steps = Vec::new();
        let is_upgrade = matches!(stage, ScenarioState::Versions(_));
        for _ in 0..if is_upgrade { 1 } else { options.faults } {
            let mut step = StepRun::begin(StepKind::Fault, self.name().to_owned(), clients.now());
            if let ScenarioState::Versions(versions) = &mut stage {
                versions.upgrade(&mut cluster, &mut clients, options.faults).await?;
            } else {
                self.cause_fault(&mut stage, &mut cluster, &mut clients, &mut seed).await?;
            }
            cluster.network.heal();
            step.to_ms = millis(clients.now());
            steps.push(step);
            clients.await_writes(WRITES_BETWEEN, RECOVERY).await.context("after the fault")?;
        }
        for place in cluster.nodes(region) {
            cluster.await_ready(place).await?;
        }
        let duration = clients.now();
        let (mut history, timeline) = clients.finish(&cluster, region).await?;
        if is_upgrade {
            history.revocation_delay = checks::MAX_STALENESS;
        }
        let mut checks = checks::of_history(&history);
        checks.push(Check::new(
            "The checks of the scenario hold",
            "",
            stage.finish(&mut cluster).await?,
        ));
        checks.push(Check::new("All nodes end cleanly", "", cluster.stop()?));
        Ok(Findings {
            cluster: "one process for each node".to_owned(),
            regions: vec![REGIONS[usize::from(region) - 1].to_owned()],
            duration,
            checks,
            steps,
            history,
            timeline,
            ..Findings::default()
        })
    }

    async fn start(
        self,
        cluster: &mut Cluster,
        folder: &Path,
        seed: Seed,
    ) -> Result<ScenarioState> {
        if self == Self::Robustness {
            return Ok(ScenarioState::Robustness(Robustness::start(cluster, seed).await?));
        }
        let mut stage = self.prepare(cluster, folder)?;
        cluster.start().await?;
        stage.begin(cluster).await?;
        Ok(stage)
    }

    /// Prepares the cluster before the first start of the nodes.
    fn prepare(self, cluster: &mut Cluster, folder: &Path) -> Result<ScenarioState> {
        Ok(match self {
            Self::RegionLost | Self::LinksCut | Self::RestoredRegion => {
                ScenarioState::Sets(MultiRegionKeys::default())
            }
            Self::ClockJumps => {
                let library = clocks::library().context("libfaketime is not installed")?;
                let binary =
                    Binary::Dynamic.path().context("there is no dynamically linked binary")?;
                ScenarioState::Clocks(Clocks::install(cluster, folder, &library, &binary)?)
            }
            Self::CarelessOperator => ScenarioState::Careless(Careless::default()),
            Self::DiskFull => ScenarioState::Disks(Disks::install(cluster)?),
            Self::MixedVersions => {
                let released = Binary::Released
                    .path()
                    .context("there is no binary of the released version")?;
                ScenarioState::Versions(Versions::install(cluster, folder, &released))
            }
            Self::KeyStoreFails => ScenarioState::KeyStores(KeyStores::install(cluster, folder)?),
            _ => ScenarioState::Bare,
        })
    }

    async fn cause_fault(
        self,
        stage: &mut ScenarioState,
        cluster: &mut Cluster,
        clients: &mut Clients,
        seed: &mut Seed,
    ) -> Result<()> {
        match (self, stage) {
            (Self::RegionLost, ScenarioState::Sets(sets)) => sets.lose_region(cluster).await,
            (Self::RestoredRegion, ScenarioState::Sets(sets)) => sets.restore_region(cluster).await,
            (_, ScenarioState::Sets(sets)) => sets.move_through_cut(cluster, seed).await,
            (_, ScenarioState::Careless(careless)) => careless.strike(cluster, seed).await,
            (_, ScenarioState::Robustness(test)) => test.strike(cluster, seed).await,
            (_, ScenarioState::Clocks(clocks)) => clocks.strike(cluster, seed).await,
            (_, ScenarioState::Disks(disks)) => disks.strike(cluster, clients).await,
            (_, ScenarioState::KeyStores(stores)) => stores.strike(cluster, clients).await,
            (Self::NodeReplaced, _) => disasters::replace_node(cluster).await,
            (Self::MajorityLost, _) => disasters::lose_majority(cluster).await,
            (Self::AllKilled, _) => kill_all(cluster).await,
            (Self::Flapping, _) => flap(cluster, seed).await,
            (Self::Storm, _) => storm(cluster, seed, STORM_STEPS).await,
            (Self::RestoredCopy, _) => copies::restore_old_copy(cluster, clients, seed).await,
            _ => self.cause_leader_fault(cluster, clients).await,
        }
    }

    /// Applies the fault of the scenario to the leader, and ends it after a new leader has
    /// disabled a key.
    async fn cause_leader_fault(self, cluster: &mut Cluster, clients: &mut Clients) -> Result<()> {
        let leader = cluster.await_leader(1, None).await?;
        let followers = Followers::of(cluster, leader).await?;
        match self {
            Self::LeaderKilled => cluster.kill(leader)?,
            Self::LeaderIsolated => cluster.network.isolate(leader),
            Self::LeaderDeaf => cluster.network.block_incoming(leader),
            _ => cluster.freeze(leader)?,
        }
        let failed_at = clients.now();
        println!("{:<16} {}", self.name(), followers.probe().summary().await);
        cluster.await_leader(1, Some(leader)).await.context("to replace the former leader")?;
        clients.await_revocation(failed_at, RECOVERY).await?;
        match self {
            Self::LeaderKilled => cluster.start_node(leader)?,
            Self::LeaderFrozen => cluster.thaw(leader)?,
            _ => {}
        }
        Ok(())
    }
}

/// The state of a scenario between its faults.
enum ScenarioState {
    Bare,
    Sets(MultiRegionKeys),
    Clocks(Clocks),
    Disks(Disks),
    Versions(Versions),
    KeyStores(KeyStores),
    Careless(Careless),
    Robustness(Robustness),
}

impl ScenarioState {
    /// Creates the keys that the scenario needs, before the clients start.
    async fn begin(&mut self, cluster: &mut Cluster) -> Result<()> {
        match self {
            Self::Sets(sets) => *sets = MultiRegionKeys::make(cluster).await?,
            Self::Versions(versions) => versions.begin(cluster).await?,
            Self::KeyStores(stores) => stores.begin(cluster).await?,
            Self::Careless(careless) => careless.begin(cluster).await?,
            Self::Bare | Self::Clocks(_) | Self::Disks(_) | Self::Robustness(_) => {}
        }
        Ok(())
    }

    /// Runs the final checks, which would disturb clients. Returns the violations.
    async fn finish(&mut self, cluster: &mut Cluster) -> Result<Vec<String>> {
        match self {
            Self::Sets(sets) => Ok(std::mem::take(&mut sets.violations)),
            Self::Careless(careless) => Ok(std::mem::take(&mut careless.violations)),
            Self::Robustness(test) => test.finish().await,
            Self::Clocks(clocks) => clocks.set_all_ahead(cluster).await,
            Self::Versions(versions) => versions.start_on_released_data(cluster).await,
            Self::Bare | Self::Disks(_) | Self::KeyStores(_) => Ok(Vec::new()),
        }
    }
}

async fn kill_all(cluster: &mut Cluster) -> Result<()> {
    cluster.kill_region(1)?;
    cluster.start_region(1).await
}

/// Repeatedly closes a random quarter of the directions between nodes.
async fn flap(cluster: &Cluster, seed: &mut Seed) -> Result<()> {
    let before = cluster.network.held_back();
    for _ in 0..FLAPS {
        close_some(cluster, seed);
        sleep(Duration::from_millis(50 + seed.below(450))).await;
    }
    ensure!(cluster.network.held_back() > before, "nothing was held back");
    Ok(())
}

pub(crate) fn close_some(cluster: &Cluster, seed: &mut Seed) {
    let nodes = cluster.nodes(1);
    let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
    pairs.for_each(|(from, to)| cluster.network.set(from, to, seed.below(4) != 0));
}

pub(crate) async fn storm(cluster: &mut Cluster, seed: &mut Seed, steps: u32) -> Result<()> {
    let all = cluster.nodes(1);
    let mut frozen = BTreeSet::new();
    for _ in 0..steps {
        let place = *seed.pick(&all);
        let is_running = cluster.nodes(1).contains(&place);
        match seed.below(4) {
            0 => close_some(cluster, seed),
            1 => cluster.network.heal(),
            _ if !is_running => cluster.start_node(place)?,
            _ if frozen.remove(&place) => cluster.thaw(place)?,
            2 => cluster.kill(place)?,
            _ => {
                cluster.freeze(place)?;
                frozen.insert(place);
            }
        }
        sleep(Duration::from_millis(seed.below(1_000))).await;
    }
    cluster.network.heal();
    frozen.into_iter().try_for_each(|place| cluster.thaw(place))?;
    let running = cluster.nodes(1);
    all.iter()
        .filter(|place| !running.contains(place))
        .try_for_each(|place| cluster.start_node(*place))?;
    for place in all {
        cluster.await_ready(place).await?;
    }
    Ok(())
}

const FLAPS: u32 = 20;
const STORM_STEPS: u32 = 20;

//! The robustness test: random combinations of faults in one Region, while clients change keys,
//! aliases, grants, policies and IAM users on every node.
//!
//! The faults stay within the promise, so a majority always keeps its data. The verdict comes from
//! the ledger of the clients.

mod combination;
mod other_deployments;
mod subjects;
mod workload;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use meridian_fuzz_support::Seed;
use serde_json::Value;
use tokio::time::sleep;

use self::combination::{Aftermath, Combination, Damage, Prelude, Victim};
use self::other_deployments::OtherDeployments;
use self::workload::Workload;
use crate::cluster::{Cluster, Place, places};
use crate::copies::copy_folder;
use crate::scenarios::{close_some, storm};
use crate::waiting::until;

/// Time in which two nodes would elect a leader, and clients would write to them.
const HOLD: Duration = Duration::from_secs(3);
/// Acknowledged changes that show that the Region works.
const PROGRESS: usize = 10;
/// Steps of the storm that may follow the damage.
const STORM_STEPS: u32 = 6;

pub(crate) struct Robustness {
    others: OtherDeployments,
    workload: Workload,
    has_struck: bool,
    violations: Vec<String>,
}

impl Robustness {
    /// Creates the data of other deployments, starts the cluster, and starts the clients.
    pub(crate) async fn start(cluster: &mut Cluster, seed: Seed) -> Result<Self> {
        let others = OtherDeployments::make(cluster).await?;
        cluster.start().await?;
        let workload = Workload::start(cluster, seed)?;
        Ok(Self { others, workload, has_struck: false, violations: Vec::new() })
    }

    /// Causes one random combination of faults, and repairs it. The first call also causes those
    /// that have lost data before.
    pub(crate) async fn strike(&mut self, cluster: &mut Cluster, seed: &mut Seed) -> Result<()> {
        let known = if self.has_struck { &[][..] } else { &combination::KNOWN };
        self.has_struck = true;
        for combination in known.iter().copied().chain([Combination::draw(seed)]) {
            println!("{:<16} {combination:?}", "robustness");
            if let Err(error) = self.cause(combination, cluster, seed).await {
                // Lost changes explain a failed repair better than its timeout does.
                self.workload.stop().await;
                let violations = self.workload.violations();
                return Err(error.context(format!("{combination:?}; the ledger: {violations:#?}")));
            }
        }
        Ok(())
    }

    /// Reads everything on every node once more, and returns all violations.
    pub(crate) async fn finish(&mut self) -> Result<Vec<String>> {
        self.workload.finish().await?;
        Ok([self.workload.violations(), std::mem::take(&mut self.violations)].concat())
    }

    async fn cause(
        &mut self,
        combination: Combination,
        cluster: &mut Cluster,
        seed: &mut Seed,
    ) -> Result<()> {
        let Combination { prelude, victim, damage, aftermath } = combination;
        self.workload.await_changes(PROGRESS).await?;
        if damage == Damage::OldCopy {
            places(1).try_for_each(|place| take_copy(cluster, place))?;
        }
        if damage == Damage::FormerDisk {
            for place in places(1) {
                replace_disk(cluster, place).await?;
            }
        }
        let (leader, follower) = self.cause_prelude(prelude, cluster, seed).await?;
        let victim = match victim {
            Victim::Leader => leader,
            Victim::Follower => follower,
            Victim::Any => *seed.pick(&cluster.nodes(1)),
        };
        cluster.kill(victim)?;
        self.damage(damage, cluster, victim)?;
        cause_aftermath(aftermath, cluster, seed, leader)?;
        cluster.start_node(victim)?;
        sleep(HOLD).await;
        if damage.must_be_refused() {
            self.require_refusal(damage, cluster, victim)?;
        }
        if aftermath == Aftermath::Storm {
            storm(cluster, seed, STORM_STEPS).await?;
        }
        repair(cluster).await
    }

    /// Returns the leader, and a follower that has acknowledged its newest changes.
    async fn cause_prelude(
        &self,
        prelude: Prelude,
        cluster: &Cluster,
        seed: &mut Seed,
    ) -> Result<(Place, Place)> {
        let first_leader = cluster.await_leader(1, None).await?;
        let followers: Vec<Place> = places(1).filter(|place| *place != first_leader).collect();
        let isolated = match prelude {
            Prelude::None => None,
            Prelude::IsolatedLeader => Some(first_leader),
            Prelude::IsolatedFollower => Some(*seed.pick(&followers)),
        };
        isolated.inspect(|place| cluster.network.isolate(*place));
        let leader = cluster.await_leader(1, isolated).await?;
        self.workload.await_changes(PROGRESS).await.context("while a majority is connected")?;
        let follower = places(1).find(|place| *place != leader && Some(*place) != isolated);
        Ok((leader, follower.context("a Region has three nodes")?))
    }

    fn damage(&self, damage: Damage, cluster: &Cluster, victim: Place) -> Result<()> {
        let data = cluster.data(victim);
        if damage == Damage::WrongRootKey {
            return self.others.give_wrong_root_key(cluster, victim);
        }
        if damage.must_be_refused() {
            std::fs::rename(&data, own_data(cluster, victim))?;
        } else {
            std::fs::remove_dir_all(&data)?;
        }
        match damage {
            Damage::EmptyDisk | Damage::WrongRootKey => Ok(()),
            Damage::OldCopy => copy_folder(&old_copy(cluster, victim), &data),
            Damage::FormerDisk => Ok(std::fs::rename(former_data(cluster, victim), &data)?),
            Damage::StagingDisk => copy_folder(&self.others.staging_data(victim), &data),
            Damage::EarlierGroupDisk => copy_folder(&self.others.earlier_data(victim), &data),
        }
    }

    /// Requires that the node does not serve, and restarts it with its own files.
    fn require_refusal(&mut self, damage: Damage, cluster: &mut Cluster, at: Place) -> Result<()> {
        if cluster.is_ready(at) {
            self.violations.push(format!("{at} was ready despite {damage:?}"));
        }
        cluster.kill(at)?;
        if damage == Damage::WrongRootKey {
            self.others.give_own_root_key(cluster, at)?;
        } else {
            std::fs::remove_dir_all(cluster.data(at))?;
            std::fs::rename(own_data(cluster, at), cluster.data(at))?;
        }
        cluster.start_node(at)
    }
}

fn cause_aftermath(
    aftermath: Aftermath,
    cluster: &mut Cluster,
    seed: &mut Seed,
    leader: Place,
) -> Result<()> {
    match aftermath {
        Aftermath::None | Aftermath::Storm => {}
        Aftermath::RandomCuts => close_some(cluster, seed),
        Aftermath::LeaderDown => {
            if cluster.nodes(1).contains(&leader) {
                cluster.kill(leader)?;
            }
            cluster.network.heal();
        }
        Aftermath::AllRestart => {
            let running = cluster.nodes(1);
            cluster.kill_region(1)?;
            running.into_iter().try_for_each(|place| cluster.start_node(place))?;
        }
    }
    Ok(())
}

/// Ends all faults. The nodes must then repair themselves, without any operator command.
async fn repair(cluster: &mut Cluster) -> Result<()> {
    cluster.network.heal();
    let running = cluster.nodes(1);
    let mut stopped = places(1).filter(|place| !running.contains(place));
    stopped.try_for_each(|place| cluster.start_node(place))?;
    for place in places(1) {
        cluster.await_ready(place).await?;
    }
    until("all nodes have caught up", async || all_have_caught_up(cluster).then_some(())).await
}

/// Only decides when the next disk may be damaged. The ledger does not depend on it.
fn all_have_caught_up(cluster: &Cluster) -> bool {
    places(1).all(|place| {
        let command = ["status", "--json", "--region", place.region_name()];
        let status = cluster.run_at(place, &command).unwrap_or_default();
        let status: Value = serde_json::from_str(&status).unwrap_or_default();
        let report = &status[0]["nodes"][usize::from(place.node) - 1]["report"];
        report.is_object() && report["catchingUp"].is_null()
    })
}

/// Copies the data of a running node, as a backup program would.
fn take_copy(cluster: &Cluster, place: Place) -> Result<()> {
    let copy = old_copy(cluster, place);
    if copy.exists() {
        std::fs::remove_dir_all(&copy)?;
    }
    cluster.freeze(place)?;
    let copied = copy_folder(&cluster.data(place), &copy);
    cluster.thaw(place).and(copied)
}

/// Sets the data of a node aside, and lets the node rejoin with an empty directory.
async fn replace_disk(cluster: &mut Cluster, place: Place) -> Result<()> {
    let former = former_data(cluster, place);
    if former.exists() {
        std::fs::remove_dir_all(&former)?;
    }
    cluster.kill(place)?;
    std::fs::rename(cluster.data(place), former)?;
    repair(cluster).await
}

fn former_data(cluster: &Cluster, place: Place) -> PathBuf {
    cluster.data(place).with_extension("former")
}

fn old_copy(cluster: &Cluster, place: Place) -> PathBuf {
    cluster.data(place).with_extension("copy")
}

fn own_data(cluster: &Cluster, place: Place) -> PathBuf {
    cluster.data(place).with_extension("own")
}

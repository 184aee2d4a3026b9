//! The random commands. A refusal is a good result.

use anyhow::Result;
use meridian_fuzz_support::Seed;

use super::{Careless, HEALTHY, MISTAKES, start};
use crate::cluster::{Cluster, Place, REGIONS, places};

#[derive(Clone, Copy, Debug)]
enum Mistake {
    BackUp,
    RestoreOneNode,
    RestoreAllNodes,
    RecoverBesideOldNodes,
    StartEmpty,
    StartOldDisks,
    Promote,
    Admit,
    ChangeSlots,
    RemoveMember,
}

/// Each round begins with one of these, so that it has a fault.
const DISASTERS: [Mistake; 4] = [
    Mistake::RestoreOneNode,
    Mistake::RestoreAllNodes,
    Mistake::RecoverBesideOldNodes,
    Mistake::StartEmpty,
];
const OTHERS: [Mistake; 8] = [
    Mistake::BackUp,
    Mistake::StartOldDisks,
    Mistake::Promote,
    Mistake::Admit,
    Mistake::Admit,
    Mistake::ChangeSlots,
    Mistake::ChangeSlots,
    Mistake::RemoveMember,
];

impl Careless {
    pub(super) async fn make_mistakes(
        &mut self,
        cluster: &mut Cluster,
        seed: &mut Seed,
    ) -> Result<()> {
        for number in 0..MISTAKES {
            let is_disaster = number == 0 || seed.below(4) == 0;
            let mistake = *seed.pick(if is_disaster { &DISASTERS[..] } else { &OTHERS[..] });
            let result = self.make(mistake, cluster, seed).await?;
            let outcome = result.map_or_else(|error| error.to_string(), |_| "accepted".to_owned());
            println!("{mistake:?}: {}", outcome.lines().last().unwrap_or_default());
        }
        Ok(())
    }

    /// The inner result is that of the operator's command.
    async fn make(
        &mut self,
        mistake: Mistake,
        cluster: &mut Cluster,
        seed: &mut Seed,
    ) -> Result<Result<String>> {
        let all: Vec<Place> = places(1).collect();
        let node = *seed.pick(&all);
        let anywhere = *seed.pick(&[node, HEALTHY]);
        let backup = seed.pick(&self.backups).clone();
        let done = match mistake {
            Mistake::BackUp => return Ok(self.back_up(cluster, node).map(|()| String::new())),
            Mistake::Admit => return Ok(cluster.run_at(anywhere, &["region", "admit", "--yes"])),
            Mistake::Promote => {
                let promote = ["region", "promote", "--all", "--identities", "--yes", "--region"];
                return Ok(
                    cluster.run_at(anywhere, &[&promote[..], &[anywhere.region_name()]].concat())
                );
            }
            Mistake::RemoveMember => {
                let member = seed.pick(&all).node.to_string();
                return Ok(cluster.run_at(node, &["member", "remove", &member, "--yes"]));
            }
            Mistake::ChangeSlots => return change_slots(cluster, seed),
            Mistake::RecoverBesideOldNodes => {
                cluster.kill_region(1)?;
                cluster.run_node_command(node, &["recover", "--yes"])
            }
            Mistake::StartEmpty => self.put_disks_aside(cluster).map(|()| Ok(String::new()))?,
            Mistake::StartOldDisks => self.swap_disks(cluster, seed).map(|()| Ok(String::new()))?,
            Mistake::RestoreOneNode => {
                self.put_disks_aside(cluster)?;
                restore(cluster, node, &backup)
            }
            Mistake::RestoreAllNodes => {
                self.put_disks_aside(cluster)?;
                all.iter().map(|node| restore(cluster, *node, &backup)).collect()
            }
        };
        start(cluster, &all).await?;
        Ok(done)
    }

    fn put_disks_aside(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.kill_region(1)?;
        let aside = cluster.path(&format!("old-disks-{}", self.old_disks))?;
        self.old_disks += 1;
        Ok(std::fs::rename(cluster.path(&format!("data/{}", REGIONS[0]))?, aside)?)
    }

    fn swap_disks(&mut self, cluster: &mut Cluster, seed: &mut Seed) -> Result<()> {
        self.put_disks_aside(cluster)?;
        let folders =
            (0..self.old_disks).map(|number| cluster.path(&format!("old-disks-{number}")));
        let mut folders: Vec<String> = folders.collect::<Result<_>>()?;
        folders.retain(|folder| std::path::Path::new(folder).exists());
        Ok(std::fs::rename(seed.pick(&folders), cluster.path(&format!("data/{}", REGIONS[0]))?)?)
    }
}

pub(super) fn restore(cluster: &Cluster, node: Place, backup: &str) -> Result<String> {
    let key = format!("--recovery-key={}", cluster.path("deployment/ca/recovery.key")?);
    let passphrase = format!("--passphrase-file={}", cluster.path("passphrase")?);
    cluster
        .run_node_command(node, &["restore", backup, &key, &passphrase, "--replace-data", "--yes"])
}

fn change_slots(cluster: &Cluster, seed: &mut Seed) -> Result<Result<String>> {
    let directory = format!("--directory={}", cluster.path("deployment")?);
    let file = cluster.path("passphrase")?;
    let passphrase = format!("--passphrase-file={file}");
    let change: &[&str] = match seed.below(5) {
        0 | 1 => &["add", "passphrase", "--new-passphrase-file", &file],
        2 => &["remove", "file", "--yes"],
        3 => &["remove", "passphrase", "--yes"],
        _ => &["add", "file"],
    };
    let place = [&directory, "--region", REGIONS[0], &passphrase];
    Ok(cluster.run_command(&[&["deployment", "slot"], change, &place].concat()))
}

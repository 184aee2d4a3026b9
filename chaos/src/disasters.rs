//! Lost disks, and the commands with which operators continue: a replaced node, a recovered
//! majority, a restored Region.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_sdk_kms::Client;
use tokio::sync::watch;

use crate::clients::{retry_until_known, send_request};
use crate::cluster::{Cluster, Place};
use crate::waiting::until;

const FIRST: Place = Place { region: 1, node: 1 };

/// The leader loses its disk. It is removed, and joins as a new node.
pub(crate) async fn replace_node(cluster: &mut Cluster) -> Result<()> {
    let lost = cluster.await_leader(1, None).await?;
    lose(cluster, &[lost])?;
    let leader = cluster.await_leader(1, Some(lost)).await?;
    cluster.run_at(leader, &["member", "remove", &lost.node.to_string()])?;
    add(cluster, leader, &[lost]).await?;
    cluster.move_leadership(lost).await
}

/// Both followers lose their disks. The leader has every acknowledged write, so none may be lost.
pub(crate) async fn lose_majority(cluster: &mut Cluster) -> Result<()> {
    let survivor = cluster.await_leader(1, None).await?;
    let lost: Vec<Place> = cluster.nodes(1).into_iter().filter(|it| *it != survivor).collect();
    lose(cluster, &lost)?;
    cluster.kill(survivor)?;
    cluster.run_node_command(survivor, &["recover", "--yes"])?;
    start_again(cluster, survivor, &lost).await
}

/// A backup of the first Region that was written while a client created keys.
pub(crate) struct Backup {
    file: String,
    before: Vec<String>,
    later: Vec<String>,
}

impl Backup {
    pub(crate) async fn write(cluster: &Cluster) -> Result<Self> {
        let (sender, mut created) = watch::channel(Vec::new());
        let creating =
            tokio::spawn(create_keys(cluster.client(Place { node: 2, ..FIRST }), sender));
        let before = await_more(&mut created).await?;
        let file = cluster.path(&format!("{}.backup", before[0]))?;
        cluster.run_at(FIRST, &["backup", "create", &file])?;
        let later = await_more(&mut created).await?.split_off(before.len());
        creating.abort();
        Ok(Self { file, before, later })
    }

    /// Destroys the first Region and restores it. Returns the ticket.
    pub(crate) async fn restore(&self, cluster: &mut Cluster) -> Result<String> {
        let nodes = cluster.nodes(1);
        lose(cluster, &nodes)?;
        let key = cluster.path("deployment/ca/recovery.key")?;
        let report = cluster
            .run_node_command(FIRST, &["restore", &self.file, "--recovery-key", &key, "--yes"])?;
        ensure!(report.contains("may be missing"), "the restore names no possible losses");
        start_again(cluster, FIRST, &nodes[1..]).await?;
        Ok(report
            .rsplit_once("--ticket")
            .context("the restore prints no ticket")?
            .1
            .trim()
            .to_owned())
    }

    /// Returns a violation for each missing key that was acknowledged before the backup, and lists
    /// the later ones that are lost.
    pub(crate) async fn violations(&self, cluster: &Cluster) -> Result<Vec<String>> {
        let kms = cluster.client(Place { node: 3, ..FIRST });
        let mut missing = BTreeSet::new();
        for key_id in self.before.iter().chain(&self.later) {
            let used = retry_until_known(async || {
                kms.generate_data_key().key_id(key_id).number_of_bytes(1).send().await
            });
            missing.extend(used.await?.err().map(|_| key_id));
        }
        let (lost, later): (Vec<_>, Vec<_>) =
            missing.into_iter().partition(|it| self.before.contains(it));
        ensure!(!later.is_empty(), "the Region has lost nothing");
        println!("lost keys, all acknowledged after the backup began: {later:?}");
        Ok(lost
            .iter()
            .map(|key_id| format!("{key_id} was created before the backup, and is lost"))
            .collect())
    }
}

async fn create_keys(kms: Client, created: watch::Sender<Vec<String>>) {
    while !created.is_closed() {
        let key = send_request(kms.create_key().send()).await.ok().and_then(|it| it.key_metadata);
        created.send_modify(|created| created.extend(key.map(|key| key.key_id)));
    }
}

async fn await_more(created: &mut watch::Receiver<Vec<String>>) -> Result<Vec<String>> {
    let wanted = created.borrow().len() + 5;
    let more =
        tokio::time::timeout(Duration::from_mins(1), created.wait_for(|it| it.len() >= wanted));
    Ok(more.await.context("no keys are created")??.clone())
}

fn lose(cluster: &mut Cluster, places: &[Place]) -> Result<()> {
    places.iter().try_for_each(|place| cluster.kill(*place))?;
    Ok(places.iter().try_for_each(|place| std::fs::remove_dir_all(cluster.data(*place)))?)
}

async fn start_again(cluster: &mut Cluster, first: Place, others: &[Place]) -> Result<()> {
    cluster.start_node(first)?;
    // With other Regions, the node would wait for its admission. The scenarios check it earlier.
    let serves = async || {
        drop(cluster.run_at(first, &["region", "resume", "--yes"]));
        cluster.is_ready(first).then_some(())
    };
    until(&format!("{first} serves"), serves).await?;
    add(cluster, first, others).await
}

async fn add(cluster: &mut Cluster, at: Place, new: &[Place]) -> Result<()> {
    new.iter().try_for_each(|place| cluster.start_node(*place))?;
    for place in new {
        let (node, address) =
            (place.node.to_string(), cluster.network.address(*place, *place).to_string());
        cluster.run_at(at, &["member", "add", &node, "--address", &address, "--timeout=60s"])?;
        cluster.await_ready(*place).await?;
    }
    Ok(())
}

//! The remedies that the status names.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::mistakes::restore;
use super::{Careless, FIRST, HEALTHY, start};
use crate::cluster::{Cluster, Place, REGIONS, places};
use crate::waiting::until;

/// Time after which the operator gives up waiting for a node that serves.
const RETRY_WINDOW: Duration = Duration::from_secs(10);

/// Returns the ticket of the group of a node that serves clients or lacks only its admission, or
/// null for the first group.
fn serving_group(cluster: &Cluster, place: Place) -> Option<Value> {
    let mut status = cluster.status(place)?;
    let recovery = &status["recovery"];
    let awaits_admission = !status["leader"].is_null()
        && recovery["isCatchingUp"] == true
        && recovery["isSuperseded"] != true
        && recovery["awaited"].as_array().is_some_and(|regions| !regions.is_empty());
    let is_usable = status["askedNode"]["isReady"] == true || awaits_admission;
    is_usable.then(|| status["recovery"]["ticket"].take())
}

impl Careless {
    pub(super) async fn repair(&mut self, cluster: &mut Cluster) -> Result<()> {
        let find = async || places(1).find(|place| serving_group(cluster, *place).is_some());
        let found = tokio::time::timeout(RETRY_WINDOW, until("a node serves", find)).await;
        let serving = match found {
            Ok(place) => place?,
            Err(_) => self.restore_newest_backup(cluster).await?,
        };
        let members = cluster.status(serving).context("no status")?["nodes"].take();
        let group = serving_group(cluster, serving);
        let is_member = |place: &Place| {
            members.as_array().into_iter().flatten().any(|it| it["node"] == place.node)
        };
        let others: Vec<Place> = places(1).filter(|it| *it != serving && !is_member(it)).collect();
        for &place in &others {
            if serving_group(cluster, place).is_some_and(|other| Some(other) != group) {
                self.violations.push(format!("{serving} and {place} serve as two Regions"));
            }
        }
        // All stop first, as in the manual. One that runs would take an empty node into its group.
        others.iter().try_for_each(|place| cluster.kill(*place))?;
        for place in others {
            rejoin(cluster, serving, place).await?;
        }
        for command in [&["admit", "--yes"][..], &["fail-back", "--to", REGIONS[0]]] {
            let command = [&["region"], command].concat();
            let run = async || {
                let done =
                    cluster.run_at(HEALTHY, &command).inspect_err(|error| println!("{error}"));
                // Keys that an old backup lacks keep their primary in the healthy Region.
                let is_final = |error: String| error.contains("some keys are missing in");
                done.err().map(|error| error.to_string()).is_none_or(is_final).then_some(())
            };
            until(&command.join(" "), run).await?;
        }
        Ok(())
    }

    async fn restore_newest_backup(&self, cluster: &mut Cluster) -> Result<Place> {
        println!("no node serves; the newest backup is restored");
        cluster.kill_region(1)?;
        restore(cluster, FIRST, self.backups.last().context("no backup")?)?;
        start(cluster, &places(1).collect::<Vec<_>>()).await?;
        until("the restored node leads", async || serving_group(cluster, FIRST)).await?;
        Ok(FIRST)
    }
}

async fn rejoin(cluster: &mut Cluster, serving: Place, place: Place) -> Result<()> {
    // Refused for a node without data.
    drop(cluster.run_node_command(place, &["reset", "--force", "--yes"]));
    start(cluster, &[place]).await?;
    let node = place.node.to_string();
    let address = cluster.network.address(place, place).to_string();
    cluster.run_at(
        serving,
        &["member", "add", &node, "--address", &address, "--yes", "--timeout=60s"],
    )?;
    Ok(())
}

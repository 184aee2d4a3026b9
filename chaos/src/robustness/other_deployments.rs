//! Data directories and a root key that belong elsewhere. Real nodes write them, on the addresses
//! of the cluster and before its first start.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Place, REGIONS, places};

/// Gives the other groups a higher term than the cluster has at first.
const ELECTIONS: usize = 6;
const CLUSTER_ID: &str = "MERIDIAN_TLS__CLUSTER_ID";

pub(super) struct OtherDeployments {
    folder: PathBuf,
    own_root_key: Vec<u8>,
    staging_root_key: Vec<u8>,
}

impl OtherDeployments {
    pub(super) async fn make(cluster: &mut Cluster) -> Result<Self> {
        let folder = PathBuf::from(cluster.path("others")?);
        let files = cluster.path("others/files")?;
        let init = [
            "deployment",
            "init",
            "--danger-test-deployment",
            "--plain-http",
            "--address",
            "{region}-{node}:1",
        ];
        cluster.run_command(
            &[&init[..], &["--regions", REGIONS[0], "--directory", &files]].concat(),
        )?;
        let staging_file = Path::new(&files).join(REGIONS[0]).join("node-1/root.key");
        let others = Self {
            folder,
            own_root_key: std::fs::read(cluster.root_key(Place { region: 1, node: 1 }))?,
            staging_root_key: std::fs::read(staging_file)?,
        };
        write_data(cluster, |place| others.earlier_data(place)).await?;
        for place in places(1) {
            others.give_wrong_root_key(cluster, place)?;
            cluster.set_variable(place, CLUSTER_ID, "staging".to_owned());
        }
        write_data(cluster, |place| others.staging_data(place)).await?;
        for place in places(1) {
            others.give_own_root_key(cluster, place)?;
            cluster.remove_variable(place, CLUSTER_ID);
        }
        Ok(others)
    }

    pub(super) fn staging_data(&self, place: Place) -> PathBuf {
        self.folder.join(format!("staging-{}", place.node))
    }

    pub(super) fn earlier_data(&self, place: Place) -> PathBuf {
        self.folder.join(format!("earlier-{}", place.node))
    }

    pub(super) fn give_wrong_root_key(&self, cluster: &Cluster, place: Place) -> Result<()> {
        Ok(std::fs::write(cluster.root_key(place), &self.staging_root_key)?)
    }

    pub(super) fn give_own_root_key(&self, cluster: &Cluster, place: Place) -> Result<()> {
        Ok(std::fs::write(cluster.root_key(place), &self.own_root_key)?)
    }
}

/// Runs a new Region for a moment, and moves the data of each node to `target`.
async fn write_data(cluster: &mut Cluster, target: impl Fn(Place) -> PathBuf) -> Result<()> {
    cluster.start().await?;
    for place in cluster.nodes(1).into_iter().cycle().take(ELECTIONS) {
        cluster.move_leadership(place).await?;
    }
    cluster.kill_region(1)?;
    places(1).try_for_each(|place| {
        std::fs::rename(cluster.data(place), target(place)).context("moving a data directory")
    })
}

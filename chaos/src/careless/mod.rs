//! A careless operator: random commands in the first Region, of which many are refused. Afterwards
//! the operator does only what the status tells, and nothing may be lost that the second Region
//! had.

mod checks;
mod mistakes;
mod repair;

use anyhow::{Context, Result};
use aws_sdk_kms::primitives::Blob;
use meridian_fuzz_support::Seed;

use crate::clients::retry_until_known;
use crate::cluster::{Cluster, Place, REGIONS};
use crate::waiting::until;

/// Commands between two repairs.
const MISTAKES: usize = 6;
const FIRST: Place = Place { region: 1, node: 1 };
const HEALTHY: Place = Place { region: 2, node: 1 };
const PASSPHRASE: &str = "the passphrase of a careless operator";

#[derive(Debug, Default)]
pub(crate) struct Careless {
    /// The files of the backups, the oldest first.
    backups: Vec<String>,
    /// The number of times that the disks of the first Region were put aside.
    old_disks: u64,
    /// Key IDs of multi-Region keys, each with a ciphertext of the second Region.
    messages: Vec<(String, Blob)>,
    pub(crate) violations: Vec<String>,
}

impl Careless {
    /// Writes one backup without a multi-Region key, and one with it.
    pub(crate) async fn begin(&mut self, cluster: &mut Cluster) -> Result<()> {
        std::fs::write(cluster.path("passphrase")?, PASSPHRASE)?;
        self.back_up(cluster, FIRST)?;
        self.create_key(cluster).await?;
        self.back_up(cluster, FIRST)
    }

    pub(crate) async fn strike(&mut self, cluster: &mut Cluster, seed: &mut Seed) -> Result<()> {
        self.make_mistakes(cluster, seed).await?;
        self.repair(cluster).await?;
        self.create_key(cluster).await?;
        self.check(cluster).await
    }

    fn back_up(&mut self, cluster: &Cluster, at: Place) -> Result<()> {
        let file = cluster.path(&format!("{}.backup", self.backups.len()))?;
        cluster.run_at(at, &["backup", "create", &file])?;
        self.backups.push(file);
        Ok(())
    }

    async fn create_key(&mut self, cluster: &Cluster) -> Result<()> {
        let kms = cluster.client(FIRST);
        let create = async || kms.create_key().multi_region(true).send().await.ok()?.key_metadata;
        let key_id = until("a multi-Region key is created", create).await?.key_id;
        let replicate =
            async || kms.replicate_key().key_id(&key_id).replica_region(REGIONS[1]).send().await;
        drop(retry_until_known(replicate).await?); // a repeated request finds the replica
        self.encrypt(cluster, &key_id).await
    }

    async fn encrypt(&mut self, cluster: &Cluster, key_id: &str) -> Result<()> {
        let kms = cluster.client(HEALTHY);
        let encrypt =
            async || kms.encrypt().key_id(key_id).plaintext(Blob::new("kept")).send().await.ok();
        let encrypted = until("the replica encrypts", encrypt).await?;
        self.messages
            .push((key_id.to_owned(), encrypted.ciphertext_blob.context("no ciphertext")?));
        Ok(())
    }
}

/// Starts nodes, and unseals those that ask for it.
async fn start(cluster: &mut Cluster, places: &[Place]) -> Result<()> {
    places.iter().try_for_each(|place| cluster.start_node(*place))?;
    let passphrase = format!("--passphrase-file={}", cluster.path("passphrase")?);
    for place in places {
        let responds = async || match cluster.run_at(*place, &["node", "unseal", &passphrase]) {
            Err(error) if !error.to_string().contains("not sealed") => None,
            Ok(_) | Err(_) => Some(()),
        };
        until(&format!("{place} runs unsealed"), responds).await?;
    }
    Ok(())
}

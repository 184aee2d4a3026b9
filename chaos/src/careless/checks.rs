//! The invariants after a repair.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use aws_sdk_kms::types::MultiRegionKeyType;

use super::{Careless, FIRST, HEALTHY, start};
use crate::clients::retry_until_known;
use crate::cluster::{Cluster, Place, places};
use crate::waiting::until;

impl Careless {
    pub(super) async fn check(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.kill_region(1)?;
        start(cluster, &places(1).collect::<Vec<_>>()).await?;
        for place in places(1) {
            cluster.await_ready(place).await.context("after a full stop")?;
        }
        let keys: BTreeSet<String> =
            self.messages.iter().map(|(key_id, _)| key_id.clone()).collect();
        for key_id in keys {
            self.rotate(cluster, &key_id).await?;
        }
        for place in [FIRST, HEALTHY] {
            self.check_decryption(cluster, place).await?;
            let risks = cluster.status(place).context("no status")?["risks"].to_string();
            if ["primary", "admitted", "aren't serving", "the data on"]
                .iter()
                .any(|it| risks.contains(it))
            {
                self.violations.push(format!("{place} shows {risks}"));
            }
        }
        self.back_up(cluster, FIRST)?;
        self.drill(cluster)
    }

    /// Rotates a set at its one primary, and encrypts with the new material.
    async fn rotate(&mut self, cluster: &Cluster, key_id: &str) -> Result<()> {
        let mut primaries = Vec::new();
        for place in [FIRST, HEALTHY] {
            let kms = cluster.client(place);
            let key =
                retry_until_known(async || kms.describe_key().key_id(key_id).send().await).await?;
            let set = key.ok().and_then(|key| key.key_metadata?.multi_region_configuration);
            if set.is_some_and(|set| set.multi_region_key_type == Some(MultiRegionKeyType::Primary))
            {
                primaries.push(kms);
            }
        }
        let [kms] = &primaries[..] else {
            self.violations.push(format!("{key_id} has {} primaries", primaries.len()));
            return Ok(());
        };
        let current = async || {
            kms.describe_key()
                .key_id(key_id)
                .send()
                .await
                .ok()?
                .key_metadata?
                .current_key_material_id
        };
        let before = until("the key is described", current).await?;
        // After the quota of rotations, the material stays.
        if kms.rotate_key_on_demand().key_id(key_id).send().await.is_ok() {
            until("the rotation ends", async || current().await.filter(|now| *now != before))
                .await?;
        }
        self.encrypt(cluster, key_id).await
    }

    /// A key may be missing in the first Region, because the restored backup lacked it.
    async fn check_decryption(&mut self, cluster: &Cluster, place: Place) -> Result<()> {
        let kms = cluster.client(place);
        for (key_id, message) in &self.messages {
            let key =
                retry_until_known(async || kms.describe_key().key_id(key_id).send().await).await?;
            let decrypt = async || kms.decrypt().ciphertext_blob(message.clone()).send().await;
            if let Err(code) = retry_until_known(decrypt).await?
                && (key.is_ok() || place == HEALTHY)
            {
                self.violations.push(format!("{place} does not decrypt with {key_id}: {code}"));
            }
        }
        Ok(())
    }

    fn drill(&mut self, cluster: &Cluster) -> Result<()> {
        let backup = self.backups.last().context("no backup")?;
        let key = format!("--recovery-key={}", cluster.path("deployment/ca/recovery.key")?);
        let root_key =
            format!("--root-key={}", cluster.path("deployment/us-east-1/node-1/root.key")?);
        let passphrase = format!("--passphrase-file={}", cluster.path("passphrase")?);
        let drilled =
            cluster.run_command(&["backup", "drill", backup, &key, &root_key, &passphrase]);
        self.violations.extend(drilled.err().map(|error| format!("the newest backup: {error}")));
        Ok(())
    }
}

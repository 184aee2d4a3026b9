//! Unsealing a running node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meridian_admin::Passphrase;
use meridian_pki::RegionIdentity;
use meridian_seals::{SealFile, Share, Unlock};
use meridian_system::pace::paced;

use crate::admin_handlers::NodeAdministrator;
use crate::region_identity;
use crate::seal::START_SEALED;

/// Pause between two requests to the KMS of a slot.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// More than the shares of any slot.
const SHARES_MAX: usize = 256;

impl NodeAdministrator {
    /// Opens the root key. The file is read again, so that new slots work without a restart.
    pub(crate) async fn unseal(&self, unlock: Unlock) -> Result<String> {
        let file = self.seal_file()?;
        let root_key = tokio::task::spawn_blocking(move || file.open(&unlock)).await?;
        let root_key = root_key.with_context(|| self.seal.path().display().to_string())?;
        self.services.node.unseal(root_key).map_err(|error| anyhow::Error::msg(error.message))?;
        self.shares.lock().await.clear();
        self.group.change_facts(|facts| facts.is_sealed = false);
        self.load_region_identity().await.context(
            "The node is unsealed, but has no links until `meridian node reload` succeeds",
        )?;
        tracing::info!("the node is unsealed: its root key is loaded");
        Ok("The node is unsealed.".to_owned())
    }

    /// Keeps a share in memory, and unseals the node once there are enough.
    pub(crate) async fn add_share(&self, text: &Passphrase) -> Result<String> {
        let file = self.seal_file()?;
        let share = [Share::parse(&String::from_utf8_lossy(text.to_secret().expose()))?];
        ensure!(
            file.missing_shares(&share).is_some(),
            "The share doesn't belong to any slot of this root key."
        );
        let mut shares = self.shares.lock().await;
        if shares.len() == SHARES_MAX {
            shares.clear();
        }
        shares.extend(share);
        if let Some(missing @ 1..) = file.missing_shares(&shares) {
            return Ok(format!("The node is still sealed. Missing shares: {missing}."));
        }
        let all = std::mem::take(&mut *shares);
        drop(shares);
        self.unseal(Unlock::Shares(all)).await
    }

    /// Unseals the node when the KMS of a slot, which failed at the start, is available again.
    pub(crate) async fn await_kms(&self) {
        let has_kms = || self.seal_file().is_ok_and(|file| file.accepts(&Unlock::Kms));
        while std::env::var_os(START_SEALED).is_none() && has_kms() {
            tokio::time::sleep(paced(RETRY_PAUSE)).await;
            if let Err(error) = self.unseal(Unlock::Kms).await {
                tracing::debug!(error = format!("{error:#}"), "the node is still sealed");
            }
        }
    }

    fn seal_file(&self) -> Result<SealFile> {
        ensure!(self.services.node.readiness().is_sealed, "This node is not sealed.");
        Ok(SealFile::read(self.seal.path())?)
    }

    /// Loads the identity of the Region for the links; its private key may be sealed by the root
    /// key.
    async fn load_region_identity(&self) -> Result<()> {
        let authority_pem = crate::node::read(&self.tls_files.ca, "ca")?;
        let open = |sealed: &[u8]| self.services.node.open_region_key(sealed);
        if let Some(pair) =
            region_identity::read(&self.tls_files, &authority_pem, &self.region, &open)?
        {
            self.replicator
                .set_identity(RegionIdentity::from_pem(&pair.cert_pem, &pair.key_pem)?)
                .await;
        }
        Ok(())
    }
}

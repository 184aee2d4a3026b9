//! Key sets in an admission: comparing them first, and making sure that each ends with a primary.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_api_types::admin::calls::{GetStatus, ListKeyRecords};
use meridian_api_types::admin::{PromotedKeys, RegionStatus};
use meridian_model::{KeyId, Region};
use meridian_state::operator::key_records::{KeyComparison, KeyEntry};
use tokio::time::timeout;

use crate::admission::{Admission, DELIVERY_TIME};
use crate::client::ClientError;
use crate::cluster::ClusterSurvey;
use crate::promotion::{Promotion, PromotionError, Signer, promote};

/// A copy, its answer, a question to all Regions, and their answers.
const DELIVERY_ROUNDS: usize = 4;
/// A Region that takes longer to list its keys is reported as not compared.
const LISTING_TIME: Duration = Duration::from_mins(2);

/// Reasons why not every key set is known to have a working primary.
#[derive(Debug, thiserror::Error)]
pub enum KeySetError {
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The keys that a backup lacks could not be promoted in this Region.
    #[error("{0} couldn't promote the keys that are missing from the backup: {1}")]
    Promotion(Region, PromotionError),
    /// The same, because the operator has given no signing key.
    #[error(
        "{0} needs a signature to promote the keys that are missing from the backup; pass \
         --operator"
    )]
    Unsigned(Region),
    /// This Region is still waiting for others, or disagrees with them.
    #[error(
        "some multi-Region keys are still being reconciled in {0}; see `meridian status` there"
    )]
    Unsettled(Region),
}

impl ClusterSurvey {
    /// Compares the Regions' copies of all key sets.
    pub async fn compare_key_sets(&self) -> KeyComparison {
        let unknown = self.unavailable.keys().cloned().collect();
        let mut comparison = KeyComparison { unknown, ..KeyComparison::default() };
        let mut lists = BTreeMap::new();
        for region in self.statuses.keys() {
            let entries =
                timeout(LISTING_TIME, self.key_entries(region)).await.ok().and_then(Result::ok);
            if entries.is_none() {
                comparison.unknown.push(region.clone());
            }
            lists.extend(entries.map(|entries| (region, entries)));
        }
        let keys: BTreeSet<&KeyId> = lists.values().flat_map(BTreeMap::keys).collect();
        for key_id in keys {
            comparison
                .add(&lists.iter().map(|(region, list)| (*region, list.get(key_id))).collect());
        }
        comparison
    }

    async fn key_entries(&self, region: &Region) -> Result<BTreeMap<KeyId, KeyEntry>, ClientError> {
        let mut entries = BTreeMap::new();
        loop {
            let after = entries.keys().next_back().copied();
            let page = self.client.call(Some(region), ListKeyRecords { after }).await?;
            entries.extend(page.into_iter().map(|entry| (entry.key_id, entry)));
            if entries.keys().next_back().copied() == after {
                return Ok(entries);
            }
        }
    }

    /// Waits until the Regions have exchanged their key sets, and promotes the keys that a backup
    /// lacks. Notes that in `done`, and returns how many each Region has promoted.
    ///
    /// # Errors
    /// [`KeySetError`]. The step can be retried.
    pub async fn settle_key_sets(
        &self,
        done: &mut [Admission],
        signer: Option<Signer<'_>>,
    ) -> Result<BTreeMap<Region, usize>, KeySetError> {
        let mut promoted = BTreeMap::new();
        let others = self.statuses.keys().filter(|region| **region != self.entry);
        let regions: Vec<&Region> = std::iter::once(&self.entry).chain(others).collect();
        self.await_key_sets(|status| status.key_sets.awaited.is_empty()).await?;
        for region in regions.iter().cycle().take(DELIVERY_ROUNDS * regions.len()) {
            self.await_delivery(region, DELIVERY_TIME).await?;
        }
        for region in regions {
            if self.client.call(Some(region), GetStatus).await?.key_sets.orphans == 0 {
                continue;
            }
            // A Region that doesn't answer may have a newer copy.
            if let Some(silent) = self.unavailable.keys().next() {
                return Err(KeySetError::Unsettled(silent.clone()));
            }
            if signer.is_none() && self.requires_signatures() {
                return Err(KeySetError::Unsigned(region.clone()));
            }
            let keys = Some(PromotedKeys::Orphans);
            let promotion = Promotion { region: region.clone(), keys, identities: false };
            let outcome = promote(&self.client, &promotion, signer, drop).await;
            let outcome = outcome.map_err(|why| KeySetError::Promotion(region.clone(), why))?;
            if !outcome.refused.is_empty() {
                return Err(KeySetError::Unsettled(region.clone()));
            }
            for step in done.iter_mut().filter(|step| step.region == *region) {
                let formers = outcome.keys.iter().filter_map(|key| key.former.as_ref());
                step.keys += formers.filter(|former| **former == step.restored).count();
            }
            promoted.insert(region.clone(), outcome.promoted);
            self.await_delivery(region, DELIVERY_TIME).await?;
        }
        self.await_key_sets(|status| status.key_sets.is_settled()).await?;
        Ok(promoted)
    }

    async fn await_key_sets(&self, is_done: fn(&RegionStatus) -> bool) -> Result<(), KeySetError> {
        let is_ready = |status: &RegionStatus| is_done(status) && !status.key_sets.is_sending;
        for region in self.statuses.keys() {
            if !is_ready(&self.await_status(region, DELIVERY_TIME, is_ready).await?) {
                return Err(KeySetError::Unsettled(region.clone()));
            }
        }
        Ok(())
    }
}

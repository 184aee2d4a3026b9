//! Refuses a promotion that would discard the data of a Region that is waiting for its admission.
//! No link can fetch that data yet.

use std::time::Duration;

use futures::future::join_all;
use meridian_api_types::admin::{Administration, Operator, RegionStatus};
use meridian_model::{KeyId, Region, ServiceError};
use meridian_replication::{LinkProblem, OutgoingStatus, Replicator};
use meridian_state::operator::key_records::KeyEntry;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::admin::{Admin, invalid};

/// A Region that hangs delays a promotion by this much.
const GREETING_TIME: Duration = Duration::from_millis(500);
const HANDSHAKE_TIME: Duration = Duration::from_secs(2);

impl Admin {
    pub(super) async fn require_no_unadmitted_identities(
        &self,
        operator: &Operator,
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        let Some(own) = state.identity_record() else { return Ok(()) };
        self.discover_unadmitted_regions().await;
        for region in self.unadmitted_regions() {
            let request = Administration::Status { key_set: None };
            let status: Option<RegionStatus> = self.read_from(operator, &region, &request).await;
            if status
                .and_then(|status| status.identities.record)
                .is_some_and(|theirs| theirs.replaces(own))
            {
                return Err(admit_first(&region));
            }
        }
        Ok(())
    }

    /// `keys` are sorted.
    pub(super) async fn require_no_unadmitted_keys(
        &self,
        operator: &Operator,
        keys: &[KeyId],
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        let is_newer = |entry: &KeyEntry| {
            let copies = entry.record.as_ref().zip(state.set_copy(entry.key_id));
            keys.binary_search(&entry.key_id).is_ok()
                && copies.is_some_and(|(theirs, own)| theirs.replaces(&own.record))
        };
        for region in self.unadmitted_regions() {
            let mut unchecked = keys;
            while let Some((first, later)) = unchecked.split_first() {
                let request = Administration::ListKeyRecords { after: preceding(*first) };
                let page: Vec<KeyEntry> =
                    self.read_from(operator, &region, &request).await.unwrap_or_default();
                if page.iter().any(is_newer) {
                    return Err(admit_first(&region));
                }
                let Some(last) = page.last() else { break };
                unchecked = &later[later.partition_point(|key_id| *key_id <= last.key_id)..];
            }
        }
        Ok(())
    }

    /// Lets the links notice a restored Region that has started since they last tried to connect.
    pub(super) async fn discover_unadmitted_regions(&self) {
        let regions: Vec<Region> = self.node.state().other_regions().cloned().collect();
        join_all(regions.iter().map(|region| self.discover(region))).await;
    }

    async fn discover(&self, region: &Region) -> Option<()> {
        let links = self.node.replicator()?;
        let mut link = links.watch_outgoing(region).filter(|link| !link.borrow().connected)?;
        timeout(GREETING_TIME, self.require_waiting(region)).await.ok()?.ok()?;
        links.wake(region);
        timeout(HANDSHAKE_TIME, link.wait_for(is_unadmitted)).await.ok().map(drop)
    }

    fn unadmitted_regions(&self) -> Vec<Region> {
        let links = self.node.replicator().into_iter().flat_map(Replicator::status);
        links.filter(|link| is_unadmitted(&link.outgoing)).map(|link| link.peer).collect()
    }

    /// Returns `None` for a Region that doesn't answer, which a promotion treats as lost.
    async fn read_from<T: DeserializeOwned>(
        &self,
        operator: &Operator,
        region: &Region,
        request: &Administration,
    ) -> Option<T> {
        let json = self.relay(operator, region, request).await.ok()?.into_json().ok()?;
        serde_json::from_slice(&json).ok()
    }
}

fn is_unadmitted(link: &OutgoingStatus) -> bool {
    link.problem == Some(LinkProblem::PeerNotAdmitted)
}

/// Returns the ID after which a list of multi-Region keys begins with `key_id`.
fn preceding(key_id: KeyId) -> Option<KeyId> {
    let [_kind, value @ ..] = key_id.to_bytes();
    let lower = u128::from_be_bytes(value).checked_sub(1).filter(|_| key_id.is_multi_region())?;
    Some(KeyId::multi_region(lower.to_be_bytes()))
}

fn admit_first(region: &Region) -> ServiceError {
    invalid(format!(
        "{region} has newer data and is waiting to be admitted. Run `meridian region admit`. To \
         discard that data instead, stop {region} first."
    ))
}

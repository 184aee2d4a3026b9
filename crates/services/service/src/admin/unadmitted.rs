//! Refuses a promotion that would discard the data of a Region that is waiting for its admission.
//! No link can fetch that data yet, and the `region admit` of 0.3.0 always promotes first.

use meridian_api_types::admin::{Administration, Operator, RegionStatus};
use meridian_model::{KeyId, Region, ServiceError};
use meridian_replication::{LinkProblem, Replicator};
use meridian_state::operator::key_records::KeyEntry;
use serde::de::DeserializeOwned;

use crate::admin::{Admin, invalid};

impl Admin {
    pub(super) async fn require_no_unadmitted_identities(
        &self,
        operator: &Operator,
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        let Some(own) = state.identity_record() else { return Ok(()) };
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

    /// `keys` are sorted, and come after `after`.
    pub(super) async fn require_no_unadmitted_keys(
        &self,
        operator: &Operator,
        keys: &[KeyId],
        after: Option<KeyId>,
    ) -> Result<(), ServiceError> {
        let state = self.node.state();
        let is_newer = |entry: &KeyEntry| {
            let copies = entry.record.as_ref().zip(state.set_copy(entry.key_id));
            keys.binary_search(&entry.key_id).is_ok()
                && copies.is_some_and(|(theirs, own)| theirs.replaces(&own.record))
        };
        let Some(last) = keys.last().copied().filter(|_| state.has_set_records()) else {
            return Ok(());
        };
        for region in self.unadmitted_regions() {
            let mut after = after;
            while after < Some(last) {
                let request = Administration::ListKeyRecords { after };
                let page: Vec<KeyEntry> =
                    self.read_from(operator, &region, &request).await.unwrap_or_default();
                if page.iter().any(is_newer) {
                    return Err(admit_first(&region));
                }
                let reached = page.last().map(|entry| entry.key_id);
                after = if reached > after { reached } else { Some(last) };
            }
        }
        Ok(())
    }

    fn unadmitted_regions(&self) -> Vec<Region> {
        let links = self.node.replicator().into_iter().flat_map(Replicator::status);
        let waiting =
            links.filter(|link| link.outgoing.problem == Some(LinkProblem::PeerNotAdmitted));
        waiting.map(|link| link.peer).collect()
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

fn admit_first(region: &Region) -> ServiceError {
    invalid(format!(
        "{region} has newer data, and is waiting for its admission. Run `meridian region admit` \
         with version 0.4.0 or later. To discard that data instead, stop {region} first."
    ))
}

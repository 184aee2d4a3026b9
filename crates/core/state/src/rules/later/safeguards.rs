//! Later removals of Regions, quorums and recovery keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::Region;

use crate::draft::Draft;
use crate::records::groups::Removal;
use crate::records::identities::ClusterRegions;
use crate::records::recovery::RecoveryRecipient;
use crate::records::rows::{IdentityRow, Row};

#[derive(Debug, Default)]
pub(super) struct LaterSafeguards {
    removals: BTreeMap<Region, Removal>,
    quorum: u8,
    recipient: Option<Arc<RecoveryRecipient>>,
}

impl LaterSafeguards {
    pub(super) fn note(&mut self, row: &Row) {
        match row {
            Row::Removal(removal) => {
                self.removals.insert(removal.region.clone(), removal.clone());
            }
            Row::Quorum(size) => self.quorum = *size,
            Row::RecoveryRecipient(recipient) => self.recipient = Some(Arc::clone(recipient)),
            _ => {}
        }
    }

    pub(super) fn keep(self, draft: &mut Draft<'_>) -> Vec<String> {
        let mut descriptions = keep_removals(draft, self.removals);
        descriptions.extend(self.recipient.and_then(|later| keep_recipient(draft, later)));
        // Raising a quorum takes as many approvals as the new quorum, so no one did it alone.
        if self.quorum > draft.state.quorum() {
            draft.put(Row::Quorum(self.quorum));
            descriptions.push(format!("the quorum was raised to {} later, and stays", self.quorum));
        }
        descriptions
    }
}

/// A removed Region may have been stolen, and must not get its link back.
fn keep_removals(draft: &mut Draft<'_>, mut removals: BTreeMap<Region, Removal>) -> Vec<String> {
    let state = draft.state;
    removals.retain(|_, removal| !state.knows_removal(removal));
    if let Some(known) = state.identities().regions().filter(|_| !removals.is_empty()) {
        let mut remaining = ClusterRegions::clone(known);
        remaining.regions.retain(|region| !removals.contains_key(region));
        draft.put(Row::Identity(IdentityRow::Regions(Arc::new(remaining))));
    }
    let mut descriptions = Vec::new();
    for (region, removal) in removals {
        // The keys here still list their replicas in that Region.
        draft.put(Row::Removal(Removal { is_finished: false, ..removal }));
        descriptions.push(format!(
            "{region} was removed later, and stays out of the cluster; run `meridian region remove \
             {region}` again"
        ));
        draft.put(Row::FormerRegion(region));
    }
    descriptions
}

/// Without a quorum, the intruder may have chosen the later key in order to read future backups.
fn keep_recipient(draft: &mut Draft<'_>, later: Arc<RecoveryRecipient>) -> Option<String> {
    let former = &draft.state.recovery_recipient()?.fingerprint;
    if *former == later.fingerprint {
        return None;
    }
    let replacement = format!("the recovery key {former} was replaced by {}", later.fingerprint);
    if draft.state.quorum() == 0 {
        return Some(format!(
            "{replacement} later, and that is undone unless the nodes' key files contain the new \
             key; if you replaced it yourself, run `meridian backup set-recovery-key` again"
        ));
    }
    draft.put(Row::RecoveryRecipient(later));
    Some(format!("{replacement} later, and stays replaced because the operators approved that"))
}

//! Requests of operators after the loss of a Region: promote replicas, and remove the Region.
//! Also the changes that a Region reports as lost when it returns.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_api_types::admin::{
    KeySetProgress, LostIdentity, LostKeyChange, Operator, PromotedKey, PromotedKeys, PromotedPage,
    Removal, Response,
};
use meridian_model::{ErrorCode, KeyId, KeyState, Region, ServiceError, Timestamp};
use meridian_state::operator::promotion::Inquiry;
use meridian_state::quotas::PROMOTIONS_PER_COMMAND;
use meridian_state::records::command::Promote;
use meridian_state::records::keys::KeyRecord;
use meridian_state::records::lost_changes::{LostChange, LostIdentityChange};
use meridian_state::records::promotion::Promotion;
use meridian_state::records::signed_promotions::Role;
use meridian_state::{CommandResult, Op, RegionState};

use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;

/// How often a promotion waits for a busy Region before it asks the operator to retry.
const FETCH_ROUNDS: usize = 10;

impl Admin {
    /// Promotes the next page of the selected keys: at most as many as fit into one command.
    pub(super) async fn promote(
        &self,
        operator: &Operator,
        keys: &PromotedKeys,
        after: Option<&str>,
        dry_run: bool,
    ) -> Result<Response, Rejected> {
        let after = after.map(parse_key_id).transpose()?;
        let lost_standby = Box::pin(self.node.failover()?.lost_standby()).await;
        let selection = Selection { keys, lost_standby: lost_standby.as_ref() };
        let (page, next) = selection.next_page(&self.node.state(), after)?;
        if let Some(key_id) = page.first() {
            self.require_newest_data(Role::Primary(*key_id)).await?;
        }
        let may_have_newer = if *keys == PromotedKeys::Orphans {
            None // their Regions have compared them already
        } else {
            self.fetch_newest_sets(&page, after.is_none()).await?
        };
        if after.is_none() && !dry_run {
            Box::pin(self.discover_unadmitted_regions()).await;
        }
        // The first page checks all keys, so that a refusal doesn't leave half of them promoted.
        let checked: Vec<KeyId> = match after {
            None => selection.keys(&self.node.state(), None)?.collect(),
            Some(_) => page.clone(),
        };
        Box::pin(self.require_no_unadmitted_keys(operator, &checked)).await?;
        // A fetched copy may show that another Region has become the primary.
        let state = self.node.state();
        let still_selected =
            selection.keys(&state, after)?.take_while(|key_id| Some(key_id) <= page.last());
        let page: Vec<KeyId> =
            still_selected.filter(|key_id| page.binary_search(key_id).is_ok()).collect();
        let promotions: Vec<Promotion> = if dry_run {
            // 0 means "no epoch", because epochs start at 1.
            let simulated = |key_id: &KeyId| Promotion {
                key_id: *key_id,
                result: state.can_promote(*key_id).map(|()| 0),
            };
            page.iter().map(simulated).collect()
        } else if page.is_empty() {
            Vec::new()
        } else {
            let request = operator.name.clone().into_bytes();
            let committed = self.node.commit(Op::Promote(Promote { keys: page, request })).await?;
            let CommandResult::Promoted(promotions) = committed.result else {
                return Err(ServiceError::outcome_unknown().into());
            };
            let promoted = promotions.iter().filter(|promotion| promotion.result.is_ok());
            let roles = promoted.map(|promotion| Role::Primary(promotion.key_id)).collect();
            Box::pin(self.node.failover()?.exempt_promoted(roles)).await?;
            promotions
        };
        let signed_at = dry_run.then(|| state.clock().max(self.node.now()));
        let keys =
            promotions.iter().map(|promotion| promoted_key(&state, promotion, signed_at)).collect();
        let signing = if dry_run { self.signing(&state) } else { None };
        Ok(Response::Promoted(PromotedPage {
            keys,
            next: next.map(|key_id| key_id.to_string()),
            signing,
            may_have_newer,
        }))
    }

    /// Fetches the newest copies that any reachable Region has. Returns the Regions that may still
    /// have newer ones.
    async fn fetch_newest_sets(
        &self,
        keys: &[KeyId],
        is_first_page: bool,
    ) -> Result<Option<BTreeSet<Region>>, Rejected> {
        let before = self.node.state();
        if keys.is_empty() {
            return Ok(None);
        }
        let inquiry = Inquiry { before: &before };
        let links = self.links()?;
        let mut asked = inquiry.regions_to_ask(keys);
        // A Region that is down delays only the first page.
        asked.retain(|region| {
            links
                .watch_outgoing(region)
                .is_some_and(|link| is_first_page || link.borrow().connected)
        });
        if !asked.is_empty() {
            self.node.commit(Op::AskForKeySets(keys.to_vec())).await?;
        }
        for region in &asked {
            links.wake(region);
        }
        let state = self
            .await_regions(&asked, |state, region| inquiry.awaits_sets(state, keys, region))
            .await?;
        let may_have_newer = inquiry.conclude_sets(&state, keys, &asked);
        Ok(Some(may_have_newer.map_err(|obstacle| invalid(obstacle.to_string()))?))
    }

    /// Waits for Regions as long as their links make progress. Only a silent one is given up on.
    async fn await_regions(
        &self,
        regions: &[&Region],
        waits_for: impl Fn(&RegionState, &Region) -> bool,
    ) -> Result<Arc<RegionState>, ServiceError> {
        let links = self.links()?;
        let progress = |region: &Region| {
            let acknowledged = links.watch_outgoing(region).map(|link| link.borrow().last_acked);
            (self.node.state().cursor(region).last_applied, acknowledged)
        };
        for _ in 0..FETCH_ROUNDS {
            let before: Vec<_> = regions.iter().map(|region| (*region, progress(region))).collect();
            let state = self
                .await_state(|state| !regions.iter().any(|region| waits_for(state, region)))
                .await;
            if !before
                .iter()
                .any(|(region, start)| waits_for(&state, region) && progress(region) != *start)
            {
                return Ok(state);
            }
        }
        Err(invalid(
            "Newer copies of these keys may still be arriving from other Regions. Try again.",
        ))
    }

    pub(super) async fn disable_failover(&self, force: bool) -> Result<Response, Rejected> {
        if self.node.configuration().first_plan.is_some() && self.node.state().own_plan().is_none()
        {
            let message = "The failover plan in [failover] hasn't taken effect yet. To cancel it, \
                           delete that section on every node in this Region and reload the nodes.";
            return Err(invalid(message).into());
        }
        self.node.failover()?.disable(force).await?;
        Ok(Response::Done)
    }

    /// Removes a lost Region, or the first part of its replicas.
    pub(super) async fn remove_region(&self, region: &Region) -> Result<Response, Rejected> {
        self.node.configuration().check_removal(&self.node.state(), region).map_err(invalid)?;
        let committed = self.node.commit(Op::RemoveRegion { region: region.clone() }).await?;
        let CommandResult::RegionRemoved(removed) = committed.result else {
            return Err(ServiceError::outcome_unknown().into());
        };
        self.node.relink().await;
        if !removed.remaining {
            // The removal has revoked the session keys. If no new one arrives, that is a risk.
            self.await_state(|state| state.awaits_session_key_from().is_none()).await;
            self.compare_protection().await;
        }
        Ok(Response::Removal(Removal {
            changed: removed.changed,
            remaining: removed.remaining,
            orphans: removed.orphans.len(),
        }))
    }
}

/// The keys that an operator wants to promote.
#[derive(Clone, Copy)]
struct Selection<'a> {
    keys: &'a PromotedKeys,
    /// This Region's standby, if it is out of reach and may have taken over.
    lost_standby: Option<&'a Region>,
}

impl<'a> Selection<'a> {
    /// Returns the next page of the keys, and the key ID after which the page that follows starts.
    fn next_page(
        self,
        state: &'a RegionState,
        after: Option<KeyId>,
    ) -> Result<(Vec<KeyId>, Option<KeyId>), ServiceError> {
        let mut selected = self.keys(state, after)?;
        let page: Vec<KeyId> = selected.by_ref().take(PROMOTIONS_PER_COMMAND).collect();
        let next = selected.next().and(page.last().copied());
        Ok((page, next))
    }

    fn keys(
        self,
        state: &'a RegionState,
        after: Option<KeyId>,
    ) -> Result<Box<dyn Iterator<Item = KeyId> + Send + 'a>, ServiceError> {
        Ok(match self.keys {
            PromotedKeys::Sets(sets) => {
                let sets: BTreeSet<KeyId> =
                    sets.iter().map(|set| parse_key_id(set)).collect::<Result<_, _>>()?;
                Box::new(sets.into_iter().filter(move |key_id| Some(*key_id) > after))
            }
            PromotedKeys::From(region) if region == state.region() => {
                let message = format!("{region} is this Region. Specify the Region that was lost.");
                return Err(ServiceError::new(ErrorCode::Validation, message));
            }
            PromotedKeys::From(_) | PromotedKeys::All => {
                let keys = state.keys_after(after).filter(move |key| self.includes(state, key));
                Box::new(keys.map(|key| key.key_id))
            }
            PromotedKeys::Orphans => {
                Box::new(state.orphans().filter(move |key_id| Some(*key_id) > after))
            }
        })
    }

    /// Returns whether the primary of `key` is, or may be, in a Region that the operator has named.
    fn includes(self, state: &RegionState, key: &KeyRecord) -> bool {
        let Some(set) = &key.multi_region else { return false };
        let primary = if set.primary == *state.region() {
            // The standby may have been lost before this Region heard which keys it took over.
            self.lost_standby.filter(|_| {
                state.depends_on_standby(key.key_id) && state.can_promote(key.key_id).is_ok()
            })
        } else {
            Some(&set.primary)
        };
        match self.keys {
            PromotedKeys::From(lost) => primary == Some(lost),
            PromotedKeys::All => primary.is_some(),
            PromotedKeys::Sets(_) | PromotedKeys::Orphans => false,
        }
    }
}

fn promoted_key(
    before: &RegionState,
    promotion: &Promotion,
    signed_at: Option<Timestamp>,
) -> PromotedKey {
    let set = before.key(promotion.key_id).and_then(|key| key.multi_region.as_ref());
    PromotedKey {
        key_id: promotion.key_id.to_string(),
        former: set.map(|set| set.primary.clone()),
        epoch: promotion.result.ok().filter(|epoch| *epoch > 0),
        refused: promotion.result.err().map(|refusal| refusal.to_string()),
        generation: set
            .and(signed_at)
            .map(|now| before.set_generation_to_promote(promotion.key_id, now)),
    }
}

pub(super) fn key_set_progress(state: &RegionState) -> KeySetProgress {
    let disputed = state.disputes().filter_map(|dispute| state.key(dispute.key_id));
    KeySetProgress {
        has_records: state.has_set_records(),
        awaited: state.awaits_sets_from(),
        is_sending: state.other_regions().any(|region| state.resync(region).is_some()),
        orphans: state.orphans().count(),
        disputed: disputed
            .filter(|key| !matches!(key.state, KeyState::Creating | KeyState::PendingDeletion))
            .count(),
    }
}

pub(super) fn parse_key_id(text: &str) -> Result<KeyId, ServiceError> {
    text.parse().map_err(|_| {
        ServiceError::new(
            ErrorCode::Validation,
            format!("{text} is not a multi-Region key ID, which starts with mrk-."),
        )
    })
}

pub(super) fn lost_key_change(lost: &LostChange) -> LostKeyChange {
    LostKeyChange {
        number: lost.number,
        key_id: lost.key_id.to_string(),
        account: lost.account.to_string(),
        epoch: lost.epoch,
        what: lost.what.to_string(),
        at_ms: lost.at.as_millis(),
    }
}

pub(super) fn lost_identity(change: &LostIdentityChange) -> LostIdentity {
    LostIdentity {
        number: change.number,
        identity: change.lost.name.clone(),
        account: change.lost.account.to_string(),
        what: change.lost.what.to_string(),
        at_ms: change.at.as_millis(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_page(
        state: &RegionState,
        keys: &PromotedKeys,
        after: Option<KeyId>,
    ) -> Result<(Vec<KeyId>, Option<KeyId>), ServiceError> {
        Selection { keys, lost_standby: None }.next_page(state, after)
    }

    #[test]
    fn a_region_without_replicas_has_nothing_to_promote() {
        let region: Region = "us-east-1".parse().unwrap();
        let state = RegionState::new(region.clone(), meridian_model::Partition::Aws);
        assert_eq!(next_page(&state, &PromotedKeys::All, None), Ok((Vec::new(), None)));
        assert!(
            next_page(&state, &PromotedKeys::From(region), None).is_err(),
            "a Region cannot promote replicas of its own primaries"
        );
        assert!(next_page(&state, &PromotedKeys::Sets(vec!["key".to_owned()]), None).is_err());
    }

    #[test]
    fn named_keys_are_taken_in_order_and_page_by_page() {
        let state = RegionState::new("us-east-1".parse().unwrap(), meridian_model::Partition::Aws);
        let names: Vec<String> =
            (0..PROMOTIONS_PER_COMMAND + 2).map(|number| format!("mrk-{number:032x}")).collect();
        let keys = PromotedKeys::Sets(names.iter().rev().cloned().collect());
        let (first, next) = next_page(&state, &keys, None).unwrap();
        assert_eq!((first.len(), next), (PROMOTIONS_PER_COMMAND, first.last().copied()));
        let (rest, end) = next_page(&state, &keys, next).unwrap();
        assert_eq!((rest.len(), end), (2, None));
        let all: Vec<String> = first.iter().chain(&rest).map(ToString::to_string).collect();
        assert_eq!(all, names);
    }
}

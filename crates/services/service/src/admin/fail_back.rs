//! The return of roles that this Region has taken by force. They are handed over, so that no change
//! is lost.

use std::collections::BTreeMap;

use futures::future::join_all;
use meridian_api_types::admin::{PromotedKey, PromotedPage, Response, Signing, TakenOver};
use meridian_model::{KeyId, KeyState, Region};
use meridian_state::RegionState;
use meridian_state::records::command::UpdatePrimaryRegion;
use meridian_state::records::plans::Move;
use meridian_state::records::signed_promotions::Role;
use meridian_state::rules::key_sets::primary;

use crate::admin::quorum::parse_key_id;
use crate::admin::{Admin, invalid};
use crate::changes::commit::Rejected;

/// Keys that one request hands over, each with a command of its own.
const KEYS_PER_PAGE: usize = 200;
/// Keys without a replica that the status names for one Region.
const MISSING_LISTED: usize = 20;

impl Admin {
    pub(super) async fn fail_back(
        &self,
        to: &Region,
        after: Option<&str>,
        dry_run: bool,
    ) -> Result<Response, Rejected> {
        self.require_linked(to).await?;
        let state = self.node.state();
        let after = after.map(parse_key_id).transpose()?;
        let mut keys = state.former_owners().filter_map(|(role, region)| match role {
            Role::Primary(key_id) if Some(*key_id) > after && region == to => {
                is_member(&state, *key_id, to).then_some(*key_id)
            }
            Role::Primary(_) | Role::IdentityHome => None,
        });
        let page: Vec<KeyId> = keys.by_ref().take(KEYS_PER_PAGE).collect();
        let next = keys.next().and(page.last()).map(ToString::to_string);
        drop(keys);
        let results =
            join_all(page.iter().map(|key_id| self.hand_back(*key_id, to, dry_run))).await;
        let signing = Signing {
            cluster_id: self.links()?.cluster_id().to_owned(),
            identity_home_generation: state.home_generation_to_hand_over(),
        };
        let keys = results.into_iter().collect::<Result<_, _>>()?;
        Ok(Response::Promoted(PromotedPage {
            keys,
            next,
            signing: Some(signing),
            may_have_newer: None,
        }))
    }

    async fn hand_back(
        &self,
        key_id: KeyId,
        to: &Region,
        dry_run: bool,
    ) -> Result<PromotedKey, Rejected> {
        let state = self.node.state();
        let refusal = if dry_run {
            let key = state.key(key_id).filter(|key| key.state != KeyState::Updating);
            key.and_then(|key| primary::check(&state, key, to).err())
        } else {
            let update = UpdatePrimaryRegion { key_id, region: to.clone(), request: Vec::new() };
            match self.node.commit_move(Move::Primary(update)).await {
                Ok(_) => None,
                Err(Rejected::Refused(error)) => Some(error),
                Err(Rejected::NotLeader) => return Err(Rejected::NotLeader),
            }
        };
        Ok(PromotedKey {
            key_id: key_id.to_string(),
            former: Some(state.region().clone()),
            epoch: None,
            refused: refusal.map(|error| error.message),
            generation: None,
        })
    }

    /// A role that is offered to a Region that is down has no owner until it returns.
    pub(super) async fn require_linked(&self, to: &Region) -> Result<(), Rejected> {
        let greeting = self.links()?.greet(to, |greeting| greeting.backlog.is_some()).await.ok();
        let here = &self.node.group().name().region;
        greeting.ok_or_else(|| {
            invalid(format!(
                "{to} is not linked with {here}. Start it, or run `meridian region admit` if it \
                 was restored."
            ))
        })?;
        Ok(self.node.failover()?.await_return(to).await?)
    }
}

/// Returns the roles that were taken by force, if their former Region can have them again.
fn returnable(state: &RegionState) -> impl Iterator<Item = &(Role, Region)> {
    state.former_owners().filter(|(role, region)| match role {
        Role::IdentityHome => state.is_region(region),
        Role::Primary(key_id) => is_member(state, *key_id, region),
    })
}

fn is_member(state: &RegionState, key_id: KeyId, region: &Region) -> bool {
    let set = state.key(key_id).and_then(|key| key.multi_region.as_ref());
    set.is_some_and(|set| set.regions().any(|member| member == region))
}

pub(super) fn taken_over(state: &RegionState) -> BTreeMap<Region, TakenOver> {
    let mut taken: BTreeMap<Region, TakenOver> = BTreeMap::new();
    for (role, region) in returnable(state) {
        let roles = taken.entry(region.clone()).or_default();
        match role {
            Role::Primary(_) => roles.keys += 1,
            Role::IdentityHome => roles.identities = true,
        }
    }
    taken
}

/// Returns the first keys that were promoted here, and that their former Region does not have.
pub(super) fn missing_replicas(state: &RegionState) -> BTreeMap<Region, Vec<String>> {
    let mut missing: BTreeMap<Region, Vec<String>> = BTreeMap::new();
    for (role, region) in state.former_owners().filter(|(_, region)| state.is_region(region)) {
        let Role::Primary(key_id) = role else { continue };
        let set = state.key(*key_id).and_then(|key| key.multi_region.as_ref());
        if set.is_some_and(|set| set.regions().all(|member| member != region)) {
            let keys = missing.entry(region.clone()).or_default();
            keys.extend((keys.len() < MISSING_LISTED).then(|| key_id.to_string()));
        }
    }
    missing
}

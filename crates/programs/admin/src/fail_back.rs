//! The return of all roles that other Regions have taken from one Region by force.
//!
//! The roles are handed over, so no change is lost, and the whole fail-back can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_api_types::admin::calls::{FailBack, HandOverIdentityHome};
use meridian_api_types::admin::{PromotedPage, RegionStatus, TakenOver};
use meridian_model::Region;
use meridian_pki::SignedAction;
use meridian_state::records::quorum::Action;
use meridian_state::records::signed_promotions::Role;
use serde::Serialize;

use crate::cluster::ClusterSurvey;
use crate::identity_home::HomeError;
use crate::promotion::{Signer, SigningError};

/// Time for which the command waits until the roles have arrived.
const HAND_OVER_TIME: Duration = Duration::from_mins(1);
/// Validity of the approval for one request.
const APPROVAL_TIME: Duration = Duration::from_mins(10);
/// Number of further attempts for refused keys.
const RETRIES: usize = 3;
/// Time in which the other Region confirms what it has received.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);

/// The roles that one Region has returned, or would return.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Returned {
    /// The Region.
    pub region: Region,
    /// The number of primary keys.
    pub keys: usize,
    /// True for the home of identities.
    pub identities: bool,
    /// The keys that stay, each with the reason.
    pub refused: BTreeMap<String, String>,
    /// The reason why other roles stay.
    pub problem: Option<String>,
    /// The first keys that stay because the other Region has no replica.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
}

/// One fail-back.
#[derive(Clone, Copy, Debug)]
pub struct FailingBack<'a> {
    /// The Regions.
    pub cluster: &'a ClusterSurvey,
    /// The Region that gets its roles back.
    pub to: &'a Region,
    /// The operator, if one signs.
    pub signer: Option<Signer<'a>>,
    /// True if nothing is changed.
    pub dry_run: bool,
}

impl FailingBack<'_> {
    /// Returns the result for each Region that has roles of the former one.
    pub async fn run(self) -> Vec<Returned> {
        let mut results = Vec::new();
        for (region, status) in &self.cluster.statuses {
            let taken = status.recovery.taken_over.get(self.to);
            let missing = status.recovery.missing_replicas.get(self.to);
            if taken.is_none() && missing.is_none() {
                continue;
            }
            let mut returned = Returned {
                region: region.clone(),
                keys: 0,
                identities: false,
                refused: BTreeMap::new(),
                problem: None,
                missing: missing.cloned().unwrap_or_default(),
            };
            if let Some(taken) = taken
                && let Err(error) = self.return_roles(*taken, &mut returned).await
            {
                returned.problem = Some(error.to_string());
            }
            results.push(returned);
        }
        results
    }

    async fn return_roles(
        self,
        taken: TakenOver,
        returned: &mut Returned,
    ) -> Result<(), HomeError> {
        let region = returned.region.clone();
        let last_page = self.return_keys(returned).await?;
        if taken.identities && !self.dry_run {
            self.cluster.await_delivery(&region, HAND_OVER_TIME).await?;
            self.return_home(&region, last_page).await?;
            if self.cluster.facts().newest_identities().is_some() {
                self.cluster.await_identity_home(self.to).await?;
            }
        }
        returned.identities = taken.identities;
        if self.dry_run {
            return Ok(());
        }
        self.cluster.await_delivery(&region, HAND_OVER_TIME).await?;
        let is_done = |status: &RegionStatus| status.pending_primaries.is_empty();
        let status = self.cluster.await_status(&region, HAND_OVER_TIME, is_done).await?;
        let left = status.recovery.taken_over.get(self.to).map_or(0, |left| left.keys);
        let not_accepted = left.saturating_sub(returned.refused.len()).min(returned.keys);
        returned.keys -= not_accepted;
        let is_on_its_way = status.pending_primaries.first.iter().any(|key| key.to == *self.to);
        let unconfirmed = || format!("{} hasn't confirmed all keys yet", self.to);
        returned.problem =
            unaccepted(self.to, not_accepted).or_else(|| is_on_its_way.then(unconfirmed));
        if not_accepted > 0 {
            let mut left = BTreeSet::new();
            Self { dry_run: true, ..self }.offer_keys(&mut returned.clone(), &mut left).await?;
            for key_id in left {
                let reason = format!("{} has not accepted it", self.to);
                returned.refused.entry(key_id).or_insert(reason);
            }
        }
        Ok(())
    }

    /// Repeats the offer, because a key is refused while a new replica or new material is on its
    /// way. Returns the last page.
    async fn return_keys(self, returned: &mut Returned) -> Result<PromotedPage, SigningError> {
        let mut offered = BTreeSet::new();
        let mut last_page = self.offer_keys(returned, &mut offered).await?;
        for _ in 0..RETRIES {
            if self.dry_run || returned.refused.is_empty() {
                break;
            }
            self.cluster.await_delivery(&returned.region, HAND_OVER_TIME).await?;
            tokio::time::sleep(CONFIRMATION_TIME).await;
            last_page = self.offer_keys(returned, &mut offered).await?;
        }
        Ok(last_page)
    }

    /// Adds the keys that are not refused to `offered`. Returns the last page.
    async fn offer_keys(
        self,
        returned: &mut Returned,
        offered: &mut BTreeSet<String>,
    ) -> Result<PromotedPage, SigningError> {
        let region = returned.region.clone();
        let mut after = None;
        loop {
            let approval = self.signer.map(|signer| self.approve(signer, &region)).transpose()?;
            let request = FailBack { to: self.to.clone(), after, dry_run: self.dry_run, approval };
            let mut page = self.cluster.client.call(Some(&region), request).await?;
            for key in &page.keys {
                if key.refused.is_none() {
                    offered.insert(key.key_id.clone());
                }
                returned.refused.extend(key.refused.clone().map(|why| (key.key_id.clone(), why)));
            }
            returned.refused.retain(|key_id, _| !offered.contains(key_id));
            returned.keys = offered.len();
            after = page.next.take();
            if after.is_none() {
                return Ok(page);
            }
        }
    }

    fn approve(self, signer: Signer<'_>, region: &Region) -> Result<SignedAction, SigningError> {
        let until = signer.clock.now().plus(APPROVAL_TIME);
        Ok(SignedAction::new(
            signer.key,
            &Action::FailBack(self.to.clone()),
            region.clone(),
            until,
        )?)
    }

    async fn return_home(self, region: &Region, page: PromotedPage) -> Result<(), SigningError> {
        let signed = self.signer.zip(page.signing).map(|(signer, signing)| {
            let role = (Role::IdentityHome, signing.identity_home_generation);
            signer.sign(&signing.cluster_id, self.to, &[role])
        });
        let request = HandOverIdentityHome { to: self.to.clone(), signed: signed.transpose()? };
        Ok(self.cluster.client.call(Some(region), request).await?)
    }
}

/// Returns the problem of the keys that were offered to a Region in vain, if there are any.
fn unaccepted(to: &Region, keys: usize) -> Option<String> {
    let (noun, pronoun) = if keys == 1 { ("key", "it") } else { ("keys", "them") };
    let remedy = format!("cancel any deletion and enable {pronoun} there, then retry");
    (keys > 0).then(|| format!("{to} has not accepted {keys} {noun}; {remedy}"))
}

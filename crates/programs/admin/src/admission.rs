//! The admission of restored Regions in all others, with the promotions that it needs.
//!
//! Regions with current data go first, so that they take the roles of a restored Region. After an
//! error, the whole admission can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_api_types::admin::calls::{AdmitRegion, GetStatus};
use meridian_api_types::admin::{PromotedKeys, RegionStatus};
use meridian_model::Region;
use serde::Serialize;

use crate::cluster::ClusterSurvey;
use crate::identity_home::{HomeError, IdentityComparison, record_of};
use crate::promotion::{
    Promotion, PromotionError, PromotionEvent, Signer, move_identity_home, promote,
};

/// Time for which the next step waits for the messages of the last one.
pub(crate) const DELIVERY_TIME: Duration = Duration::from_mins(1);

/// The admission of one Region in another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Admission {
    /// The Region that admits.
    pub region: Region,
    /// The restored Region.
    pub restored: Region,
    /// Its ticket.
    pub ticket: String,
    /// The number of keys that are promoted. In a plan, several Regions may count one key.
    pub keys: usize,
    /// True if `region` first becomes the home of identities.
    pub identities: bool,
    /// Which Regions have the newest identities, and which would lose changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity_comparison: Option<IdentityComparison>,
    /// The reason why the admission is not possible, or has failed.
    pub problem: Option<String>,
}

/// Returns the admissions that `only`, or all restored Regions, wait for, in their order.
#[must_use]
pub fn plan_admissions(cluster: &ClusterSurvey, only: Option<&Region>) -> Vec<Admission> {
    let mut plan = Vec::new();
    let mut moved_homes = BTreeSet::new();
    let selected =
        cluster.statuses.values().filter(|it| only.is_none_or(|only| *only == it.region));
    for restored in selected {
        let Some(ticket) = &restored.recovery.ticket else { continue };
        plan.extend(admitting_regions(cluster, restored).into_iter().map(|region| Admission {
            region: region.clone(),
            restored: restored.region.clone(),
            ticket: ticket.clone(),
            keys: 0,
            identities: false,
            identity_comparison: cluster.compare_identities(None),
            problem: cluster.unavailable.get(region).cloned(),
        }));
    }
    let is_restored =
        |region| cluster.statuses.get(region).is_none_or(|it| !it.recovery.awaited.is_empty());
    let order: BTreeMap<&Region, _> =
        cluster.statuses.keys().map(|it| (it, (is_restored(it), *it != cluster.entry))).collect();
    plan.sort_by_key(|step| order.get(&step.region).copied().unwrap_or((true, true)));
    for step in &mut plan {
        if let Some(status) = cluster.statuses.get(&step.region) {
            step.keys = keys_to_take(cluster, status, &step.restored);
            step.identities =
                must_take_home(status, &step.restored) && moved_homes.insert(step.restored.clone());
        }
    }
    plan
}

/// Returns the Regions that have not admitted `restored`. One that was restored later, and waits
/// for the state of `restored`, accepts it by itself.
fn admitting_regions<'a>(
    cluster: &ClusterSurvey,
    restored: &'a RegionStatus,
) -> BTreeSet<&'a Region> {
    let waits = |peer: &Region| {
        cluster.statuses.get(peer).is_none_or(|it| it.recovery.awaited.contains(&restored.region))
    };
    let refused = restored.links.iter().filter(|link| link.needs_admission && !waits(&link.peer));
    refused.map(|link| &link.peer).chain(&restored.recovery.awaited).collect()
}

/// Key sets without records cannot be compared, so their replicas are promoted first.
fn keys_to_take(cluster: &ClusterSurvey, status: &RegionStatus, restored: &Region) -> usize {
    let will_switch = cluster.ranks_key_sets() && status.recovery.awaited.contains(restored);
    if status.key_sets.has_records || will_switch {
        return 0;
    }
    status.replicas_of.get(restored).copied().unwrap_or_default()
}

/// Identities without a record cannot be compared, so those of a Region that was not restored are
/// taken to be newer.
fn must_take_home(status: &RegionStatus, restored: &Region) -> bool {
    status.identity_home.as_ref() == Some(restored)
        && !status.recovery.awaited.contains(restored)
        && record_of(status).is_none()
        && !status.identities.is_missing
}

impl ClusterSurvey {
    /// Returns the Region whose identities an admission has to promote. Normally there is none,
    /// because Regions fetch the newest copy themselves. But a Region that requires signatures
    /// accepts no copy that an operator hasn't vouched for.
    #[must_use]
    pub fn successor_of_identity_home(&self) -> Option<&Region> {
        let (holder, newest) = self.newest_identities()?;
        let home = self.statuses.get(&newest.owner().region)?;
        let is_trusted = record_of(home).is_some_and(|own| own.trusts(holder, newest, false));
        let is_stuck = home.quorum.requires_signatures
            && home.recovery.ticket.is_some()
            && !home.identities.accepts_changes
            && home.region != *holder
            && !is_trusted;
        // Its backup is from before the identities returned to a former home.
        let distrusts_home = |status: &RegionStatus| {
            status.quorum.requires_signatures
                && record_of(status).is_some_and(|own| !own.trusts(&home.region, newest, true))
        };
        (is_stuck || self.statuses.values().any(distrusts_home)).then_some(holder)
    }
}

/// Finishes an admission: waits until the identities have a home whose copy all Regions share, and
/// returns that home. Returns `None` if they have no record. A promotion is noted in `done`.
///
/// # Errors
/// [`HomeError`]
pub async fn settle_identities(
    planned: &ClusterSurvey,
    done: &mut [Admission],
    signer: Option<Signer<'_>>,
) -> Result<Option<Region>, HomeError> {
    let cluster = ClusterSurvey::survey(&planned.client, Some(&planned.entry)).await?;
    let Some((_, newest)) = cluster.newest_identities() else {
        let admitted =
            cluster.statuses.values().filter(|status| status.recovery.awaited.is_empty());
        let homes: BTreeSet<_> = admitted.map(|status| &status.identity_home).collect();
        return if homes.len() > 1 { Err(HomeError::Disputed) } else { Ok(None) };
    };
    let mut home = &newest.owner().region;
    if !cluster.statuses.get(home).is_some_and(|status| status.recovery.awaited.is_empty()) {
        return Err(HomeError::NotServing(home.clone()));
    }
    // Only a Region that the operator has seen in the plan is promoted.
    let successor = planned.successor_of_identity_home();
    if let Some(successor) =
        cluster.successor_of_identity_home().filter(|now| Some(*now) == successor)
    {
        move_identity_home(&cluster.client, successor, signer, &mut drop).await?;
        for step in done {
            step.identities |= step.region == *successor && step.restored == *home;
        }
        home = successor;
    }
    cluster.await_identity_home(home).await?;
    Ok(Some(home.clone()))
}

/// Executes a plan, and waits until the restored Regions have the state of the others. Returns what
/// was done, and reports each admission to `progress`.
pub async fn admit(
    cluster: &ClusterSurvey,
    mut plan: Vec<Admission>,
    signer: Option<Signer<'_>>,
    mut progress: impl FnMut(&Admission),
) -> Vec<Admission> {
    for step in &mut plan {
        if step.problem.is_none() {
            step.problem = execute(cluster, step, signer).await.err().map(|it| it.to_string());
        }
        progress(step);
    }
    for step in plan.iter_mut().filter(|step| step.problem.is_none()) {
        let has_state = |status: &RegionStatus| !status.recovery.awaited.contains(&step.region);
        let status = cluster.await_status(&step.restored, DELIVERY_TIME, has_state).await;
        if !status.is_ok_and(|status| has_state(&status)) {
            step.problem = Some("the state has not arrived yet; see `meridian status`".to_owned());
        }
    }
    plan
}

async fn execute(
    cluster: &ClusterSurvey,
    step: &mut Admission,
    signer: Option<Signer<'_>>,
) -> Result<(), PromotionError> {
    let client = &cluster.client;
    let status = client.call(Some(&step.region), GetStatus).await?;
    step.keys = 0;
    step.identities = false;
    // Roles that it has after its admission are not outdated.
    let is_admitted = status.links.iter().any(|link| {
        link.peer == step.restored && link.admitted_ticket.as_ref() == Some(&step.ticket)
    });
    let has_replicas = !is_admitted && keys_to_take(cluster, &status, &step.restored) > 0;
    let promotion = Promotion {
        region: step.region.clone(),
        keys: has_replicas.then(|| PromotedKeys::From(step.restored.clone())),
        identities: !is_admitted && must_take_home(&status, &step.restored),
    };
    if has_replicas || promotion.identities {
        let outcome = promote(client, &promotion, signer, |_: PromotionEvent| {}).await?;
        step.keys = outcome.promoted;
        step.identities = promotion.identities;
        cluster.await_delivery(&step.region, DELIVERY_TIME).await?;
    }
    let admission = AdmitRegion { restored: step.restored.clone(), ticket: step.ticket.clone() };
    Ok(client.call(Some(&step.region), admission).await?)
}

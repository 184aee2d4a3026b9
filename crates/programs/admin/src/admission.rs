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
use crate::promotion::{Promotion, PromotionError, PromotionEvent, Signer, promote};

/// Time for which the next step waits for the messages of the last one.
const DELIVERY_TIME: Duration = Duration::from_mins(1);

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
    /// The number of keys that are promoted first. In a plan, several Regions may count one key.
    pub keys: usize,
    /// True if `region` first becomes the home of identities.
    pub identities: bool,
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
            step.keys = status.replicas_of.get(&step.restored).copied().unwrap_or_default();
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

/// If both Regions were restored, the identities of neither are better.
fn must_take_home(status: &RegionStatus, restored: &Region) -> bool {
    status.identity_home.as_ref() == Some(restored) && !status.recovery.awaited.contains(restored)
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
    let has_replicas = !is_admitted && status.replicas_of.contains_key(&step.restored);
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

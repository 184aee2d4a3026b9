//! The admission of restored Regions in all others, with the promotions that it needs.
//!
//! Regions with current data go first, so that they take the roles of a restored Region. After an
//! error, the whole admission can be repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_api_types::admin::RegionStatus;
use meridian_api_types::admin::calls::{AdmitRegion, GetStatus};
use meridian_model::Region;
use meridian_state::operator::admission::Step;
use meridian_state::operator::key_records::KeyComparison;
use meridian_state::records::restore_proofs::RestoreProof;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::cluster::ClusterSurvey;
use crate::identity_home::{HomeError, IdentityComparison};
use crate::promotion::{
    Promotion, PromotionError, PromotionEvent, Signer, move_identity_home, promote,
};

/// Time for which the next step waits for the messages of the last one.
pub(crate) const DELIVERY_TIME: Duration = Duration::from_mins(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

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
    /// The number of keys that were promoted, because the backup lacked their primary.
    pub keys: usize,
    /// True if `region` first becomes the home of identities.
    pub identities: bool,
    /// Which Regions have the newest identities, and which would lose changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity_comparison: Option<IdentityComparison>,
    /// The same for multi-Region keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_comparison: Option<KeyComparison>,
    /// The reason why the admission is not possible, or has failed.
    pub problem: Option<String>,
    /// Present if no operator has asked for the admission.
    #[serde(skip)]
    pub proof: Option<RestoreProof>,
}

/// Returns the admissions that `only`, or all restored Regions, wait for, in their order.
#[must_use]
pub fn plan_admissions(
    cluster: &ClusterSurvey,
    only: Option<&Region>,
    keys: &KeyComparison,
) -> Vec<Admission> {
    let facts = cluster.facts();
    let mut plan = Vec::new();
    let mut moved_homes = BTreeSet::new();
    for step @ Step { region, restored, .. } in facts.steps() {
        let is_selected = only.is_none_or(|only| only == restored);
        let ticket =
            cluster.statuses.get(restored).and_then(|status| status.recovery.ticket.clone());
        let Some(ticket) = ticket.filter(|_| is_selected) else { continue };
        let status = cluster.statuses.get(region);
        let needs_promotion = status.is_some_and(|status| step.needs_promotion(status));
        let doubt = needs_promotion.then(|| doubt_about_promotion(cluster, step)).flatten();
        plan.push(Admission {
            region: region.clone(),
            restored: restored.clone(),
            ticket,
            keys: 0,
            identities: needs_promotion && doubt.is_none() && moved_homes.insert(restored),
            identity_comparison: cluster.compare_identities(None),
            key_comparison: Some(keys.clone()),
            problem: cluster.unavailable.get(region).cloned().or(doubt),
            proof: None,
        });
    }
    plan
}

/// Returns why the admission must not promote a copy without a record. Nothing would bring back the
/// changes that this discards, and a Region without a record can't even list them.
fn doubt_about_promotion(cluster: &ClusterSurvey, step: Step<'_>) -> Option<String> {
    let silent = cluster.unavailable.keys().next();
    let other = silent.or_else(|| cluster.facts().possibly_newer(step))?;
    let region = step.region;
    Some(format!(
        "it would become the identity home, but {other} may have newer identities. All Regions \
         must be running, linked and upgraded to compare them. If you can't wait, and accept \
         losing those changes, run `meridian region promote --region {region} --identities`"
    ))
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
    let Some((_, newest)) = cluster.facts().newest_identities() else {
        let admitted =
            cluster.statuses.values().filter(|status| status.recovery.awaited.is_empty());
        let homes: BTreeSet<_> = admitted.map(|status| &status.identity_home).collect();
        return if homes.len() > 1 { Err(HomeError::Disputed) } else { Ok(None) };
    };
    cluster.require_one_history()?;
    let mut home = &newest.owner().region;
    if !cluster.facts().is_admitted(home) {
        return Err(HomeError::NotServing(home.clone()));
    }
    if let Some(successor) = cluster.facts().confirmed_successor(&planned.facts()) {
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
        if !await_state(cluster, step).await {
            step.problem = Some("its data hasn't arrived yet; see `meridian status`".to_owned());
        }
    }
    plan
}

/// Returns whether the restored Region has received the state of the admitting one in time. Its
/// other nodes are still joining, so it may change its leader and miss a request meanwhile.
async fn await_state(cluster: &ClusterSurvey, step: &Admission) -> bool {
    let has_state = |status: &RegionStatus| !status.recovery.awaited.contains(&step.region);
    let started = Instant::now();
    while let Some(left) = DELIVERY_TIME.checked_sub(started.elapsed()) {
        match cluster.await_status(&step.restored, left, has_state).await {
            Ok(status) => return has_state(&status),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
    false
}

async fn execute(
    cluster: &ClusterSurvey,
    step: &mut Admission,
    signer: Option<Signer<'_>>,
) -> Result<(), PromotionError> {
    let client = &cluster.client;
    let status = client.call(Some(&step.region), GetStatus).await?;
    step.identities = false;
    // Roles that it has after its admission are not outdated.
    let is_admitted = status.links.iter().any(|link| {
        link.peer == step.restored && link.admitted_ticket.as_ref() == Some(&step.ticket)
    });
    let planned = cluster.facts().step(&step.region, &step.restored);
    let home_sent = planned.newer_home_sent(&status);
    if !is_admitted && planned.needs_promotion(&status) {
        let promotion = Promotion { region: step.region.clone(), keys: None, identities: true };
        promote(client, &promotion, signer, |_: PromotionEvent| {}).await?;
        step.identities = true;
        cluster.await_delivery(&step.region, DELIVERY_TIME).await?;
    }
    let admission = AdmitRegion {
        restored: step.restored.clone(),
        ticket: step.ticket.clone(),
        home_sent,
        proof: step.proof,
    };
    Ok(client.call(Some(&step.region), admission).await?)
}

//! The admission that needs no operator, because it promotes nothing and discards nothing.

use std::collections::BTreeMap;

use meridian_api_types::admin::{Link, RegionStatus};
use meridian_model::Region;
use meridian_state::operator::key_records::KeyComparison;
use meridian_state::records::restore_proofs::RestoreProof;

use crate::admission::{admit, plan_admissions};
use crate::client::{AdminClient, ClientError};
use crate::cluster::ClusterSurvey;

/// Why a restored Region isn't admitted automatically. Each text follows the word "because".
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    /// The restored Region's own node has failed.
    #[error("a request has failed ({0})")]
    Client(#[from] ClientError),
    /// This Region may have newer data.
    #[error("{0} isn't available ({1})")]
    Unavailable(Region, String),
    /// This Region was added after the restore.
    #[error("{0} took no part in the restore")]
    NoProof(Region),
    /// The former group is alive.
    #[error("the old nodes are still connected to {0}")]
    OldNodes(Region),
    /// Two restores may depend on each other.
    #[error("{0} was restored too")]
    SecondRestore(Region),
    /// This Region's copies have no ranks, or conflict with others.
    #[error("the shared data in {0} can't be compared")]
    NotComparable(Region),
    /// This Region has changes that the newest copy lacks.
    #[error("{0} would lose changes to {1}")]
    WouldDiscard(Region, &'static str),
    /// A promotion is an operator's decision, and may need a signature.
    #[error("{0} would have to be promoted")]
    WouldPromote(&'static str),
    /// The operator has to replicate these keys again, and the command lists them.
    #[error("the backup lacks some multi-Region keys")]
    MissingKeys,
    /// This Region has refused.
    #[error("{0} hasn't completed the admission ({1})")]
    Refused(Region, String),
}

/// Has all other Regions admit `restored`, the Region of `client`, if that is a plain case.
///
/// # Errors
/// [`Obstacle`]. The call can be retried.
pub async fn admit_if_plain(
    client: &AdminClient,
    restored: &Region,
    proofs: &BTreeMap<Region, RestoreProof>,
) -> Result<(), Obstacle> {
    let cluster = ClusterSurvey::survey(client, Some(restored)).await?;
    check_regions(&cluster, restored)?;
    check_identities(&cluster, restored)?;
    let keys = cluster.compare_key_sets().await;
    check_keys(&keys, restored)?;
    let mut plan = plan_admissions(&cluster, Some(restored), &keys);
    for step in &mut plan {
        let proof =
            proofs.get(&step.region).ok_or_else(|| Obstacle::NoProof(step.region.clone()))?;
        step.proof = Some(*proof);
    }
    let done = admit(&cluster, plan, None, |_| {}).await;
    match done.into_iter().find_map(|step| Some((step.region, step.problem?))) {
        Some((region, problem)) => Err(Obstacle::Refused(region, problem)),
        None => Ok(()),
    }
}

fn check_regions(cluster: &ClusterSurvey, restored: &Region) -> Result<(), Obstacle> {
    if let Some((region, reason)) = cluster.unavailable.iter().next() {
        return Err(Obstacle::Unavailable(region.clone(), reason.clone()));
    }
    let ticket = cluster.statuses.get(restored).and_then(|own| own.recovery.ticket.as_ref());
    let leads_to_old_nodes = |link: &Link| {
        link.peer == *restored && link.outgoing.connected && link.admitted_ticket.as_ref() != ticket
    };
    let others = cluster.statuses.values().filter(|status| status.region != *restored);
    for RegionStatus { region, links, .. } in others {
        if links.iter().any(leads_to_old_nodes) {
            return Err(Obstacle::OldNodes(region.clone()));
        }
        if !cluster.facts().is_admitted(region) {
            return Err(Obstacle::SecondRestore(region.clone()));
        }
    }
    Ok(())
}

/// Once every Region has a record, no step of the plan promotes anything.
fn check_identities(cluster: &ClusterSurvey, restored: &Region) -> Result<(), Obstacle> {
    let not_comparable = |region: &Region| Obstacle::NotComparable(region.clone());
    let comparison = cluster.compare_identities(None).ok_or_else(|| not_comparable(restored))?;
    let mut conflicting = cluster.statuses.values().flat_map(|one| &one.identities.conflicts_with);
    if let Some(region) = comparison.unknown.first().or_else(|| conflicting.next()) {
        return Err(not_comparable(region));
    }
    if let Some(region) = comparison.would_lose.into_keys().next() {
        return Err(Obstacle::WouldDiscard(region, "identities"));
    }
    if cluster.facts().successor_of_identity_home().is_some() {
        return Err(Obstacle::WouldPromote("another Region's identities"));
    }
    Ok(())
}

fn check_keys(keys: &KeyComparison, restored: &Region) -> Result<(), Obstacle> {
    if let Some(region) = keys.unknown.first() {
        Err(Obstacle::NotComparable(region.clone()))
    } else if let Some(region) = keys.may_lose.keys().next() {
        Err(Obstacle::WouldDiscard(region.clone(), "multi-Region keys"))
    } else if !keys.missing_primaries.is_empty() {
        Err(Obstacle::WouldPromote("some replica keys"))
    } else if keys.missing_keys.contains_key(restored) {
        Err(Obstacle::MissingKeys)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::KeyId;

    use super::*;

    #[test]
    fn keys_may_be_newer_anywhere_but_none_may_be_lost_or_promoted() {
        let [us, eu]: [Region; 2] = ["us-east-1", "eu-west-1"].map(|name| name.parse().unwrap());
        let one_in = |region: &Region| BTreeMap::from([(region.clone(), 1)]);
        let lacking = |region: &Region| [(region.clone(), vec![KeyId::multi_region([1; 16])])];
        let same = KeyComparison::default;
        for (keys, expected) in [
            (KeyComparison { newest_in: one_in(&eu), ..same() }, None),
            (KeyComparison { missing_keys: lacking(&eu).into(), ..same() }, None),
            (KeyComparison { missing_keys: lacking(&us).into(), ..same() }, Some("lacks")),
            (KeyComparison { may_lose: one_in(&us), ..same() }, Some("would lose")),
            (KeyComparison { missing_primaries: one_in(&us), ..same() }, Some("promoted")),
            (KeyComparison { unknown: vec![eu.clone()], ..same() }, Some("can't be compared")),
        ] {
            let found = check_keys(&keys, &us).err().map(|obstacle| obstacle.to_string());
            assert_eq!(found.is_some(), expected.is_some(), "{keys:?}");
            assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()), "{keys:?}");
        }
    }
}

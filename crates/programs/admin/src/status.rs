//! The status of a cluster, of its Regions, and of a multi-Region key.

use std::time::Duration;

use futures::future::join_all;
use meridian_api_types::admin::calls::{GetKeySetStatus, GetNodeStatus, GetStatus, ListRegions};
use meridian_api_types::admin::{
    AdminCall, KeyAccess, KeySetStatus, Link, Listed, Loss, LostIdentity, LostKeyChange,
    RegionStatus, Replica, readiness_gaps,
};
use meridian_model::{KeyState, Region};
use serde::Serialize;
use tokio::time::timeout;

use crate::client::{AdminClient, ClientError};

/// How long the status waits for a Region whose link is down. Such a Region can still respond, for
/// example if it refuses the link, but operators shouldn't wait long for one that is lost.
const UNLINKED_ANSWER_TIME: Duration = Duration::from_secs(1);

/// The response of a Region, or the reason why there is none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum RegionResult<T> {
    /// The response.
    Answer(T),
    /// The request was refused, or the Region didn't respond.
    Failed {
        /// The Region.
        region: Region,
        /// The reason.
        problem: String,
    },
}

/// The changes that a Region has lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LostChanges {
    /// The Region.
    pub region: Region,
    /// All of them.
    pub changes: Listed<Loss>,
    /// Those of shared key properties, with more details and the newest first.
    pub lost_changes: Listed<LostKeyChange>,
    /// The same for identities.
    pub lost_identities: Listed<LostIdentity>,
    /// The number of identity changes that are set aside, wherever they were made.
    pub set_aside_changes: usize,
    /// The Regions from which no link is connected. They can know of more lost changes.
    pub not_heard_from: Vec<Region>,
}

impl LostChanges {
    /// Returns the lost changes in a status.
    #[must_use]
    pub fn of(status: &RegionStatus) -> Self {
        let silent = status.links.iter().filter(|link| !link.incoming.connected);
        Self {
            not_heard_from: silent.map(|link| link.peer.clone()).collect(),
            region: status.region.clone(),
            changes: status.losses(),
            lost_changes: status.lost_changes.clone(),
            lost_identities: status.lost_identities.clone(),
            set_aside_changes: status.set_aside_changes,
        }
    }
}

/// Reasons why there is no status.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// The node cannot be reached, or the only Region has refused.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The node lists no Region.
    #[error("the node isn't serving any Region")]
    NoRegion,
}

/// Returns the status of every Region: first those that the node serves, and then the others,
/// which are asked through the node.
///
/// # Errors
/// [`StatusError`]. A problem with one of the other Regions is part of the result.
pub async fn cluster_statuses(
    client: &AdminClient,
) -> Result<Vec<RegionResult<RegionStatus>>, StatusError> {
    let mut results = region_statuses(client, None).await?;
    // A process with several Regions is a local cluster, which has all of them.
    if let [RegionResult::Answer(own)] = results.as_slice() {
        let relayed = client.relayed_by(own.region.clone());
        let others = join_all(own.links.iter().map(|link| peer_status(&relayed, link))).await;
        results.extend(others);
    }
    Ok(results)
}

async fn peer_status(relayed: &AdminClient, link: &Link) -> RegionResult<RegionStatus> {
    let asking = async {
        relayed.call(Some(&link.peer), GetStatus).await.map_err(|error| error.to_string())
    };
    let answer = if link.outgoing.connected || link.incoming.connected {
        asking.await
    } else {
        let silence = "No response. It is down, has no leader, or can't be reached from this node.";
        timeout(UNLINKED_ANSWER_TIME, asking).await.unwrap_or_else(|_| Err(silence.to_owned()))
    };
    match answer {
        Ok(status) => RegionResult::Answer(status),
        Err(problem) => RegionResult::Failed { region: link.peer.clone(), problem },
    }
}

/// Returns the status of `region`, or of all Regions that the node serves. The status of a single
/// Region includes that of the node.
///
/// # Errors
/// [`StatusError`]
pub async fn region_statuses(
    client: &AdminClient,
    region: Option<&Region>,
) -> Result<Vec<RegionResult<RegionStatus>>, StatusError> {
    let mut results = call_each(client, region, GetStatus).await?;
    if let [RegionResult::Answer(status)] = results.as_mut_slice() {
        // A local cluster does not support this request.
        status.asked_node = client.call(None, GetNodeStatus).await.ok();
    }
    Ok(results)
}

/// Returns the status of a multi-Region key in `region`, or in all Regions that the node serves.
/// Each status lists what the keys in all Regions of the set lack for a failover.
///
/// # Errors
/// [`StatusError`]
pub async fn key_set_statuses(
    client: &AdminClient,
    region: Option<&Region>,
    key_id: &str,
) -> Result<Vec<RegionResult<KeySetStatus>>, StatusError> {
    let call = GetKeySetStatus { key_id: key_id.to_owned() };
    let mut results = call_each(client, region, call.clone()).await?;
    let answers = results.iter_mut().filter_map(|result| match result {
        RegionResult::Answer(status) => Some(status),
        RegionResult::Failed { .. } => None,
    });
    let mut answers: Vec<&mut KeySetStatus> = answers.collect();
    let Some(newest) = answers.iter().max_by_key(|it| (it.epoch, it.membership_version)) else {
        return Ok(results);
    };
    let served = client.call(None, ListRegions).await?;
    let relayed = client.relayed_by(newest.region.clone());
    let mut replicas = Vec::new();
    for region in std::iter::once(&newest.primary).chain(newest.replicas.keys()) {
        let way = if served.contains(region) { client } else { &relayed };
        let facts = match answers.iter().find(|it| it.region == *region) {
            Some(known) => facts(known),
            None => (way.call(Some(region), call.clone()).await)
                .map_err(|error| format!("The key could not be read: {error}"))
                .and_then(|status| facts(&status)),
        };
        let facts = match facts {
            Ok(facts) => require_serving(way, region).await.map(|()| facts),
            unknown => unknown,
        };
        replicas.push(Replica { region: region.clone(), facts });
    }
    let gaps = readiness_gaps(&replicas);
    for status in &mut answers {
        status.readiness_gaps = Some(gaps.clone());
    }
    Ok(results)
}

/// A node also reports its copy of a key if its Region couldn't serve any client with it.
async fn require_serving(client: &AdminClient, region: &Region) -> Result<(), String> {
    let status = client.call(Some(region), GetStatus).await.map_err(|error| error.to_string());
    match status.map(|status| outage(&status)) {
        Ok(None) => Ok(()),
        Ok(Some(reason)) => Err(format!("The Region isn't serving requests: {reason}")),
        Err(error) => Err(format!("The Region isn't serving requests: {error}")),
    }
}

/// Returns why a Region isn't serving requests, or `None` if it is.
#[must_use]
pub fn outage(status: &RegionStatus) -> Option<&'static str> {
    let mut reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    let leader = status.nodes.iter().find(|member| Some(member.node) == status.leader);
    if status.leader.is_none() {
        Some("it has no leader")
    } else if status.recovery.is_superseded {
        Some("its nodes don't have its current data")
    } else if status.recovery.is_removed {
        Some("it was removed from the cluster")
    } else if reports.all(|node| node.is_sealed || node.cannot_record || node.has_diverged) {
        Some("its nodes are sealed, or can't use their data or audit trails")
    } else if leader.and_then(|node| node.report.as_ref()).is_some_and(|node| node.is_sealed) {
        Some("its leader is sealed")
    } else if status.recovery.is_catching_up {
        Some("it is waiting for the other Regions' revocations")
    } else {
        None
    }
}

fn facts(status: &KeySetStatus) -> Result<(KeyState, KeyAccess), String> {
    let facts = status.key_state.parse().ok().zip(status.access.clone());
    facts.ok_or_else(|| "The Region's version doesn't report aliases and grants.".to_owned())
}

/// Returns the changes of `region` that forced failovers have lost.
///
/// # Errors
/// [`ClientError`]
pub async fn lost_changes(
    client: &AdminClient,
    region: Option<&Region>,
) -> Result<LostChanges, ClientError> {
    Ok(LostChanges::of(&client.call(region, GetStatus).await?))
}

async fn call_each<C: AdminCall + Clone>(
    client: &AdminClient,
    region: Option<&Region>,
    call: C,
) -> Result<Vec<RegionResult<C::Response>>, StatusError> {
    let regions = match region {
        Some(region) => vec![region.clone()],
        None => client.call(None, ListRegions).await?,
    };
    if regions.is_empty() {
        return Err(StatusError::NoRegion);
    }
    let mut results = Vec::new();
    for region in &regions {
        let answer = client.call(Some(region), call.clone()).await;
        results.push(region_result(region, answer, regions.len())?);
    }
    Ok(results)
}

/// If there are several Regions, the refusal of one must not hide the others.
fn region_result<T>(
    region: &Region,
    answer: Result<T, ClientError>,
    region_count: usize,
) -> Result<RegionResult<T>, ClientError> {
    match answer {
        Ok(answer) => Ok(RegionResult::Answer(answer)),
        Err(ClientError::Refused(refusal)) if region_count > 1 => {
            Ok(RegionResult::Failed { region: region.clone(), problem: refusal.message })
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use meridian_api_types::admin::Refusal;

    use super::*;

    #[test]
    fn only_a_refusal_among_several_regions_is_a_result() {
        let region: Region = "us-east-1".parse().unwrap();
        let refused = || Err::<u8, _>(Refusal::unavailable("stopped").into());
        let failed = region_result(&region, refused(), 2).unwrap();
        let json = serde_json::to_string(&[failed, RegionResult::Answer(7)]).unwrap();
        assert_eq!(json, r#"[{"region":"us-east-1","problem":"stopped"},7]"#);
        assert!(region_result(&region, refused(), 1).is_err());
        assert!(
            region_result::<u8>(&region, Err(ClientError::NoAnswer("late".into())), 2).is_err()
        );
    }
}

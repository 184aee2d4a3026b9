//! All Regions of a cluster, reached through one node.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_api_types::admin::RegionStatus;
use meridian_api_types::admin::calls::{GetStatus, ListRegions};
use meridian_model::Region;
use meridian_state::operator::admission::Survey;
use meridian_system::pace::poll_pause;
use tokio::time::Instant;

use crate::client::{AdminClient, ClientError};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Long enough for nodes that have just been started on a busy machine.
const ELECTION_WAIT: Duration = Duration::from_secs(15);
const NO_LEADER: &str = "it has no leader";

/// The Regions, with their status at one moment.
#[derive(Debug)]
pub struct ClusterSurvey {
    pub(crate) client: AdminClient,
    /// The Region of the node.
    pub(crate) entry: Region,
    /// The Regions that have responded with a leader.
    pub statuses: BTreeMap<Region, RegionStatus>,
    /// The other Regions, each with the reason.
    pub unavailable: BTreeMap<Region, String>,
}

impl ClusterSurvey {
    /// Asks `region`, or the first Region of the node, and through it all others.
    ///
    /// # Errors
    /// If that Region does not respond.
    pub async fn survey(
        client: &AdminClient,
        region: Option<&Region>,
    ) -> Result<Self, ClientError> {
        let first = match region {
            Some(region) => Some(region.clone()),
            None => client.call(None, ListRegions).await?.into_iter().next(),
        };
        let own = client.call(first.as_ref(), GetStatus).await?;
        let entry = own.region.clone();
        let client = client.relayed_by(entry.clone());
        let ask = async |peer: Region| (peer.clone(), client.call(Some(&peer), GetStatus).await);
        let others = join_all(own.links.iter().map(|link| link.peer.clone()).map(ask)).await;
        let mut statuses = BTreeMap::new();
        let mut unavailable = BTreeMap::new();
        for (region, answer) in others.into_iter().chain([(entry.clone(), Ok(own))]) {
            match answer.map_err(|error| error.to_string()).and_then(serving) {
                Ok(status) => drop(statuses.insert(region, status)),
                Err(reason) => drop(unavailable.insert(region, reason)),
            }
        }
        Ok(Self { client, entry, statuses, unavailable })
    }

    /// Like [`Self::survey`], but gives Regions that are electing a leader some time to do so.
    ///
    /// # Errors
    /// If the first Region does not respond.
    pub async fn survey_after_elections(
        client: &AdminClient,
        region: Option<&Region>,
    ) -> Result<Self, ClientError> {
        let started = Instant::now();
        loop {
            let cluster = Self::survey(client, region).await?;
            let is_electing = cluster.unavailable.values().any(|reason| reason == NO_LEADER);
            if !is_electing || started.elapsed() >= ELECTION_WAIT {
                return Ok(cluster);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the facts on which an admission decides.
    #[must_use]
    pub fn facts(&self) -> Survey<'_, RegionStatus> {
        Survey {
            entry: &self.entry,
            regions: &self.statuses,
            is_complete: self.unavailable.is_empty(),
        }
    }

    /// Returns whether a Region accepts a new primary only with the signature of an operator.
    #[must_use]
    pub fn requires_signatures(&self) -> bool {
        self.statuses.values().any(|status| status.quorum.requires_signatures)
    }

    /// Returns how many lost changes each Region has listed since the survey.
    ///
    /// # Errors
    /// If a Region no longer responds.
    pub async fn new_losses(&self) -> Result<BTreeMap<Region, u64>, ClientError> {
        let listed = |status: &RegionStatus| {
            status.lost_changes.first.first().map_or(0, |newest| newest.number)
                + status.lost_identities.first.first().map_or(0, |newest| newest.number)
        };
        let mut losses = BTreeMap::new();
        for (region, before) in &self.statuses {
            let now = self.client.call(Some(region), GetStatus).await?;
            losses.insert(region.clone(), listed(&now).saturating_sub(listed(before)));
        }
        losses.retain(|_, count| *count > 0);
        Ok(losses)
    }

    /// Returns the status of `region` as soon as `is_done`, or the last one after `wait`.
    pub(crate) async fn await_status(
        &self,
        region: &Region,
        wait: Duration,
        mut is_done: impl FnMut(&RegionStatus) -> bool,
    ) -> Result<RegionStatus, ClientError> {
        let started = Instant::now();
        loop {
            let status = self.client.call(Some(region), GetStatus).await?;
            if is_done(&status) || started.elapsed() >= wait {
                return Ok(status);
            }
            tokio::time::sleep(poll_pause(started.elapsed(), POLL_INTERVAL)).await;
        }
    }

    /// Waits until the Regions that are connected with `region` have applied the messages that it
    /// has now. A busy Region always has newer ones.
    pub(crate) async fn await_delivery(
        &self,
        region: &Region,
        wait: Duration,
    ) -> Result<RegionStatus, ClientError> {
        let mut goals = BTreeMap::new();
        let is_delivered = |status: &RegionStatus| {
            let connected = status.links.iter().filter(|link| link.outgoing.connected);
            let waiting = connected.filter(|link| {
                let acked = link.outgoing.last_acked;
                let goal = *goals.entry(link.peer.clone()).or_insert(acked + link.outbox);
                link.outbox > 0 && acked < goal
            });
            waiting.count() == 0
        };
        self.await_status(region, wait, is_delivered).await
    }
}

pub(crate) fn serving(status: RegionStatus) -> Result<RegionStatus, String> {
    if status.leader.is_none() {
        Err(NO_LEADER.to_owned())
    } else if status.recovery.is_superseded {
        Err("its nodes don't have its current data".to_owned())
    } else {
        Ok(status)
    }
}

//! Audit records that a search can't reach, because their disk or their node has left the Region.
//!
//! No trail shows such a loss by itself, but the other nodes have witnessed the records.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_audit::search::{Filter, GapPeriod};
use meridian_audit::witness::Statement;
use meridian_model::NodeId;
use meridian_system::pace::paced;

use crate::monitoring::Monitoring;
use crate::monitoring::questions::Question;
use crate::monitoring::witnessing::{REFRESH_INTERVAL, statements_of};

/// The pauses before a node that has started asks its witnesses again, if some haven't answered.
const PAUSE_SECONDS: [u64; 7] = [1, 2, 5, 15, 60, 300, 3_600];

impl Monitoring {
    /// Asks all witnesses whether this node's disk has the records that they saw before its start.
    pub(super) async fn check_own_disk(&self) {
        for seconds in PAUSE_SECONDS {
            tokio::time::sleep(paced(Duration::from_secs(seconds))).await;
            let statements = self.collect_statements(self.node.group().name()).await;
            // A node without data knows no members yet.
            let is_complete = !statements.is_empty()
                && statements.iter().all(|statement| statement.sightings.is_some());
            // A search may be noting the same loss, and only one of the two can replace the file.
            let mut is_checked = self.local.is_disk_checked.lock().await;
            if self.note_losses(statements).await.is_ok() && is_complete {
                *is_checked = true;
                return;
            }
        }
    }

    /// Asks the members now, unless that has been done. A search may come right after the start.
    pub(super) async fn check_own_disk_for_search(&self) -> Result<(), String> {
        let mut is_checked = self.local.is_disk_checked.lock().await;
        if !*is_checked {
            let own = self.node.group().name();
            let statements = statements_of(&own.region, Some(self.member_sightings(own).await));
            let has_answer = statements.iter().any(|statement| statement.sightings.is_some());
            self.note_losses(statements).await?;
            *is_checked = has_answer;
        }
        Ok(())
    }

    async fn note_losses(&self, statements: Vec<Statement>) -> Result<(), String> {
        let note = move |service: &Self| service.node.trail().note_witnessed_losses(&statements);
        let noted = self.node.blocking(self, note).await.map_err(|error| error.message)?;
        noted.map_err(|error| format!("its list of lost audit records is unusable: {error}"))
    }

    /// Returns the former members that may have had records for `filter`.
    pub(super) async fn former_members(
        &self,
        members: &[NodeId],
        filter: &Filter,
        time: Duration,
    ) -> BTreeMap<NodeId, GapPeriod> {
        let asked = members.iter().map(|node| {
            let question = Question::FormerMembers(members.to_vec());
            self.ask::<Vec<(NodeId, GapPeriod)>>(*node, question, time)
        });
        let mut former = BTreeMap::new();
        for (node, period) in join_all(asked).await.into_iter().flatten().flatten() {
            let known = former.entry(node).or_insert(period);
            *known = period.union(*known);
        }
        former.retain(|_, period| period.concerns(filter));
        former
    }

    /// Returns the nodes other than `members` that this node has witnessed in its Region.
    pub(super) async fn witnessed_former_members(
        &self,
        members: Vec<NodeId>,
    ) -> Option<Vec<(NodeId, GapPeriod)>> {
        let read = move |service: &Self| {
            let region = &service.node.group().name().region;
            service.local.witnessed.other_nodes(region, &members, REFRESH_INTERVAL)
        };
        let log = |error: &_| tracing::warn!(%error, "the witnessed audit heads cannot be read");
        self.node.blocking(self, read).await.ok()?.inspect_err(log).ok()
    }
}

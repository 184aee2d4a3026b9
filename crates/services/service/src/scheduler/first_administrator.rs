//! Decides whether the first administrator in a node's files may be created.
//!
//! The files outlive the administrator's access key. A new Region whose files make it the identity
//! home of an existing cluster must not bring that key back.

use std::sync::atomic::Ordering;

use futures::future::join_all;

use crate::changes::commit::Rejected;
use crate::scheduler::Scheduler;

impl Scheduler {
    pub(super) async fn ensure_administrator(&self) -> Result<(), Rejected> {
        let Some(first) = self.iam.due_administrator() else { return Ok(()) };
        if self.node.state().is_new_region() && self.is_in_older_cluster().await {
            return Ok(());
        }
        self.iam.create_administrator(first).await
    }

    /// The finding is kept, because a Region that has approved this one shows neither sign until
    /// the two are linked.
    async fn is_in_older_cluster(&self) -> bool {
        if self.has_met_older_cluster.load(Ordering::Relaxed) {
            return true;
        }
        let ((), have_identities) =
            tokio::join!(self.check_region_membership(), self.others_have_identities());
        let has_removed_this_name = !self.node.exclusion().removed_by().is_empty();
        let is_older = have_identities || has_removed_this_name;
        self.has_met_older_cluster.store(is_older, Ordering::Relaxed);
        is_older
    }

    async fn others_have_identities(&self) -> bool {
        let Some(links) = self.node.replicator() else { return false };
        let peers = links.peers();
        let backlogs = join_all(peers.iter().map(|peer| links.ask_for_backlog(peer))).await;
        backlogs.iter().flatten().any(|backlog| backlog.identities.is_some())
    }
}

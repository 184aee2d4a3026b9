//! Keeps the links in line with the Regions in the state, and finds out whether this node or its
//! Region has been removed. Every node does that for itself.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use meridian_replication::Membership;
use meridian_system::pace::paced;

use crate::exclusion::shows_removal;
use crate::node::OnStale;
use crate::scheduler::Scheduler;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Keeps a busy Region from comparing its links after every command.
const RELINK_PAUSE: Duration = Duration::from_millis(100);

impl Scheduler {
    /// Runs until the future is dropped.
    pub(super) async fn follow_membership(&self) {
        if self.node.configuration().is_for_all_nodes {
            return;
        }
        let relinking = async {
            let mut applied = self.node.group().applied();
            loop {
                self.node.relink().await;
                tokio::time::sleep(paced(RELINK_PAUSE)).await;
                if applied.changed().await.is_err() {
                    return;
                }
            }
        };
        let checking = async {
            loop {
                self.check_membership().await;
                let _ = tokio::time::timeout(paced(CHECK_INTERVAL), self.wait_for_sign()).await;
            }
        };
        tokio::join!(relinking, checking);
    }

    /// Waits for something that a removal or a return would cause: another leader, or a link that
    /// ends or begins. Only a leader has links, so other nodes also need the regular check.
    async fn wait_for_sign(&self) {
        let mut leadership = self.node.group().leadership();
        leadership.mark_unchanged();
        let mut link_changes = FuturesUnordered::new();
        if let Some(links) = self.node.replicator() {
            for mut link in links.peers().iter().filter_map(|peer| links.watch_outgoing(peer)) {
                let was_connected = link.borrow().connected;
                link_changes.push(async move {
                    // A link that is closed has ended too.
                    let _ = link.wait_for(|now| now.connected != was_connected).await;
                });
            }
        }
        tokio::select! {
            Ok(()) = leadership.changed() => {}
            Some(()) = link_changes.next() => {}
            else => std::future::pending().await,
        }
    }

    pub(super) async fn check_membership(&self) {
        tokio::join!(self.check_region_membership(), self.check_node_membership());
        let regions = self.node.exclusion().stopped_by(&self.node.group().name().region);
        // If this fails, the next check stores the answers.
        let _ = self.node.blocking(&self.removal_file, |file| file.store(regions)).await;
    }

    pub(super) async fn check_region_membership(&self) {
        let Some(links) = self.node.replicator() else { return };
        let peers = links.peers();
        let mut answers = join_all(peers.iter().map(|peer| links.membership_in(peer))).await;
        // Being left out may be a mistake, which must not stop a working Region. But a new one has
        // only the identities of its own files, which the cluster may have revoked long ago.
        if self.node.state().is_new_region() && !self.node.configuration().is_for_all_nodes {
            for answer in answers.iter_mut().filter(|answer| **answer == Membership::LeftOut) {
                *answer = Membership::Removed;
            }
        }
        self.node.change_exclusion(|exclusion| exclusion.hear(peers.into_iter().zip(answers)));
    }

    /// A removed node becomes stale, so it only has to ask if it serves stale data.
    async fn check_node_membership(&self) {
        let serves_stale_data = self.node.config().on_stale == OnStale::Serve;
        let is_removed = !self.node.is_fresh()
            && (self.node.exclusion().is_node_removed
                || (serves_stale_data && shows_removal(&self.node.group().survey().await)));
        self.node.change_exclusion(|exclusion| exclusion.is_node_removed = is_removed);
    }
}

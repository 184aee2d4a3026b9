//! Detection of disks that look intact but are outdated: an old image of a virtual machine, or a
//! disk that a node had before it ran on another one.
//!
//! Each node has a *generation* on its disk, which it raises after each start, periodically, and
//! whenever it rejoins. Every request carries the generations that its sender knows. A node that
//! hears of a higher one than its own has lost data and rejoins (see [`super::rejoin`]). Until
//! then, the nodes that know better neither follow it nor vote for it.
//!
//! Always true: a node stores the generations of a leader before that leader's entries. So the
//! entry with which a node rejoins brings its new generation to a majority without that node, and
//! every later quorum includes somebody who knows that the former disk is outdated.

use std::io;
use std::time::Duration;

use meridian_storage::{CatchUpReason, Generation, Generations};
use tokio::time::sleep;

use crate::group::Group;
use crate::group::core::Core;
use crate::names::NodeId;

/// Interval at which a node raises its generation. A younger image of its disk can go unnoticed.
const RENEWAL: Duration = Duration::from_secs(10);

impl Core {
    /// Returns whether neither this node nor `peer` is outdated according to the other one.
    pub(crate) async fn are_both_current(&self, peer: NodeId, theirs: &Generations) -> bool {
        let is_peer_current = theirs.of(peer.0) >= self.storage.generations().of(peer.0);
        self.check_own_generation(peer, theirs).await && is_peer_current
    }

    /// Returns whether this node is current according to `peer`. Otherwise makes it rejoin.
    pub(crate) async fn check_own_generation(&self, peer: NodeId, theirs: &Generations) -> bool {
        let own = self.name.node.0;
        let is_current = self.storage.generations().of(own) >= theirs.of(own);
        let is_rejoining = self.storage.newcomer().must_catch_up() && !self.rejoining.may_follow();
        if !is_current && !is_rejoining {
            tracing::error!(
                node = %self.name, told_by = %peer, data = %self.storage.path().display(),
                "this node runs on an earlier disk or an old image of its disk; it must catch up \
                 before it votes"
            );
            self.rejoin(CatchUpReason::Copied).await;
        }
        is_current
    }

    /// Stores what a peer knows about the other nodes, unless this node has yet to choose a group.
    pub(crate) async fn hear_generations(&self, theirs: &Generations) {
        let is_empty = self.storage.newcomer().reason() == Some(CatchUpReason::Empty);
        if is_empty && !self.rejoining.may_follow() {
            return;
        }
        let known = self.storage.generations();
        let is_news = |(node, generation): &(u64, Generation)| {
            *node != self.name.node.0 && *generation > known.of(*node)
        };
        let news: Generations = theirs.iter().filter(is_news).collect();
        if news == Generations::default() {
            return;
        }
        // A node with a full disk must still confirm its leader. The next request tries again.
        if let Err(error) = self.storage.raise_generations(news).await {
            tracing::debug!(%error, "the generations of the other nodes cannot be stored");
        }
    }

    /// Takes over the generations that the group knows, and begins a higher one for this node.
    pub(crate) async fn begin_generation(&self, of_group: &Generations) -> io::Result<()> {
        let own = self.name.node.0;
        let former = of_group.of(own).max(self.storage.generations().of(own));
        let next = Generation { disk: former.disk.saturating_add(1), age: 0 };
        self.storage.raise_generations(of_group.iter().chain([(own, next)]).collect()).await
    }

    async fn renew_generation(&self) -> io::Result<()> {
        let own = self.name.node.0;
        let current = self.storage.generations().of(own);
        let next = Generation { age: current.age.saturating_add(1), ..current };
        self.storage.raise_generations(Generations::from_iter([(own, next)])).await
    }
}

/// Raises the generation of this node and announces it, until the task is cancelled.
pub(crate) async fn run(group: Group) {
    let core = group.core();
    let may_renew = || {
        // An outdated node that is cut off must not count up until it looks current.
        let is_in_quorum = group.freshness().is_some_and(|age| age < core.timing.election_max);
        is_in_quorum && core.rejoining.is_complete()
    };
    loop {
        while !may_renew() {
            sleep(core.timing.heartbeat).await;
        }
        if !group.other_members().is_empty() {
            match core.renew_generation().await {
                Ok(()) => drop(core.describe_all(core.timing.read_index).await),
                Err(error) => tracing::debug!(%error, "this node cannot store its generation"),
            }
        }
        sleep(RENEWAL).await;
    }
}

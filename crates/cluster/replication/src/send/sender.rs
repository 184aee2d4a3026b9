//! The sending side of links: one task per other Region. It sends while this node leads its own
//! Region.
//!
//! A task finds the leader of the other Region and holds a session with it. When the session ends,
//! the task starts again with the search for the leader.

use std::sync::Arc;

use meridian_model::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::link::backoff::Backoff;
use crate::link::context::{Link, LinkContext};
use crate::link::status::LinkProblem;
use crate::send::maintenance;
use crate::send::session;
use crate::send::session_end::SessionEnd;
use crate::wire::Reason;

/// Runs the sending side of `link` while this node leads its Region, until the link is stopped.
pub(crate) async fn run_while_leader(site: Arc<LinkContext>, link: Arc<Link>) {
    let mut leadership = site.local.leadership();
    let mut backoff =
        Backoff::new(site.timing.backoff_min, site.timing.backoff_max, jitter_seed(&site, &link));
    loop {
        let (am_leader, term) = {
            let now = leadership.borrow_and_update();
            (now.is_leader, now.term)
        };
        let is_changed =
            |now: &meridian_consensus::Leadership| (now.is_leader, now.term) != (am_leader, term);
        let stepped_down = link.stop.child_token();
        backoff.reset();
        let task = LinkTask {
            site: &site,
            link: &link,
            term,
            stop: stepped_down.clone(),
            backoff: &mut backoff,
        };
        let sending = async {
            if am_leader {
                tokio::join!(task.run(), maintenance::run(&site, &link, &stepped_down));
            }
        };
        let watching = async {
            let stopped = tokio::select! {
                () = link.stop.cancelled() => true,
                changed = leadership.wait_for(is_changed) => changed.is_err(),
            };
            stepped_down.cancel();
            stopped
        };
        if tokio::join!(sending, watching).1 {
            return;
        }
    }
}

/// Returns a different seed for each link, so that links that fail together do not reconnect
/// together.
fn jitter_seed(site: &LinkContext, link: &Link) -> u64 {
    let bytes = link.peer.as_str().bytes();
    bytes.fold(site.jitter_seed, |seed, byte| seed.wrapping_mul(0x0100_0000_01b3) ^ u64::from(byte))
}

/// The sending side of the link to one other Region, in one term.
struct LinkTask<'a> {
    site: &'a LinkContext,
    link: &'a Link,
    term: u64,
    stop: CancellationToken,
    backoff: &'a mut Backoff,
}

impl LinkTask<'_> {
    async fn run(mut self) {
        let site = self.site;
        let link = self.link;
        let mut attempt = 0_u32;
        let mut hints_followed = 0_u32;
        // Other nodes may still name this node as the leader. Such hints are ignored.
        let mut failed_node = None;
        let mut waiting_leader = link.waiting_leader.subscribe();
        loop {
            let nodes = site.nodes_of(link);
            let Some(peer) = nodes.choose(link.leader_hint.get(), attempt) else {
                if self.pause().await {
                    return;
                }
                continue;
            };
            attempt = attempt.wrapping_add(1);
            let node = &peer.name;
            let ended = tokio::select! {
                ended = session::run(site, link, peer, self.term, &self.stop) => ended,
                // A silent node would hold up this link for as long as that Region waits for it.
                leader = other_than(node.node, &mut waiting_leader) => {
                    failed_node = None;
                    SessionEnd::NotLeader(Some(leader))
                }
            };
            self.record_session_end(&ended);
            let at_once = match ended {
                SessionEnd::Stopped => return,
                SessionEnd::NotLeader(leader) => {
                    let other = leader
                        .filter(|leader| *leader != node.node && failed_node != Some(*leader));
                    link.leader_hint.set(other);
                    hints_followed += 1;
                    other.is_some() && hints_followed <= HINTS_WITHOUT_PAUSE_MAX
                }
                SessionEnd::Problem { problem, was_connected } => {
                    link.leader_hint.set(None);
                    failed_node = Some(node.node);
                    if let Some(loss) = problem.own_data_loss() {
                        self.stop.run_until_cancelled(site.note_data_loss(&link.peer, loss)).await;
                    }
                    if was_connected {
                        self.backoff.reset();
                        hints_followed = 0;
                    }
                    // The next session gets a new transport key, so there is no reason to wait.
                    was_connected && problem == LinkProblem::Refused(Reason::TransportKey)
                }
            };
            if !at_once && self.pause().await {
                return;
            }
        }
    }

    /// Waits before the next attempt. Returns true if the link was stopped meanwhile.
    async fn pause(&mut self) -> bool {
        let pause = self.backoff.next_pause();
        // Two Regions that wake each other must not do so in a busy loop.
        let shortest = tokio::time::sleep(self.site.timing.backoff_min);
        let woken = async { tokio::join!(shortest, self.link.wakeup.notified()) };
        tokio::select! {
            () = self.stop.cancelled() => return true,
            () = tokio::time::sleep(pause) => {}
            _ = woken => self.backoff.reset(),
        }
        false
    }

    fn record_session_end(&self, ended: &SessionEnd) {
        let link = self.link;
        let problem = match ended {
            SessionEnd::Stopped => None,
            SessionEnd::NotLeader(_) => Some(LinkProblem::NoLeader),
            SessionEnd::Problem { problem, .. } => Some(problem.clone()),
        };
        tracing::debug!(to = %link.peer, ?ended, "link session ended");
        match &problem {
            Some(problem) => link.log.record_failure(&link.peer, problem),
            None => link.log.stepped_down(),
        }
        link.status_watch.outgoing.send_modify(|status| {
            status.connected = false;
            status.in_flight = 0;
            status.problem = shown_problem(status.problem.take(), problem);
        });
    }
}

/// Waits until a leader other than `node` says that its Region is waiting.
async fn other_than(node: NodeId, waiting_leader: &mut watch::Receiver<NodeId>) -> NodeId {
    loop {
        waiting_leader.changed().await.expect("the link outlives its task");
        let leader = *waiting_leader.borrow_and_update();
        if leader != node {
            return leader;
        }
    }
}

/// Returns the problem for the status. After a refusal by the leader, the next attempt reaches a
/// follower, whose response must not hide the cause.
fn shown_problem(former: Option<LinkProblem>, new: Option<LinkProblem>) -> Option<LinkProblem> {
    match (former, new) {
        (Some(former), Some(LinkProblem::NoLeader)) if former.needs_operator() => Some(former),
        (_, new) => new,
    }
}

/// Number of leader hints that are followed without a pause. Nodes that name each other as the
/// leader would otherwise cause a busy loop.
pub(crate) const HINTS_WITHOUT_PAUSE_MAX: u32 = 3;

#[cfg(test)]
mod tests {
    use LinkProblem::{Disconnected, NoLeader, NotAdmitted};

    use super::*;

    #[test]
    fn a_follower_does_not_hide_the_refusal_of_its_leader() {
        for (former, new, expected) in [
            (NotAdmitted, NoLeader, NotAdmitted),
            (NotAdmitted, Disconnected, Disconnected),
            (Disconnected, NoLeader, NoLeader),
        ] {
            assert_eq!(shown_problem(Some(former), Some(new)), Some(expected));
        }
    }
}

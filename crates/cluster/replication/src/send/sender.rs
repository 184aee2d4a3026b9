//! The sending side of links: one task per other Region. It sends while this node leads its own
//! Region.
//!
//! A task calls all nodes of the other Region at once, so it finds their leader in one round trip,
//! and no node that is down can delay it. When the session ends, the task starts again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use meridian_model::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::link::backoff::Backoff;
use crate::link::context::{Link, LinkContext};
use crate::link::dialer::PeerNode;
use crate::link::status::LinkProblem;
use crate::send::session::SenderSession;
use crate::send::session_end::SessionEnd;
use crate::send::{maintenance, redial};
use crate::wire::Reason;

/// The longest pause between attempts while a problem may go away by itself.
const OUTAGE_PAUSE_MAX: Duration = Duration::from_millis(200);

/// A session that lasted this long is replaced without a pause, because that can't become a busy
/// loop.
const SETTLED_AFTER: Duration = Duration::from_secs(1);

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

impl<'a> LinkTask<'a> {
    async fn run(mut self) {
        let stop = self.stop.clone();
        while let Some(session) = stop.run_until_cancelled(self.connect()).await {
            let began_at = Instant::now();
            let ended = self.serve(session).await;
            let Some(problem) = stop.run_until_cancelled(self.problem_in(ended)).await.flatten()
            else {
                break;
            };
            self.record_end(Some(&problem));
            self.backoff.reset();
            // The next session gets a new transport key, so there is no reason to wait.
            let needs_new_key = problem == LinkProblem::Refused(Reason::TransportKey);
            if began_at.elapsed() < SETTLED_AFTER && !needs_new_key {
                stop.run_until_cancelled(tokio::time::sleep(self.backoff.next_pause())).await;
            }
        }
        self.record_end(None);
    }

    async fn serve(&self, session: SenderSession<'a>) -> SessionEnd {
        let node = session.node;
        let ended = tokio::select! {
            ended = session.serve(&self.stop) => ended,
            // A former leader that hangs would hold up the link until the session times out.
            leader = other_than(node, self.link.new_leader.subscribe()) => {
                SessionEnd::NotLeader(Some(leader))
            }
        };
        self.link.leader_hint.set(None);
        ended
    }

    /// Calls all nodes until one of them accepts a session.
    async fn connect(&mut self) -> SenderSession<'a> {
        let mut handshakes = FuturesUnordered::new();
        let mut called = BTreeSet::new();
        let mut problems = BTreeMap::new();
        let mut round = 0;
        loop {
            let nodes = self.site.nodes_of(self.link);
            problems.retain(|number, _| nodes.all().iter().any(|node| node.name.node == *number));
            let dialing = self.dialing();
            for peer in nodes.each_once(round).filter(|peer| called.insert(peer.name.node)) {
                handshakes.push(call_node(self.site, self.link, peer.clone(), self.term, dialing));
            }
            round += 1;

            let mut pause = self.backoff.next_pause();
            if !problems.values().any(LinkProblem::needs_operator) {
                pause = pause.min(OUTAGE_PAUSE_MAX);
            }
            let mut next_round = std::pin::pin!(pause_unless_woken(self.site, self.link, pause));
            loop {
                let (node, begun) = tokio::select! {
                    Some(finished) = handshakes.next() => finished,
                    is_woken = &mut next_round => {
                        if is_woken {
                            self.backoff.reset();
                        }
                        break;
                    }
                };
                called.remove(&node);
                match begun {
                    Ok(session) => return session,
                    Err(ended) => {
                        problems
                            .extend(self.problem_in(ended).await.map(|problem| (node, problem)));
                        self.record_end(most_telling(problems.values()));
                    }
                }
            }
        }
    }

    /// Each new connection costs both sides a TLS handshake, so more of them would only slow down a
    /// Region that is busy.
    fn dialing(&self) -> Dialing {
        match &self.link.status_watch.outgoing.borrow().problem {
            Some(problem) if !has_answered(problem) => Dialing::Repeatedly,
            Some(_) | None => Dialing::Once,
        }
    }

    /// Acts on what the end of a session or handshake has shown. Returns `None` after a stop.
    async fn problem_in(&self, ended: SessionEnd) -> Option<LinkProblem> {
        tracing::debug!(to = %self.link.peer, ?ended, "link session ended");
        match ended {
            SessionEnd::Stopped => None,
            SessionEnd::NotLeader(leader) => {
                // Requests to that Region need not wait for the session.
                self.link.leader_hint.set(leader.or(self.link.leader_hint.get()));
                Some(LinkProblem::NoLeader)
            }
            SessionEnd::Problem(problem) => {
                if let Some(loss) = problem.own_data_loss() {
                    self.site.note_data_loss(&self.link.peer, loss).await;
                }
                Some(problem)
            }
        }
    }

    fn record_end(&self, problem: Option<&LinkProblem>) {
        let link = self.link;
        link.offers.forget_report();
        match problem {
            Some(problem) => link.log.record_failure(&link.peer, problem),
            None => link.log.stepped_down(),
        }
        link.status_watch.outgoing.send_modify(|status| {
            status.connected = false;
            status.in_flight = 0;
            status.problem = shown_problem(status.problem.take(), problem.cloned());
        });
    }
}

/// Whether a slow handshake races with new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dialing {
    Once,
    Repeatedly,
}

/// Calls one node. If a new connection proves quicker than the handshake, that starts over once.
async fn call_node<'a>(
    site: &'a LinkContext,
    link: &'a Link,
    peer: PeerNode,
    term: u64,
    dialing: Dialing,
) -> (NodeId, Result<SenderSession<'a>, SessionEnd>) {
    let connected = tokio::select! {
        biased;
        begun = handshake(site, link, &peer, term) => return (peer.name.node, begun),
        connected = redial::new_connection(site, &peer), if dialing == Dialing::Repeatedly => {
            connected
        }
    };
    // Requests would hang on the old connections too.
    link.forget_connections();
    (peer.name.node, handshake(site, link, &connected, term).await)
}

async fn handshake<'a>(
    site: &'a LinkContext,
    link: &'a Link,
    peer: &PeerNode,
    term: u64,
) -> Result<SenderSession<'a>, SessionEnd> {
    let attempt = SenderSession::begin(site, link, peer, term);
    let begun = tokio::time::timeout(site.timing.connect, attempt).await;
    begun.unwrap_or_else(|_| Err(LinkProblem::Silent.into()))
}

/// Returns true if the other Region has ended the pause by showing that it runs.
async fn pause_unless_woken(site: &LinkContext, link: &Link, pause: Duration) -> bool {
    // Two Regions that wake each other must not do so in a busy loop.
    let woken = async {
        tokio::time::sleep(site.timing.backoff_min).await;
        link.wakeup.notified().await;
    };
    tokio::time::timeout(pause, woken).await.is_ok()
}

/// Waits until a node other than `node` calls as the other Region's leader.
async fn other_than(node: NodeId, mut new_leader: watch::Receiver<NodeId>) -> NodeId {
    loop {
        new_leader.changed().await.expect("the link outlives its task");
        let leader = *new_leader.borrow_and_update();
        if leader != node {
            return leader;
        }
    }
}

/// Returns the problem that explains best why no node accepts a session. Followers only say that
/// they don't lead, and a node that is down says nothing.
fn most_telling<'a>(problems: impl Iterator<Item = &'a LinkProblem>) -> Option<&'a LinkProblem> {
    problems.max_by_key(|problem| {
        (problem.needs_operator(), has_answered(problem), **problem != LinkProblem::NoLeader)
    })
}

const fn has_answered(problem: &LinkProblem) -> bool {
    !matches!(problem, LinkProblem::Disconnected | LinkProblem::Silent)
}

/// Returns the problem for the status. After a refusal by the leader, a follower may be the first
/// to respond, and must not hide the cause.
fn shown_problem(former: Option<LinkProblem>, new: Option<LinkProblem>) -> Option<LinkProblem> {
    match (former, new) {
        (Some(former), Some(LinkProblem::NoLeader)) if former.needs_operator() => Some(former),
        (_, new) => new,
    }
}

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
        assert_eq!(most_telling([NotAdmitted, NoLeader, Disconnected].iter()), Some(&NotAdmitted));
        assert_eq!(most_telling([NoLeader, Disconnected].iter()), Some(&NoLeader));
    }
}

//! Requests to the leader of another Region. A request is repeated until the leader responds or the
//! time limit is reached.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meridian_model::{NodeId, Region};
use tokio::time::{Instant, timeout};

use crate::link::backoff::Backoff;
use crate::link::context::{LeaderHint, LinkContext};
use crate::link::dialer::{PeerNode, PeerNodes};
use crate::link::status::LinkProblem;
use crate::wire::{self, ask_reply};

/// Number of leader hints that are followed without a pause. Nodes that name each other as the
/// leader would otherwise cause a busy loop.
const HINTS_WITHOUT_PAUSE_MAX: u32 = 3;

/// Reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// No link with that Region is configured.
    #[error("there is no link with {0}")]
    UnknownRegion(Region),
    /// The leader of the other Region did not respond in time.
    #[error("the leader of {region} did not respond within {within:?}")]
    Unreachable {
        /// The other Region.
        region: Region,
        /// Time limit of the request.
        within: Duration,
    },
    /// The other Region runs a version that this one has no link with.
    #[error("{0} runs a version before 0.4.0; upgrade it first")]
    TooOld(Region),
    /// The request is larger than 1 MiB.
    #[error("a request of {0} bytes is too long")]
    TooLong(usize),
}

/// Sends a request to the leader of `region`. Other nodes respond with the leader that they know,
/// which is tried next.
pub(crate) async fn ask(
    site: &LinkContext,
    region: &Region,
    question: Bytes,
    within: Duration,
) -> Result<Bytes, AskError> {
    let Some(link) = site.link(region) else { return Err(AskError::UnknownRegion(region.clone())) };
    if question.len() > wire::ASK_BYTES_MAX {
        return Err(AskError::TooLong(question.len()));
    }
    // That Region would agree to a change whose messages then couldn't reach it.
    if link.status_watch.outgoing.borrow().problem == Some(LinkProblem::PeerTooOld) {
        return Err(AskError::TooOld(region.clone()));
    }
    let deadline = Instant::now() + within;
    let asking = async {
        let mut backoff =
            Backoff::new(site.timing.backoff_min, site.timing.backoff_max, site.jitter_seed);
        let mut hints = 0_u32;
        for attempt in 0_u32.. {
            let hint = link.leader_hint.get();
            let nodes = site.nodes_of(&link);
            let Some(node) = nodes.choose(hint, attempt) else { break };
            match ask_node(site, node, question.clone()).await {
                Some(ask_reply::Body::Answer(answer)) => {
                    link.leader_hint.set(Some(node.name.node));
                    return Some(answer);
                }
                Some(ask_reply::Body::NotLeader(wire::NotLeader { leader })) => {
                    let leader = Some(NodeId(leader))
                        .filter(|leader| leader.0 != 0 && Some(*leader) != hint);
                    link.leader_hint.set(leader);
                    hints += 1;
                    if leader.is_some() && !hints.is_multiple_of(HINTS_WITHOUT_PAUSE_MAX) {
                        continue;
                    }
                }
                None => link.leader_hint.set(None),
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
        None
    };
    let answer = tokio::time::timeout_at(deadline, asking).await;
    answer.ok().flatten().ok_or_else(|| AskError::Unreachable { region: region.clone(), within })
}

/// Sends a request to the leader of a Region or of a witness. Unlike [`ask`], it is not delayed by
/// a node that hangs, because all other nodes get the request a moment later.
pub(crate) async fn call(
    site: &LinkContext,
    party: &Region,
    question: &Bytes,
    within: Duration,
) -> Result<Bytes, AskError> {
    let answer = if let Some(link) = site.link(party) {
        timeout(within, call_all(site, &site.nodes_of(&link), &link.leader_hint, question)).await
    } else if let Some(witness) = site.witnesses().get(party) {
        timeout(within, call_all(site, &witness.nodes, &witness.leader_hint, question)).await
    } else {
        return Err(AskError::UnknownRegion(party.clone()));
    };
    answer.ok().flatten().ok_or_else(|| AskError::Unreachable { region: party.clone(), within })
}

async fn call_all(
    site: &LinkContext,
    nodes: &PeerNodes,
    hint: &LeaderHint,
    question: &Bytes,
) -> Option<Bytes> {
    let mut calls: FuturesUnordered<_> =
        nodes.all().iter().map(|node| call_until_answered(site, node, hint, question)).collect();
    calls.next().await
}

async fn call_until_answered(
    site: &LinkContext,
    node: &PeerNode,
    hint: &LeaderHint,
    question: &Bytes,
) -> Bytes {
    if hint.get().is_some_and(|leader| leader != node.name.node) {
        tokio::time::sleep(CALL_PAUSE).await;
    }
    loop {
        if let Some(ask_reply::Body::Answer(answer)) = ask_node(site, node, question.clone()).await
        {
            hint.set(Some(node.name.node));
            return answer;
        }
        tokio::time::sleep(CALL_PAUSE).await;
    }
}

/// The head start of the last known leader in a [`call`], and the pause before a node is called
/// again.
const CALL_PAUSE: Duration = Duration::from_millis(250);

/// Returns the response of `node`; `None` if there is none.
async fn ask_node(site: &LinkContext, peer: &PeerNode, question: Bytes) -> Option<ask_reply::Body> {
    let node = &peer.name;
    site.gate.pass(&site.name, node).await.ok()?;
    let request = wire::AskRequest {
        from: site.region().to_string(),
        to: node.region.to_string(),
        cluster_id: site.cluster_id.clone(),
        question,
    };
    let mut client = peer.client();
    match timeout(site.timing.connect, client.ask(request)).await {
        // A witness has no gate of its own.
        Ok(Ok(_))
            if site.link(&node.region).is_none()
                && site.gate.pass(node, &site.name).await.is_err() =>
        {
            None
        }
        Ok(Ok(reply)) => reply.into_inner().body,
        Ok(Err(status)) => {
            tracing::debug!(region = %node.region, node = node.node.0, %status, "request failed");
            None
        }
        Err(_) => None,
    }
}

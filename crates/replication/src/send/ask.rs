//! Requests to the leader of another Region. A request is repeated until the leader responds or the
//! time limit is reached.

use std::time::Duration;

use bytes::Bytes;
use meridian_consensus::NodeId;
use meridian_model::Region;
use tokio::time::Instant;

use crate::link::backoff::Backoff;
use crate::link::context::LinkContext;
use crate::link::dialer::PeerNode;
use crate::send::sender::HINTS_WITHOUT_PAUSE_MAX;
use crate::wire::{self, ask_reply};

/// Reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// No link with that Region is configured.
    #[error("there is no link with {0}")]
    UnknownRegion(Region),
    /// The leader of the other Region did not respond in time.
    #[error("the leader of {region} did not answer within {within:?}")]
    Unreachable {
        /// The other Region.
        region: Region,
        /// Time limit of the request.
        within: Duration,
    },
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
    let deadline = Instant::now() + within;
    let asking = async {
        let mut backoff =
            Backoff::new(site.timing.backoff_min, site.timing.backoff_max, site.jitter_seed);
        let mut hints = 0_u32;
        for attempt in 0_u32.. {
            let hint = link.leader_hint();
            let nodes = site.nodes_of(&link);
            let Some(node) = nodes.choose(hint, attempt) else { break };
            match ask_node(site, node, question.clone()).await {
                Some(ask_reply::Body::Answer(answer)) => {
                    link.set_leader_hint(Some(node.name.node));
                    return Some(answer);
                }
                Some(ask_reply::Body::NotLeader(wire::NotLeader { leader })) => {
                    let leader = Some(NodeId(leader))
                        .filter(|leader| leader.0 != 0 && Some(*leader) != hint);
                    link.set_leader_hint(leader);
                    hints += 1;
                    if leader.is_some() && !hints.is_multiple_of(HINTS_WITHOUT_PAUSE_MAX) {
                        continue;
                    }
                }
                None => link.set_leader_hint(None),
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
        None
    };
    let answer = tokio::time::timeout_at(deadline, asking).await;
    answer.ok().flatten().ok_or_else(|| AskError::Unreachable { region: region.clone(), within })
}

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
    match tokio::time::timeout(site.timing.connect, client.ask(request)).await {
        Ok(Ok(reply)) => reply.into_inner().body,
        Ok(Err(status)) => {
            tracing::debug!(region = %node.region, node = node.node.0, %status, "request failed");
            None
        }
        Err(_) => None,
    }
}

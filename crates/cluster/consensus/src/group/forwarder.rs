//! Sends requests to the leader. Requests that wait at the same time share one message, if they
//! have the same kind of effects.
//!
//! A message is sent as soon as the sender is free, with all requests that wait by then, up to
//! [`REQUESTS_PER_MESSAGE_MAX`]. The leader sends each response as soon as it is ready, so no
//! request waits for another.
//!
//! Nothing is sent to a leader whose heartbeat is overdue. If the leader fails without a response,
//! the log of its successor shows whether it has committed anything since the request was sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_model::NodeId;
use meridian_storage::raft_types::{LeaderId, LogId};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};
use tonic::{Code, Streaming};

use crate::group::Leadership;
use crate::group::core::Core;
use crate::group::forward::{Effects, FORWARD_VERSION, ForwardError};
use crate::group::leader_watch::LeaderContact;
use crate::proto::{ForwardReply, ForwardRequest};
use crate::transport::peers::{CallError, Peer};

/// Maximum number of requests in the queue of the sender. Further callers wait until there is
/// space.
const WAITING_MAX: usize = 1024;
/// Maximum number of requests per message. Even if all have the maximum length of about 1 MiB, the
/// message is shorter than [`crate::transport::peers::MESSAGE_MAX`].
const REQUESTS_PER_MESSAGE_MAX: usize = 16;
/// How often a leader that is still working gets more time for a response.
const EXTENSIONS_MAX: u32 = 2;

type Answer = Result<Bytes, ForwardError>;

/// A request and the sender for its response.
struct QueuedRequest {
    body: Bytes,
    effects: Effects,
    answer: oneshot::Sender<Answer>,
}

/// The caller of a request that was sent. `None` once it has its response.
type Caller = Option<oneshot::Sender<Answer>>;

/// The queue of the sender task, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Forwarder(mpsc::Sender<QueuedRequest>);

impl Forwarder {
    pub(crate) fn start(core: Arc<Core>, leadership: watch::Receiver<Leadership>) -> Self {
        let (sender, mut waiting) = mpsc::channel::<QueuedRequest>(WAITING_MAX);
        tokio::spawn(async move {
            let mut requests = Vec::new();
            while waiting.recv_many(&mut requests, REQUESTS_PER_MESSAGE_MAX).await > 0 {
                // Tasks that are ready can still add their requests.
                tokio::task::yield_now().await;
                let room = REQUESTS_PER_MESSAGE_MAX - requests.len();
                requests.extend(std::iter::from_fn(|| waiting.try_recv().ok()).take(room));
                let mut messages: BTreeMap<Effects, Vec<QueuedRequest>> = BTreeMap::new();
                for request in requests.drain(..) {
                    messages.entry(request.effects).or_default().push(request);
                }
                for (effects, message) in messages {
                    tokio::spawn(forward(Arc::clone(&core), leadership.clone(), effects, message));
                }
            }
        });
        Self(sender)
    }

    /// Sends a request to the leader and waits for the response.
    pub(crate) async fn forward(&self, body: Bytes, effects: Effects) -> Answer {
        let (answer, answered) = oneshot::channel();
        let request = QueuedRequest { body, effects, answer };
        self.0.send(request).await.map_err(|_| ForwardError::NoLeader)?;
        // The sender task always responds, except when the process ends.
        answered.await.unwrap_or(Err(ForwardError::NoLeader))
    }
}

async fn forward(
    core: Arc<Core>,
    mut leadership: watch::Receiver<Leadership>,
    effects: Effects,
    requests: Vec<QueuedRequest>,
) {
    let (bodies, mut callers): (Vec<Bytes>, Vec<Caller>) =
        requests.into_iter().map(|request| (request.body, Some(request.answer))).unzip();
    let known = *leadership.borrow_and_update();
    let Some((contact, peer)) = responsive_leader(&core, known) else {
        return fail(callers, &ForwardError::NoLeader);
    };
    let leader = peer.name.node;
    let request = ForwardRequest { bodies, version: FORWARD_VERSION, term: Some(known.term) };
    let unknown = |reason: String| ForwardError::Unknown { node: leader, reason };
    let is_void =
        async || effects == Effects::Proposals && has_committed_nothing(&core, &contact).await;
    let replaced = async {
        wait_until_replaced(&mut leadership, leader).await;
        // A former leader that runs can still respond to requests that it has handled.
        if effects == Effects::Handover {
            sleep(core.timing.transfer).await;
        } else if !is_void().await && core.peers.responds(&peer, core.timing.heartbeat).await {
            sleep(core.timing.election_min).await;
        }
    };
    let error = tokio::select! {
        done = send_requests(&core, &peer, request, &mut callers) => match done {
            Ok(()) => return,
            Err(CallError::Refused(status)) if status.code() == Code::FailedPrecondition => {
                return fail(callers, &ForwardError::NotLeader(leader));
            }
            Err(error) => unknown(error.to_string()),
        },
        () = replaced => unknown("another node is the leader now".to_owned()),
    };
    let error = if is_void().await { ForwardError::NotLeader(leader) } else { error };
    fail(callers, &error);
}

fn responsive_leader(core: &Core, known: Leadership) -> Option<(LeaderContact, Arc<Peer>)> {
    let leader = known.leader?;
    let contact = core.leader_watch.contact(LeaderId { term: known.term, node_id: leader.0 })?;
    contact.is_responsive(&core.timing).then_some(contact).zip(core.peer(leader).ok())
}

/// Returns `error` to the callers that are still waiting.
fn fail(callers: Vec<Caller>, error: &ForwardError) {
    for answer in callers.into_iter().flatten() {
        // The caller may have stopped waiting.
        let _ = answer.send(Err(error.clone()));
    }
}

/// Returns whether the leader of `contact` was replaced, and the log has none of its entries after
/// those that this node knew then. Waits for the time of an election.
async fn has_committed_nothing(core: &Core, contact: &LeaderContact) -> bool {
    let Some(engine) = core.engine() else { return false };
    let successor = engine.wait(Some(core.timing.election_max * 2));
    let is_newer = |id: Option<LogId>| id.is_some_and(|id| id.leader_id > contact.leader);
    let applied = successor.metrics(|now| is_newer(now.last_applied), "a successor").await;
    let Some(applied) = applied.ok().and_then(|metrics| metrics.last_applied) else { return false };
    let next = applied.index.min(contact.index.saturating_add(1));
    engine.with_raft_state(move |state| state.log_ids.get(next)).await.is_ok_and(is_newer)
}

/// Waits until another node than `leader` leads.
async fn wait_until_replaced(leadership: &mut watch::Receiver<Leadership>, leader: NodeId) {
    let is_other = |now: &Leadership| now.leader.is_some_and(|now| now != leader);
    if leadership.wait_for(is_other).await.is_err() {
        std::future::pending::<()>().await; // the group ends, and its connections with it
    }
}

/// Sends the requests, and passes each response to its caller as soon as it arrives. After an
/// error, `callers` contains the remaining ones.
async fn send_requests(
    core: &Core,
    peer: &Peer,
    request: ForwardRequest,
    callers: &mut [Caller],
) -> Result<(), CallError> {
    let limit = core.timing.forward;
    let mut client = peer.control();
    let exchange = async {
        let mut replies = core.peers.call(&peer.name, limit, client.forward(request)).await?;
        for _ in 0..callers.len() {
            let reply = core.peers.receive(&peer.name, next(&mut replies)).await?;
            let caller = callers.get_mut(reply.number as usize).and_then(Option::take);
            let _ = caller.map(|answer| answer.send(Ok(reply.body)));
        }
        Ok(())
    };
    tokio::select! {
        biased;
        done = exchange => done,
        waited = wait_until_overdue(core, peer) => Err(CallError::Timeout(waited)),
    }
}

/// Waits until a response is overdue, and returns that time. A leader that still answers pings gets
/// longer, because some requests are slow, such as one for a new RSA key.
async fn wait_until_overdue(core: &Core, leader: &Peer) -> Duration {
    let sent_at = Instant::now();
    sleep(core.timing.forward).await;
    for _ in 0..EXTENSIONS_MAX {
        if !core.peers.responds(leader, core.timing.election_min).await {
            break;
        }
        sleep(core.timing.forward).await;
    }
    sent_at.elapsed()
}

async fn next(replies: &mut Streaming<ForwardReply>) -> Result<ForwardReply, CallError> {
    replies
        .message()
        .await?
        .ok_or_else(|| CallError::Unreachable("the stream of responses ended early".to_owned()))
}

//! Failures of the leader: how they are noticed, and what becomes of requests on their way.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_consensus::{
    Effects, ForwardError, ForwardHandler, Group, ProposeError, Timing, TransferError,
};
use meridian_model::{NodeId, NodeName};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::cluster::{Cluster, WAIT_MAX, create_key, deadline, has_key};

fn others(cluster: &Cluster, leader: NodeId) -> Vec<NodeId> {
    cluster.ids().into_iter().filter(|node| *node != leader).collect()
}

/// Returns the leader once every node has applied all its entries.
async fn known_leader(cluster: &Cluster) -> NodeId {
    let leader = cluster.settled_leader().await;
    for node in cluster.ids() {
        cluster.group(node).read_barrier(deadline()).await.unwrap();
    }
    leader
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_connections_are_closed_is_replaced_before_the_timeout() {
    let timing =
        Timing { election_min: WAIT_MAX * 2, election_max: WAIT_MAX * 3, ..Timing::default() };
    let mut cluster = Cluster::start_with(3, timing).await;
    let leader = known_leader(&cluster).await;
    cluster.kill(leader).await;
    cluster.propose(&cluster.ids(), &create_key(1)).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_node_to_stop_does_not_wait_for_a_successor() {
    let long = WAIT_MAX * 2;
    let timing = Timing { election_max: long, transfer: long, ..Timing::default() };
    let mut cluster = Cluster::start_with(3, timing).await;
    let leader = known_leader(&cluster).await;
    for follower in others(&cluster, leader) {
        cluster.stop(follower).await;
    }
    timeout(WAIT_MAX, cluster.stop(leader)).await.expect("the leader stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_successor_is_lost_accepts_changes_again() {
    // The lost node still counts as responsive, so it is chosen.
    let usual = Timing::default();
    let timing = Timing { election_max: WAIT_MAX * 2, transfer: usual.election_min, ..usual };
    let mut cluster = Cluster::start_with(3, timing).await;
    let leader = known_leader(&cluster).await;
    let [successor, sealed] = others(&cluster, leader)[..] else { panic!("two followers") };
    cluster.group(sealed).change_facts(|facts| facts.is_sealed = true);
    cluster.kill(successor).await;
    // Its response to this entry tells the leader that the other follower is sealed.
    cluster.propose(&[leader], &create_key(1)).await;

    let transferred = cluster.group(leader).transfer_leadership(None).await;

    assert_eq!(transferred, Err(TransferError::Timeout));
    cluster.propose(&[leader], &create_key(2)).await;
    cluster.kill_all().await;
}

/// Creates key 1 before or after it is held up, and reports each step.
struct Handler {
    group: Group,
    proposes_first: bool,
    steps: mpsc::UnboundedSender<Option<Result<(), ProposeError>>>,
    released: Notify,
}

impl ForwardHandler for Handler {
    fn handle<'a>(&'a self, _from: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            let propose = async || Some(self.group.propose(&create_key(1)).await.map(drop));
            self.steps.send(if self.proposes_first { propose().await } else { None }).unwrap();
            self.released.notified().await;
            self.steps.send(propose().await).unwrap();
            body
        })
    }
}

/// A request of a follower that the leader has begun to handle.
struct HeldRequest {
    cluster: Cluster,
    leader: NodeId,
    handler: Arc<Handler>,
    steps: mpsc::UnboundedReceiver<Option<Result<(), ProposeError>>>,
    answer: JoinHandle<Result<Bytes, ForwardError>>,
}

impl HeldRequest {
    async fn send(effects: Effects, proposes_first: bool, timing: Timing) -> Self {
        let cluster = Cluster::start_with(3, timing).await;
        let leader = known_leader(&cluster).await;
        let (sender, mut steps) = mpsc::unbounded_channel();
        let group = cluster.group(leader);
        let handler =
            Arc::new(Handler { group, proposes_first, steps: sender, released: Notify::new() });
        cluster.group(leader).set_forward_handler(Arc::clone(&handler) as Arc<dyn ForwardHandler>);
        let follower = cluster.group(others(&cluster, leader)[0]);
        let answer = tokio::spawn(async move { forward(&follower, effects).await });
        let first = timeout(WAIT_MAX, steps.recv()).await.unwrap().unwrap();
        assert_eq!(first, proposes_first.then_some(Ok(())));
        Self { cluster, leader, handler, steps, answer }
    }

    /// Cuts the leader off. Returns the result of the request, and whether the key exists.
    async fn lose_leader(mut self) -> (Result<Bytes, ForwardError>, bool) {
        self.cluster.switch.isolate([self.leader]);
        let answer = timeout(WAIT_MAX, self.answer).await.unwrap().unwrap();
        let survivor = self.cluster.group(others(&self.cluster, self.leader)[0]);
        survivor.read_barrier(deadline()).await.unwrap();
        let exists = has_key(&survivor.state(), 1);
        self.cluster.kill_all().await;
        (answer, exists)
    }
}

/// Forwards a request as soon as the heartbeats arrive in time.
async fn forward(follower: &Group, effects: Effects) -> Result<Bytes, ForwardError> {
    loop {
        match follower.forward(Bytes::new(), effects).await {
            Err(ForwardError::NoLeader) => follower.read_barrier(deadline()).await.unwrap(),
            answer => return answer,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_a_lost_leader_has_not_committed_may_be_repeated() {
    let request = HeldRequest::send(Effects::Proposals, false, Timing::default()).await;
    let leader = request.leader;
    assert_eq!(request.lose_leader().await, (Err(ForwardError::NotLeader(leader)), false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_a_lost_leader_has_committed_is_not_repeated() {
    let request = HeldRequest::send(Effects::Proposals, true, Timing::default()).await;
    let result = request.lose_leader().await;
    assert!(matches!(result, (Err(ForwardError::Unknown { .. }), true)), "{result:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_proves_nothing_about_other_effects() {
    // Only a handover may wait this long for a leader that doesn't respond.
    let timing = Timing { transfer: WAIT_MAX * 2, forward: WAIT_MAX * 2, ..Timing::default() };
    let request = HeldRequest::send(Effects::Any, false, timing).await;
    let result = request.lose_leader().await;
    assert!(matches!(result, (Err(ForwardError::Unknown { .. }), false)), "{result:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_that_misses_a_ping_can_still_confirm_a_handover() {
    let timing = Timing { transfer: WAIT_MAX, ..Timing::default() };
    let HeldRequest { mut cluster, leader, handler, answer, steps: _steps } =
        HeldRequest::send(Effects::Handover, false, timing).await;
    let survivors = others(&cluster, leader);
    cluster.switch.drop_messages_to(Some(leader));
    cluster.propose(&survivors, &create_key(2)).await;
    cluster.group(survivors[0]).read_barrier(deadline()).await.unwrap();

    handler.released.notify_one();

    assert_eq!(timeout(WAIT_MAX, answer).await.unwrap().unwrap(), Ok(Bytes::new()));
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_elected_again_commits_no_request_of_its_former_term() {
    // The follower keeps the request open for `transfer` after the first change of the leader.
    let timing = Timing { transfer: WAIT_MAX, ..Timing::default() };
    let mut request = HeldRequest::send(Effects::Handover, false, timing).await;
    let HeldRequest { cluster, leader, .. } = &request;
    let other = others(cluster, *leader)[1];
    cluster.group(*leader).transfer_leadership(Some(other)).await.unwrap();
    cluster.group(other).transfer_leadership(Some(*leader)).await.unwrap();
    cluster.propose(&[*leader], &create_key(2)).await;
    request.handler.released.notify_one();
    let late = timeout(WAIT_MAX, request.steps.recv()).await.unwrap().unwrap();
    assert!(matches!(late, Some(Err(ProposeError::NotLeader { .. }))), "{late:?}");
    assert!(!has_key(&request.cluster.group(request.leader).state(), 1));
    request.cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_and_one_follower_of_five_do_not_read() {
    let mut cluster = Cluster::start(5).await;
    let old = known_leader(&cluster).await;
    let mut majority = others(&cluster, old);
    let follower = majority.remove(0);
    cluster.switch.isolate([old, follower]);
    cluster.propose(&majority, &create_key(1)).await;
    for node in [old, follower] {
        let soon = Instant::now() + cluster.timing.election_min;
        assert!(cluster.group(node).read_barrier(soon).await.is_err(), "node {node}");
    }
    cluster.stop_all().await;
}

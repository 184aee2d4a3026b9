//! The interface between a gateway and the nodes behind it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::request::Parts;
use meridian_faults::api::{Failover, ListedFault};
use meridian_faults::recovery::{Attempt, Opening};
use meridian_model::{NodeName, Region};
use meridian_server::answer::Answer;
use meridian_server::health::Readiness;
use meridian_server::{Connection, NodeReadiness};

/// A request of a client, read completely.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// Its connection.
    pub connection: &'a Connection,
    /// Its head.
    pub parts: &'a Parts,
    /// Its body.
    pub body: &'a Bytes,
    /// True if it may be executed twice.
    pub is_repeatable: bool,
}

/// The state of a node, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It serves every kind of request.
    Ready,
    /// It answers, but is sealed, has no leader, accepts no new connections, or similar.
    Unready,
    /// It has not answered lately, but its check is still open. It may only be held up, and so may
    /// this process.
    Late,
    /// Its last check has failed.
    Silent,
    /// It must not get requests.
    Unusable,
}

/// Reasons why a node has given no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undelivered {
    /// The node has certainly not got the request.
    NotSent,
    /// The node may have executed it.
    NoResponse,
    /// The node has executed it, but the caller has too many unread responses.
    NoMemory,
}

/// A node behind a gateway.
pub trait Node: Send + Sync + 'static {
    /// Returns the name; `None` until the node has told it.
    fn name(&self) -> Option<NodeName>;

    /// Returns the state. It is asked for every request.
    fn condition(&self) -> Condition;

    /// Returns the details of the state; `None` if the node is silent or unusable.
    fn readiness(&self) -> Option<NodeReadiness>;

    /// Sends a request once.
    fn send(
        &self,
        request: Request<'_>,
    ) -> impl Future<Output = Result<Answer, Undelivered>> + Send;

    /// Gives the node the faults of the gateway. Returns them with the hits that only the node has
    /// counted, or the reason why it refuses faults.
    fn share(
        &self,
        faults: &[ListedFault],
    ) -> impl Future<Output = Result<Vec<ListedFault>, String>> + Send;

    /// Has the node execute a command of an operator. Returns a sentence about the result.
    fn fail_over(&self, failover: &Failover)
    -> impl Future<Output = Result<String, String>> + Send;

    /// Has the node try to open data that an application was handed.
    fn attempt(&self, attempt: &Attempt) -> impl Future<Output = Opening> + Send;
}

/// The nodes of one Region.
pub(crate) struct RegionNodes<N> {
    pub(crate) region: Region,
    pub(crate) nodes: Vec<N>,
    turn: AtomicUsize,
}

impl<N: Node> RegionNodes<N> {
    /// Returns the usable nodes, the better ones first. Equal ones take turns.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = &N> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % self.nodes.len().max(1);
        let (earlier, later) = self.nodes.split_at(turn);
        let in_turn = move || later.iter().chain(earlier);
        // Usually the first node serves the request, and the others need not be asked.
        let first = in_turn().position(|node| node.condition() == Condition::Ready);
        let others = std::iter::once(()).flat_map(move |()| {
            let others = in_turn().enumerate().filter(|(at, _)| Some(*at) != first);
            let mut others: Vec<_> = others.map(|(_, node)| (node.condition(), node)).collect();
            others.retain(|(condition, _)| *condition != Condition::Unusable);
            others.sort_by_key(|(condition, _)| *condition as u8);
            others.into_iter().map(|(_, node)| node)
        });
        first.and_then(|at| in_turn().nth(at)).into_iter().chain(others)
    }

    pub(crate) fn has_node(&self, condition: Condition) -> bool {
        self.nodes.iter().any(|node| node.condition() == condition)
    }
}

/// The nodes of one or more Regions.
pub struct Regions<N>(pub(crate) Vec<Arc<RegionNodes<N>>>);

impl<N> Clone for Regions<N> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<N> FromIterator<(Region, Vec<N>)> for Regions<N> {
    fn from_iter<I: IntoIterator<Item = (Region, Vec<N>)>>(regions: I) -> Self {
        let of_region = |(region, nodes)| RegionNodes { region, nodes, turn: AtomicUsize::new(0) };
        Self(regions.into_iter().map(of_region).map(Arc::new).collect())
    }
}

impl<N: Node> Regions<N> {
    pub(crate) fn find(&self, region: &Region) -> Option<&RegionNodes<N>> {
        self.0.iter().find(|it| it.region == *region).map(Arc::as_ref)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &N> {
        self.0.iter().flat_map(|region| &region.nodes)
    }

    /// Returns the state of all nodes that answer and are `is_running`.
    pub(crate) fn readiness(&self, is_running: impl Fn(&N) -> bool) -> Readiness {
        let of_region = |it: &Arc<RegionNodes<N>>| {
            let running = it.nodes.iter().filter(|node| is_running(node));
            (it.region.clone(), running.filter_map(Node::readiness).collect())
        };
        self.0.iter().map(of_region).collect()
    }
}

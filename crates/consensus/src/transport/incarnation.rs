//! Separation of the Raft groups that a Region has had. A restore starts a new group with the same
//! certificates, so every request names the group of its sender, and a refusal that of the
//! receiver.
//!
//! Always true: nodes with data of different groups do not serve each other, and both remember the
//! meeting.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use meridian_state::records::groups::GroupId;
use meridian_state::records::recovery::Incarnation;
use meridian_storage::StateReader;
use tokio::time::Instant;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::names::NodeId;

/// Absent in requests of the first incarnation from earlier versions.
const INCARNATION: &str = "meridian-incarnation";
/// Absent in requests from earlier versions, whose groups have no founder.
const FOUNDER: &str = "meridian-founder";
/// The incarnation of a sender that has no data yet.
const ANY: &str = "any";
/// A node of another group counts as running for this time after a meeting.
const MEETING_AGE_MAX: Duration = Duration::from_secs(5);

/// The group of this process, and the other groups that it has met.
#[derive(Clone, Debug)]
pub(crate) struct OwnIncarnation {
    /// `None` if the process is not a node.
    reader: Option<StateReader>,
    pub(crate) met: Arc<MetGroups>,
}

/// Other groups of this Region.
#[derive(Debug, Default)]
pub(crate) struct MetGroups {
    /// Saves the lock for each request of a client.
    has_any: AtomicBool,
    met: Mutex<Met>,
}

#[derive(Debug, Default)]
struct Met {
    newest: Option<GroupId>,
    nodes: BTreeMap<NodeId, Instant>,
}

impl MetGroups {
    pub(crate) fn add(&self, group: GroupId) {
        let mut met = self.lock();
        if met.newest.is_none_or(|newest| group.supersedes(newest)) {
            met.newest = Some(group);
        }
        self.has_any.store(true, Ordering::Release);
    }

    pub(crate) fn newest(&self) -> Option<GroupId> {
        self.has_any.load(Ordering::Acquire).then(|| self.lock().newest).flatten()
    }

    /// Returns the nodes that run with the data of another group.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        let met = self.lock();
        let recent = met.nodes.iter().filter(|(_, at)| at.elapsed() < MEETING_AGE_MAX);
        recent.map(|(node, _)| *node).collect()
    }

    pub(crate) fn forget_nodes(&self) {
        self.lock().nodes.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Met> {
        self.met.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OwnIncarnation {
    pub(crate) fn new(reader: Option<StateReader>) -> Self {
        Self { reader, met: Arc::default() }
    }

    /// Returns the group as far as requests name it; `None` without data.
    fn group(&self) -> Option<GroupId> {
        let reader = self.reader.as_ref().filter(|reader| *reader.applied().borrow() > 0)?;
        let state = reader.state();
        let founder = state.group().map_or(0, |group| group.founder);
        Some(GroupId { incarnation: state.incarnation(), founder, ..GroupId::default() })
    }

    /// Refuses a request of `node` if it belongs to another group.
    pub(crate) fn check<T>(&self, node: NodeId, request: &Request<T>) -> Result<(), Status> {
        let Some((own, theirs)) = self.group().zip(read(request.metadata())) else { return Ok(()) };
        if own == theirs {
            return Ok(());
        }
        self.remember(node, own, theirs);
        let mut refusal = Status::permission_denied(
            "the Region was restored or recovered, and one of the two nodes has data from before",
        );
        write(refusal.metadata_mut(), own);
        Err(refusal)
    }

    /// Remembers the group of `node` if it has refused a request because of it.
    pub(crate) fn on_refusal(&self, node: NodeId, refusal: &Status) {
        let theirs = read(refusal.metadata()).filter(|_| refusal.metadata().contains_key(FOUNDER));
        if let Some((own, theirs)) = self.group().zip(theirs) {
            self.remember(node, own, theirs);
        }
    }

    fn remember(&self, node: NodeId, own: GroupId, theirs: GroupId) {
        self.met.lock().nodes.insert(node, Instant::now());
        if theirs.supersedes(own) {
            self.met.add(theirs);
        }
    }
}

/// Returns `None` for a node without data.
fn read(metadata: &MetadataMap) -> Option<GroupId> {
    let text = |name| metadata.get(name).and_then(|value| value.to_str().ok()).unwrap_or("0");
    let incarnation = Incarnation(text(INCARNATION).parse().ok()?);
    Some(GroupId { incarnation, founder: text(FOUNDER).parse().ok()?, ..GroupId::default() })
}

fn write(metadata: &mut MetadataMap, group: GroupId) {
    metadata.insert(INCARNATION, group.incarnation.0.into());
    metadata.insert(FOUNDER, group.founder.into());
}

impl Interceptor for OwnIncarnation {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self.group() {
            Some(group) if group.incarnation.0 == 0 => {}
            Some(group) => write(request.metadata_mut(), group),
            None => {
                request.metadata_mut().insert(INCARNATION, MetadataValue::from_static(ANY));
            }
        }
        Ok(request)
    }
}

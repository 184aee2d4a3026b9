//! Separation of Raft groups. Certificates name a node, but not its data, which may come from
//! before a restore or from another deployment. So every request names the group of its sender,
//! and a refusal names the group of the receiver.
//!
//! Always true: nodes with data of different groups do not serve each other, and both remember the
//! meeting. Only a later restore of the same deployment makes a group stop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meridian_model::{NodeId, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::groups::GroupId;
use meridian_state::records::recovery::Incarnation;
use meridian_storage::{Generations, StorageHandle};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::proto;
use crate::transport::wire;

/// Absent in requests of the first incarnation.
const INCARNATION: &str = "meridian-incarnation";
const FOUNDER: &str = "meridian-founder";
/// Absent while the sender's data doesn't name it, like the next one.
const BEGAN_AT: &str = "meridian-began-at";
const DEPLOYMENT: &str = "meridian-deployment-bin";
/// The incarnation of a sender that has no data yet.
const ANY: &str = "any";
/// A node of another group counts as running for this time after a meeting.
const MEETING_AGE_MAX: Duration = Duration::from_secs(5);

/// The deployment and group that some data belongs to. A part is `None` while it is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupName {
    deployment: Option<Arc<str>>,
    /// The incarnation and the founder, which change with each restore.
    restore: Option<(Incarnation, u64)>,
    began_at: Option<Timestamp>,
}

impl GroupName {
    pub(crate) fn of(state: &RegionState) -> Self {
        let founder = state.group().map_or(0, |group| group.founder);
        Self {
            deployment: state.deployment().cloned(),
            restore: Some((state.incarnation(), founder)),
            began_at: state.began_at(),
        }
    }

    /// Returns whether the two names differ in a part that both know.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        fn differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
            one.zip(other).is_some_and(|(one, other)| one != other)
        }
        differ(self.deployment.as_ref(), other.deployment.as_ref())
            || differ(self.restore, other.restore)
            || differ(self.began_at, other.began_at)
    }

    /// Returns whether this is a later restore than `other`, in the deployment `configured`. Data
    /// from before version 0.4.0 may name neither a deployment nor a beginning, and is believed.
    fn succeeds(&self, other: &Self, configured: Option<&Arc<str>>) -> bool {
        let is_of_deployment = self.deployment.as_ref() == configured || self.began_at.is_none();
        let is_later = self.restore.zip(other.restore).is_some_and(|(own, other)| own > other);
        is_of_deployment && is_later && !self.predates(other)
    }

    /// Returns whether this group was restored before the unrelated group `other` even began, so
    /// that nobody can have meant it to replace that group.
    fn predates(&self, other: &Self) -> bool {
        let restored_at = self.restore.map(|(Incarnation(seconds), _)| u64::from(seconds));
        let other_began_at = other.began_at.map(|at| at.as_millis() / 1_000);
        self.began_at.is_some_and(|own| Some(own) != other.began_at) && restored_at < other_began_at
    }

    fn id(&self) -> Option<GroupId> {
        let (incarnation, founder) = self.restore?;
        Some(GroupId { incarnation, founder, began_at: self.began_at? })
    }

    /// Fills the unknown parts from `other`.
    fn or(self, other: Self) -> Self {
        Self {
            deployment: self.deployment.or(other.deployment),
            restore: self.restore.or(other.restore),
            began_at: self.began_at.or(other.began_at),
        }
    }

    pub(crate) fn to_wire(&self) -> proto::GroupName {
        proto::GroupName {
            deployment: self.deployment.as_deref().map(str::to_owned),
            incarnation: self.restore.map(|(incarnation, _)| incarnation.0),
            founder: self.restore.map_or(0, |(_, founder)| founder),
            began_at_ms: self.began_at.map(Timestamp::as_millis),
        }
    }

    pub(crate) fn from_wire(name: proto::GroupName) -> Self {
        Self {
            deployment: name.deployment.map(Arc::from),
            restore: name.incarnation.map(|number| (Incarnation(number), name.founder)),
            began_at: name.began_at_ms.map(Timestamp::from_millis),
        }
    }

    fn from_headers(headers: &MetadataMap) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let incarnation = text(INCARNATION).unwrap_or("0").parse().ok().map(Incarnation);
        let deployment = headers.get_bin(DEPLOYMENT).and_then(|value| value.to_bytes().ok());
        Self {
            deployment: deployment.map(|bytes| String::from_utf8_lossy(&bytes).into()),
            restore: incarnation.zip(text(FOUNDER).unwrap_or("0").parse().ok()),
            began_at: text(BEGAN_AT).and_then(|ms| ms.parse().ok()).map(Timestamp::from_millis),
        }
    }

    fn add_to_headers(&self, headers: &mut MetadataMap) {
        match self.restore {
            Some((Incarnation(0), _)) => {}
            Some((incarnation, _)) => drop(headers.insert(INCARNATION, incarnation.0.into())),
            None => drop(headers.insert(INCARNATION, MetadataValue::from_static(ANY))),
        }
        headers.insert(FOUNDER, self.restore.map_or(0, |(_, founder)| founder).into());
        if let Some(began_at) = self.began_at {
            headers.insert(BEGAN_AT, began_at.as_millis().into());
        }
        if let Some(deployment) = &self.deployment {
            headers.insert_bin(DEPLOYMENT, MetadataValue::from_bytes(deployment.as_bytes()));
        }
    }
}

/// What the headers of a request say about its sender.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Introduction {
    group: GroupName,
    /// `None` if the sender is not a node.
    generations: Option<Generations>,
}

/// How the data of another node relates to the data of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherGroup {
    /// A restore or recovery of this deployment has replaced one of the two.
    Restore,
    /// It is of another deployment, or has a history of its own.
    Unrelated,
}

/// The group of this process, and the other groups that it has met.
#[derive(Clone, Debug)]
pub(crate) struct OwnGroup {
    /// `None` if the process is not a node.
    storage: Option<StorageHandle>,
    /// The group that a node without data has decided to join.
    joined: Arc<Mutex<GroupName>>,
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
    nodes: BTreeMap<NodeId, (OtherGroup, Instant)>,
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

    /// Returns the newest group, for a reply to the leader.
    pub(crate) fn to_wire(&self) -> Option<proto::GroupName> {
        let group = self.newest()?;
        let restore = Some((group.incarnation, group.founder));
        Some(GroupName { deployment: None, restore, began_at: Some(group.began_at) }.to_wire())
    }

    /// Adds the group in the reply of a follower.
    pub(crate) fn add_reported(&self, reported: Option<proto::GroupName>) {
        if let Some(group) = reported.and_then(|name| GroupName::from_wire(name).id()) {
            self.add(group);
        }
    }

    /// Returns the nodes that run with the data of another group.
    pub(crate) fn nodes(&self) -> BTreeMap<NodeId, OtherGroup> {
        let met = self.lock();
        let recent = met.nodes.iter().filter(|(_, (_, at))| at.elapsed() < MEETING_AGE_MAX);
        recent.map(|(node, (relation, _))| (*node, *relation)).collect()
    }

    pub(crate) fn forget_nodes(&self) {
        self.lock().nodes.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Met> {
        self.met.lock()
    }
}

impl OwnGroup {
    pub(crate) fn new(storage: Option<StorageHandle>) -> Self {
        Self { storage, joined: Arc::default(), met: Arc::default() }
    }

    /// Returns the name of this node's data. Only a node without data takes its deployment from
    /// its configuration.
    pub(crate) fn name(&self) -> GroupName {
        let Some(storage) = &self.storage else { return GroupName::default() };
        let origin = storage.log_origin();
        let only = |deployment: Option<&Arc<str>>| GroupName {
            deployment: deployment.cloned(),
            restore: origin.map(|group| (group.incarnation, group.founder)),
            began_at: origin.map(|group| group.began_at),
        };
        let stored = if *storage.reader().applied().borrow() == 0 {
            only(storage.configured_deployment())
        } else {
            GroupName::of(&storage.reader().state()).or(only(storage.recorded_deployment()))
        };
        stored.or(self.joined.lock().clone())
    }

    /// Returns what a request would say about this process now.
    pub(crate) fn introduction(&self) -> Introduction {
        let generations = self.storage.as_ref().map(StorageHandle::generations);
        Introduction { group: self.name(), generations }
    }

    /// Refuses all other groups from now on, although the data of `group` has not arrived yet.
    pub(crate) fn join(&self, group: GroupName) {
        *self.joined.lock() = group;
    }

    /// Stores the group of the leader that has sent `headers`, before any of its entries. Otherwise
    /// a crash could leave this node with acknowledged changes, but ready to follow any group.
    pub(crate) async fn remember_leader(&self, headers: &MetadataMap) -> std::io::Result<()> {
        let unnamed = self.storage.as_ref().filter(|storage| storage.log_origin().is_none());
        let Some(storage) = unnamed else { return Ok(()) };
        let Some(group) = GroupName::from_headers(headers).id() else { return Ok(()) };
        let stored = storage.store_log_origin(group).await;
        // With a full disk, a node whose state names its group must still confirm its leader.
        if storage.reader().state().began_at().is_some() { Ok(()) } else { stored }
    }

    /// Refuses a request of `node` if it belongs to another group.
    pub(crate) fn check<T>(&self, node: NodeId, request: &Request<T>) -> Result<(), Status> {
        self.check_name(node, &GroupName::from_headers(request.metadata()))
    }

    /// Returns whether the sender of `request` is known to be in this node's group. A node that has
    /// applied too little to know its group is served, but it could belong to any group.
    pub(crate) fn includes<T>(&self, request: &Request<T>) -> bool {
        let theirs = GroupName::from_headers(request.metadata());
        theirs.began_at.is_some() && theirs.began_at == self.name().began_at
    }

    /// Refuses data from `node` that belongs to another group.
    pub(crate) fn check_name(&self, node: NodeId, theirs: &GroupName) -> Result<(), Status> {
        let own = self.name();
        let Some(relation) = self.meet(node, &own, theirs) else { return Ok(()) };
        let mut refusal = Status::permission_denied(match relation {
            OtherGroup::Restore => {
                "the Region was restored or recovered, and one of the two nodes has data from \
                 before that"
            }
            OtherGroup::Unrelated => "the two nodes belong to different deployments or Raft groups",
        });
        own.add_to_headers(refusal.metadata_mut());
        Err(refusal)
    }

    /// Remembers the group of `node` if it has refused a request because of it.
    pub(crate) fn on_refusal(&self, node: NodeId, refusal: &Status) {
        if refusal.metadata().contains_key(FOUNDER) {
            self.meet(node, &self.name(), &GroupName::from_headers(refusal.metadata()));
        }
    }

    /// Remembers `node` if its group is another one.
    fn meet(&self, node: NodeId, own: &GroupName, theirs: &GroupName) -> Option<OtherGroup> {
        let configured = self.storage.as_ref().and_then(StorageHandle::configured_deployment);
        let relation = relation(own, theirs, configured)?;
        self.met.lock().nodes.insert(node, (relation, Instant::now()));
        if let Some((incarnation, founder)) = theirs.restore
            && theirs.succeeds(own, configured)
        {
            self.met.add(GroupId { incarnation, founder, ..GroupId::default() });
        }
        Some(relation)
    }
}

/// Returns `None` if the two names can belong to the same group.
pub(crate) fn relation(
    own: &GroupName,
    theirs: &GroupName,
    configured: Option<&Arc<str>>,
) -> Option<OtherGroup> {
    let may_be_ours = theirs.deployment.is_none() || theirs.deployment.as_ref() == configured;
    let is_predecessor = may_be_ours
        && own.succeeds(theirs, configured)
        && theirs.began_at.is_none_or(|began_at| own.began_at == Some(began_at));
    let is_restore = is_predecessor || theirs.succeeds(own, configured);
    own.contradicts(theirs).then_some(if is_restore {
        OtherGroup::Restore
    } else {
        OtherGroup::Unrelated
    })
}

impl Interceptor for OwnGroup {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let Introduction { group, generations } = self.introduction();
        group.add_to_headers(request.metadata_mut());
        if let Some(generations) = generations {
            wire::add_generations(request.metadata_mut(), &generations);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::Partition;
    use meridian_storage::{NodeStorage, Owner};

    use super::OtherGroup::{Restore, Unrelated};
    use super::*;

    /// Parses the deployment, the incarnation and the beginning. `?` is an unknown part.
    fn name(text: &str) -> GroupName {
        let parts: Vec<&str> = text.split(' ').collect();
        GroupName {
            deployment: Some(parts[0]).filter(|part| *part != "?").map(Arc::from),
            restore: parts[1].parse().ok().map(|number| (Incarnation(number), 0)),
            began_at: parts[2].parse().ok().map(Timestamp::from_millis),
        }
    }

    #[test]
    fn only_a_restore_of_the_same_deployment_replaces_a_group() {
        let configured = Arc::from("prod");
        for (own, theirs, expected, stops) in [
            ("prod 0 100", "prod 0 100", None, false),
            ("prod 0 100", "prod ? ?", None, false),
            ("prod 0 100", "? 0 ?", None, false),
            ("prod 0 100", "stage ? ?", Some(Unrelated), false),
            ("prod 0 100", "prod 0 50", Some(Unrelated), false),
            ("prod 0 100", "? 0 50", Some(Unrelated), false),
            ("prod 0 100", "stage 7 100", Some(Unrelated), false),
            ("prod 0 100", "? 7 100", Some(Unrelated), false),
            ("? 7 100", "prod 0 100", Some(Unrelated), false),
            ("prod 7 100", "prod 0 200", Some(Unrelated), false),
            ("prod 7 100", "? 0 100", Some(Restore), false),
            ("prod 0 100", "prod 7 100", Some(Restore), true),
            ("? 0 100", "prod 7 100", Some(Restore), true),
            ("prod 0 200", "prod 7 100", Some(Restore), true),
            ("prod 0 8000", "prod 7 100", Some(Unrelated), false),
            ("prod 0 100", "? 7 ?", Some(Restore), true),
        ] {
            let found = relation(&name(own), &name(theirs), Some(&configured));
            assert_eq!(found, expected, "{own} meets {theirs}");
            assert_eq!(name(theirs).succeeds(&name(own), Some(&configured)), stops, "{theirs}");
        }
    }

    #[test]
    fn a_name_survives_both_encodings() {
        for text in ["prod 0 100", "prod 7 100", "prod ? ?", "? 0 ?", "? ? ?"] {
            let mut headers = MetadataMap::new();
            name(text).add_to_headers(&mut headers);
            assert_eq!(GroupName::from_headers(&headers), name(text));
            assert_eq!(GroupName::from_wire(name(text).to_wire()), name(text));
        }
    }

    #[tokio::test]
    async fn a_node_that_has_applied_nothing_tells_its_group_from_a_recovered_one() {
        let directory = tempfile::tempdir().unwrap();
        let owner = Owner { deployment: None, region: "us-east-1".parse().unwrap(), node: Some(3) };
        let path = directory.path().join("node");
        let storage = NodeStorage::open_node(&path, &owner, Partition::Aws).unwrap();
        let own = OwnGroup::new(Some(storage.handle.clone()));
        let group = |incarnation, founder| GroupName {
            deployment: None,
            restore: Some((Incarnation(incarnation), founder)),
            began_at: Some(Timestamp::from_millis(1_000)),
        };
        let mut headers = MetadataMap::new();
        group(0, 0).add_to_headers(&mut headers);
        own.remember_leader(&headers).await.unwrap();
        assert!(own.check_name(NodeId(1), &group(0, 0)).is_ok());
        assert!(own.check_name(NodeId(1), &group(7, 1)).is_err());
        storage.handle.close(true).await;
    }
}

//! The service for the other nodes of the group.
//!
//! Always true: only members of the same group are served, and those before version 0.4.0 get
//! nothing but a description. The engine sees no message of a leader while this node abstains (see
//! [`super::rejoin`]), and none from another history (see [`super::divergence`]). A snapshot is
//! completely verified before the engine receives it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use meridian_model::{Clock as _, NodeName, Timestamp};
use meridian_pki::tls::PeerIdentity;
use meridian_state::RegionState;
use meridian_storage::raft_types::{LogId, TypeConfig, Vote};
use meridian_storage::{Generations, SnapshotFile, snapshot_meta};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendError, AppendResult, VoteRequest, VoteResponse};
use openraft::storage::Snapshot;
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status, Streaming};

use crate::group::barrier::{Barrier, Unavailable, confirmation};
use crate::group::core::{Core, Engine};
use crate::group::divergence::Evidence;
use crate::group::forward::{FORWARD_VERSION, ForwardHandler, in_term};
use crate::group::leader_watch::LeaderMessage;
use crate::group::{bootstrap, elections, rejoin};
use crate::proto;
use crate::proto::raft_server::{Raft, RaftServer};
use crate::proto::snapshot_part::Part;
use crate::transport::group_name::GroupName;
use crate::transport::streams::{Replies, Reply, answer_each};
use crate::transport::{old_nodes, peers, wire};

/// Maximum length of a received snapshot, in bytes.
const SNAPSHOT_MAX: u64 = 64 * 1024 * 1024 * 1024;

/// The service of one node.
#[derive(Clone)]
pub struct RaftService {
    pub(crate) core: Arc<Core>,
    pub(crate) barrier: Arc<Barrier>,
    pub(crate) forward: Arc<RwLock<Option<Arc<dyn ForwardHandler>>>>,
    pub(crate) stop: CancellationToken,
}

impl RaftService {
    /// Returns the server for this service, with limits on the length of messages.
    pub(crate) fn into_server(self) -> RaftServer<Self> {
        RaftServer::new(self)
            .max_decoding_message_size(peers::MESSAGE_MAX)
            .max_encoding_message_size(peers::MESSAGE_MAX)
    }

    /// Answers each call on a stream. Only nodes of this Region and group may keep one open.
    fn serve_stream<In, Out, Answering>(
        &self,
        stream: Request<Streaming<In>>,
        answer: impl Fn(Self, Request<In>) -> Answering + Send + 'static,
    ) -> Reply<Replies<Out>>
    where
        In: Send + 'static,
        Out: Send + 'static,
        Answering: Future<Output = Reply<Out>> + Send + 'static,
    {
        let from = self.identify(&stream)?;
        if from.region != self.core.name.region {
            return Err(self.core.refusal_of(&from));
        }
        let service = self.clone();
        Ok(answer_each(stream, self.stop.clone(), move |request| answer(service.clone(), request)))
    }

    /// Returns the name of the sender if it is a member of the group, and not too old.
    fn authenticate_member<T>(&self, request: &Request<T>) -> Result<NodeName, Status> {
        let name = self.require_member(self.identify(request)?)?;
        self.generations_of(&name, request.metadata())?;
        Ok(name)
    }

    /// Returns the generations that a member knows. Refuses a node that is too old to know any,
    /// because nobody could tell if it ran on a foreign or outdated disk.
    fn generations_of(
        &self,
        from: &NodeName,
        headers: &MetadataMap,
    ) -> Result<Generations, Status> {
        wire::generations_of(headers).ok_or_else(|| {
            self.core.peers.old_nodes.add(from);
            Status::failed_precondition(old_nodes::advice(from))
        })
    }

    /// Returns the name of the sender if it is a member, but first lets any node of the group tell
    /// this one that it is outdated. An outdated log may lack the very members that know it.
    async fn listen_to_member<T: Sync>(&self, request: &Request<T>) -> Result<NodeName, Status> {
        let name = self.identify(request)?;
        if name.region == self.core.name.region
            && !self.core.is_member(&name)
            && self.core.peers.group.includes(request)
            && let Some(generations) = wire::generations_of(request.metadata())
        {
            self.core.check_own_generation(name.node, &generations).await;
        }
        self.require_member(name)
    }

    /// Returns the name of the sender, unless it has the data of another group of this Region.
    fn identify<T>(&self, request: &Request<T>) -> Result<NodeName, Status> {
        let identity = request.extensions().get::<PeerIdentity>();
        let name = identity
            .ok_or_else(|| Status::unauthenticated("the peer did not identify itself"))?
            .name
            .clone();
        if name.region == self.core.name.region {
            self.core.peers.group.check(name.node, request)?;
        }
        Ok(name)
    }

    fn require_member(&self, name: NodeName) -> Result<NodeName, Status> {
        if self.core.is_member(&name) {
            Ok(name)
        } else if self.core.has_diverged() {
            // Its list of members is in doubt, so the sender must not think that it was removed.
            Err(abstention())
        } else {
            Err(self.core.refusal_of(&name))
        }
    }

    /// Returns whether this node and the sender of a request may be part of one quorum.
    async fn trusts(&self, from: &NodeName, headers: &MetadataMap) -> Result<bool, Status> {
        Ok(self.core.are_both_current(from.node, &self.generations_of(from, headers)?).await)
    }

    /// Refuses a request unless this node may count toward the quorum of its sender.
    async fn require_to_count(&self, from: &NodeName, headers: &MetadataMap) -> Result<(), Status> {
        let is_trusted = self.trusts(from, headers).await?;
        if is_trusted && self.core.counts_for_leader() { Ok(()) } else { Err(abstention()) }
    }

    fn engine(&self) -> Result<&Engine, Status> {
        self.core.engine().ok_or_else(|| Status::unavailable("the node is starting"))
    }

    /// Passes entries or a heartbeat to the engine. Returns `None` if this node abstains.
    async fn follow(
        &self,
        from: &NodeName,
        request: Request<proto::AppendRequest>,
    ) -> Result<Option<AppendResult<TypeConfig>>, Status> {
        let engine = self.engine()?;
        let generations = self.generations_of(from, request.metadata())?;
        if !self.core.are_both_current(from.node, &generations).await {
            return Ok(None);
        }
        let identity = request.extensions().get::<PeerIdentity>();
        let connection = identity.map(|identity| identity.connection.clone()).unwrap_or_default();
        let (headers, _, message) = request.into_parts();
        let append = wire::append_in(&message)?;
        let leader = append.vote.leader_id;
        let sent = append.entries.iter().map(|entry| entry.log_id);
        let entries: Vec<LogId> = append.prev_log_id.into_iter().chain(sent).collect();
        if self.core.counts_for_leader() {
            // Noted first, because the engine may be waiting for the disk.
            let index = entries.last().map_or(0, |id| id.index);
            let unanswered = Duration::from_micros(message.unanswered_micros());
            let message = LeaderMessage { leader, index, unanswered, connection };
            self.core.leader_watch.on_message(message, &self.core.timing);
        }
        self.core.check_lost_entries(engine, from.node, message.acknowledged).await;
        let tenures: Vec<_> = message.tenures.iter().map(wire::tenure_in).collect();
        let evidence = Evidence {
            leader,
            entries: &entries,
            tenures: &tenures,
            checksum: message.checksum.map(wire::checksum_in),
            beyond_log: message.beyond_log.map(wire::checksum_in),
            snapshot: None,
        };
        if !self.accepts(&evidence).await? {
            return Ok(None);
        }
        self.core.peers.group.remember_leader(&headers).await.map_err(stopped)?;
        self.core.hear_generations(&generations).await;
        let response = engine.append_entries(append).await.map_err(stopped)?;
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            self.core.freshness.on_leader_message(message.echo, message.standing);
            let written = self.core.freshness.written_after(message.echo);
            if let Some((time, read_after)) = message.region_time_ms.zip(written) {
                self.core.clock.follow_leader(Timestamp::from_millis(time), read_after);
            }
        }
        Ok(Some(response))
    }

    /// Returns whether the engine may see a message of a leader.
    async fn accepts(&self, evidence: &Evidence<'_>) -> Result<bool, Status> {
        Ok(self.core.rejoining.may_follow()
            && self.core.shares_history(self.engine()?, evidence).await.map_err(stopped)?)
    }

    /// Decodes a request for a vote. The inner `Err` is the response if this node must not grant
    /// it.
    async fn check_vote(
        &self,
        engine: &Engine,
        from: &NodeName,
        request: &Request<proto::VoteRequest>,
    ) -> Result<Result<VoteRequest<TypeConfig>, VoteResponse<TypeConfig>>, Status> {
        let is_trusted = self.trusts(from, request.metadata()).await?;
        let message = request.get_ref();
        self.core.check_lost_entries(engine, from.node, message.acknowledged).await;
        let own_vote = elections::newest_vote(engine).await.map_err(stopped)?;
        let request = wire::vote_request_in(message, own_vote)?;
        let keeps_leader = !message.leadership_transfer
            && elections::keeps_leader(&self.core, engine).await.map_err(stopped)?;
        if is_trusted && !keeps_leader && self.core.rejoining.may_vote_for(request.last_log_id) {
            return Ok(Ok(request));
        }
        Ok(Err(VoteResponse::new(Core::own_vote(engine), None, false)))
    }

    /// Stores and verifies a snapshot. Returns the sender's vote, the file and its lineage.
    async fn receive(
        &self,
        mut parts: Streaming<proto::SnapshotPart>,
    ) -> Result<(Vote, SnapshotFile, RegionState), Status> {
        let wait = self.core.timing.snapshot;
        let timed_out = |_| Status::deadline_exceeded("no further part of the snapshot arrived");
        let first = tokio::time::timeout(wait, parts.message()).await.map_err(timed_out)??;
        let Some(Part::Start(start)) = first.and_then(|part| part.part) else {
            return Err(Status::invalid_argument("a snapshot must start with its vote"));
        };
        let vote = wire::vote_in(start.vote)?;
        if start.length > SNAPSHOT_MAX {
            return Err(Status::resource_exhausted("the snapshot is too long"));
        }
        let storage = &self.core.storage;
        let mut receiver = storage.snapshots().receive().map_err(|error| disk(&error))?;
        while let Some(part) =
            tokio::time::timeout(wait, parts.message()).await.map_err(timed_out)??
        {
            let Some(Part::Chunk(chunk)) = part.part else {
                return Err(Status::invalid_argument("a part of the snapshot is not a chunk"));
            };
            if receiver.length() + chunk.len() as u64 > start.length {
                return Err(Status::invalid_argument("the snapshot is longer than announced"));
            }
            receiver = storage
                .run_blocking(move || receiver.write(&chunk).map(|()| receiver))
                .await
                .map_err(|error| disk(&error))?;
        }
        if receiver.length() != start.length {
            return Err(Status::aborted("the snapshot is shorter than announced"));
        }
        let own = storage.reader().state();
        let verify = move || {
            let file = receiver.finish()?;
            Ok((file.lineage(own.region(), own.partition())?, file))
        };
        let (lineage, file) =
            storage.run_blocking(verify).await.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    Status::data_loss(error.to_string())
                }
                _ => disk(&error),
            })?;
        Ok((vote, file, lineage))
    }
}

fn abstention() -> Status {
    Status::unavailable("this node has lost data or has another state, and counts toward no quorum")
}

fn disk(error: &io::Error) -> Status {
    tracing::error!(%error, "a snapshot cannot be stored");
    Status::internal("the snapshot cannot be stored")
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

#[tonic::async_trait]
impl Raft for RaftService {
    async fn append(&self, request: Request<proto::AppendRequest>) -> Reply<proto::AppendReply> {
        let from = self.listen_to_member(&request).await?;
        let response = self.follow(&from, request).await?;
        Ok(wire::response(proto::AppendReply {
            result: Some(wire::append_reply_out(response.as_ref())),
            clock: Some(self.core.freshness.reading(self.core.clock.uptime())),
            met: self.core.peers.group.met.to_wire(),
            report: Some(self.core.report().to_wire(self.core.clock.own_time())),
            progress: Some(self.core.own_progress()),
        }))
    }

    type AppendEachStream = Replies<proto::AppendReply>;

    async fn append_each(
        &self,
        stream: Request<Streaming<proto::AppendRequest>>,
    ) -> Reply<Self::AppendEachStream> {
        self.serve_stream(stream, |service, request| async move { service.append(request).await })
    }

    type ReadIndexEachStream = Replies<proto::ReadIndexReply>;

    async fn read_index_each(
        &self,
        stream: Request<Streaming<proto::Confirmation>>,
    ) -> Reply<Self::ReadIndexEachStream> {
        self.serve_stream(
            stream,
            |service, request| async move { service.read_index(request).await },
        )
    }

    type ConfirmEachStream = Replies<proto::Confirmation>;

    async fn confirm_each(
        &self,
        stream: Request<Streaming<proto::Done>>,
    ) -> Reply<Self::ConfirmEachStream> {
        self.serve_stream(stream, |service, request| async move { service.confirm(request).await })
    }

    type AwaitAppliedEachStream = Replies<proto::Progress>;

    async fn await_applied_each(
        &self,
        stream: Request<Streaming<proto::AwaitAppliedRequest>>,
    ) -> Reply<Self::AwaitAppliedEachStream> {
        self.serve_stream(stream, |service, request| async move {
            service.authenticate_member(&request)?;
            Ok(wire::response(service.core.progress_after(request.get_ref().index).await))
        })
    }

    async fn ask(&self, request: Request<proto::Question>) -> Reply<proto::Answer> {
        let from = self.authenticate_member(&request)?;
        let handler = self.core.questions.read().clone();
        let handler = handler.ok_or_else(|| Status::unavailable("the node is starting"))?;
        let body = handler.handle(&from, request.into_inner().body).await;
        Ok(wire::response(proto::Answer { body }))
    }

    async fn ping(&self, request: Request<proto::Done>) -> Reply<proto::Done> {
        let from = self.authenticate_member(&request)?;
        self.require_to_count(&from, request.metadata()).await?;
        Ok(wire::response(proto::Done {}))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> Reply<proto::VoteReply> {
        let from = self.authenticate_member(&request)?;
        let engine = self.engine()?;
        let response = match self.check_vote(engine, &from, &request).await? {
            Ok(request) => engine.vote(request).await.map_err(stopped)?,
            Err(refusal) => refusal,
        };
        Ok(wire::response(wire::vote_reply_out(&response)))
    }

    async fn pre_vote(&self, request: Request<proto::VoteRequest>) -> Reply<proto::VoteReply> {
        let from = self.listen_to_member(&request).await?;
        let engine = self.engine()?;
        let response = match self.check_vote(engine, &from, &request).await? {
            Ok(request) => engine.pre_vote(request).await.map_err(stopped)?,
            Err(refusal) => refusal,
        };
        Ok(wire::response(wire::vote_reply_out(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferRequest>,
    ) -> Reply<proto::TransferReply> {
        self.authenticate_member(&request)?;
        let message = wire::transfer_in(request.get_ref())?;
        // The engine starts an election without asking, also when a removed leader has chosen it.
        if *message.to_node_id() == self.core.name.node.0 {
            // A node that has just started may still be comparing its log with those of its peers.
            let rejoined = self.core.rejoining.wait_until_complete();
            let _ = tokio::time::timeout(self.core.timing.election_min, rejoined).await;
            if !self.core.may_be_candidate() {
                return Err(Status::failed_precondition(
                    "this node is sealed or has not caught up",
                ));
            }
        }
        let response = self.engine()?.handle_transfer_leader(message).await.map_err(stopped)?;
        Ok(wire::response(wire::transfer_reply_out(&response)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> Reply<proto::SnapshotReply> {
        let from = self.authenticate_member(&request)?;
        self.require_to_count(&from, request.metadata()).await?;
        let generations = self.generations_of(&from, request.metadata())?;
        let (vote, file, lineage) = self.receive(request.into_inner()).await?;
        self.core.peers.group.check_name(from.node, &GroupName::of(&lineage))?;
        let tenures: Vec<_> = lineage.tenures().copied().collect();
        let evidence = Evidence {
            leader: vote.leader_id,
            entries: file.position().applied.as_slice(),
            tenures: &tenures,
            checksum: None,
            beyond_log: None,
            snapshot: Some(&lineage),
        };
        if !self.accepts(&evidence).await? {
            return Err(abstention());
        }
        self.core.hear_generations(&generations).await;
        let snapshot = Snapshot { meta: snapshot_meta(file.position()), snapshot: file };
        let response =
            self.engine()?.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(wire::response(proto::SnapshotReply { vote: Some(wire::vote_out(&response.vote)) }))
    }

    async fn read_index(
        &self,
        request: Request<proto::Confirmation>,
    ) -> Reply<proto::ReadIndexReply> {
        let from = self.authenticate_member(&request)?;
        let is_trusted = self.trusts(&from, request.metadata()).await?;
        // Heartbeats would reveal this too, but the follower may be unable to receive them.
        if self.core.differs_from(request.get_ref().checksum.map(wire::checksum_in)).await {
            return Err(Status::failed_precondition("the two nodes have different states"));
        }
        let vote = wire::vote_in(request.get_ref().vote).ok().filter(|_| is_trusted);
        if let Some(progress) = request.get_ref().progress {
            // This node didn't ask, so only the lengths count.
            self.core.on_progress(from.node, progress, 0);
        }
        let is_no_lease = !self.core.renew_for_read(from.node);
        let index = if request.get_ref().is_rejoining {
            self.barrier.index_for_rejoining(&self.core).await
        } else {
            self.barrier.index_for(&self.core, from.node, vote).await
        };
        match index {
            Ok(index) => {
                self.core.hasten_commit(from.node, index);
                Ok(wire::response(proto::ReadIndexReply { index, is_no_lease }))
            }
            Err(error @ (Unavailable::NoLeader | Unavailable::NoQuorum)) => {
                Err(Status::failed_precondition(error.to_string()))
            }
            Err(error) => Err(stopped(error)),
        }
    }

    async fn confirm(&self, request: Request<proto::Done>) -> Reply<proto::Confirmation> {
        let from = self.authenticate_member(&request)?;
        self.require_to_count(&from, request.metadata()).await?;
        Ok(wire::response(confirmation(&self.core).await.map_err(stopped)?.1))
    }

    type ForwardStream = Replies<proto::ForwardReply>;

    async fn forward(&self, request: Request<proto::ForwardRequest>) -> Reply<Self::ForwardStream> {
        let from = self.authenticate_member(&request)?;
        let handler = self.forward.read().clone();
        let term = request.get_ref().term();
        let leads = self.engine()?.metrics().borrow_watched().state.is_leader();
        let Some(handler) = handler.filter(|_| leads) else {
            return Err(Status::failed_precondition("this node is not the leader"));
        };
        if request.get_ref().version > FORWARD_VERSION {
            tracing::warn!(
                %from,
                "a node with a newer version forwards requests that this node cannot read; upgrade \
                 this node"
            );
            return Err(Status::failed_precondition("the requests have a newer version"));
        }
        let replies: FuturesUnordered<_> = request
            .into_inner()
            .bodies
            .into_iter()
            .zip(0..)
            .map(|(body, number)| {
                let handler = Arc::clone(&handler);
                let from = from.clone();
                let core = Arc::clone(&self.core);
                // A task of its own keeps running while the follower reads no responses.
                AbortOnDropHandle::new(tokio::spawn(async move {
                    let body = in_term(term, handler.handle(&from, body)).await;
                    // The follower answers its client only once it has applied the change.
                    core.hasten_commit(from.node, core.applied());
                    proto::ForwardReply { number, body }
                }))
            })
            .collect();
        Ok(wire::response(replies.map_err(stopped).boxed()))
    }

    async fn describe(
        &self,
        request: Request<proto::DescribeRequest>,
    ) -> Reply<proto::DescribeReply> {
        let from = self.listen_to_member(&request).await?;
        // Commands for a stopped node ask too, and they know no generations.
        let generations = wire::generations_of(request.metadata()).unwrap_or_default();
        self.core.check_own_generation(from.node, &generations).await;
        // The generations of another group would make healthy nodes of this one look outdated.
        if self.core.peers.group.includes(&request) {
            self.core.hear_generations(&generations).await;
        }
        self.core.description(self.engine()?).await.map(wire::response).map_err(stopped)
    }

    async fn form(&self, request: Request<proto::FormRequest>) -> Reply<proto::FormReply> {
        self.authenticate_member(&request)?;
        let engine = self.engine()?;
        if bootstrap::last_entry(engine).await.map_err(stopped)?.is_some() {
            return Err(Status::failed_precondition("this node belongs to a group already"));
        }
        rejoin::found_group(&self.core).await.map_err(stopped)?;
        Ok(wire::response(proto::FormReply {}))
    }
}

//! The service for the other nodes of the group.
//!
//! Always true: only members of the same group are served. A node that must catch up grants no
//! vote, except as described for [`Core::may_vote_for`]. A snapshot is completely verified before
//! the engine receives it.

use std::io;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{BoxStream, FuturesUnordered};
use meridian_model::Timestamp;
use meridian_storage::raft_types::{TypeConfig, Vote};
use meridian_storage::{SnapshotFile, SnapshotReceiver, snapshot_meta};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesResponse, VoteRequest, VoteResponse};
use openraft::storage::Snapshot;
use tonic::{Request, Response, Status, Streaming};

use crate::group::barrier::{Barrier, Unavailable, confirmation};
use crate::group::core::{Core, Engine};
use crate::group::forward::{FORWARD_VERSION, ForwardHandler, in_term};
use crate::group::leader_watch::LeaderMessage;
use crate::group::{divergence, elections};
use crate::names::NodeName;
use crate::proto;
use crate::proto::raft_server::{Raft, RaftServer};
use crate::proto::snapshot_part::Part;
use crate::transport::tls::PeerIdentity;
use crate::transport::{peers, wire};

/// Maximum length of a received snapshot, in bytes.
const SNAPSHOT_MAX: u64 = 64 * 1024 * 1024 * 1024;

/// The service of one node.
pub struct RaftService {
    pub(crate) core: Arc<Core>,
    pub(crate) barrier: Arc<Barrier>,
    pub(crate) forward: Arc<RwLock<Option<Arc<dyn ForwardHandler>>>>,
}

impl RaftService {
    /// Returns the server for this service, with limits on the length of messages.
    pub(crate) fn into_server(self) -> RaftServer<Self> {
        RaftServer::new(self)
            .max_decoding_message_size(peers::MESSAGE_MAX)
            .max_encoding_message_size(peers::MESSAGE_MAX)
    }

    /// Returns the name of the sender if it is a member of the group.
    fn authenticate_member<T>(&self, request: &Request<T>) -> Result<NodeName, Status> {
        let identity = request.extensions().get::<PeerIdentity>();
        let name = identity
            .ok_or_else(|| Status::unauthenticated("the peer did not identify itself"))?
            .name
            .clone();
        if name.region == self.core.name.region {
            self.core.peers.incarnation.check(name.node, request)?;
        }
        if self.core.is_member(&name) {
            Ok(name)
        } else {
            let text = format!("{name} is not a member of the group of {}", self.core.name.region);
            Err(Status::permission_denied(text))
        }
    }

    fn engine(&self) -> Result<&Engine, Status> {
        self.core.engine().ok_or_else(|| Status::unavailable("the node is starting"))
    }

    /// Notes that the leader works. This does not wait for the engine, which waits for the disk.
    fn watch_leader(&self, request: &Request<proto::AppendRequest>) -> Result<(), Status> {
        let message = request.get_ref();
        let identity = request.extensions().get::<PeerIdentity>();
        let count = message.entries.len() as u64;
        let message = LeaderMessage {
            leader: wire::vote_in(message.vote)?.leader_id,
            index: message
                .previous
                .map_or(count.saturating_sub(1), |id| id.index.saturating_add(count)),
            unanswered: message.unanswered_micros.map(Duration::from_micros),
            connection: identity.map(|it| it.connection.clone()).unwrap_or_default(),
        };
        self.core.leader_watch.on_message(message, &self.core.timing);
        Ok(())
    }

    /// Decodes a request for a vote. The inner `Err` is the response if this node must not grant
    /// it.
    async fn check_vote(
        &self,
        engine: &Engine,
        from: &NodeName,
        message: &proto::VoteRequest,
    ) -> Result<Result<VoteRequest<TypeConfig>, VoteResponse<TypeConfig>>, Status> {
        self.core.check_lost_entries(engine, from.node, message.acknowledged).await;
        let request = wire::vote_request_in(message)?;
        let keeps_leader = !request.leadership_transfer
            && elections::keeps_leader(&self.core, engine).await.map_err(stopped)?;
        if !keeps_leader && self.core.may_vote_for(request.last_log_id) {
            return Ok(Ok(request));
        }
        Ok(Err(VoteResponse::new(Core::own_vote(engine), None, false)))
    }

    async fn receive(
        &self,
        mut parts: Streaming<proto::SnapshotPart>,
    ) -> Result<(Vote, SnapshotFile), Status> {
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
        let file =
            storage.run_blocking(move || verified(receiver)).await.map_err(|error| match error
                .kind()
            {
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    Status::data_loss(error.to_string())
                }
                _ => disk(&error),
            })?;
        Ok((vote, file))
    }
}

fn verified(receiver: SnapshotReceiver) -> io::Result<SnapshotFile> {
    let file = receiver.finish()?;
    file.verify()?;
    Ok(file)
}

fn disk(error: &io::Error) -> Status {
    tracing::error!(%error, "a snapshot cannot be stored");
    Status::internal("the snapshot cannot be stored")
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Raft for RaftService {
    async fn append(&self, request: Request<proto::AppendRequest>) -> Reply<proto::AppendReply> {
        let from = self.authenticate_member(&request)?;
        self.watch_leader(&request)?;
        let mut message = request.into_inner();
        self.core.check_lost_entries(self.engine()?, from.node, message.acknowledged).await;
        let echo = message.echo.take();
        let standing = message.standing.take();
        let region_time = message.region_time_ms;
        let majority = message.majority;
        let response =
            self.engine()?.append_entries(wire::append_in(&message)?).await.map_err(stopped)?;
        if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
            self.core.freshness.on_leader_message(echo, standing);
            if let Some(time) = region_time {
                self.core.clock.follow_leader(Timestamp::from_millis(time));
            }
            if let Some(majority) = majority {
                self.core.compare_state(divergence::from_wire(majority));
            }
        }
        Ok(Response::new(proto::AppendReply {
            result: Some(wire::append_reply_out(&response)),
            clock: Some(self.core.freshness.reading()),
            report: Some(self.core.report().to_wire(self.core.clock.own_time())),
        }))
    }

    async fn ask(&self, request: Request<proto::Question>) -> Reply<proto::Answer> {
        let from = self.authenticate_member(&request)?;
        let handler = self.core.questions.read().ok().and_then(|handler| handler.clone());
        let handler = handler.ok_or_else(|| Status::unavailable("the node is starting"))?;
        let body = handler.handle(&from, request.into_inner().body).await;
        Ok(Response::new(proto::Answer { body }))
    }

    async fn ping(&self, request: Request<proto::Done>) -> Reply<proto::Done> {
        self.authenticate_member(&request)?;
        Ok(Response::new(proto::Done {}))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> Reply<proto::VoteReply> {
        let from = self.authenticate_member(&request)?;
        let engine = self.engine()?;
        let response = match self.check_vote(engine, &from, request.get_ref()).await? {
            Ok(request) => engine.vote(request).await.map_err(stopped)?,
            Err(refusal) => refusal,
        };
        Ok(Response::new(wire::vote_reply_out(&response)))
    }

    async fn pre_vote(&self, request: Request<proto::VoteRequest>) -> Reply<proto::VoteReply> {
        let from = self.authenticate_member(&request)?;
        let engine = self.engine()?;
        let response = match self.check_vote(engine, &from, request.get_ref()).await? {
            Ok(request) => engine.pre_vote(request).await.map_err(stopped)?,
            Err(refusal) => refusal,
        };
        Ok(Response::new(wire::vote_reply_out(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferRequest>,
    ) -> Reply<proto::TransferReply> {
        self.authenticate_member(&request)?;
        if self.core.storage.newcomer().must_catch_up() {
            return Err(Status::failed_precondition("this node must catch up before it can lead"));
        }
        let message = wire::transfer_in(request.get_ref())?;
        let response = self.engine()?.handle_transfer_leader(message).await.map_err(stopped)?;
        Ok(Response::new(wire::transfer_reply_out(&response)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> Reply<proto::SnapshotReply> {
        self.authenticate_member(&request)?;
        let (vote, file) = self.receive(request.into_inner()).await?;
        let snapshot = Snapshot { meta: snapshot_meta(file.position()), snapshot: file };
        let response =
            self.engine()?.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(Response::new(proto::SnapshotReply { vote: Some(wire::vote_out(&response.vote)) }))
    }

    async fn read_index(
        &self,
        request: Request<proto::Confirmation>,
    ) -> Reply<proto::ReadIndexReply> {
        let from = self.authenticate_member(&request)?;
        let vote = wire::vote_in(request.get_ref().vote).ok();
        match self.barrier.index_for(&self.core, from.node, vote).await {
            Ok(index) => Ok(Response::new(proto::ReadIndexReply { index })),
            Err(error @ (Unavailable::NoLeader | Unavailable::NoQuorum)) => {
                Err(Status::failed_precondition(error.to_string()))
            }
            Err(error) => Err(stopped(error)),
        }
    }

    async fn confirm(&self, request: Request<proto::Done>) -> Reply<proto::Confirmation> {
        self.authenticate_member(&request)?;
        Ok(Response::new(confirmation(&self.core).await.map_err(stopped)?.1))
    }

    type ForwardStream = BoxStream<'static, Result<proto::ForwardReply, Status>>;

    async fn forward(&self, request: Request<proto::ForwardRequest>) -> Reply<Self::ForwardStream> {
        let from = self.authenticate_member(&request)?;
        let handler = self.forward.read().ok().and_then(|handler| handler.clone());
        let term = request.get_ref().term;
        let leads = self.engine()?.metrics().borrow_watched().state.is_leader();
        let Some(handler) = handler.filter(|_| leads) else {
            return Err(Status::failed_precondition("this node does not lead"));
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
                async move {
                    let body = in_term(term, handler.handle(&from, body)).await;
                    Ok(proto::ForwardReply { number, body })
                }
            })
            .collect();
        Ok(Response::new(replies.boxed()))
    }

    async fn describe(
        &self,
        request: Request<proto::DescribeRequest>,
    ) -> Reply<proto::DescribeReply> {
        self.authenticate_member(&request)?;
        let last = crate::group::bootstrap::last_entry(self.engine()?).await.map_err(stopped)?;
        let report = self.core.report();
        Ok(Response::new(proto::DescribeReply {
            is_new: last.is_none(),
            members: self.core.stored_members(),
            format: report.format.into(),
            // Only a leader uses the clock in a report.
            report: Some(report.to_wire(meridian_model::Timestamp::from_millis(0))),
            last: last.as_ref().map(wire::log_id_out),
        }))
    }

    async fn form(&self, request: Request<proto::FormRequest>) -> Reply<proto::FormReply> {
        self.authenticate_member(&request)?;
        let engine = self.engine()?;
        if crate::group::bootstrap::last_entry(engine).await.map_err(stopped)?.is_some() {
            return Err(Status::failed_precondition("this node belongs to a group already"));
        }
        crate::group::bootstrap::allow_voting(&self.core).await.map_err(stopped)?;
        Ok(Response::new(proto::FormReply {}))
    }
}

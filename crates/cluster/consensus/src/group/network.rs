//! The client through which the engine calls its peers.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use meridian_model::{Clock as _, NodeId};
use meridian_storage::raft_types::{LeaderId, Member, Membership, TypeConfig, Vote};
use meridian_storage::{SnapshotFile, StorageHandle};
use openraft::RPCTypes;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use tokio::time::timeout;
use tonic::Code;

use crate::group::core::Core;
use crate::group::revocations::ask_for_progress;
use crate::group::{commit_notices, snapshots};
use crate::proto;
use crate::transport::peers::{CallError, Peer};
use crate::transport::wire;

/// Size of the parts in which a snapshot is sent, in bytes.
const CHUNK: usize = 1024 * 1024;
/// Minimum average rate of a snapshot transfer, in bytes per second. Slower transfers are
/// cancelled.
const SNAPSHOT_RATE_MIN: u64 = 1024 * 1024;

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// Creates a client for each peer.
pub(crate) struct Network(pub(crate) Arc<Core>);

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, member: &Member) -> PeerClient {
        PeerClient { core: Arc::clone(&self.0), target, address: member.address.clone() }
    }
}

/// The client for one peer.
pub(crate) struct PeerClient {
    core: Arc<Core>,
    target: u64,
    address: String,
}

impl PeerClient {
    fn peer(&self) -> Result<Arc<Peer>, CallError> {
        let node = NodeId(self.target);
        // An old node would follow this one, and stop at the first command that it can't read.
        if self.core.peers.old_nodes.contains(node) {
            self.core.discovery.request(); // notices its upgrade
            return Err(CallError::TooOld);
        }
        self.core.peers.peer(node, Some(&self.address))
    }

    fn rpc_error(&self, action: RPCTypes, error: &CallError) -> RPCError<TypeConfig> {
        match error {
            CallError::Timeout(timeout) => {
                let id = self.core.name.node.0;
                RPCError::Timeout(Timeout { action, id, target: self.target, timeout: *timeout })
            }
            CallError::Refused(_) => RPCError::Network(NetworkError::from_string(error)),
            CallError::Cut
            | CallError::TooOld
            | CallError::Abstains
            | CallError::Unreachable(_)
            | CallError::Unknown => RPCError::Unreachable(Unreachable::from_string(error)),
        }
    }

    async fn append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        deadline: Duration,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        let unanswered = self.core.responses.unanswered();
        let peer = self.peer()?;
        let mut message = wire::append_out(request);
        let reported = self.core.reports.checksum(peer.name.node);
        message.beyond_log = self.core.beyond_log(reported).await.map(wire::checksum_out);
        let sent = request.entries.iter().map(|entry| entry.log_id);
        let indexes = request.prev_log_id.into_iter().chain(sent).map(|id| id.index);
        message.tenures = self.core.tenures_at(indexes).iter().map(wire::tenure_out).collect();
        // The standing must be read after the echo: see [`crate::clock::freshness`].
        let (echo, arrived) = peer.echo().unzip();
        message.echo = echo;
        message.standing = arrived.and_then(|at| self.core.standing_for(peer.name.node, at));
        message.unanswered_micros = Some(wire::micros_out(unanswered));
        message.acknowledged = self.core.memory.acknowledged_by(peer.name.node);
        message.checksum = self.core.checksum_for(peer.name.node).map(wire::checksum_out);
        message.region_time_ms =
            message.standing.is_some().then(|| self.core.clock.now().as_millis());
        let sent_at = self.core.clock.uptime();
        let applied_before = self.core.applied();
        let has_entries = !request.entries.is_empty();
        if has_entries {
            self.core.responses.set_syncing(peer.name.node, true);
        }
        let reply = self.core.peers.call(&peer.name, deadline, peer.append(message)).await;
        // After a timeout, the follower may still be waiting for its disk.
        if has_entries && !matches!(reply, Err(CallError::Timeout(_))) {
            self.core.responses.set_syncing(peer.name.node, false);
        }
        let reply = reply?;
        // Stored before the echo, so that no lease is given before its length is known.
        if let Some(progress) = reply.progress {
            self.core.on_progress(peer.name.node, progress, applied_before);
            ask_for_progress(&self.core, peer.name.node);
        }
        peer.store_echo(reply.clock);
        self.core.peers.group.met.add_reported(reply.met);
        let report =
            reply.report.ok_or_else(|| malformed(wire::WireError::Missing("the report")))?;
        let checksum = report.checksum;
        self.core.on_response(peer.name.node, sent_at, report);
        let response = wire::append_reply_in(reply.result, request).map_err(malformed)?;
        let response = response.ok_or(CallError::Abstains)?;
        let differs = self.core.differs_from(checksum.map(wire::checksum_in)).await;
        if differs && !matches!(response, Err(AppendError::HigherVote(_))) {
            // The follower notices it with the next message.
            return Err(CallError::Abstains);
        }
        self.core.responses.add(peer.name.node, &self.core.timing);
        if let Ok(last) = response {
            self.core.memory.record_acknowledged(peer.name.node, last);
        }
        Ok(response)
    }

    /// Sends a message without entries, and repeats it every heartbeat until one copy is answered.
    ///
    /// A late response must count, or slow round trips would leave a working Region without a
    /// confirmed leader. But the engine sends no other heartbeat meanwhile, and a follower that
    /// hears nothing starts an election. The engine dates the response from before the first copy,
    /// so no lease becomes longer.
    async fn send_heartbeat(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        let timing = &self.core.timing;
        let mut copies = FuturesUnordered::new();
        copies.push(self.append(request, timing.election_min));
        loop {
            if let Ok(Some(first_result)) = timeout(timing.heartbeat, copies.next()).await {
                return first_result;
            }
            // A former leader must not hold up the election of the next one.
            if self.leads_with(&request.vote) {
                copies.push(self.append(request, timing.election_min));
            }
        }
    }

    fn leads_with(&self, vote: &Vote) -> bool {
        let Some(engine) = self.core.engine() else { return false };
        let receiver = engine.metrics();
        let metrics = receiver.borrow_watched();
        metrics.state.is_leader() && metrics.vote == *vote
    }

    async fn ask_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        deadline: Duration,
        is_trial: bool,
    ) -> Result<VoteResponse<TypeConfig>, CallError> {
        let peer = self.peer()?;
        let mut message = wire::vote_request_out(request);
        message.acknowledged = self.core.memory.acknowledged_by(peer.name.node);
        let mut client = peer.control();
        let call = async {
            if is_trial { client.pre_vote(message).await } else { client.vote(message).await }
        };
        let reply = self.core.peers.call(&peer.name, deadline, call).await?;
        wire::vote_reply_in(&reply).map_err(malformed)
    }

    async fn transfer(
        &self,
        request: &TransferLeaderRequest<TypeConfig>,
        deadline: Duration,
    ) -> Result<TransferLeaderResponse<TypeConfig>, CallError> {
        let peer = self.peer()?;
        let mut client = peer.control();
        let call = client.transfer_leader(wire::transfer_out(request));
        let reply = self.core.peers.call(&peer.name, deadline, call).await?;
        wire::transfer_reply_in(reply).map_err(malformed)
    }

    async fn send_snapshot(
        &self,
        vote: &Vote,
        file: SnapshotFile,
    ) -> Result<SnapshotResponse<TypeConfig>, CallError> {
        let peer = self.peer()?;
        // A snapshot may take much longer than a stall, and replaces the entries that timed out.
        self.core.responses.set_syncing(peer.name.node, false);
        let deadline =
            self.core.timing.snapshot + Duration::from_secs(file.length() / SNAPSHOT_RATE_MIN);
        let mut client = peer.bulk();
        let call = client.install_snapshot(snapshot_messages(
            self.core.storage.clone(),
            wire::vote_out(vote),
            file,
        ));
        let reply = self.core.peers.call(&peer.name, deadline, call).await?;
        wire::vote_in(reply.vote).map(SnapshotResponse::new).map_err(malformed)
    }
}

fn malformed(error: wire::WireError) -> CallError {
    CallError::Refused(error.into())
}

/// Returns the messages that transfer a snapshot. If the file cannot be read, the stream ends
/// early, and the receiver detects the missing bytes by the length.
fn snapshot_messages(
    storage: StorageHandle,
    vote: proto::Vote,
    file: SnapshotFile,
) -> impl Stream<Item = proto::SnapshotPart> + Send {
    let start = proto::SnapshotStart { vote: Some(vote), length: file.length() };
    let first = proto::SnapshotPart { part: Some(proto::snapshot_part::Part::Start(start)) };
    let chunks =
        futures::stream::unfold((storage, file, 0), |(storage, file, offset)| async move {
            let reader = file.clone();
            match storage.run_blocking(move || reader.read_chunk(offset, CHUNK)).await {
                Ok(bytes) if bytes.is_empty() => None,
                Ok(bytes) => {
                    let next = offset + bytes.len() as u64;
                    Some((wire::chunk(bytes), (storage, file, next)))
                }
                Err(error) => {
                    tracing::error!(%error, "the snapshot cannot be read");
                    None
                }
            }
        });
    futures::stream::iter([first]).chain(chunks)
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        // The engine suggests a limit of one heartbeat, which is too short for a slow disk or a
        // busy machine.
        let reply = if request.entries.is_empty() {
            self.send_heartbeat(&request).await
        } else {
            self.append(&request, self.core.timing.append).await
        };
        reply.map_err(|error| self.rpc_error(RPCTypes::AppendEntries, &error))
    }

    fn stream_append<S>(
        &mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Ok(peer) = self.peer() else { return stream_append_sequential(self, requests, option) };
        let awaited = peer.awaited_commit.subscribe();
        let requests = commit_notices::merged(requests, awaited, self.core.timing.commit_notice());
        stream_append_sequential(self, Box::pin(requests), option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let reply = self.ask_vote(&request, option.hard_ttl(), false).await;
        reply.map_err(|error| self.rpc_error(RPCTypes::Vote, &error))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let reply = self.ask_vote(&request, option.hard_ttl(), true).await;
        reply.map_err(|error| self.rpc_error(RPCTypes::Vote, &error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<LeaderId, Membership, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let reply = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            reply = self.send_snapshot(&vote, snapshot.snapshot) => reply,
        };
        if let Err(CallError::Refused(status)) = &reply
            && status.code() == Code::DataLoss
        {
            tracing::error!(peer = self.target, "the snapshot arrived damaged; writing a new one");
            snapshots::replace(&self.core).await;
        }
        reply.map_err(|error| self.rpc_error(RPCTypes::InstallSnapshot, &error).into())
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let reply = self.transfer(&request, option.hard_ttl()).await;
        reply.map_err(|error| self.rpc_error(RPCTypes::TransferLeader, &error))
    }
}

//! Conversions between the engine's types and the messages of `proto/raft.proto`.
//!
//! Always true: an invalid message of a peer is an error, never a panic.

use std::time::Duration;

use bytes::Bytes;
use meridian_model::Timestamp;
use meridian_state::records::groups::Tenure;
use meridian_storage::raft_types::{LogId, TypeConfig, Vote, log_id};
use meridian_storage::{
    CodecError, Generation, Generations, StateChecksum, decode_entry, encode_entry,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use prost::Message as _;
use tonic::Response;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::proto;

const GENERATIONS: &str = "meridian-generations-bin";
const HAS_GENERATION: &str = "meridian-has-generation";

/// A reason why a message was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("an entry cannot be decoded")]
    Entry(#[from] CodecError),
    #[error("the entries would leave a gap in the log")]
    Gap,
    #[error("a conflict was reported for a request without a previous entry")]
    ImpossibleConflict,
}

impl From<WireError> for tonic::Status {
    fn from(error: WireError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

pub(crate) fn micros_out(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) fn vote_out(vote: &Vote) -> proto::Vote {
    proto::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.node_id,
        committed: vote.committed,
    }
}

pub(crate) fn vote_in(vote: Option<proto::Vote>) -> Result<Vote, WireError> {
    let vote = vote.ok_or(WireError::Missing("the vote"))?;
    Ok(if vote.committed {
        Vote::new_committed(vote.term, vote.node)
    } else {
        Vote::new(vote.term, vote.node)
    })
}

pub(crate) fn log_id_out(id: &LogId) -> proto::LogId {
    proto::LogId { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub(crate) fn log_id_in(id: proto::LogId) -> LogId {
    log_id(id.term, id.node, id.index)
}

pub(crate) fn checksum_out(checksum: StateChecksum) -> proto::StateChecksum {
    proto::StateChecksum { index: checksum.index, checksum: checksum.checksum }
}

pub(crate) fn checksum_in(checksum: proto::StateChecksum) -> StateChecksum {
    StateChecksum { index: checksum.index, checksum: checksum.checksum }
}

pub(crate) fn generations_out(generations: &Generations) -> proto::Generations {
    let convert = |(node, Generation { disk, age })| proto::Generation { node, disk, age };
    proto::Generations { nodes: generations.iter().map(convert).collect() }
}

pub(crate) fn generations_in(generations: proto::Generations) -> Generations {
    let convert = |proto::Generation { node, disk, age }| (node, Generation { disk, age });
    generations.nodes.into_iter().map(convert).collect()
}

pub(crate) fn add_generations(headers: &mut MetadataMap, generations: &Generations) {
    let bytes = generations_out(generations).encode_to_vec();
    headers.insert_bin(GENERATIONS, MetadataValue::from_bytes(&bytes));
}

/// Returns the generations in a request; `None` if it is from a version before 0.4.0.
pub(crate) fn generations_of(headers: &MetadataMap) -> Option<Generations> {
    let bytes = headers.get_bin(GENERATIONS)?.to_bytes().unwrap_or_default();
    Some(generations_in(proto::Generations::decode(bytes).unwrap_or_default()))
}

/// Returns a response that shows that it is not from a version before 0.4.0.
pub(crate) fn response<T>(message: T) -> Response<T> {
    let mut response = Response::new(message);
    response.metadata_mut().insert(HAS_GENERATION, MetadataValue::from_static("1"));
    response
}

/// Returns whether a response is from a version before 0.4.0.
pub(crate) fn is_from_earlier_version<T>(response: &Response<T>) -> bool {
    !response.metadata().contains_key(HAS_GENERATION)
}

pub(crate) fn tenure_out(tenure: &Tenure) -> proto::Tenure {
    let Tenure { first_index, term, node, first_command_at } = *tenure;
    let first_command_at_ms = first_command_at.map(Timestamp::as_millis);
    proto::Tenure { first_index, term, node, first_command_at_ms }
}

pub(crate) fn tenure_in(tenure: &proto::Tenure) -> Tenure {
    let proto::Tenure { first_index, term, node, first_command_at_ms } = *tenure;
    let first_command_at = first_command_at_ms.map(Timestamp::from_millis);
    Tenure { first_index, term, node, first_command_at }
}

/// Converts a request to append entries. The caller adds the fields that are not from the engine.
pub(crate) fn append_out(request: &AppendEntriesRequest<TypeConfig>) -> proto::AppendRequest {
    proto::AppendRequest {
        vote: Some(vote_out(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_out),
        entries: request.entries.iter().map(encode_entry).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id_out),
        echo: None,
        standing: None,
        acknowledged: None,
        region_time_ms: None,
        checksum: None,
        beyond_log: None,
        tenures: Vec::new(),
        unanswered_micros: None,
    }
}

pub(crate) fn append_in(
    request: &proto::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
    let append = AppendEntriesRequest::<TypeConfig> {
        vote: vote_in(request.vote)?,
        prev_log_id: request.previous.map(log_id_in),
        entries: request.entries.iter().map(decode_entry).collect::<Result<_, CodecError>>()?,
        leader_commit: request.leader_commit.map(log_id_in),
    };
    // openraft checks this only in debug builds.
    let mut previous = append.prev_log_id.map(|id| id.index);
    for entry in &append.entries {
        if entry.log_id.index.checked_sub(1) != previous {
            return Err(WireError::Gap);
        }
        previous = Some(entry.log_id.index);
    }
    Ok(append)
}

/// Converts a response. `None` is an abstention.
pub(crate) fn append_reply_out(
    response: Option<&AppendResult<TypeConfig>>,
) -> proto::append_reply::Result {
    use proto::append_reply::Result;
    match response {
        Some(Ok(_)) => Result::Success(proto::Done {}),
        Some(Err(AppendError::Conflict { .. })) => Result::Conflict(proto::Done {}),
        Some(Err(AppendError::HigherVote(vote))) => Result::HigherVote(vote_out(vote)),
        None => Result::Abstention(proto::Done {}),
    }
}

/// Converts the response to `request`. `None` is an abstention.
pub(crate) fn append_reply_in(
    result: Option<proto::append_reply::Result>,
    request: &AppendEntriesRequest<TypeConfig>,
) -> Result<Option<AppendResult<TypeConfig>>, WireError> {
    use proto::append_reply::Result;
    Ok(match result.ok_or(WireError::Missing("the result"))? {
        Result::Success(_) => Some(Ok(request.last_log_id())),
        Result::Conflict(_) => {
            let log_id = request.prev_log_id.ok_or(WireError::ImpossibleConflict)?;
            Some(Err(AppendError::Conflict { log_id, hint: None }))
        }
        Result::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote_in(Some(vote))?))),
        Result::Abstention(_) => None,
    })
}

pub(crate) fn vote_request_out(request: &VoteRequest<TypeConfig>) -> proto::VoteRequest {
    proto::VoteRequest {
        vote: Some(vote_out(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_out),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        acknowledged: None,
    }
}

/// Converts a request to a node that has `own_vote`.
///
/// The engine honours a transfer only if it comes from the leader that this node follows, to
/// protect lease reads. There are none here, so the message doesn't name that leader.
pub(crate) fn vote_request_in(
    request: &proto::VoteRequest,
    own_vote: Vote,
) -> Result<VoteRequest<TypeConfig>, WireError> {
    Ok(VoteRequest {
        vote: vote_in(request.vote)?,
        last_log_id: request.last.map(log_id_in),
        leadership_transfer_from: request.leadership_transfer.then_some(own_vote),
    })
}

pub(crate) fn vote_reply_out(response: &VoteResponse<TypeConfig>) -> proto::VoteReply {
    proto::VoteReply {
        vote: Some(vote_out(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id_out),
    }
}

pub(crate) fn vote_reply_in(
    reply: &proto::VoteReply,
) -> Result<VoteResponse<TypeConfig>, WireError> {
    Ok(VoteResponse::new(vote_in(reply.vote)?, reply.last.map(log_id_in), reply.granted))
}

pub(crate) fn transfer_out(request: &TransferLeaderRequest<TypeConfig>) -> proto::TransferRequest {
    proto::TransferRequest {
        from: Some(vote_out(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id_out),
    }
}

pub(crate) fn transfer_in(
    request: &proto::TransferRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, WireError> {
    Ok(TransferLeaderRequest::new(vote_in(request.from)?, request.to, request.last.map(log_id_in)))
}

pub(crate) fn transfer_reply_out(
    response: &TransferLeaderResponse<TypeConfig>,
) -> proto::TransferReply {
    use proto::transfer_reply::Refusal;
    let refusal = match response {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            Some(Refusal::VoteChanged(proto::VoteChanged {
                expected: Some(vote_out(expected)),
                actual: Some(vote_out(actual)),
            }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            Some(Refusal::LogNotFlushed(proto::LogNotFlushed {
                expected: expected.as_ref().map(log_id_out),
                actual: actual.as_ref().map(log_id_out),
            }))
        }
    };
    proto::TransferReply { refusal }
}

pub(crate) fn transfer_reply_in(
    reply: proto::TransferReply,
) -> Result<TransferLeaderResponse<TypeConfig>, WireError> {
    use proto::transfer_reply::Refusal;
    Ok(match reply.refusal {
        None => Ok(()),
        Some(Refusal::VoteChanged(changed)) => Err(TransferLeaderError::VoteChanged {
            expected: vote_in(changed.expected)?,
            actual: vote_in(changed.actual)?,
        }),
        Some(Refusal::LogNotFlushed(logs)) => Err(TransferLeaderError::LogNotFlushed {
            expected: logs.expected.map(log_id_in),
            actual: logs.actual.map(log_id_in),
        }),
    })
}

/// Returns the message for one part of a snapshot.
pub(crate) fn chunk(bytes: Vec<u8>) -> proto::SnapshotPart {
    proto::SnapshotPart { part: Some(proto::snapshot_part::Part::Chunk(Bytes::from(bytes))) }
}

#[cfg(test)]
mod tests {
    use meridian_storage::raft_types::{Entry, Payload};

    use super::*;

    fn is_refused_for_a_gap(previous: Option<u64>, indexes: &[u64]) -> bool {
        let entry = |index: &u64| Entry { log_id: log_id(1, 1, *index), payload: Payload::Blank };
        let request = proto::AppendRequest {
            vote: Some(vote_out(&Vote::new(1, 1))),
            previous: previous.map(|index| log_id_out(&log_id(1, 1, index))),
            entries: indexes.iter().map(|index| encode_entry(&entry(index))).collect(),
            ..proto::AppendRequest::default()
        };
        matches!(append_in(&request), Err(WireError::Gap))
    }

    #[test]
    fn entries_must_follow_each_other_without_a_gap() {
        assert!(!is_refused_for_a_gap(None, &[0, 1]));
        assert!(!is_refused_for_a_gap(Some(4), &[]));
        assert!(!is_refused_for_a_gap(Some(4), &[5, 6]));
        assert!(is_refused_for_a_gap(None, &[1]));
        assert!(is_refused_for_a_gap(Some(4), &[6, 7]));
        assert!(is_refused_for_a_gap(Some(4), &[5, 7]));
        assert!(is_refused_for_a_gap(Some(u64::MAX), &[0]));
    }

    #[test]
    fn a_response_refers_to_the_entries_of_its_request() {
        use proto::append_reply::Result::{Conflict, Success};
        let reply = |result, prev_log_id| {
            let request = AppendEntriesRequest::<TypeConfig> {
                vote: Vote::new_committed(1, 1),
                prev_log_id,
                entries: vec![Entry { log_id: log_id(1, 1, 5), payload: Payload::Blank }],
                leader_commit: None,
            };
            append_reply_in(Some(result), &request).ok().flatten()
        };
        let previous = log_id(1, 1, 4);
        let conflict = AppendError::Conflict { log_id: previous, hint: None };
        assert_eq!(reply(Success(proto::Done {}), Some(previous)), Some(Ok(Some(log_id(1, 1, 5)))));
        assert_eq!(reply(Conflict(proto::Done {}), Some(previous)), Some(Err(conflict)));
        assert_eq!(reply(Conflict(proto::Done {}), None), None);
    }
}

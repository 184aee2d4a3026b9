//! Tells followers that entries are committed.
//!
//! The engine sends a message for that alone, which doubles the messages of a single change. Such a
//! *notice* is therefore held back for a moment, so that the next entries can carry the commit
//! index. It leaves at once if a request waits for the follower to apply the entry.
//!
//! Only the speed of requests depends on this module, no read or write.

use std::time::Duration;

use futures::{Stream, StreamExt as _};
use meridian_model::NodeId;
use meridian_storage::raft_types::TypeConfig;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use crate::group::core::Core;

type Append = AppendEntriesRequest<TypeConfig>;

impl Core {
    /// Lets `follower` learn without delay that the entries up to `index` are committed.
    pub(crate) fn hasten_commit(&self, follower: NodeId, index: u64) {
        if let Ok(peer) = self.peer(follower) {
            peer.awaited_commit.send_if_modified(|awaited| {
                let is_higher = index > *awaited;
                *awaited = index.max(*awaited);
                is_higher
            });
        }
    }
}

/// Returns `requests` without the notices that a later request replaces within `delay`. `awaited`
/// is the highest index that somebody has waited for.
pub(crate) fn merged(
    requests: impl Stream<Item = Append> + Unpin,
    awaited: watch::Receiver<u64>,
    delay: Duration,
) -> impl Stream<Item = Append> {
    let merger = Merger { requests: requests.fuse(), awaited, delay, sent_commit: 0 };
    futures::stream::unfold(merger, |mut merger| async move {
        let request = merger.next().await?;
        Some((request, merger))
    })
}

struct Merger<S> {
    requests: S,
    awaited: watch::Receiver<u64>,
    delay: Duration,
    sent_commit: u64,
}

impl<S: Stream<Item = Append> + Unpin> Merger<S> {
    async fn next(&mut self) -> Option<Append> {
        let mut request = self.requests.next().await?;
        let due_at = tokio::time::Instant::now() + self.delay;
        let sent_commit = self.sent_commit;
        while request.entries.is_empty() {
            // A later request continues at the same entry, and has at least the same commit index.
            // A heartbeat is the only request of its stream, so it is never held back.
            tokio::select! {
                biased;
                later = self.requests.next() => match later {
                    Some(later) => request = later,
                    None => break,
                },
                _ = self.awaited.wait_for(|awaited| *awaited > sent_commit) => break,
                () = tokio::time::sleep_until(due_at) => break,
            }
        }
        self.sent_commit = request.leader_commit.map_or(0, |id| id.index);
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use meridian_storage::raft_types::{Entry, Payload, Vote, log_id};
    use tokio::sync::mpsc;
    use tokio::time::Instant;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    const DELAY: Duration = Duration::from_millis(20);

    fn request(commit: u64, entry_count: u64) -> Append {
        let entry = |index| Entry { log_id: log_id(1, 1, index), payload: Payload::Blank };
        Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, 1, commit)),
            entries: (commit + 1..=commit + entry_count).map(entry).collect(),
            leader_commit: Some(log_id(1, 1, commit)),
        }
    }

    /// Returns the commit index and the number of entries of the next request, and its delay.
    async fn next(sent: &mut (impl Stream<Item = Append> + Unpin)) -> (u64, usize, Duration) {
        let start = Instant::now();
        let request = sent.next().await.unwrap();
        (request.leader_commit.unwrap().index, request.entries.len(), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_waits_for_entries_unless_somebody_waits_for_it() {
        let (engine, requests) = mpsc::unbounded_channel();
        let awaited = watch::Sender::new(0);
        let requests = UnboundedReceiverStream::new(requests);
        let mut sent = pin!(merged(requests, awaited.subscribe(), DELAY));

        engine.send(request(1, 0)).unwrap();
        engine.send(request(1, 2)).unwrap();
        assert_eq!(next(&mut sent).await, (1, 2, Duration::ZERO), "entries replace it");

        engine.send(request(3, 0)).unwrap();
        assert_eq!(next(&mut sent).await, (3, 0, DELAY), "nothing follows");

        engine.send(request(4, 0)).unwrap();
        awaited.send_replace(4);
        assert_eq!(next(&mut sent).await, (4, 0, Duration::ZERO), "it is awaited");

        engine.send(request(5, 0)).unwrap();
        assert_eq!(next(&mut sent).await, (5, 0, DELAY), "only the earlier one was awaited");

        engine.send(request(5, 0)).unwrap();
        drop(engine);
        assert_eq!(next(&mut sent).await, (5, 0, Duration::ZERO), "it is a heartbeat");
        assert!(sent.next().await.is_none());
    }
}

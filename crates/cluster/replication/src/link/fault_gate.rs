//! Fault injection for outgoing frames: each frame passes the fault gate, and the order of the
//! frames does not change.
//!
//! Delays of several frames overlap, so a delay adds latency but does not limit the throughput. If
//! the gate cuts the connection, the stream ends, and with it the session.

use std::sync::Arc;

use futures::{Stream, StreamExt};
use meridian_model::NodeName;
use meridian_system::fault_gate::{FaultGate, MessageDropped};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::wire::{FRAME_BYTES_MIN, LinkFrame, WINDOW_BYTES};

/// Returns the frames that `gate` lets pass from `from` to `to`. The stream ends with an error at
/// the first frame that does not pass.
pub(crate) fn pass_through_gate(
    frames: mpsc::Receiver<LinkFrame>,
    gate: Arc<dyn FaultGate>,
    from: NodeName,
    to: NodeName,
) -> impl Stream<Item = Result<LinkFrame, MessageDropped>> + Send + 'static {
    let ends = Arc::new((from, to));
    ReceiverStream::new(frames)
        .map(move |frame| {
            let gate = Arc::clone(&gate);
            let ends = Arc::clone(&ends);
            async move { gate.pass(&ends.0, &ends.1).await.map(|()| frame) }
        })
        .buffered(DELAYED_FRAMES_MAX)
        .scan(false, |is_cut, passed| {
            let ended = std::mem::replace(is_cut, passed.is_err());
            std::future::ready((!ended).then_some(passed))
        })
}

/// Maximum number of frames that are delayed at the same time. Further frames wait in the bounded
/// channel.
const DELAYED_FRAMES_MAX: usize = 2 * WINDOW_BYTES / FRAME_BYTES_MIN;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use async_trait::async_trait;
    use meridian_model::NodeId;
    use tokio::time::Instant;

    use super::*;
    use crate::wire::Ack;

    struct Slow {
        passed: AtomicU64,
        cut_after: u64,
    }

    #[async_trait]
    impl FaultGate for Slow {
        async fn pass(&self, _: &NodeName, _: &NodeName) -> Result<(), MessageDropped> {
            let number = self.passed.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(if number.is_multiple_of(2) {
                100
            } else {
                20
            }))
            .await;
            if number < self.cut_after { Ok(()) } else { Err(MessageDropped) }
        }
    }

    fn name(region: &str) -> NodeName {
        NodeName { region: region.parse().expect("valid"), node: NodeId(1) }
    }

    async fn passed(frames: u64, cut_after: u64) -> (Vec<Option<u64>>, Duration) {
        let gate = Arc::new(Slow { passed: AtomicU64::new(0), cut_after });
        let (send, receive) = mpsc::channel(256);
        for last_applied in 0..frames {
            send.try_send(LinkFrame::new(Ack { last_applied, ..Ack::default() })).expect("room");
        }
        drop(send);
        let start = Instant::now();
        let out = pass_through_gate(receive, gate, name("us-east-1"), name("us-west-2"))
            .map(|passed| match passed.ok()?.body? {
                crate::wire::link_frame::Body::Ack(ack) => Some(ack.last_applied),
                _ => None,
            })
            .collect()
            .await;
        (out, start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_frames_keep_their_order_and_do_not_wait_for_each_other() {
        let (frames, took) = passed(200, u64::MAX).await;
        assert_eq!(frames, (0..200).map(Some).collect::<Vec<_>>());
        assert!(took < Duration::from_millis(110), "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_cut_ends_the_stream() {
        let (frames, _) = passed(10, 3).await;
        assert_eq!(frames, [Some(0), Some(1), Some(2), None]);
    }
}

//! One session at the receiving leader: receives envelopes, proposes them in order as commands, and
//! sends acknowledgements.
//!
//! Proposals overlap: an envelope is proposed before the previous one is committed. The state
//! machine applies a message only if it is the next one in sequence, so a failure can delay a
//! message but never skip or repeat it.
//!
//! Always true: an acknowledgement is sent only after the message was applied.

use std::time::Instant;

use futures::future::{BoxFuture, try_join_all};
use futures::stream::{BoxStream, FuturesOrdered};
use futures::{FutureExt, StreamExt};
use meridian_model::{NodeId, Timestamp};
use meridian_state::records::command::Arrival;
use meridian_state::records::ownership::CONVERTED_FORMAT;
use meridian_state::records::recovery::Incarnation;
use meridian_state::{Command, Op};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::link::context::{Link, LinkContext};
use crate::link::introductions::Introduced;
use crate::link::offers::report_of;
use crate::local::ProposeError;
use crate::receive::opening::{Opener, SessionKeys};
use crate::wire::link_frame::Body;
use crate::wire::{self, FRAME_BYTES_MIN, LinkFrame, Reason, WINDOW_BYTES};

/// A session reads no further frames while this many bytes are waiting for the log. It is more than
/// a sender's window, so that heartbeats are answered while the log is slow.
const PIPELINE_BYTES_MAX: usize = 2 * WINDOW_BYTES;

/// Frames from the other Region.
pub(crate) type Frames = BoxStream<'static, Result<LinkFrame, tonic::Status>>;

/// Reason why a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    /// This node refused the session or an envelope.
    Refused { reason: Reason, sequence: u64 },
    /// The two groups do not accept each other.
    OtherGroup,
    /// This node is not, or no longer, the leader.
    NotLeader(Option<NodeId>),
    /// The sender closed the stream, or the connection broke.
    Closed,
    /// No frame arrived for too long.
    Silent,
    /// The link was stopped.
    Stopped,
}

impl SessionEnd {
    pub(crate) const fn refused(reason: Reason) -> Self {
        Self::Refused { reason, sequence: 0 }
    }

    /// Returns the last frame to the sender, which contains the reason.
    pub(crate) fn last_frame(
        &self,
        introduce: impl FnOnce() -> Option<wire::Introduction>,
    ) -> Option<LinkFrame> {
        let refused = |reason: Reason, sequence, introduction| {
            let reason = reason.into();
            let version_min = wire::VERSION_MIN;
            let version_max = wire::VERSION_MAX;
            Some(LinkFrame::new(wire::Refused {
                reason,
                sequence,
                version_min,
                version_max,
                introduction,
            }))
        };
        match self {
            Self::Refused { reason, sequence } => refused(*reason, *sequence, None),
            Self::OtherGroup => refused(Reason::Group, 0, introduce()),
            Self::NotLeader(leader) => {
                Some(LinkFrame::new(wire::NotLeader { leader: leader.map_or(0, |node| node.0) }))
            }
            Self::Closed | Self::Silent | Self::Stopped => None,
        }
    }
}

/// A completed step of the pipeline. Steps complete in the order of the received frames.
enum ReceiveStep {
    /// The proposal of the messages up to `sequence` has ended.
    Proposed { sequence: u64, commit_times: Vec<Timestamp>, result: Result<(), ProposeError> },
    /// A heartbeat. All messages that the other Region committed before this time precede it in the
    /// pipeline.
    CompleteAsOf(Timestamp),
    /// The proposal of news about the other group has ended.
    Stored,
}

pub(crate) struct ReceiverSession<'a> {
    site: &'a LinkContext,
    link: &'a Link,
    opener: Opener<'a>,
    frames: Frames,
    out: &'a mpsc::Sender<LinkFrame>,
    /// The next sequence number to be proposed.
    expected: u64,
    last_applied: u64,
    /// Each step comes with its share of `pipeline_bytes`.
    pipeline: FuturesOrdered<BoxFuture<'a, (ReceiveStep, usize)>>,
    pipeline_bytes: usize,
    superseded: CancellationToken,
    /// The group of the sender.
    theirs: Introduced,
}

impl<'a> ReceiverSession<'a> {
    #[allow(clippy::too_many_arguments)] // called once, by the handshake
    pub(crate) fn new(
        site: &'a LinkContext,
        link: &'a Link,
        opener: Opener<'a>,
        frames: Frames,
        out: &'a mpsc::Sender<LinkFrame>,
        last_applied: u64,
        superseded: CancellationToken,
        theirs: Introduced,
    ) -> Self {
        Self {
            site,
            link,
            opener,
            frames,
            out,
            expected: last_applied + 1,
            last_applied,
            pipeline: FuturesOrdered::new(),
            pipeline_bytes: 0,
            superseded,
            theirs,
        }
    }

    /// Serves the sender until the session ends.
    pub(crate) async fn run(mut self) -> SessionEnd {
        let ended = match self.serve().await {
            Ok(()) => SessionEnd::Closed,
            Err(ended) => ended,
        };
        self.link.status_watch.incoming.send_modify(|status| {
            // A newer session cancels the token before it sets `connected`, so a cancelled token
            // means that the value belongs to the newer session.
            status.connected &= self.superseded.is_cancelled();
        });
        self.superseded.cancel();
        ended
    }

    async fn serve(&mut self) -> Result<(), SessionEnd> {
        let mut leadership = self.site.local.leadership();
        if !leadership.borrow_and_update().is_leader {
            return Err(SessionEnd::NotLeader(self.site.known_leader()));
        }
        let mut silent_at = tokio::time::Instant::now() + self.site.timing.silence_max;
        loop {
            let may_read = self.pipeline_bytes < PIPELINE_BYTES_MAX;
            tokio::select! {
                biased;
                () = self.link.stop.cancelled() => return Err(SessionEnd::Stopped),
                () = self.superseded.cancelled() => {
                    return Err(SessionEnd::refused(Reason::Superseded));
                }
                changed = leadership.changed() => {
                    let still = changed.is_ok() && leadership.borrow_and_update().is_leader;
                    if !still {
                        return Err(SessionEnd::NotLeader(self.site.known_leader()));
                    }
                }
                Some(step) = self.pipeline.next(), if !self.pipeline.is_empty() => {
                    self.complete_steps(step).await?;
                }
                frame = self.frames.next(), if may_read => {
                    let Some(Ok(frame)) = frame else { return Ok(()) };
                    silent_at = tokio::time::Instant::now() + self.site.timing.silence_max;
                    self.receive_frame(frame).await?;
                }
                () = tokio::time::sleep_until(self.opener.own.keys.next_refresh().into()) => {}
                () = tokio::time::sleep_until(silent_at), if may_read => {
                    return Err(SessionEnd::Silent);
                }
            }
            self.refresh_keys().await?;
        }
    }

    async fn receive_frame(&mut self, frame: LinkFrame) -> Result<(), SessionEnd> {
        self.check_group()?;
        let weight = frame.weight();
        match frame.body {
            Some(Body::Envelope(envelope)) => self.receive_envelope(&envelope, weight).await,
            Some(Body::Heartbeat(heartbeat)) => {
                self.store_news(heartbeat.introduction.as_ref())?;
                if heartbeat.complete_as_of_ms != 0 {
                    let as_of = Timestamp::from_millis(heartbeat.complete_as_of_ms);
                    self.enqueue(std::future::ready(ReceiveStep::CompleteAsOf(as_of)), weight);
                }
                let decision_basis = report_of(&self.site.local.state());
                let ack = wire::HeartbeatAck { number: heartbeat.number, decision_basis };
                self.send(LinkFrame::new(ack)).await
            }
            _ => Err(SessionEnd::refused(Reason::Protocol)),
        }
    }

    /// Ends the session once an operator has admitted another group of the sender's Region.
    fn check_group(&self) -> Result<(), SessionEnd> {
        self.site
            .check_same_group(&self.link.peer, &self.theirs)
            .map_err(|_| SessionEnd::OtherGroup)
    }

    /// Stores the group and the members of the sender, unless the state has them. A heartbeat shows
    /// that the sender has accepted the Welcome.
    fn store_news(&mut self, introduction: Option<&wire::Introduction>) -> Result<(), SessionEnd> {
        if let Some(introduction) = introduction {
            self.theirs = self.site.meet(self.link, introduction).map_err(SessionEnd::refused)?;
        }
        let mut news = self.site.news_in(&self.theirs);
        news.extend(self.site.end_of_data_loss(self.link));
        news.extend(self.site.new_addresses(self.link));
        for op in news {
            // After a failure, the next heartbeat finds the same news.
            let proposed = self.site.local.propose(Command { at: self.site.clock.now(), op });
            self.enqueue(proposed.map(|_| ReceiveStep::Stored), FRAME_BYTES_MIN);
        }
        Ok(())
    }

    fn enqueue(&mut self, step: impl Future<Output = ReceiveStep> + Send + 'a, bytes: usize) {
        self.pipeline_bytes += bytes;
        self.pipeline.push_back(step.map(move |step| (step, bytes)).boxed());
    }

    async fn receive_envelope(
        &mut self,
        envelope: &wire::Envelope,
        weight: usize,
    ) -> Result<(), SessionEnd> {
        let sequence = envelope.sequence;
        if sequence < self.expected {
            self.link.incoming.duplicates.inc();
            self.link.status_watch.incoming.send_modify(|status| status.duplicates += 1);
            return self.acknowledge().await;
        }
        let opened = self.opener.open(envelope, self.expected);
        let arrivals = opened.map_err(|reason| SessionEnd::Refused { reason, sequence })?;
        self.expected = sequence + arrivals.len() as u64;
        let last = self.expected - 1;
        let commit_times = arrivals.iter().map(|arrival| arrival.committed_at).collect();
        let at = self.site.clock.now();
        let local = &self.site.local;
        // The pipeline polls new proposals in order of arrival, and the first poll submits the
        // command to the log. With Tokio's cooperative budget, the first poll could return early,
        // and a later proposal could overtake this one.
        let proposals = self
            .commands_for(arrivals)
            .into_iter()
            .map(|op| tokio::task::unconstrained(local.propose(Command { at, op })));
        let proposed = try_join_all(proposals).map(move |result| ReceiveStep::Proposed {
            sequence: last,
            commit_times,
            result: result.map(drop),
        });
        self.enqueue(proposed, weight);
        Ok(())
    }

    /// Two restores of a Region may use the same sequence numbers, so the commands name the group.
    fn commands_for(&self, arrivals: Vec<Arrival>) -> Vec<Op> {
        let group = self.theirs.facts.group;
        // During a rolling upgrade, some nodes here couldn't read one command for all messages.
        if self.site.local.state().format() < CONVERTED_FORMAT {
            return arrivals
                .into_iter()
                .map(|arrival| Op::ApplyMessageOf(group, arrival))
                .collect();
        }
        vec![Op::ApplyMessagesOf(group, arrivals)]
    }

    /// Processes `first` and all other completed steps, then acknowledges them with one frame.
    async fn complete_steps(&mut self, first: (ReceiveStep, usize)) -> Result<(), SessionEnd> {
        let before = self.last_applied;
        let mut next = Some(first);
        while let Some((step, bytes)) = next {
            self.pipeline_bytes -= bytes;
            self.complete_step(step)?;
            next = self.pipeline.next().now_or_never().flatten();
        }
        if self.last_applied > before { self.acknowledge().await } else { Ok(()) }
    }

    fn complete_step(&mut self, step: ReceiveStep) -> Result<(), SessionEnd> {
        let (commit_times, complete_as_of) = match step {
            ReceiveStep::CompleteAsOf(as_of) => (vec![as_of], Some(as_of)),
            ReceiveStep::Stored => return Ok(()),
            ReceiveStep::Proposed { result: Err(ProposeError::NotLeader { leader }), .. } => {
                return Err(SessionEnd::NotLeader(leader));
            }
            ReceiveStep::Proposed { sequence, result: Err(_), .. } => {
                return Err(SessionEnd::Refused { reason: Reason::Unavailable, sequence });
            }
            ReceiveStep::Proposed { sequence, commit_times, result: Ok(()) } => {
                let state = self.site.local.state();
                let applied = state.cursor(&self.link.peer).last_applied;
                // After an admission, the cursor is beyond all messages of the former group.
                self.check_group()?;
                if Incarnation::of_sequence(applied) > Incarnation::of_sequence(sequence) {
                    return Err(SessionEnd::OtherGroup);
                }
                if applied < sequence {
                    // An earlier proposal was lost, so the state machine has ignored this message.
                    return Err(SessionEnd::Refused { reason: Reason::Unavailable, sequence });
                }
                self.last_applied = self.last_applied.max(sequence);
                self.opener.note_applied(sequence);
                self.link.incoming.applied.inc_by(commit_times.len() as u64);
                (commit_times, state.complete_as_of(&self.link.peer))
            }
        };
        let now = self.site.clock.now();
        for lag in commit_times.into_iter().map(|committed_at| now.since(committed_at)) {
            self.link.incoming.lag.observe(lag.as_secs_f64());
            self.link.status_watch.record_lag(lag);
        }
        let last_applied = self.last_applied;
        self.link.status_watch.incoming.send_modify(|status| {
            status.last_applied = last_applied;
            status.complete_as_of = status.complete_as_of.max(complete_as_of);
        });
        Ok(())
    }

    async fn refresh_keys(&mut self) -> Result<(), SessionEnd> {
        let replaced = self
            .opener
            .own
            .keys
            .refresh(Instant::now())
            .map_err(|_| SessionEnd::refused(Reason::Unavailable))?;
        if !replaced {
            return Ok(());
        }
        let SessionKeys { identity, keys, session } = &self.opener.own;
        let offer = keys
            .offer(&identity.signer, &self.opener.route, session)
            .map_err(|_| SessionEnd::refused(Reason::Unavailable))?;
        self.send(LinkFrame::new(offer)).await
    }

    async fn acknowledge(&mut self) -> Result<(), SessionEnd> {
        let decision_basis = report_of(&self.site.local.state());
        self.send(LinkFrame::new(wire::Ack { last_applied: self.last_applied, decision_basis }))
            .await
    }

    async fn send(&mut self, frame: LinkFrame) -> Result<(), SessionEnd> {
        match tokio::time::timeout(self.site.timing.silence_max, self.out.send(frame)).await {
            Ok(sent) => sent.map_err(|_| SessionEnd::Closed),
            Err(_) => Err(SessionEnd::Silent),
        }
    }
}

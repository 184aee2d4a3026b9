//! One session of the sending leader: sends the rows of the outbox in order and within a window,
//! and receives acknowledgements.
//!
//! Whatever is waiting goes into one envelope, so a busy link needs fewer signatures and fewer log
//! entries per message than an idle one.
//!
//! Always true: rows are sent in order, starting after the last message that the other Region has
//! applied. There are no gaps, except before the first page of a resync.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use meridian_crypto::RegionVerifier;
use meridian_crypto::random::random_bytes;
use meridian_model::{KeyId, NodeId, Timestamp};
use meridian_pki::RefusedCertificate;
use meridian_pki::RegionIdentity;
use meridian_state::records::groups::Introduction;
use meridian_state::records::messages::Message;
use meridian_state::{Command, Op, RegionState};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

use crate::envelope::transport_keys::OfferedKey;
use crate::envelope::{self, MESSAGE_FORMAT, Route};
use crate::link::context::{Credentials, Link, LinkContext};
use crate::link::dialer::{LinkClient, PeerNode};
use crate::link::introductions::Introduced;
use crate::link::status::LinkProblem;
use crate::local::ProposeError;
use crate::send::handshake::{
    check_cursor, check_group, check_last_applied, check_welcome, refusal, welcome_in,
};
use crate::send::packing::{Packer, PeerVersions};
use crate::send::session_end::SessionEnd;
use crate::send::set_lag::{self, key_of};
use crate::wire::link_frame::Body;
use crate::wire::{
    self, ENVELOPE_MESSAGES_MAX, FRAME_BYTES_MIN, LinkFrame, SESSION_ID_LEN, WINDOW_BYTES,
    decode_leader,
};

/// A message that was sent and is not yet acknowledged.
struct InFlight {
    sequence: u64,
    /// The part of the window that its acknowledgement frees. Only an envelope's last message has
    /// one.
    size: usize,
    committed_at: Timestamp,
    /// The KMS key that the message refers to, if any.
    key_id: Option<KeyId>,
}

pub(super) struct SenderSession<'a> {
    /// The leader of the other Region.
    pub(super) node: NodeId,
    site: &'a LinkContext,
    link: &'a Link,
    route: Route,
    verifier: RegionVerifier,
    session: Bytes,
    /// Signs all envelopes of the session, even if another identity is loaded meanwhile.
    identity: RegionIdentity,
    /// Keeps the connection open, even if later sessions use a new one.
    _client: LinkClient,
    frames: Streaming<LinkFrame>,
    out: mpsc::Sender<LinkFrame>,
    offered: OfferedKey,
    /// The group of the other Region.
    theirs: Introduced,
    /// The last introduction in a heartbeat, and the members in it.
    introduced: Option<(Introduction, BTreeMap<u64, String>)>,
    /// Messages that are not yet acknowledged, oldest first.
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    peer: PeerVersions,
    last_sent: u64,
    last_acked: u64,
    /// Time at which acknowledged rows are removed from the outbox, unless there are
    /// [`ACKNOWLEDGE_AT_ONCE`] of them earlier.
    acknowledge_at: tokio::time::Instant,
    /// False after an attempt to remove rows from the outbox has failed.
    acknowledge_at_once: bool,
    heartbeats: u64,
    heartbeat_sent_at: Instant,
}

impl<'a> SenderSession<'a> {
    /// Connects and performs the handshake.
    pub(super) async fn begin(
        site: &'a LinkContext,
        link: &'a Link,
        peer: &PeerNode,
        term: u64,
    ) -> Result<Self, SessionEnd> {
        let node = &peer.name;
        if site.local.is_superseded() {
            return Err(LinkProblem::Superseded.into());
        }
        site.wait_until_converted().await;
        let session = Bytes::from(
            random_bytes::<SESSION_ID_LEN>().map_err(|_| LinkProblem::NoRandomness)?.to_vec(),
        );
        let route = site.route_to(&node.region);
        let Credentials { identity, authority } = site.credentials();
        let identity = identity.ok_or(LinkProblem::CannotOpenMaterial)?;
        let (out, receive) = mpsc::channel(WINDOW_BYTES / FRAME_BYTES_MIN + CONTROL_FRAMES_MAX);
        let hello = LinkFrame::new(wire::Hello {
            version_min: wire::VERSION_MIN,
            version_max: wire::VERSION_MAX,
            from: route.from.to_string(),
            to: route.to.to_string(),
            cluster_id: route.cluster_id.clone(),
            term,
            session: session.clone(),
            region_certificate: identity.certificate.clone(),
            message_format: MESSAGE_FORMAT.into(),
            introduction: site.introduce(&link.peer),
            acknowledged: site.local.state().acknowledged_by(&link.peer),
        });
        out.try_send(hello).map_err(|_| LinkProblem::Disconnected)?;
        let gated = crate::link::fault_gate::pass_through_gate(
            receive,
            std::sync::Arc::clone(&site.gate),
            site.name.clone(),
            node.clone(),
        )
        .filter_map(|passed| std::future::ready(passed.ok()));
        let mut client = peer.client();
        let mut frames = client.exchange(gated).await.map_err(disconnected)?.into_inner();
        let first = frames.message().await.map_err(disconnected)?.and_then(|frame| frame.body);
        let welcome = welcome_in(site, link, first).await?;
        let (verifier, offered) = check_welcome(&authority, &route, &session, &welcome)?;
        let theirs = check_group(site, link, welcome.introduction.as_ref()).await?;
        check_cursor(site, &route, welcome.last_applied).await?;
        check_last_applied(&site.local.state(), &route, &welcome)?;
        link.offers.note_report(&welcome.decision_basis);
        Ok(Self {
            node: node.node,
            site,
            link,
            route,
            verifier,
            session,
            identity,
            _client: client,
            frames,
            out,
            offered,
            theirs,
            introduced: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            peer: PeerVersions {
                protocol: welcome.version,
                message_format: welcome.message_format,
            },
            last_sent: welcome.last_applied,
            last_acked: welcome.last_applied,
            acknowledge_at: tokio::time::Instant::now(),
            acknowledge_at_once: true,
            heartbeats: 0,
            heartbeat_sent_at: Instant::now(),
        })
    }

    /// Sends the outbox until the session ends.
    pub(super) async fn serve(mut self, stop: &CancellationToken) -> SessionEnd {
        self.record_connected();
        let timing = &self.site.timing;
        let mut applied = self.site.local.applied();
        let mut heartbeat = tokio::time::interval(timing.heartbeat);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silent_at = tokio::time::Instant::now() + timing.silence_max;
        let mut proposal: Option<Proposal<'a>> = None;
        loop {
            // Before `send_waiting` reads the state, so that a later change wakes this task again.
            applied.mark_unchanged();
            if let Err(ended) = self.send_waiting() {
                return ended;
            }
            let acknowledge_at = if proposal.is_none() { self.next_outbox_removal() } else { None };
            let happened = tokio::select! {
                biased;
                () = stop.cancelled() => return SessionEnd::Stopped,
                frame = self.frames.message() => {
                    silent_at = tokio::time::Instant::now() + timing.silence_max;
                    frame.map_err(disconnected).and_then(|frame| self.receive_frame(frame))
                }
                result = async { proposal.as_mut().expect("checked by the condition").await },
                    if proposal.is_some() =>
                {
                    proposal = None;
                    self.handle_proposal_result(&result);
                    Ok(())
                }
                changed = applied.changed() => changed.map_err(|_| SessionEnd::Stopped),
                _ = heartbeat.tick() => self.send_heartbeat(),
                () = tokio::time::sleep_until(acknowledge_at.unwrap_or(silent_at)),
                    if acknowledge_at.is_some() =>
                {
                    proposal = Some(self.propose_acknowledgement());
                    Ok(())
                }
                () = tokio::time::sleep_until(silent_at) => Err(LinkProblem::Silent.into()),
            };
            if let Err(ended) = happened {
                return ended;
            }
        }
    }

    fn record_connected(&self) {
        let link = self.link;
        link.leader_hint.set(Some(self.node));
        link.log.record_connected(&link.peer);
        link.outgoing.sessions.inc();
        link.status_watch.outgoing.send_modify(|status| {
            status.connected = true;
            status.peer_leader = Some(self.node);
            status.peer_message_format = Some(self.peer.message_format);
            status.last_acked = self.last_acked;
            status.sessions += 1;
            status.problem = None;
        });
    }

    /// Sends waiting rows until the window is full.
    fn send_waiting(&mut self) -> Result<(), SessionEnd> {
        let state = self.site.local.state();
        // After the state was read: an admission makes these rows those for another group.
        self.site.check_same_group(&self.route.to, &self.theirs)?;
        while self.in_flight_bytes < WINDOW_BYTES {
            let (mut messages, entries) = self.pack_next(&state)?;
            let mut entries = entries.into_iter();
            let Some(first) = entries.next() else { break };
            let signer = &self.identity.signer;
            let sequence = messages[0].sequence;
            let envelope =
                envelope::signed_envelope(signer, &self.route, sequence, first, entries.collect());
            let frame = LinkFrame::new(envelope.map_err(|_| LinkProblem::NoRandomness)?);
            let last = messages.last_mut().expect("there is one for each entry");
            last.size = frame.weight();
            self.out.try_send(frame).map_err(|_| LinkProblem::Disconnected)?;
            self.in_flight_bytes += last.size;
            self.last_sent = last.sequence;
            self.link.outgoing.sent.inc_by(messages.len() as u64);
            self.in_flight.extend(messages);
        }
        self.update_status();
        Ok(())
    }

    /// Returns the waiting messages that fit into one envelope, and their entries.
    fn pack_next(
        &self,
        state: &RegionState,
    ) -> Result<(Vec<InFlight>, Vec<wire::Entry>), LinkProblem> {
        let Self { site, link, route, offered, peer, .. } = self;
        let packer = Packer { site, link, state, route, offered, peer: *peer };
        let messages_max = if peer.has_batches() { ENVELOPE_MESSAGES_MAX } else { 1 };
        let mut messages = Vec::new();
        let mut entries = Vec::new();
        let mut bytes = 0;
        // The rows of an outbox are consecutive, so only the first one can follow a gap.
        for row in state.sendable_after(&route.to, self.last_sent).take(messages_max) {
            // Only the first page of a resync may do that: the messages before it were trimmed.
            let is_next = !entries.is_empty()
                || row.sequence == self.last_sent + 1
                || matches!(row.message, Message::Resync { page: 0 });
            if !is_next {
                let applied = self.last_sent;
                return Err(LinkProblem::PeerLostState { applied, oldest: row.sequence });
            }
            let is_link_idle = entries.is_empty() && self.in_flight.is_empty();
            let entry = match packer.entry(row) {
                // The session ends only after the earlier messages are acknowledged: they do not
                // need the material that cannot be opened.
                Err(LinkProblem::CannotOpenMaterial) if !is_link_idle => break,
                entry => entry?,
            };
            bytes += entry.encoded_len();
            entries.push(entry);
            messages.push(InFlight {
                sequence: row.sequence,
                size: 0,
                committed_at: row.committed_at,
                key_id: key_of(&row.message),
            });
            if bytes >= ENVELOPE_BYTES {
                break;
            }
        }
        Ok((messages, entries))
    }

    fn receive_frame(&mut self, frame: Option<LinkFrame>) -> Result<(), SessionEnd> {
        match frame.ok_or(LinkProblem::Disconnected)?.body {
            Some(Body::Ack(ack)) => {
                self.link.offers.note_report(&ack.decision_basis);
                self.receive_ack(ack.last_applied)
            }
            Some(Body::HeartbeatAck(ack)) => {
                self.link.offers.note_report(&ack.decision_basis);
                if ack.number == self.heartbeats {
                    self.record_round_trip(self.heartbeat_sent_at.elapsed());
                }
                Ok(())
            }
            Some(Body::TransportKey(offer)) => {
                let now = Instant::now();
                self.offered =
                    OfferedKey::verified(&offer, &self.verifier, &self.route, &self.session, now)
                        .ok_or(LinkProblem::PeerProtocol(
                        "a transport key without a valid signature of its Region",
                    ))?;
                Ok(())
            }
            Some(Body::NotLeader(not_leader)) => {
                Err(SessionEnd::NotLeader(decode_leader(not_leader.leader)))
            }
            Some(Body::Refused(refused)) => {
                let to = &self.route.to;
                let reason = refused.reason().label();
                let sequence = refused.sequence;
                tracing::debug!(
                    %to, reason, sequence,
                    "the other Region refused a session or an envelope"
                );
                Err(refusal(&refused).into())
            }
            _ => Err(LinkProblem::PeerProtocol("a frame that only a sender may send").into()),
        }
    }

    fn receive_ack(&mut self, last_applied: u64) -> Result<(), SessionEnd> {
        if last_applied > self.last_sent {
            return Err(LinkProblem::PeerProtocol(
                "an acknowledgement of a message that was not sent",
            )
            .into());
        }
        self.last_acked = self.last_acked.max(last_applied);
        let state = self.site.local.state();
        let now = self.site.clock.now();
        while let Some(acknowledged) =
            self.in_flight.pop_front_if(|sent| sent.sequence <= last_applied)
        {
            self.in_flight_bytes -= acknowledged.size;
            self.record_acknowledged(&state, now, &acknowledged);
        }
        self.acknowledge_at = tokio::time::Instant::now() + self.site.timing.acknowledge_after;
        Ok(())
    }

    fn record_acknowledged(&self, state: &RegionState, now: Timestamp, acknowledged: &InFlight) {
        let took = now.since(acknowledged.committed_at).as_secs_f64();
        self.link.outgoing.acknowledged.observe(took);
        let Some(key_id) = acknowledged.key_id else { return };
        if set_lag::is_acknowledged_by_others(
            self.site,
            state,
            key_id,
            acknowledged.committed_at,
            &self.route.to,
        ) {
            self.link.outgoing.shared_everywhere.observe(took);
        }
    }

    fn send_heartbeat(&mut self) -> Result<(), SessionEnd> {
        let state = self.site.local.state();
        let now = self.site.clock.now();
        let all_sent = state.cursor(&self.route.to).last_sent == self.last_sent
            && state.resync(&self.route.to).is_none();
        self.heartbeats += 1;
        self.heartbeat_sent_at = Instant::now();
        let complete_as_of_ms = if all_sent { now.as_millis() } else { 0 };
        let facts =
            state.introduction_for(&self.route.to).map(|it| (it, self.site.local.members()));
        let introduction =
            (facts != self.introduced).then(|| self.site.introduce(&self.route.to)).flatten();
        let heartbeat =
            wire::Heartbeat { number: self.heartbeats, complete_as_of_ms, introduction };
        match self.out.try_send(LinkFrame::new(heartbeat)) {
            Ok(()) => {
                self.introduced = facts;
                Ok(())
            }
            // If the queue is full, other frames are on their way and no heartbeat is needed.
            Err(mpsc::error::TrySendError::Full(_)) => Ok(()),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(LinkProblem::Disconnected.into()),
        }
    }

    /// Returns the time at which acknowledged rows are removed from the outbox; `None` if there are
    /// none. After the outbox was dropped, the same command allows sending again.
    fn next_outbox_removal(&self) -> Option<tokio::time::Instant> {
        let state = self.site.local.state();
        if state.awaits_position_of(&self.route.to) {
            return Some(self.acknowledge_at);
        }
        let oldest = state.outbox_for(&self.route.to).next()?.sequence;
        match (self.last_acked + 1).saturating_sub(oldest) {
            0 => None,
            ACKNOWLEDGE_AT_ONCE.. if self.acknowledge_at_once => Some(tokio::time::Instant::now()),
            _ => Some(self.acknowledge_at),
        }
    }

    fn propose_acknowledgement(&self) -> Proposal<'a> {
        let op = Op::AcknowledgeOutbox { to: self.route.to.clone(), through: self.last_acked };
        let command = Command { at: self.site.clock.now(), op };
        let local = &self.site.local;
        Box::pin(async move { local.propose(command).await.map(|_| ()) })
    }

    /// Handles the result of [`Self::propose_acknowledgement`]. Rows that could not be removed are
    /// removed later, or by the next session.
    fn handle_proposal_result(&mut self, result: &Result<(), ProposeError>) {
        self.acknowledge_at_once = result.is_ok();
        if let Err(error) = result {
            tracing::debug!(
                to = %self.route.to, %error,
                "acknowledged messages stay in the outbox for now"
            );
            self.acknowledge_at = tokio::time::Instant::now() + ACKNOWLEDGE_AGAIN_AFTER;
        }
    }

    fn record_round_trip(&self, round_trip: Duration) {
        self.link.status_watch.outgoing.send_modify(|status| status.round_trip = Some(round_trip));
    }

    fn update_status(&self) {
        let last_acked = self.last_acked;
        let in_flight = self.in_flight.len();
        self.link.status_watch.outgoing.send_if_modified(|status| {
            let is_new = (status.last_acked, status.in_flight) != (last_acked, in_flight);
            (status.last_acked, status.in_flight) = (last_acked, in_flight);
            is_new
        });
    }
}

/// A pending proposal that removes acknowledged rows from the outbox.
type Proposal<'a> = Pin<Box<dyn Future<Output = Result<(), ProposeError>> + Send + 'a>>;

#[allow(clippy::needless_pass_by_value)] // passed to `map_err`
fn disconnected(status: tonic::Status) -> SessionEnd {
    tracing::debug!(%status, "link connection");
    RefusedCertificate::behind(&status)
        .map_or(LinkProblem::Disconnected, LinkProblem::Certificate)
        .into()
}

/// An envelope of this size takes no further message. Its last one is at most as large again.
const ENVELOPE_BYTES: usize = 256 << 10;
/// Number of acknowledged messages that are removed from the outbox without waiting for more.
const ACKNOWLEDGE_AT_ONCE: u64 = 64;
/// Pause after an attempt to remove acknowledged messages from the outbox has failed.
const ACKNOWLEDGE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Capacity of the queue for Hello and heartbeats, in addition to a full window.
const CONTROL_FRAMES_MAX: usize = 16;

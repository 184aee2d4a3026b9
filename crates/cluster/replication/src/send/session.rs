//! One session of the sending leader: sends the rows of the outbox in order and within a window,
//! and receives acknowledgements.
//!
//! A row is converted to an envelope only when it is sent, and the envelope is not kept. So the
//! window bounds the memory of a session, and key material is in clear only between opening and
//! resealing it.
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
use meridian_crypto::transport::possession;
use meridian_model::{KeyId, Timestamp};
use meridian_pki::RefusedCertificate;
use meridian_pki::RegionIdentity;
use meridian_state::records::groups::Introduction;
use meridian_state::records::identity_messages::{IdentityMessage, SecretReference};
use meridian_state::records::messages::Message;
use meridian_state::{Command, Op, OutboxRow, RegionState};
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
use crate::local::{ProposeError, ResealError};
use crate::send::handshake::{
    check_cursor, check_group, check_last_applied, check_welcome, refusal, welcome_in,
};
use crate::send::session_end::SessionEnd;
use crate::send::set_lag::{self, key_of};
use crate::wire::link_frame::Body;
use crate::wire::{self, LinkFrame, Reason, SESSION_ID_LEN, decode_leader};

/// Runs one session with `node`.
pub(crate) async fn run(
    site: &LinkContext,
    link: &Link,
    peer: &PeerNode,
    term: u64,
    stop: &CancellationToken,
) -> SessionEnd {
    let node = &peer.name;
    let begun = tokio::select! {
        () = stop.cancelled() => return SessionEnd::Stopped,
        begun = tokio::time::timeout(
            site.timing.connect,
            SenderSession::begin(site, link, peer, term),
        ) => begun,
    };
    let mut session = match begun {
        Ok(Ok(session)) => session,
        Ok(Err(ended)) => return ended,
        Err(_) => return LinkProblem::Silent.into(),
    };
    link.leader_hint.set(Some(node.node));
    link.log.record_connected(&link.peer);
    link.outgoing.sessions.inc();
    let last_acked = session.last_acked;
    link.status_watch.outgoing.send_modify(|status| {
        status.connected = true;
        status.peer_leader = Some(node.node);
        status.last_acked = last_acked;
        status.sessions += 1;
        status.problem = None;
    });
    match session.serve(stop).await {
        SessionEnd::Problem { problem, .. } => SessionEnd::Problem { problem, was_connected: true },
        ended => ended,
    }
}

/// An envelope that was sent and is not yet acknowledged.
struct InFlight {
    sequence: u64,
    /// Size on the wire in bytes.
    size: usize,
    committed_at: Timestamp,
    /// The KMS key that the message refers to, if any.
    key_id: Option<KeyId>,
}

struct SenderSession<'a> {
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
    /// Envelopes that are not yet acknowledged, oldest first.
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    /// The newest message format that the other Region reads.
    peer_reads: u32,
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
    async fn begin(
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
        let (out, receive) = mpsc::channel(WINDOW_ENVELOPES + CONTROL_FRAMES_MAX);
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
        Ok(Self {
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
            peer_reads: welcome.message_format,
            last_sent: welcome.last_applied,
            last_acked: welcome.last_applied,
            acknowledge_at: tokio::time::Instant::now(),
            acknowledge_at_once: true,
            heartbeats: 0,
            heartbeat_sent_at: Instant::now(),
        })
    }

    async fn serve(&mut self, stop: &CancellationToken) -> SessionEnd {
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

    /// Sends waiting rows until the window is full.
    fn send_waiting(&mut self) -> Result<(), SessionEnd> {
        let has_room =
            |in_flight: usize, bytes: usize| in_flight < WINDOW_ENVELOPES && bytes < WINDOW_BYTES;
        if !has_room(self.in_flight.len(), self.in_flight_bytes) {
            return Ok(());
        }
        let state = self.site.local.state();
        // After the state was read: an admission makes these rows those for another group.
        self.site.check_same_group(&self.route.to, &self.theirs)?;
        for row in state.sendable_after(&self.route.to, self.last_sent) {
            if !has_room(self.in_flight.len(), self.in_flight_bytes) {
                break;
            }
            // Only the first page of a resync may follow a gap: the messages before it were
            // trimmed.
            let is_next = row.sequence == self.last_sent + 1
                || matches!(row.message, Message::Resync { page: 0 });
            if !is_next {
                let applied = self.last_sent;
                let oldest = row.sequence;
                return Err(LinkProblem::PeerLostState { applied, oldest }.into());
            }
            // Holding a message back for an older Region would hold up the revocations behind it.
            let is_too_new = u32::from(row.message.format()) > self.peer_reads;
            let substitute = state
                .revocation_instead_of(&row.message)
                .or_else(|| is_too_new.then_some(Message::NOTHING))
                .map(|message| OutboxRow { message, ..OutboxRow::clone(row) });
            let row = substitute.as_ref().unwrap_or(row);
            let proven = self.with_proof(&state, row);
            let row = proven.as_ref().unwrap_or(row);
            let envelope = match self.envelope(&state, row) {
                // The session ends only after the envelopes in flight are acknowledged: they do not
                // need the material that cannot be opened.
                Err(SessionEnd::Problem { problem: LinkProblem::CannotOpenMaterial, .. })
                    if !self.in_flight.is_empty() =>
                {
                    break;
                }
                envelope => envelope?,
            };
            let frame = LinkFrame::new(envelope);
            let size = frame.encoded_len();
            self.out.try_send(frame).map_err(|_| LinkProblem::Disconnected)?;
            let sequence = row.sequence;
            let committed_at = row.committed_at;
            let key_id = key_of(&row.message);
            self.in_flight.push_back(InFlight { sequence, size, committed_at, key_id });
            self.in_flight_bytes += size;
            self.last_sent = row.sequence;
            self.link.outgoing.sent.inc();
        }
        self.update_status();
        Ok(())
    }

    /// Returns a request to rejoin a set, with the proof that this Region has the key material.
    fn with_proof(&self, state: &RegionState, row: &OutboxRow) -> Option<OutboxRow> {
        let Message::Rejoin { reference, .. } = row.message else { return None };
        let material =
            self.site.resealer.open(state, &envelope::material_binding(&reference)).ok()?;
        let context = envelope::proof_context(&self.route, row.sequence);
        let proof = possession::prove(&material, &context).to_vec();
        Some(OutboxRow { message: Message::Rejoin { reference, proof }, ..row.clone() })
    }

    /// Returns the signed envelope of `row`, with its material sealed to the newest transport key.
    fn envelope(&self, state: &RegionState, row: &OutboxRow) -> Result<wire::Envelope, SessionEnd> {
        let sealed = match &row.message {
            Message::TransferMaterial(reference) => {
                // The material may have been deleted with its key after this row was written. Then
                // the message is sent without material and has no effect.
                let is_here = state.material(reference.key_id, reference.material_id).is_some();
                if is_here {
                    Some(self.sealed_material(state, row.sequence, reference)?)
                } else {
                    None
                }
            }
            Message::Identity(message) => match message.as_ref() {
                // The same applies to a secret that was deleted.
                IdentityMessage::Secret(reference)
                    if state.identities().sealed_secret(reference).is_some() =>
                {
                    Some(self.sealed_secret(state, row.sequence, reference)?)
                }
                _ => None,
            },
            _ => None,
        };
        envelope::signed_envelope(&self.identity.signer, &self.route, row, sealed)
            .map_err(|_| LinkProblem::NoRandomness.into())
    }

    fn sealed_material(
        &self,
        state: &RegionState,
        sequence: u64,
        reference: &meridian_state::records::messages::MaterialReference,
    ) -> Result<wire::SealedMaterial, SessionEnd> {
        if !self.offered.is_usable(Instant::now()) {
            // End this session: the next one gets a new transport key.
            return Err(LinkProblem::Refused(Reason::TransportKey).into());
        }
        let binding = envelope::material_binding(reference);
        let material = self.site.resealer.open(state, &binding).map_err(|error: ResealError| {
            tracing::warn!(key_id = %reference.key_id, %error, "key material cannot be sent");
            LinkProblem::CannotOpenMaterial
        })?;
        let binding = envelope::transport_binding(&self.route, reference, sequence);
        self.offered.seal(&binding, &material).map_err(|error| {
            tracing::warn!(to = %self.route.to, %error, "key material cannot be sealed");
            LinkProblem::PeerProtocol("the transport key cannot be used").into()
        })
    }

    fn sealed_secret(
        &self,
        state: &RegionState,
        sequence: u64,
        reference: &SecretReference,
    ) -> Result<wire::SealedMaterial, SessionEnd> {
        if !self.offered.is_usable(Instant::now()) {
            // End this session: the next one gets a new transport key.
            return Err(LinkProblem::Refused(Reason::TransportKey).into());
        }
        let secret =
            self.site.resealer.open_secret(state, reference).map_err(|error: ResealError| {
                tracing::warn!(
                    place = ?reference.secret_binding(), %error,
                    "the secret of an identity cannot be sent"
                );
                LinkProblem::CannotOpenMaterial
            })?;
        let binding = envelope::secret_binding(&self.route, reference, sequence);
        self.offered.seal_secret(&binding, &secret).map_err(|error| {
            tracing::warn!(
                to = %self.route.to, %error,
                "the secret of an identity cannot be sealed"
            );
            LinkProblem::PeerProtocol("the transport key cannot be used").into()
        })
    }

    fn receive_frame(&mut self, frame: Option<LinkFrame>) -> Result<(), SessionEnd> {
        match frame.ok_or(LinkProblem::Disconnected)?.body {
            Some(Body::Ack(ack)) => self.receive_ack(ack.last_applied),
            Some(Body::HeartbeatAck(ack)) => {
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

/// Maximum number of envelopes in flight.
pub(crate) const WINDOW_ENVELOPES: usize = 256;
/// Maximum number of bytes in flight. The last envelope may exceed it.
const WINDOW_BYTES: usize = 1024 * 1024;
/// Number of acknowledged messages that are removed from the outbox without waiting for more.
const ACKNOWLEDGE_AT_ONCE: u64 = 64;
/// Pause after an attempt to remove acknowledged messages from the outbox has failed.
const ACKNOWLEDGE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Capacity of the queue for Hello and heartbeats, in addition to a full window.
const CONTROL_FRAMES_MAX: usize = 16;

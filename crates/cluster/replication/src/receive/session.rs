//! One session at the receiving leader: receives envelopes, proposes them in order as commands, and
//! sends acknowledgements.
//!
//! Proposals overlap: an envelope is proposed before the previous one is committed. The state
//! machine applies a message only if it is the next one in sequence, so a failure can delay a
//! message but never skip or repeat it.
//!
//! Always true: an acknowledgement is sent only after the message was applied, and opened material
//! is sealed again at once.

use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered};
use futures::{FutureExt, StreamExt};
use meridian_crypto::transport::possession;
use meridian_crypto::{RegionVerifier, SealedMaterial, SealedSecret};
use meridian_model::{NodeId, Timestamp};
use meridian_pki::{RegionIdentity, signed_promotions};
use meridian_state::records::command::Arrival;
use meridian_state::records::identity_messages::{IdentityMessage, SecretReference};
use meridian_state::records::messages::{Delivered, MaterialReference, Message};
use meridian_state::records::plans::PlanMessage;
use meridian_state::records::recovery::Incarnation;
use meridian_state::records::signed_promotions::SignedPromotion;
use meridian_state::{Command, Op};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::envelope::transport_keys::{OpenError, TransportKeys};
use crate::envelope::{self, Route};
use crate::link::context::{Link, LinkContext};
use crate::link::introductions::Introduced;
use crate::local::{ProposeError, ResealError};
use crate::wire::link_frame::Body;
use crate::wire::{self, LinkFrame, Reason};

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
#[derive(Clone, Copy)]
enum ReceiveStep {
    /// The proposal of an envelope has ended.
    Proposed { sequence: u64, committed_at: Timestamp, result: Result<(), ProposeError> },
    /// A heartbeat. All messages that the other Region committed before this time precede it in the
    /// pipeline.
    CompleteAsOf(Timestamp),
    /// The proposal of news about the other group has ended.
    Stored,
}

/// Identity and keys of this Region for one session.
pub(crate) struct SessionKeys {
    /// Signs all transport keys of the session, even if another identity is loaded meanwhile.
    pub(crate) identity: RegionIdentity,
    pub(crate) keys: TransportKeys,
    /// Session ID, which is signed together with each key.
    pub(crate) session: Bytes,
}

pub(crate) struct ReceiverSession<'a> {
    site: &'a LinkContext,
    link: &'a Link,
    route: Route,
    verifier: RegionVerifier,
    frames: Frames,
    out: &'a mpsc::Sender<LinkFrame>,
    own: SessionKeys,
    /// The next sequence number to be proposed.
    expected: u64,
    last_applied: u64,
    pipeline: FuturesOrdered<BoxFuture<'a, ReceiveStep>>,
    superseded: CancellationToken,
    /// The group of the sender.
    theirs: Introduced,
}

impl<'a> ReceiverSession<'a> {
    #[allow(clippy::too_many_arguments)] // called once, by the handshake
    pub(crate) fn new(
        site: &'a LinkContext,
        link: &'a Link,
        route: Route,
        verifier: RegionVerifier,
        frames: Frames,
        out: &'a mpsc::Sender<LinkFrame>,
        own: SessionKeys,
        last_applied: u64,
        superseded: CancellationToken,
        theirs: Introduced,
    ) -> Self {
        let expected = last_applied + 1;
        let pipeline = FuturesOrdered::new();
        Self {
            site,
            link,
            route,
            verifier,
            frames,
            out,
            own,
            expected,
            last_applied,
            pipeline,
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
            let may_read = self.pipeline.len() < PIPELINE_MAX;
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
                () = tokio::time::sleep_until(self.own.keys.next_refresh().into()) => {}
                () = tokio::time::sleep_until(silent_at), if may_read => {
                    return Err(SessionEnd::Silent);
                }
            }
            self.refresh_keys().await?;
        }
    }

    async fn receive_frame(&mut self, frame: LinkFrame) -> Result<(), SessionEnd> {
        self.check_group()?;
        match frame.body {
            Some(Body::Envelope(envelope)) => self.receive_envelope(&envelope).await,
            Some(Body::Heartbeat(heartbeat)) => {
                self.store_news(heartbeat.introduction.as_ref())?;
                if heartbeat.complete_as_of_ms != 0 {
                    let as_of = Timestamp::from_millis(heartbeat.complete_as_of_ms);
                    self.pipeline
                        .push_back(std::future::ready(ReceiveStep::CompleteAsOf(as_of)).boxed());
                }
                self.send(LinkFrame::new(wire::HeartbeatAck { number: heartbeat.number })).await
            }
            _ => Err(SessionEnd::refused(Reason::Protocol)),
        }
    }

    /// Ends the session once an operator has admitted another group of the sender's Region.
    fn check_group(&self) -> Result<(), SessionEnd> {
        self.site
            .check_same_group(&self.route.from, &self.theirs)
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
            self.pipeline.push_back(proposed.map(|_| ReceiveStep::Stored).boxed());
        }
        Ok(())
    }

    async fn receive_envelope(&mut self, envelope: &wire::Envelope) -> Result<(), SessionEnd> {
        let sequence = envelope.sequence;
        if sequence < self.expected {
            self.link.incoming.duplicates.inc();
            self.link.status_watch.incoming.send_modify(|status| status.duplicates += 1);
            return self.acknowledge().await;
        }
        let refused = |reason| SessionEnd::Refused { reason, sequence };
        let message = self.open_envelope(envelope).map_err(refused)?;
        self.expected = sequence.checked_add(1).ok_or_else(|| refused(Reason::Sequence))?;
        let committed_at = envelope.committed_at();
        let from = self.route.from.clone();
        let arrival = Arrival { from, sequence, committed_at, message };
        // Two restores of a Region may use the same sequence numbers, so the group is named too.
        let op = Op::ApplyMessageOf(self.theirs.facts.group, arrival);
        let command = Command { at: self.site.clock.now(), op };
        // The pipeline polls new proposals in order of arrival, and the first poll submits the
        // command to the log. With Tokio's cooperative budget, the first poll could return early,
        // and a later proposal could overtake this one.
        let proposed = tokio::task::unconstrained(self.site.local.propose(command));
        self.pipeline.push_back(
            proposed
                .map(move |result| ReceiveStep::Proposed {
                    sequence,
                    committed_at,
                    result: result.map(|_| ()),
                })
                .boxed(),
        );
        Ok(())
    }

    /// Verifies the next envelope and returns its message, with the material resealed for this
    /// Region.
    fn open_envelope(&mut self, envelope: &wire::Envelope) -> Result<Delivered, Reason> {
        let is_next = envelope.sequence == self.expected;
        let message = envelope::decode_message(&envelope.message);
        // Only the first page of a resync may follow a gap: the messages before it were trimmed.
        if !is_next && !matches!(message, Ok(Message::Resync { page: 0 })) {
            return Err(Reason::Sequence);
        }
        envelope::verify_envelope(&self.verifier, &self.route, envelope)
            .map_err(|_| Reason::Signature)?;
        let message = message.map_err(|error| {
            tracing::warn!(
                from = %self.route.from, sequence = envelope.sequence, %error,
                "message refused"
            );
            Reason::Message
        })?;
        if !is_next {
            let from = &self.route.from;
            let expected = self.expected;
            tracing::warn!(
                %from, expected, sequence = envelope.sequence,
                "the other Region has trimmed messages; starting a resync"
            );
        }
        // During a rolling upgrade, some nodes here couldn't read the command.
        let format = message.format();
        if format > envelope::OLDEST_MESSAGE_FORMAT && format > self.site.local.state().format() {
            return Ok(Delivered::Plain(Message::NOTHING));
        }
        match (message, &envelope.sealed) {
            (Message::TransferMaterial(reference), Some(sealed)) => {
                let sealed = self.reseal(&reference, envelope.sequence, sealed)?;
                Ok(Delivered::Material { reference, sealed })
            }
            (Message::Identity(message), Some(sealed)) => match *message {
                IdentityMessage::Secret(reference) => {
                    let sealed = self.reseal_secret(&reference, envelope.sequence, sealed)?;
                    Ok(Delivered::Secret { reference, sealed })
                }
                _ => Err(Reason::Message),
            },
            (Message::SignedPromotion(promotion), None) => {
                Ok(Delivered::Plain(self.verify_signed_promotion(promotion)))
            }
            (Message::Plan(message), None) => Ok(Delivered::Plain(self.verify_mandate(message))),
            (Message::Rejoin { reference, proof }, None) => {
                Ok(Delivered::Plain(self.verify_possession(reference, &proof, envelope.sequence)))
            }
            // Includes messages about material that the sender has deleted: they only advance the
            // cursor.
            (message, None) => Ok(Delivered::Plain(message)),
            (_, Some(_)) => Err(Reason::Message),
        }
    }

    /// Returns the message if the signature of the operator is valid. Otherwise returns a message
    /// without effect, so that the link continues.
    fn verify_signed_promotion(&self, promotion: Box<SignedPromotion>) -> Message {
        let checked = signed_promotions::check(
            &self.site.credentials().authority,
            &self.site.cluster_id,
            &promotion,
        );
        let Err(error) = checked else { return Message::SignedPromotion(promotion) };
        let error = &error as &dyn std::error::Error;
        tracing::warn!(
            from = %self.route.from, error, ?promotion.role,
            "a signed promotion is not valid and was ignored"
        );
        Message::NOTHING
    }

    /// Returns the message, unless it is a mandate with a signature that is not valid.
    fn verify_mandate(&self, message: Box<PlanMessage>) -> Message {
        let is_valid = match &*message {
            PlanMessage::Mandate(mandate) | PlanMessage::KnownMandate(mandate) => {
                let notary = self.site.notary();
                let state = self.site.local.state();
                let is_vouched =
                    state.is_vouched(&mandate.signed.decision.terms, &mandate.operator);
                notary.accepts(mandate) || (is_vouched && notary.is_genuine(&mandate.signed))
            }
            PlanMessage::Pair { .. }
            | PlanMessage::Offer(_)
            | PlanMessage::Vouch(_)
            | PlanMessage::Releasing(_)
            | PlanMessage::Closed { .. }
            | PlanMessage::Event(_) => true,
        };
        if !is_valid {
            tracing::warn!(from = %self.route.from, "a mandate is not valid and was ignored");
            self.link.count_refusal(Reason::Signature);
            return Message::NOTHING;
        }
        Message::Plan(message)
    }

    /// Returns the request to rejoin a set if the sender has the same key material as this Region.
    /// Otherwise returns a message without effect.
    fn verify_possession(
        &self,
        reference: MaterialReference,
        proof: &[u8],
        sequence: u64,
    ) -> Message {
        let context = envelope::proof_context(&self.route, sequence);
        let own = self
            .site
            .resealer
            .open(&self.site.local.state(), &envelope::material_binding(&reference));
        if own.is_ok_and(|own| possession::verify(&own, &context, proof)) {
            Message::Rejoin { reference, proof: Vec::new() }
        } else {
            Message::NOTHING
        }
    }

    /// Opens material with the transport key and seals it with a domain key. The material is in
    /// clear only during this call, in locked memory.
    fn reseal(
        &mut self,
        reference: &MaterialReference,
        sequence: u64,
        sealed: &wire::SealedMaterial,
    ) -> Result<SealedMaterial, Reason> {
        let binding = envelope::transport_binding(&self.route, reference, sequence);
        let material = self.own.keys.open(sealed, &binding).map_err(reason_for_open_error)?;
        let state = self.site.local.state();
        self.site.resealer.seal(&state, &envelope::material_binding(reference), &material).map_err(
            |error| {
                tracing::warn!(
                    from = %self.route.from, key_id = %reference.key_id, %error,
                    "key material was not accepted"
                );
                reason_for_seal_error(&error)
            },
        )
    }

    /// Like [`Self::reseal`], for a secret of an identity.
    fn reseal_secret(
        &mut self,
        reference: &SecretReference,
        sequence: u64,
        sealed: &wire::SealedMaterial,
    ) -> Result<SealedSecret, Reason> {
        let binding = envelope::secret_binding(&self.route, reference, sequence);
        let secret = self.own.keys.open_secret(sealed, &binding).map_err(reason_for_open_error)?;
        let state = self.site.local.state();
        self.site.resealer.seal_secret(&state, reference, &secret).map_err(|error| {
            tracing::warn!(
                from = %self.route.from, %error,
                "the secret of an identity was not accepted"
            );
            reason_for_seal_error(&error)
        })
    }

    /// Processes `step` and all other completed steps, then acknowledges them with one frame.
    async fn complete_steps(&mut self, step: ReceiveStep) -> Result<(), SessionEnd> {
        let before = self.last_applied;
        let mut next = Some(step);
        while let Some(step) = next {
            self.complete_step(step)?;
            next = if self.pipeline.is_empty() {
                None
            } else {
                self.pipeline.next().now_or_never().flatten()
            };
        }
        if self.last_applied > before { self.acknowledge().await } else { Ok(()) }
    }

    fn complete_step(&mut self, step: ReceiveStep) -> Result<(), SessionEnd> {
        let (sent_at, complete_as_of) = match step {
            ReceiveStep::CompleteAsOf(as_of) => (as_of, Some(as_of)),
            ReceiveStep::Stored => return Ok(()),
            ReceiveStep::Proposed { result: Err(ProposeError::NotLeader { leader }), .. } => {
                return Err(SessionEnd::NotLeader(leader));
            }
            ReceiveStep::Proposed { sequence, result: Err(_), .. } => {
                return Err(SessionEnd::Refused { reason: Reason::Unavailable, sequence });
            }
            ReceiveStep::Proposed { sequence, committed_at, result: Ok(()) } => {
                let state = self.site.local.state();
                let applied = state.cursor(&self.route.from).last_applied;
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
                self.link.incoming.applied.inc();
                (committed_at, state.complete_as_of(&self.route.from))
            }
        };
        let lag = self.site.clock.now().since(sent_at);
        self.link.incoming.lag.observe(lag.as_secs_f64());
        self.link.status_watch.record_lag(lag);
        let last_applied = self.last_applied;
        self.link.status_watch.incoming.send_modify(|status| {
            status.last_applied = last_applied;
            status.complete_as_of = status.complete_as_of.max(complete_as_of);
        });
        Ok(())
    }

    async fn refresh_keys(&mut self) -> Result<(), SessionEnd> {
        let replaced = self
            .own
            .keys
            .refresh(Instant::now())
            .map_err(|_| SessionEnd::refused(Reason::Unavailable))?;
        if !replaced {
            return Ok(());
        }
        let SessionKeys { identity, keys, session } = &self.own;
        let offer = keys
            .offer(&identity.signer, &self.route, session)
            .map_err(|_| SessionEnd::refused(Reason::Unavailable))?;
        self.send(LinkFrame::new(offer)).await
    }

    async fn acknowledge(&mut self) -> Result<(), SessionEnd> {
        self.send(LinkFrame::new(wire::Ack { last_applied: self.last_applied })).await
    }

    async fn send(&mut self, frame: LinkFrame) -> Result<(), SessionEnd> {
        match tokio::time::timeout(self.site.timing.silence_max, self.out.send(frame)).await {
            Ok(sent) => sent.map_err(|_| SessionEnd::Closed),
            Err(_) => Err(SessionEnd::Silent),
        }
    }
}

/// Returns the reason for refusing material or a secret that cannot be opened.
#[allow(clippy::needless_pass_by_value)] // passed to `map_err`
fn reason_for_open_error(why: OpenError) -> Reason {
    match why {
        OpenError::UnknownKey => Reason::TransportKey,
        OpenError::NotAuthentic => Reason::Material,
    }
}

/// Returns the reason for refusing material or a secret that this Region cannot store.
fn reason_for_seal_error(why: &ResealError) -> Reason {
    match why {
        ResealError::Sealed => Reason::Sealed,
        ResealError::Missing | ResealError::Refused(_) => Reason::Material,
    }
}

/// Maximum number of pending proposals and heartbeats of one link. At this number, the session
/// reads no further frames. Larger than the window of a sender, so that heartbeats are answered
/// while the log is slow.
const PIPELINE_MAX: usize = 512;

//! Turns the envelopes of one session into messages for the log: verifies them, decides about
//! offered replicas, and reseals key material for this Region.
//!
//! Always true: opened material is sealed again at once, and the material of a declined replica
//! goes no further.

use std::collections::VecDeque;

use bytes::Bytes;
use meridian_crypto::transport::possession;
use meridian_crypto::{RegionVerifier, SealedMaterial, SealedSecret};
use meridian_model::{KeyId, Timestamp};
use meridian_pki::{RegionIdentity, signed_promotions};
use meridian_state::records::command::Arrival;
use meridian_state::records::identity_messages::{IdentityMessage, SecretReference};
use meridian_state::records::messages::{Delivered, MaterialReference, Message};
use meridian_state::records::plans::PlanMessage;
use meridian_state::records::signed_promotions::SignedPromotion;

use crate::envelope::transport_keys::{OpenError, TransportKeys};
use crate::envelope::{self, Route};
use crate::link::context::{Link, LinkContext};
use crate::local::ResealError;
use crate::wire::{self, ENVELOPE_MESSAGES_MAX, Reason};

/// Identity and keys of this Region for one session.
pub(crate) struct SessionKeys {
    /// Signs all transport keys of the session, even if another identity is loaded meanwhile.
    pub(crate) identity: RegionIdentity,
    pub(crate) keys: TransportKeys,
    /// Session ID, which is signed together with each key.
    pub(crate) session: Bytes,
}

pub(crate) struct Opener<'a> {
    site: &'a LinkContext,
    link: &'a Link,
    pub(crate) route: Route,
    verifier: RegionVerifier,
    pub(crate) own: SessionKeys,
    /// The requests for new replicas that aren't applied yet, with their sequence numbers.
    unapplied_replicas: VecDeque<(u64, KeyId)>,
}

impl<'a> Opener<'a> {
    pub(crate) fn new(
        site: &'a LinkContext,
        link: &'a Link,
        verifier: RegionVerifier,
        own: SessionKeys,
    ) -> Self {
        let route = site.route_from(&link.peer);
        Self { site, link, route, verifier, own, unapplied_replicas: VecDeque::new() }
    }

    /// Verifies an envelope that should begin with message number `expected`, and returns its
    /// messages.
    pub(crate) fn open(
        &mut self,
        envelope: &wire::Envelope,
        expected: u64,
    ) -> Result<Vec<Arrival>, Reason> {
        let sequence = envelope.sequence;
        // Only the first page of a resync may follow a gap: the messages before it were trimmed.
        let is_next = sequence == expected;
        let begins_resync = || {
            matches!(envelope::decode_message(&envelope.message), Ok(Message::Resync { page: 0 }))
        };
        if !is_next && !begins_resync() {
            return Err(Reason::Sequence);
        }
        if envelope.further.len() >= ENVELOPE_MESSAGES_MAX {
            return Err(Reason::Protocol);
        }
        let end =
            sequence.checked_add(envelope.further.len() as u64 + 1).ok_or(Reason::Sequence)?;
        envelope::verify_envelope(&self.verifier, &self.route, envelope)
            .map_err(|_| Reason::Signature)?;
        if !is_next {
            tracing::warn!(
                from = %self.route.from, expected, sequence,
                "the other Region has trimmed messages; starting a resync"
            );
        }
        let mut arrivals = Vec::new();
        for (sequence, entry) in (sequence..end).zip(envelope.entries()) {
            arrivals.push(Arrival {
                from: self.route.from.clone(),
                sequence,
                committed_at: Timestamp::from_millis(entry.committed_at_ms),
                message: self.open_entry(sequence, &entry)?,
            });
        }
        Ok(arrivals)
    }

    /// Records that the state has all messages up to this one.
    pub(crate) fn note_applied(&mut self, through: u64) {
        while self.unapplied_replicas.pop_front_if(|(sequence, _)| *sequence <= through).is_some() {
        }
    }

    fn will_have_key(&self, key_id: KeyId) -> bool {
        self.site.local.state().key(key_id).is_some()
            || self.unapplied_replicas.iter().rev().any(|(_, new)| *new == key_id)
    }

    fn is_declined(&self, client_request: &[u8]) -> bool {
        let unapplied = self.unapplied_replicas.len();
        !client_request.is_empty()
            && !self.site.ask_handler.accepts_offer(&self.route.from, client_request, unapplied)
    }

    /// Returns a message, with its material resealed for this Region.
    fn open_entry(&mut self, sequence: u64, entry: &wire::Entry) -> Result<Delivered, Reason> {
        let mut message = envelope::decode_message(&entry.message).map_err(|error| {
            tracing::warn!(from = %self.route.from, sequence, %error, "message refused");
            Reason::Message
        })?;
        if self.is_declined(&entry.client_request) {
            message.decline_offer();
        }
        self.unapplied_replicas.extend(message.new_replica().map(|key_id| (sequence, key_id)));
        // During a rolling upgrade, some nodes here couldn't read the command.
        let format = message.format();
        if format > envelope::OLDEST_MESSAGE_FORMAT && format > self.site.local.state().format() {
            if !message.can_be_skipped() {
                let from = &self.route.from;
                tracing::warn!(%from, "a link waits until all nodes of this Region are upgraded");
                return Err(Reason::Message);
            }
            return Ok(Delivered::Plain(Message::NOTHING));
        }
        match (message, &entry.sealed) {
            (Message::TransferMaterial(reference), Some(sealed)) => {
                let sealed = self.reseal(&reference, sequence, sealed)?;
                // Without a key, the command would ignore the material, but the log would keep it.
                if !self.will_have_key(reference.key_id) {
                    return Ok(Delivered::Plain(Message::TransferMaterial(reference)));
                }
                Ok(Delivered::Material { reference, sealed })
            }
            (Message::Identity(message), Some(sealed)) => match *message {
                IdentityMessage::Secret(reference) => {
                    let sealed = self.reseal_secret(&reference, sequence, sealed)?;
                    Ok(Delivered::Secret { reference, sealed })
                }
                _ => Err(Reason::Message),
            },
            (Message::SignedPromotion(promotion), None) => {
                Ok(Delivered::Plain(self.verify_signed_promotion(promotion)))
            }
            (Message::Plan(message), None) => Ok(Delivered::Plain(self.verify_mandate(message))),
            (Message::Rejoin { reference, proof }, None) => {
                Ok(Delivered::Plain(self.verify_possession(reference, &proof, sequence)))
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

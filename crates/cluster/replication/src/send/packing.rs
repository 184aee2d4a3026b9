//! Turns rows of the outbox into the entries of an envelope.
//!
//! This happens only when they are sent, and the result isn't kept. So key material is in plaintext
//! only between opening and resealing it.

use std::time::Instant;

use bytes::Bytes;
use meridian_crypto::transport::possession;
use meridian_state::records::identity_messages::{IdentityMessage, SecretReference};
use meridian_state::records::messages::{MaterialReference, Message};
use meridian_state::{OutboxRow, RegionState};

use crate::envelope::transport_keys::OfferedKey;
use crate::envelope::{self, Route};
use crate::link::context::{Link, LinkContext};
use crate::link::status::LinkProblem;
use crate::local::ResealError;
use crate::wire::{self, Reason};

/// What the other Region understands.
#[derive(Clone, Copy)]
pub(super) struct PeerVersions {
    pub(super) protocol: u32,
    pub(super) message_format: u32,
}

impl PeerVersions {
    pub(super) const fn has_batches(self) -> bool {
        self.protocol >= wire::VERSION_WITH_BATCHES
    }
}

/// Packs the rows of one state for one session.
pub(super) struct Packer<'a> {
    pub(super) site: &'a LinkContext,
    pub(super) link: &'a Link,
    pub(super) state: &'a RegionState,
    pub(super) route: &'a Route,
    pub(super) offered: &'a OfferedKey,
    pub(super) peer: PeerVersions,
}

impl Packer<'_> {
    /// Returns the entry for `row`, with any material sealed to the newest transport key.
    pub(super) fn entry(&self, row: &OutboxRow) -> Result<wire::Entry, LinkProblem> {
        let revocation = self.state.revocation_instead_of(&row.message);
        let mut message = revocation.unwrap_or_else(|| row.message.clone());
        let client_request = self.settle_offer(&mut message);
        if u32::from(message.format()) > self.peer.message_format {
            if !message.can_be_skipped() {
                return Err(LinkProblem::PeerLacksUnitPolicies);
            }
            // Holding the message back would hold up the revocations behind it.
            message = Message::NOTHING;
        }
        self.add_proof(&mut message, row.sequence);
        Ok(wire::Entry {
            committed_at_ms: row.committed_at.as_millis(),
            message: envelope::encode_message(&message),
            sealed: self.sealed_part(&message, row.sequence)?,
            client_request,
        })
    }

    /// Returns the client's request that belongs to an offer. The receiver trusts a request for a
    /// replica that comes without one, so the offer is withdrawn if that can't be sent.
    fn settle_offer(&self, message: &mut Message) -> Bytes {
        let Some(ticket) = message.ticket() else { return Bytes::new() };
        let request = self.link.offers.request(ticket);
        let Some(request) =
            request.filter(|request| self.peer.has_batches() && !request.is_empty())
        else {
            message.decline_offer();
            return Bytes::new();
        };
        message.accept_offer();
        request
    }

    /// Adds the proof that this Region has the key material to a request to rejoin a set.
    fn add_proof(&self, message: &mut Message, sequence: u64) {
        if let Message::Rejoin { reference, proof } = message
            && let Ok(material) =
                self.site.resealer.open(self.state, &envelope::material_binding(reference))
        {
            let context = envelope::proof_context(self.route, sequence);
            *proof = possession::prove(&material, &context).to_vec();
        }
    }

    /// Key material or a secret may have been deleted after its row was written. Then the message
    /// is sent without it, and has no effect.
    fn sealed_part(
        &self,
        message: &Message,
        sequence: u64,
    ) -> Result<Option<wire::SealedMaterial>, LinkProblem> {
        match message {
            Message::TransferMaterial(reference)
                if self.state.material(reference.key_id, reference.material_id).is_some() =>
            {
                self.sealed_material(sequence, reference).map(Some)
            }
            Message::Identity(message)
                if let IdentityMessage::Secret(reference) = &**message
                    && self.state.identities().sealed_secret(reference).is_some() =>
            {
                self.sealed_secret(sequence, reference).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn sealed_material(
        &self,
        sequence: u64,
        reference: &MaterialReference,
    ) -> Result<wire::SealedMaterial, LinkProblem> {
        if !self.offered.is_usable(Instant::now()) {
            // End this session: the next one gets a new transport key.
            return Err(LinkProblem::Refused(Reason::TransportKey));
        }
        let binding = envelope::material_binding(reference);
        let material =
            self.site.resealer.open(self.state, &binding).map_err(|error: ResealError| {
                tracing::warn!(key_id = %reference.key_id, %error, "key material cannot be sent");
                LinkProblem::CannotOpenMaterial
            })?;
        let binding = envelope::transport_binding(self.route, reference, sequence);
        self.offered.seal(&binding, &material).map_err(|error| {
            tracing::warn!(to = %self.route.to, %error, "key material cannot be sealed");
            LinkProblem::PeerProtocol("the transport key cannot be used")
        })
    }

    fn sealed_secret(
        &self,
        sequence: u64,
        reference: &SecretReference,
    ) -> Result<wire::SealedMaterial, LinkProblem> {
        if !self.offered.is_usable(Instant::now()) {
            // End this session: the next one gets a new transport key.
            return Err(LinkProblem::Refused(Reason::TransportKey));
        }
        let secret = self.site.resealer.open_secret(self.state, reference).map_err(
            |error: ResealError| {
                tracing::warn!(
                    place = ?reference.secret_binding(), %error,
                    "the secret of an identity cannot be sent"
                );
                LinkProblem::CannotOpenMaterial
            },
        )?;
        let binding = envelope::secret_binding(self.route, reference, sequence);
        self.offered.seal_secret(&binding, &secret).map_err(|error| {
            tracing::warn!(
                to = %self.route.to, %error,
                "the secret of an identity cannot be sealed"
            );
            LinkProblem::PeerProtocol("the transport key cannot be used")
        })
    }
}

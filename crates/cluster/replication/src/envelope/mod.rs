//! Envelopes: consecutive messages with their sequence numbers, any key material, and one signature
//! over all of it.
//!
//! Always true: the signed text contains the cluster, both Regions and the sequence number, and two
//! different envelopes never have the same signed text.

#[cfg(test)]
mod hostile;
pub mod transport_keys;

use bytes::Bytes;
use meridian_crypto::labels::SignatureDomain;
use meridian_crypto::{
    MaterialBinding, RegionSignatureError, RegionSigner, RegionVerifier, SecretTransportBinding,
    TransportBinding,
};
use meridian_model::Region;
use meridian_state::records::groups::GroupId;
use meridian_state::records::identity_messages::SecretReference;
use meridian_state::records::messages::{MaterialReference, Message};

use crate::wire;

/// Newest version of the message encoding. Each message is encoded in the oldest version that
/// contains it, as it is in the outbox.
pub const MESSAGE_FORMAT: u8 = 16;

/// The oldest version that another Region must read. Newer messages don't reach a Region that can't
/// store them yet, and digests fetch their content after its upgrade.
pub(crate) const OLDEST_MESSAGE_FORMAT: u8 = 15;

/// Reason why bytes cannot be decoded as a message.
#[derive(Debug, thiserror::Error)]
pub enum MessageError {
    /// The message was encoded by a newer build. This Region must be upgraded.
    #[error("message format {0} is unknown to this version of Meridian; upgrade this Region")]
    UnknownVersion(u8),
    /// There are no bytes.
    #[error("the message is empty")]
    Empty,
    /// The bytes are damaged, or the message is of a kind that a newer build sends.
    #[error("the message is damaged or of an unknown kind")]
    Damaged(#[source] postcard::Error),
}

/// Cluster, sending Region and receiving Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) cluster_id: String,
    pub(crate) from: Region,
    pub(crate) to: Region,
}

/// Encodes a message: one byte for the version, then the message in postcard format.
///
/// # Panics
/// Never: postcard can encode all types that messages contain.
#[must_use]
pub fn encode_message(message: &Message) -> Bytes {
    postcard::to_extend(message, vec![message.format()])
        .expect("postcard can encode all types that messages contain")
        .into()
}

/// Decodes the bytes from [`encode_message`].
///
/// # Errors
/// If the bytes are of a newer build, or damaged.
pub fn decode_message(bytes: &[u8]) -> Result<Message, MessageError> {
    match bytes.split_first() {
        Some((1..=MESSAGE_FORMAT, body)) => match postcard::take_from_bytes(body) {
            Ok((message, [])) => Ok(message),
            Ok(_) => Err(MessageError::Damaged(postcard::Error::DeserializeBadEncoding)),
            Err(error) => Err(MessageError::Damaged(error)),
        },
        Some((version, _)) => Err(MessageError::UnknownVersion(*version)),
        None => Err(MessageError::Empty),
    }
}

/// Creates an envelope that begins with message number `sequence`, signed by the sending Region.
pub(crate) fn signed_envelope(
    signer: &RegionSigner,
    route: &Route,
    sequence: u64,
    first: wire::Entry,
    further: Vec<wire::Entry>,
) -> Result<wire::Envelope, RegionSignatureError> {
    let wire::Entry { committed_at_ms, message, sealed, client_request } = first;
    let mut envelope = wire::Envelope {
        sequence,
        committed_at_ms,
        message,
        sealed,
        signature: Bytes::new(),
        client_request,
        further,
    };
    envelope.signature =
        signer.sign(SignatureDomain::LINK_MESSAGE, &envelope_text(route, &envelope))?.into();
    Ok(envelope)
}

/// Checks that the sending Region signed this envelope for this link.
pub(crate) fn verify_envelope(
    verifier: &RegionVerifier,
    route: &Route,
    envelope: &wire::Envelope,
) -> Result<(), RegionSignatureError> {
    verifier.verify(
        SignatureDomain::LINK_MESSAGE,
        &envelope_text(route, envelope),
        &envelope.signature,
    )
}

/// Returns the text that the receiving Region signs to offer a transport key for one session.
pub(crate) fn transport_key_text(
    route: &Route,
    session: &[u8],
    key: &wire::TransportKey,
) -> Vec<u8> {
    SignedText::for_route(route)
        .field(session)
        .field(&key.key_id)
        .field(&key.public_key)
        .field(&key.valid_for_ms.to_be_bytes())
        .0
}

/// Returns the text that a Region signs to name one of its groups.
pub(crate) fn group_text(cluster_id: &str, region: &Region, group: GroupId) -> Vec<u8> {
    SignedText(Vec::new())
        .field(cluster_id.as_bytes())
        .field(region.as_str().as_bytes())
        .field(&group.incarnation.0.to_be_bytes())
        .field(&group.founder.to_be_bytes())
        .field(&group.began_at.as_millis().to_be_bytes())
        .0
}

/// Returns the context of the proof in envelope `sequence` that the sender has key material.
pub(crate) fn proof_context(route: &Route, sequence: u64) -> Vec<u8> {
    SignedText::for_route(route).field(&sequence.to_be_bytes()).0
}

/// Returns the binding that the material of envelope `sequence` is sealed for.
pub(crate) fn transport_binding(
    route: &Route,
    reference: &MaterialReference,
    sequence: u64,
) -> TransportBinding {
    TransportBinding {
        account: reference.account,
        key_id: reference.key_id,
        material_id: reference.material_id,
        from: route.from.clone(),
        to: route.to.clone(),
        epoch: reference.epoch,
        sequence,
    }
}

/// Returns the binding that the secret of envelope `sequence` is sealed for.
pub(crate) fn secret_binding(
    route: &Route,
    reference: &SecretReference,
    sequence: u64,
) -> SecretTransportBinding {
    SecretTransportBinding {
        place: reference.secret_binding(),
        from: route.from.clone(),
        to: route.to.clone(),
        sequence,
    }
}

/// Returns the binding under which a Region stores the material.
pub(crate) fn material_binding(reference: &MaterialReference) -> MaterialBinding {
    MaterialBinding {
        account: reference.account,
        key_id: reference.key_id,
        material_id: reference.material_id,
    }
}

impl wire::Envelope {
    /// Returns all messages, in their order.
    pub fn entries(&self) -> impl Iterator<Item = wire::Entry> {
        let first = wire::Entry {
            committed_at_ms: self.committed_at_ms,
            message: self.message.clone(),
            sealed: self.sealed.clone(),
            client_request: self.client_request.clone(),
        };
        std::iter::once(first).chain(self.further.iter().cloned())
    }
}

/// One message without a client's request has the same text as in protocol version 2.
fn envelope_text(route: &Route, envelope: &wire::Envelope) -> Vec<u8> {
    let mut text = SignedText::for_route(route).field(&envelope.sequence.to_be_bytes());
    for entry in envelope.entries() {
        let has_request = !entry.client_request.is_empty();
        let optional_parts = u8::from(entry.sealed.is_some()) | u8::from(has_request) << 1;
        text = text
            .field(&entry.committed_at_ms.to_be_bytes())
            .field(&entry.message)
            .field(&[optional_parts]);
        if let Some(sealed) = &entry.sealed {
            text = text
                .field(&sealed.transport_key_id)
                .field(&sealed.encapsulated_key)
                .field(&sealed.ciphertext);
        }
        if has_request {
            text = text.field(&entry.client_request);
        }
    }
    text.0
}

/// Concatenated fields, each preceded by its length (8 bytes, big-endian).
struct SignedText(Vec<u8>);

impl SignedText {
    fn for_route(route: &Route) -> Self {
        Self(Vec::with_capacity(2048))
            .field(route.cluster_id.as_bytes())
            .field(route.from.as_str().as_bytes())
            .field(route.to.as_str().as_bytes())
    }

    fn field(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
        self.0.extend_from_slice(bytes);
        self
    }
}

#[cfg(test)]
mod tests {
    use meridian_crypto::random::random_bytes;
    use meridian_model::KeyId;

    use super::*;

    fn region(name: &str) -> Region {
        name.parse().expect("valid")
    }

    fn route() -> Route {
        Route { cluster_id: "c".into(), from: region("us-east-1"), to: region("us-west-2") }
    }

    fn message() -> Message {
        Message::ReplicaCreated(KeyId::multi_region([3; 16]))
    }

    #[test]
    fn a_message_survives_its_encoding_and_nothing_else_is_one() {
        let message = message();
        let bytes = encode_message(&message);
        assert_eq!(decode_message(&bytes).expect("encoded by this build"), message);
        assert!(matches!(decode_message(&[]), Err(MessageError::Empty)));
        assert!(matches!(decode_message(&[99, 1, 2]), Err(MessageError::UnknownVersion(99))));
        assert!(matches!(decode_message(&[MESSAGE_FORMAT, 250]), Err(MessageError::Damaged(_))));
        let longer = [&bytes[..], &[0]].concat();
        assert!(matches!(decode_message(&longer), Err(MessageError::Damaged(_))));
    }

    #[test]
    fn whatever_is_changed_in_an_envelope_or_its_route_breaks_the_signature() {
        let signer = RegionSigner::generate().expect("random");
        let sealed = wire::SealedMaterial {
            transport_key_id: random_bytes::<16>().expect("random").to_vec().into(),
            encapsulated_key: vec![1; 32].into(),
            ciphertext: vec![2; 49].into(),
        };
        let entry = wire::Entry {
            committed_at_ms: 1_000,
            message: encode_message(&message()),
            sealed: Some(sealed),
            client_request: vec![3; 9].into(),
        };
        let envelope =
            signed_envelope(&signer, &route(), 7, entry.clone(), vec![entry]).expect("signed");
        let verifies = |route: &Route, envelope: &wire::Envelope| {
            verify_envelope(signer.verifier(), route, envelope).is_ok()
        };
        assert!(verifies(&route(), &envelope));

        let changes: [fn(&mut wire::Envelope); 14] = [
            |envelope| envelope.client_request.clear(),
            |envelope| envelope.further.clear(),
            |envelope| envelope.further.push(wire::Entry::default()),
            |envelope| envelope.further[0].client_request.clear(),
            |envelope| envelope.further[0].sealed = None,
            |envelope| envelope.further[0].committed_at_ms += 1,
            |envelope| envelope.sequence += 1,
            |envelope| envelope.committed_at_ms += 1,
            |envelope| {
                envelope.message =
                    encode_message(&Message::ReplicaDeleted(KeyId::multi_region([3; 16])));
            },
            |envelope| envelope.sealed = None,
            |envelope| {
                envelope.sealed.as_mut().expect("has material").transport_key_id =
                    vec![0; 16].into();
            },
            |envelope| {
                envelope.sealed.as_mut().expect("has material").encapsulated_key =
                    vec![0; 32].into();
            },
            |envelope| {
                envelope.sealed.as_mut().expect("has material").ciphertext = vec![0; 49].into();
            },
            |envelope| envelope.signature = vec![0; 64].into(),
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut other = envelope.clone();
            change(&mut other);
            assert!(!verifies(&route(), &other), "change {number}");
        }
        let routes = [
            Route { cluster_id: "d".into(), ..route() },
            Route { from: region("eu-west-1"), ..route() },
            Route { to: region("eu-west-1"), ..route() },
        ];
        for other in &routes {
            assert!(!verifies(other, &envelope), "{other:?}");
        }
    }
}

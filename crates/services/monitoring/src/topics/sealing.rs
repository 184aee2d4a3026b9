//! Keeps the messages of a topic with `KmsMasterKeyId` out of the Raft log, snapshots and backups.
//!
//! The Region's domain key seals them, not the named key. Otherwise, whoever disables that key
//! would also stop the notification about it.

use std::collections::BTreeMap;

use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{Body, Content, Kind, Notification};
use serde::{Deserialize, Serialize};

use crate::Result;

/// The parts of a notification that its publisher has chosen. This is a stored format.
#[derive(Serialize, Deserialize)]
pub(super) struct Payload {
    pub(super) subject: Option<String>,
    pub(super) text: String,
    pub(super) attributes: BTreeMap<String, (String, String)>,
}

impl Payload {
    /// Returns `None` if the message is sealed, and `open` fails.
    pub(super) fn of(
        message: &Notification,
        open: impl FnOnce(&SecretBinding, &SealedSecret) -> Option<SecretBytes>,
    ) -> Option<Self> {
        match &message.message {
            Content::Plain(text) => Some(Self {
                subject: message.subject.clone(),
                text: text.clone(),
                attributes: message.attributes.clone(),
            }),
            Content::Sealed(sealed) => {
                postcard::from_bytes(open(&binding(message), sealed)?.expose()).ok()
            }
        }
    }
}

/// Seals a message if its topic asks for that, and all nodes can open it.
///
/// # Errors
/// The error of `seal`.
pub fn seal_if_required(
    state: &RegionState,
    message: &mut Notification,
    seal: impl FnOnce(&SecretBinding, &SecretBytes) -> Result<SealedSecret>,
) -> Result<()> {
    let topic = state.definition(message.account, Kind::Topic, &message.topic).map(|row| &row.body);
    let has_key =
        matches!(topic, Some(Body::Topic(attributes)) if attributes.contains_key("KmsMasterKeyId"));
    if has_key && let Some(payload) = Payload::of(message, |_, _| None) {
        let plain = postcard::to_stdvec(&payload).expect("postcard can encode strings");
        message.message =
            Content::Sealed(seal(&binding(message), &SecretBytes::copy_from(&plain))?);
        message.subject = None;
        message.attributes.clear();
    }
    Ok(())
}

fn binding(message: &Notification) -> SecretBinding {
    SecretBinding::Notification(message.account, message.id.clone())
}

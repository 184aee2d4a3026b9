//! Topics of SNS, and the delivery of their messages to webhooks.

pub(crate) mod api;
mod envelope;
pub(crate) mod policy;
mod retries;
mod sealing;
pub(crate) mod subscriptions;
mod urls;
mod webhook;

use std::collections::BTreeMap;

pub use envelope::{CERTIFICATE_PATH, Signer, SignerError};
use meridian_model::{AccountId, Timestamp};
use meridian_state::records::monitoring::{Content, Notification};
pub use retries::{Ending, Retries};
pub use sealing::seal_if_required;
pub use urls::{AllowedUrl, Receivers};
pub use webhook::{DeliveryError, Webhook};

/// Returns a notification without a subject and attributes.
pub(crate) fn notification(
    account: AccountId,
    topic: &str,
    id: String,
    at: Timestamp,
    message: String,
) -> Notification {
    Notification {
        account,
        topic: topic.to_owned(),
        id,
        at,
        subject: None,
        message: Content::Plain(message),
        attributes: BTreeMap::new(),
        is_deletion: false,
    }
}

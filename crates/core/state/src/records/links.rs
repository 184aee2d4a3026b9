//! Rows of the links with other Regions: outbox, position and health.

use meridian_model::{Region, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::messages::Message;

/// Differences that were found between another Region and this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkHealth {
    /// Compared digests of the other Region.
    pub compared: u64,
    /// Keys that differed, found by either Region.
    pub differing_keys: u64,
    /// Number of comparisons in which identities differed.
    pub differing_identities: u64,
    /// Time of the last difference; `None` if there was none.
    pub last_differed_at: Option<Timestamp>,
    /// Number of times that the messages for the other Region were dropped.
    pub trims: u64,
}

/// A message that waits for delivery to another Region. If `to` is this Region, it is an event that
/// waits to be published here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxRow {
    /// The receiving Region.
    pub to: Region,
    /// Sequence number within the link: 1, 2, 3, ... without gaps.
    pub sequence: u64,
    /// Commit time of the change that caused the message.
    pub committed_at: Timestamp,
    /// The message.
    pub message: Message,
}

/// Only this many of the oldest messages in an outbox may be sent. Their commit times have to fit
/// into one [`DroppedMessages`] row.
pub const SENDABLE_MAX: u64 = 8_192;

/// The same limit before storage format 16.
pub(crate) const SENDABLE_MAX_BEFORE_16: u64 = 1_024;

/// What is left of a dropped outbox until the receiver has reported its position. Nothing is sent
/// meanwhile, so a receiver that has applied any other message has it from a lost history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedMessages {
    /// The receiving Region.
    pub to: Region,
    /// Sequence number of the oldest message that wasn't acknowledged.
    pub first: u64,
    /// Commit times of that message and the following ones, as far as they may have been sent.
    pub commit_times: Vec<Timestamp>,
}

impl DroppedMessages {
    /// Returns whether message number `sequence` belongs to the history that ends with these. Only
    /// its commit time tells it from a message with the same number in another history.
    #[must_use]
    pub fn follow_or_include(&self, sequence: u64, time: Option<Timestamp>) -> bool {
        let was_acknowledged = sequence < self.first;
        let mut sent = (self.first..).zip(&self.commit_times);
        was_acknowledged
            || sent.any(|(number, own)| number == sequence && time.is_none_or(|it| it == *own))
    }
}

/// Positions of the link with another Region, in both directions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkCursor {
    /// Sequence number of the newest message that was added to the outbox for that Region.
    pub last_sent: u64,
    /// Sequence number of the newest message from that Region that was applied here.
    pub last_applied: u64,
    /// Commit time of that message in the sending Region.
    pub last_applied_committed_at: Timestamp,
}

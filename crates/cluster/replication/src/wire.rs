//! The wire format of links, generated from `proto/link.proto`, and the limits of its frames.

// generated; the fields are documented in the .proto file
#![allow(missing_docs, clippy::pedantic, unreachable_pub)]

use meridian_model::NodeId;

tonic::include_proto!("meridian.link.v1");

/// Oldest protocol version that this build supports.
pub const VERSION_MIN: u32 = 2;
/// Newest protocol version that this build supports.
pub const VERSION_MAX: u32 = 3;
/// The version from which an envelope can hold several messages, and clients' requests.
pub(crate) const VERSION_WITH_BATCHES: u32 = 3;

/// Maximum number of messages in an envelope, which the receiver applies without a break.
pub(crate) const ENVELOPE_MESSAGES_MAX: usize = 256;

/// Maximum number of bytes in flight on a link. The last envelope may exceed it.
pub const WINDOW_BYTES: usize = 4 << 20;

/// The least that a frame takes of the window, because handling it costs memory too.
pub(crate) const FRAME_BYTES_MIN: usize = 1 << 10;

/// Maximum size of a request or a response of [`ask`](crate::Replicator::ask), in bytes. The
/// largest message is much smaller: a new replica with its policy, tags and description is one row
/// of the state, which is below 64 KiB.
pub const ASK_BYTES_MAX: usize = 1024 * 1024;

/// Length of a session ID in bytes.
pub(crate) const SESSION_ID_LEN: usize = 16;

/// Decodes a node ID from the wire, where 0 means that the leader is not known.
pub(crate) fn decode_leader(leader: u64) -> Option<NodeId> {
    (leader != 0).then_some(NodeId(leader))
}

impl LinkFrame {
    /// Creates a frame with this body.
    #[must_use]
    pub fn new(body: impl Into<link_frame::Body>) -> Self {
        Self { body: Some(body.into()) }
    }

    /// Returns how much of the window this frame takes.
    pub(crate) fn weight(&self) -> usize {
        prost::Message::encoded_len(self).max(FRAME_BYTES_MIN)
    }
}

macro_rules! body {
    ($($kind:ident)+) => {
        $(impl From<$kind> for link_frame::Body {
            fn from(body: $kind) -> Self {
                Self::$kind(body)
            }
        })+
    };
}

body! { Hello Welcome NotLeader Envelope Ack Heartbeat HeartbeatAck TransportKey Refused }

impl Reason {
    /// Returns the label of the reason in metrics and logs.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Unspecified => "unspecified",
            Self::Protocol => "protocol",
            Self::Version => "version",
            Self::Cluster => "cluster",
            Self::Route => "route",
            Self::Certificate => "certificate",
            Self::Signature => "signature",
            Self::Sequence => "sequence",
            Self::Message => "message",
            Self::TransportKey => "transport_key",
            Self::Material => "material",
            Self::Sealed => "sealed",
            Self::Superseded => "superseded",
            Self::Unavailable => "unavailable",
            Self::Group => "group",
        }
    }
}

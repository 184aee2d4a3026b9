//! The wire format of links, generated from `proto/link.proto`, and the limits of its frames.

// generated; the fields are documented in the .proto file
#![allow(missing_docs, clippy::pedantic, unreachable_pub)]

use meridian_model::NodeId;

tonic::include_proto!("meridian.link.v1");

/// Oldest protocol version that this build supports. Since version 2, both sides send the newest
/// message format that they can read, and material is sealed with one secret per transport key.
pub const VERSION_MIN: u32 = 1;
/// Newest protocol version that this build supports.
pub const VERSION_MAX: u32 = 2;

/// Maximum size of a request or a response of [`ask`](crate::Replicator::ask), in bytes. The
/// largest message is much smaller: a new replica with its policy, tags and description is one row
/// of the state, which is below 64 KiB.
pub const ASK_BYTES_MAX: usize = 1024 * 1024;

/// Length of a session ID in bytes.
pub(crate) const SESSION_ID_LEN: usize = 16;

/// Newest message format that builds of protocol version 1 can read. They do not send it.
const VERSION_1_MESSAGE_FORMAT: u8 = 3;

/// Returns the newest message format that the other side can read, from the value in its Hello or
/// Welcome.
pub(crate) fn decode_message_format(named: u32) -> u8 {
    if named == 0 { VERSION_1_MESSAGE_FORMAT } else { u8::try_from(named).unwrap_or(u8::MAX) }
}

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

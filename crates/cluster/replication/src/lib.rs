//! Replication between Regions: links that carry the outbox of one Region to the state machine of
//! another.
//!
//! The leader of each Region runs one link to every other Region: a gRPC stream over mutual TLS. On
//! it, the leader sends its outbox in order, and the leader of the other Region acknowledges the
//! messages that it has applied. After any interruption (of the connection, of either leader, or of
//! both), a link resumes after the last applied message.
//!
//! Layers, the highest one first. A module uses only its own layer and those below.
//!
//! | layer | contents |
//! |---|---|
//! | [`replicator`] | the links of one node: start, status, shutdown, changes of Regions |
//! | [`backup_calls`] | calls to the nodes that keep this Region's continuous backup |
//! | `send` | the sending side: sessions, maintenance of the outbox, lag, requests |
//! | `receive` | the receiving side: handshake, sessions, answers |
//! | `link` | what both sides share: settings, connections, [`status`], [`metrics`] |
//! | [`envelope`], [`local`] | messages and [`transport_keys`]; the own Region |
//! | [`wire`] | frames, generated from `proto/link.proto` |
//!
//! Not in this crate: the meaning of messages (`state`), the choice of the domain key that seals
//! material (the layer above), and messages of a Region to itself, which its own event publisher
//! takes from the outbox.
//!
//! Always true: material leaves a Region only sealed to a key that the other Region signed for this
//! session; a message is applied exactly once and in order, or not at all.

pub mod backup_calls;
pub mod envelope;
mod link;
pub mod local;
mod receive;
pub mod replicator;
mod send;
pub mod wire;

pub use envelope::transport_keys;
pub use envelope::transport_keys::TransportKeyLimits;
pub use link::config::LinkTiming;
pub use link::dialer::{InvalidAddress, PeerAddress};
pub use link::introductions::Introduced;
pub use link::metrics::LinkMetrics;
pub use link::offers::PendingOffer;
pub use link::status::{
    IncomingStatus, LagSummary, LinkProblem, LinkStatus, OutgoingStatus, VersionRange,
};
pub use link::{metrics, status};
pub use local::{
    AskHandler, CannotAnswer, LocalRegion, MaterialResealer, NotCurrent, ProposeError, ResealError,
};
pub use receive::receiver::LinkServer;
pub use receive::witness::WitnessServer;
pub use replicator::{PeersChanged, Replicator, ReplicatorConfig};
pub use send::acquaintance::Acquaintance;
pub use send::ask::AskError;
pub use send::greeting::{Backlog, Greeting, NoGreeting};
pub use send::membership::Membership;
pub use send::offline::call_offline;
pub use send::set_lag::KeyLag;

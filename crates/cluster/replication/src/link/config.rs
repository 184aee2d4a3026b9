//! Settings of the links of a node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Clock, Region};
use meridian_pki::tls::PeerTls;
use meridian_pki::{Authority, RegionIdentity};
use meridian_system::fault_gate::FaultGate;
use meridian_system::pace::paced;

use crate::envelope::transport_keys::TransportKeyLimits;
use crate::link::dialer::PeerAddress;
use crate::link::metrics::LinkMetrics;

/// Configuration of the links of a node.
pub struct ReplicatorConfig {
    /// Name of the cluster, equal in every Region. Envelopes of another cluster are refused.
    pub cluster_id: String,
    /// Addresses of the nodes of every other Region. An entry for this Region is ignored.
    pub peers: BTreeMap<Region, Vec<PeerAddress>>,
    /// This node's certificate, which contains its name, for mutual TLS with nodes of other
    /// Regions.
    pub tls: PeerTls,
    /// Identity of this Region. Without it, no session starts before
    /// [`set_identity`](crate::Replicator::set_identity) is called.
    pub identity: Option<RegionIdentity>,
    /// Checks the identities of other Regions.
    pub authority: Authority,
    /// Faults to inject; `NoFaults` in production.
    pub gate: Arc<dyn FaultGate>,
    /// Clock for commands and for the measurement of lag.
    pub clock: Arc<dyn Clock>,
    /// Metrics that the links update.
    pub metrics: LinkMetrics,
    /// Timeouts, intervals and limits.
    pub timing: LinkTiming,
    /// Seed for the random part of the pauses between attempts.
    pub jitter_seed: u64,
}

/// Timeouts, intervals and limits of links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkTiming {
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// A session ends if no frame arrives for this time. At least three heartbeats.
    pub silence_max: Duration,
    /// Timeout for a connection with its handshake, and for one attempt of a request.
    pub connect: Duration,
    /// Pause after the first failure. It doubles with each further failure.
    pub backoff_min: Duration,
    /// Maximum pause after a failure that needs an operator. Other pauses are shorter.
    pub backoff_max: Duration,
    /// Acknowledged messages are removed from the outbox after this time without a new
    /// acknowledgement, or as soon as there are 64 of them.
    pub acknowledge_after: Duration,
    /// See [`TransportKeyLimits`].
    pub transport_keys: TransportKeyLimits,
    /// Maximum number of messages in the outbox of a Region that acknowledges nothing. If there
    /// are more, the outbox is trimmed.
    pub outbox_max: u64,
    /// Minimum time without an acknowledgement before an outbox is trimmed.
    pub stalled_after: Duration,
    /// Maximum number of other messages that may precede the revocations and identities for which a
    /// starting Region waits. If there are more, the outbox is trimmed. A resynchronization alone
    /// keeps up to 750 there.
    pub delaying_messages_max: u64,
    /// Interval between comparisons of the shared state with another Region.
    pub digest_every: Duration,
}

impl Default for LinkTiming {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(500),
            silence_max: Duration::from_secs(3),
            connect: Duration::from_secs(3),
            backoff_min: Duration::from_millis(50),
            backoff_max: paced(Duration::from_secs(5)),
            acknowledge_after: Duration::from_millis(50),
            transport_keys: TransportKeyLimits::default(),
            outbox_max: 100_000,
            stalled_after: Duration::from_mins(1),
            delaying_messages_max: 2_000,
            digest_every: Duration::from_mins(1),
        }
    }
}

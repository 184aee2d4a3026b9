//! Limits on the resources that a client can use before it is authenticated.
//!
//! All defaults suit unmodified AWS SDKs. The configuration of a node can change the limits that
//! depend on the machine.

use std::time::Duration;

/// Limits of a server: sizes, numbers and times.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum length of a request body. The longest valid request is much shorter: a key policy
    /// of 32 KiB, as a JSON string within JSON, with 50 tags and a description.
    pub body_bytes_max: usize,
    /// Maximum length of a request head with all header fields. Session tokens take up to 8 KiB of
    /// it.
    pub head_bytes_max: usize,
    /// Maximum number of header fields. SDKs send about fifteen.
    pub header_fields_max: usize,
    /// Maximum time from the first to the last byte of a request head, and for a TLS handshake.
    pub head_time_max: Duration,
    /// Maximum time from the end of a request head to the end of the body.
    pub body_time_max: Duration,
    /// Maximum time that a connection may be idle. SDKs keep idle connections for 20 to 60 s.
    pub idle_time_max: Duration,
    /// Maximum number of connections that one listener serves at once. Further ones wait in the
    /// kernel's backlog.
    pub connections_max: usize,
    /// Maximum number of these connections from one address. All clients behind a proxy have the
    /// same address.
    pub connections_per_address_max: usize,
    /// Maximum number of concurrent requests on one HTTP/2 connection.
    pub streams_max: u32,
    /// Maximum memory for all open HTTP/2 requests. One address can use up to half.
    pub streams_bytes_max: usize,
    /// Maximum number of bodies longer than [`BODY_BYTES_SMALL`] that arrive at once, over all
    /// connections.
    pub large_bodies_max: usize,
    /// Maximum memory for shorter bodies that arrive in pieces, over all connections. By default
    /// it is more than one address can use over HTTP/1.1.
    pub short_bodies_bytes_max: usize,
    /// Maximum time that a shutdown waits for running requests.
    pub shutdown_time_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            body_bytes_max: 1 << 20,
            head_bytes_max: 64 << 10,
            header_fields_max: 100,
            head_time_max: Duration::from_secs(10),
            body_time_max: Duration::from_secs(30),
            idle_time_max: Duration::from_secs(75),
            connections_max: 10_000,
            connections_per_address_max: 5_000,
            streams_max: 32,
            streams_bytes_max: 256 << 20,
            large_bodies_max: 256,
            short_bodies_bytes_max: 512 << 20,
            shutdown_time_max: Duration::from_secs(10),
        }
    }
}

/// Maximum length of a body that does not count as large. Requests for cryptographic operations are
/// much shorter.
pub const BODY_BYTES_SMALL: usize = 64 << 10;

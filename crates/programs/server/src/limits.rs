//! Limits on the resources that a client can use before it is authenticated.
//!
//! All defaults suit unmodified AWS SDKs. The limits on connections and memory follow the
//! [`Capacity`] of the process, so that clients can't take the file descriptors that a node needs,
//! or more than half of its memory.

use std::time::Duration;

use meridian_system::capacity::Capacity;

/// The limit on connections if the process has room for them, and nobody has set another.
pub const CONNECTIONS_DEFAULT: usize = 10_000;
/// The most that a client can make one connection hold: the HTTP/2 window, a head, and TLS records.
const CONNECTION_BYTES: usize = 384 << 10;
/// Enough for a few Prometheus servers and health checkers.
const MONITORING_CONNECTIONS_MAX: usize = 256;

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
    /// How long a connection must have been idle before it is closed to make room for another. In
    /// this time, a client can send its first request, or read its last response.
    pub idle_time_min: Duration,
    /// Maximum number of connections that a listener serves at once, over all its ports. If none of
    /// them is idle, further ones wait in the kernel's backlog.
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
    /// Maximum memory for shorter bodies that arrive in pieces, over all connections.
    pub short_bodies_bytes_max: usize,
    /// Maximum time that a shutdown waits for running requests.
    pub shutdown_time_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self::with_connections(CONNECTIONS_DEFAULT)
    }
}

impl Limits {
    /// Returns the limits for clients, with as many of the `wanted` connections as this process has
    /// room for.
    #[must_use]
    pub fn with_connections(wanted: usize) -> Self {
        Self::within(Capacity::of_process(), wanted)
    }

    /// Returns the limits for the monitoring port. It has connections of its own, so that it keeps
    /// answering while clients use all of theirs.
    #[must_use]
    pub fn for_monitoring() -> Self {
        let capacity = Capacity::of_process();
        let wanted = capacity.monitoring_connections().min(MONITORING_CONNECTIONS_MAX);
        let limits =
            Self::within(Capacity { memory_bytes: capacity.memory_bytes / 8, ..capacity }, wanted);
        // Health checks and Prometheus often come from the same address.
        Self { connections_per_address_max: limits.connections_max, ..limits }
    }

    /// Connections get a quarter of the memory. Open requests, short bodies and long bodies get a
    /// thirty-second each.
    fn within(capacity: Capacity, wanted_connections: usize) -> Self {
        let by_memory = (capacity.memory_bytes / 4 / CONNECTION_BYTES).max(1);
        let connections_max = wanted_connections.min(capacity.client_connections()).min(by_memory);
        let share_bytes = capacity.memory_bytes / 32;
        let body_bytes_max = 1 << 20;
        Self {
            body_bytes_max,
            head_bytes_max: 64 << 10,
            header_fields_max: 100,
            head_time_max: Duration::from_secs(10),
            body_time_max: Duration::from_secs(30),
            idle_time_max: Duration::from_secs(75),
            idle_time_min: Duration::from_secs(1),
            connections_max,
            connections_per_address_max: connections_max.div_ceil(2),
            streams_max: 32,
            streams_bytes_max: share_bytes.min(256 << 20),
            large_bodies_max: (share_bytes / body_bytes_max).clamp(1, 256),
            short_bodies_bytes_max: share_bytes.min(512 << 20),
            shutdown_time_max: Duration::from_secs(10),
        }
    }

    /// Logs the limit on connections if the process has no room for the `wanted` number.
    pub fn log_if_below(&self, wanted: usize) {
        let Capacity { open_files, memory_bytes } = Capacity::of_process();
        if self.connections_max < wanted {
            tracing::info!(
                connections_max = self.connections_max,
                open_files,
                memory_mib = memory_bytes >> 20,
                "open files or memory limit the number of client connections"
            );
        }
    }
}

/// Maximum length of a body that does not count as large. Requests for cryptographic operations are
/// much shorter.
pub const BODY_BYTES_SMALL: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_follow_the_open_files_and_the_memory() {
        for (open_files, memory_mib, connections) in
            [(65_536, 16_384, 10_000), (1_024, 16_384, 256), (65_536, 1_024, 682), (1_024, 64, 42)]
        {
            let capacity = Capacity { open_files, memory_bytes: memory_mib << 20 };
            let limits = Limits::within(capacity, CONNECTIONS_DEFAULT);
            assert_eq!(limits.connections_max, connections);
            let held = limits.connections_max * CONNECTION_BYTES
                + limits.streams_bytes_max
                + limits.short_bodies_bytes_max
                + limits.large_bodies_max * limits.body_bytes_max;
            assert!(held < capacity.memory_bytes / 8 * 3, "{capacity:?}");
        }
    }
}

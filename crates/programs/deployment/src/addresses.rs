//! Peer addresses of nodes, `HOST:PORT`, and the hosts in them.

use std::net::IpAddr;

use meridian_model::NodeName;

/// Returns whether `address` is a host name or IP address with a port above 0.
#[must_use]
pub fn is_host_and_port(address: &str) -> bool {
    let parts = address.rsplit_once(':').map(|(host, port)| (host, port.parse::<u16>()));
    parts.is_some_and(|(host, port)| !host.is_empty() && port.is_ok_and(|port| port > 0))
}

/// Replaces `{region}` and `{node}` in `template`.
pub(crate) fn expand(template: &str, name: &NodeName) -> String {
    template.replace("{region}", name.region.as_str()).replace("{node}", &name.node.to_string())
}

/// Returns the DNS name in `address`, for a certificate.
pub(crate) fn host_names(address: &str) -> Vec<String> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    if host.parse::<IpAddr>().is_ok() { Vec::new() } else { vec![host.to_owned()] }
}

/// Returns the IP address in `address`, for a certificate.
pub(crate) fn host_ips(address: &str) -> Vec<IpAddr> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.parse().into_iter().collect()
}

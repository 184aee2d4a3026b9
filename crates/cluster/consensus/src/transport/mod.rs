//! Connections between nodes: TLS, the listener, calls of peers with their messages, and injected
//! faults.

pub(crate) mod group_name;
pub(crate) mod listener;
pub(crate) mod old_nodes;
pub(crate) mod peers;
mod refusals;
pub(crate) mod streams;
pub(crate) mod wire;

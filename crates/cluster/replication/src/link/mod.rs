//! What both directions of a link share. `context` holds it for one node; the other modules are its
//! parts: settings, connections, status, metrics and log messages.

pub(crate) mod backoff;
pub(crate) mod config;
pub(crate) mod context;
mod data_loss;
pub(crate) mod dialer;
pub(crate) mod fault_gate;
pub(crate) mod fencing;
pub(crate) mod gauges;
pub(crate) mod introductions;
pub(crate) mod log;
pub mod metrics;
pub(crate) mod offers;
pub(crate) mod readings;
pub mod status;

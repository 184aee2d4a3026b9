//! The KMS API.

pub(crate) mod dispatch;
mod expiry_metrics;
mod key_store_jobs;
mod key_store_metrics;
pub(crate) mod operations;
mod service_events;
mod usage;

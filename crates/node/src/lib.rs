//! Nodes: configuration, start and end, and local clusters of several nodes in one process.

pub mod admin_handlers;
pub mod api_authority;
mod api_tls;
pub mod attestation;
mod backups;
pub mod certificates;
pub mod clock_control;
pub mod cluster_files;
pub mod config;
pub mod drill;
pub mod endpoint;
mod first_administrator;
pub mod local_cluster;
pub mod local_tls;
pub mod logging;
pub mod node;
pub mod openid_issuers;
mod process_gauges;
pub mod region_identity;
mod reloading;
pub mod seal;
pub mod secrets_on_disk;
pub mod simulated_links;
mod system_clock;
pub mod temporary_folder;
mod unsealing;
pub mod version;

pub use system_clock::SystemClock;

//! A running node: its configuration, its start and its end.

pub mod admin_handlers;
mod api_tls;
pub mod attestation;
pub mod backups;
pub mod certificates;
pub mod config;
pub mod console;
mod disk_probes;
pub mod endpoint;
mod first_administrator;
mod first_start;
mod flag_gauge;
pub mod logging;
pub mod maintenance;
mod needed_files;
pub mod node;
pub mod openid_issuers;
mod process_gauges;
mod region_identity;
mod reloading;
pub mod seal;
mod settings;
mod shipping;
mod slot_watch;
mod unsealing;
pub mod version;
pub mod witness;

//! The services of a node. Each one authorizes, executes and records its requests.
//!
//! A node has one [`Services`]. Cryptography and reads run on the node that receives the request,
//! on its newest applied state. Changes go to the leader of the Region, which authorizes them again
//! and proposes one command each.
//!
//! Each layer uses only the ones below it:
//!
//! | layer | content |
//! |---|---|
//! | [`peers`] | messages from other nodes and Regions |
//! | [`services`] | the construction of all services |
//! | [`console`], [`scheduler`] | the console's operations; background work |
//! | [`admin`] | requests of operators |
//! | [`kms`] | KMS |
//! | [`monitoring`] | audit search, metrics, alarms, events and quotas |
//! | [`iam`] | IAM and STS |
//! | [`authenticator`] | the lookup of access keys and sessions |
//! | [`credential_usage`] | the last uses of access keys and roles |
//! | [`changes`], [`audit`], [`freshness`] | commits and forwarding, audit records, waiting for recent state |
//! | [`queries`] | work within the caller's share of the node |
//! | [`node`] | the context that all services share |
//! | [`authorization`], [`credentials`] | decisions about keys and credentials, without I/O |
//! | [`configuration`], [`exclusion`] | what a configuration may change; removal from the cluster |
//!
//! Large public futures are boxed. Otherwise every crate that awaits one would compile it again.
//!
//! Not here: HTTP and signatures (see `server` and `aws_protocol`), and the Raft engine (see
//! `consensus`).

mod admin;
#[cfg(test)]
mod api_coverage;
mod audit;
mod audit_context;
mod authenticator;
mod authorization;
mod backlog;
mod changes;
mod configuration;
mod console;
mod credential_usage;
mod credentials;
mod exclusion;
mod freshness;
mod iam;
mod issuer_keys;
mod key_ring;
mod key_workers;
mod kms;
mod monitoring;
mod node;
mod pages;
mod peers;
mod pending_usage;
mod queries;
mod refusal_rates;
mod scheduler;
mod services;

pub use admin::{Admin, BackupSource, Monitor, OperatorEvent, challenge_in, challenge_request};
pub use audit::EVENT_SOURCE;
pub use authenticator::Authenticator;
pub use authorization::simulation::simulate;
pub use configuration::{
    BACKUP_RETENTION, Configuration, REQUIRE_APPROVALS, SettingDigests, setting_digest,
};
pub use console::{ConsoleBackend, SignIn, SignInError};
pub use credentials::{SessionGrant, SessionHolder, TemporaryCredentials, check_current};
pub use iam::Iam;
pub use issuer_keys::IssuerKeys;
pub use key_ring::KeyRing;
pub use key_workers::rsa_key_pool::Prefill;
pub use key_workers::{KeyWorkers, KeyWorkersConfig};
pub use kms::Kms;
pub use kms::dispatch::managed_keys::can_change;
pub use kms::operations::seed::SeedKey;
pub use meridian_api_types::admin::ContinuousBackup;
pub use meridian_api_types::admin::{Operator, Simulation};
pub use monitoring::gaps::run_trail_reports;
pub use monitoring::{Monitoring, Questions};
pub use node::BackupStreams;
pub use node::{FirstAdministrator, NodeContext, OnStale, Readiness, ServiceConfig};
pub use peers::Forwarding;
pub use scheduler::Scheduler;
pub use scheduler::plans::record_plan_event;
pub use services::{LocalFiles, Services};

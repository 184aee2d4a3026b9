//! The operations of the service: authorize, execute, record.
//!
//! Each node has one [`Service`]. Cryptography and reads run on the node that receives the request,
//! on its newest applied state. Changes go to the leader of the Region, which authorizes them again
//! and proposes one command each.
//!
//! Each layer uses only the ones below it:
//!
//! | layer | content |
//! |---|---|
//! | [`replication_adapter`] | links with other Regions |
//! | [`console`] | sign-in, and the operations of the console |
//! | [`background`], [`admin`] | scheduled work, requests of operators |
//! | [`dispatch`], [`monitoring`] | the handler of each KMS operation; audit search, metrics, alarms, events and quotas |
//! | [`iam`] | IAM and STS |
//! | [`operations`] | the KMS operations, by resource |
//! | [`changes`] | plans, commits and forwarding to the leader |
//! | [`authorization`] | access to a key: policies, grants and conditions |
//! | [`credentials`], [`audit`], [`freshness`] | access keys and sessions, audit records, waiting for recent state |
//! | [`node`] | the objects that all requests on a node share |
//!
//! Not here: HTTP and signatures (see `server` and `identity`), and the Raft engine (see
//! `consensus`).

mod admin;
#[cfg(test)]
mod api_coverage;
mod audit;
mod audit_context;
mod authenticator;
mod authorization;
mod changes;
mod console;
mod credentials;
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
mod refusal_rates;
mod route;
mod scheduler;

pub use admin::{BackupSource, Monitor, OperatorEvent};
pub use audit::EVENT_SOURCE;
pub use authorization::simulation::simulate;
pub use changes::forwarding::Forwarding;
pub use console::{SignIn, SignInError};
pub use credentials::{SessionGrant, SessionHolder, TemporaryCredentials, check_current};
pub use issuer_keys::IssuerKeys;
pub use key_ring::KeyRing;
pub use key_workers::rsa_key_pool::Prefill;
pub use key_workers::{KeyWorkers, KeyWorkersConfig};
pub use kms::dispatch::managed_keys::can_change;
pub use meridian_api_types::admin::{Operator, Simulation};
pub use monitoring::Questions;
pub use node::{FirstAdministrator, LocalFiles, OnStale, Readiness, Service, ServiceConfig};
pub use operations::seed::SeedKey;
pub use route::Route;
pub use scheduler::plans::record_plan_event;

//! CloudFormation for test clusters. It is a client of the public API, and runs in the gateway.
//!
//! `host` picks out the requests, and `authorization` has a node verify, authorize and record each
//! one. `api` decides what a request does to the `stacks`, with a `plan` of its `template`. The
//! `engine` then carries that out: it gets the requests for each type from `resources`, and sends
//! them through the `client`. `skipping` decides what both leave out. `bootstrap` has the parts of
//! S3 and SSM that the CDK needs, and `service` holds it all together.
//!
//! Always true: a stack has only the permissions of its caller or of a role that the caller may
//! pass, a resource is created at most once, and nothing is sent before the intent to send it is on
//! disk.

mod api;
mod authorization;
mod bootstrap;
mod client;
mod engine;
mod error;
mod host;
mod plan;
mod resources;
mod service;
mod skipping;
mod stacks;
mod template;

pub use bootstrap::{answer_for_parameter, may_read_parameter};
pub use host::{WithCloudFormation, is_for_cloudformation};
pub use plan::check_template;
pub use service::{CloudFormation, Settings};
pub use stacks::store::StoreError;

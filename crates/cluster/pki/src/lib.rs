//! The certificates of a cluster, and the statements that Regions and operators sign with them.
//!
//! [`tls`] has the CA and mutual TLS between nodes. A [`RegionIdentity`] signs for a Region, and an
//! [`OperatorKey`] for an operator; the [`Authority`] verifies both.
//!
//! The crate knows nothing about Raft, so clients and deployment tools can use it.

mod authority;
mod plans;
mod refusals;
mod signed_action;
pub mod signed_promotions;
pub mod tls;

pub use authority::{Authority, CertificateError, Certificates, RegionIdentity, ReloadError};
pub use plans::Notary;
pub use refusals::{CertificateDefect, RefusedCertificate};
pub use signed_action::{ActionError, SignedAction};
pub use signed_promotions::{OperatorKey, OperatorKeyError, SignedPromotionError};

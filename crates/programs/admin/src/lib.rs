//! Access of operators to a node: a Unix socket that only its owner can open and, if configured,
//! mutual TLS with operator certificates. Both use the same protocol. Clients cannot use them.
//!
//! One request per connection: `POST /v1/admin` with a request of `api_types` as JSON. The response
//! is JSON: the result with status 200, or a refusal. A backup is a stream of bytes. See
//! docs/adr/0019.
//!
//! [`AdminClient::call`] sends one request. Tasks that need several are functions: [`promote`],
//! [`admit`], [`FailingBack::run`], [`remove_region`], [`change_members`], [`cluster_statuses`] and
//! [`back_up`]. They print nothing, report progress to a callback, and return a value that
//! describes the whole result.
//!
//! Not here: the operations on a Region (`service`) and on a whole process (`node`). Both are
//! called through [`Administrator`].
//!
//! Always true: bytes, headers, time and number of connections are limited before a request is
//! processed. Only senders that can open the socket, or have an operator certificate of the
//! cluster's authority, get a response.

mod administrator;
mod admission;
mod backup;
mod client;
mod cluster;
mod fail_back;
mod identity_home;
mod key_sets;
mod listener;
mod members;
mod plain_admission;
mod promotion;
mod region_removal;
mod status;
pub mod tls;

pub use administrator::{Administrator, Download};
pub use admission::{Admission, admit, plan_admissions, settle_identities};
pub use backup::{BackupError, BackupEvent, StoredBackup, back_up};
pub use client::{AdminClient, ClientError, NodeAddress, OwnNode};
pub use cluster::ClusterSurvey;
pub use fail_back::{FailingBack, Returned};
pub use identity_home::{HomeError, IdentityComparison};
pub use key_sets::KeySetError;
pub use listener::{AdminListener, SOCKET_FILE_NAME};
pub use members::{
    MemberChange, MemberError, MemberEvent, MemberPlan, Membership, NewNode, change_members,
    plan_member_change,
};
pub use meridian_api_types::admin::Passphrase;
pub use meridian_pki::{OperatorKey, SignedAction};
pub use meridian_state::records::quorum::is_counted;
pub use plain_admission::{Obstacle, admit_if_plain};
pub use promotion::{
    Promotion, PromotionError, PromotionEvent, PromotionOutcome, Signer, SigningError,
    plan_promotion, promote,
};
pub use region_removal::{RegionRemoval, RemovalEvent, remove_region};
pub use status::{
    LostChanges, RegionResult, StatusError, cluster_statuses, key_set_statuses, lost_changes,
    outage, region_statuses,
};

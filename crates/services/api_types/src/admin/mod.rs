//! Requests of operators, and the responses of nodes.
//!
//! A client sends a type of [`calls`], which names the type of its response. A node receives an
//! [`AdminRequest`], and returns a [`Response`] or a [`Refusal`].
//!
//! Not here: I/O (see `admin`) and the execution of requests (see `service` and `node`).
//!
//! Always true: the JSON of these types is understood by the nodes and programs of all released
//! versions. The only secret in it is a [`Passphrase`]. Sizes are limited by [`REQUEST_BYTES_MAX`]
//! and [`LISTED_MAX`].

mod accounts;
mod administration;
mod backups;
pub mod calls;
mod failover;
mod listed;
mod losses;
mod monitoring;
mod node_status;
mod passphrase;
mod plans;
mod policies;
mod readiness;
mod region_facts;
mod request;
mod response;
mod set_aside;
mod status;

pub use accounts::{
    AccountStatus, ControlPolicy, CreateAccount, ManageAccounts, ManageUnits, NewAccount,
    UnitStatus,
};
pub use administration::{Administration, Operator};
pub use backups::{BackupDestination, ContinuousBackup};
pub use calls::AdminCall;
pub use failover::{
    IdentityHome, IdentityStatus, KeySetProgress, LostIdentity, LostKeyChange, PromotedKey,
    PromotedKeys, PromotedPage, Removal, SIGNED_ROLES_MAX, SignedRole, SignedRoles, Signing,
};
pub use listed::{LISTED_MAX, Listed};
pub use losses::Loss;
pub use monitoring::{
    AskWitnesses, AuditPage, ManageQuotas, PendingQuota, QuotaStatus, Quotas, SearchAudit,
    Testimony,
};
pub use node_status::{CertificateStatus, NodeStatus};
pub use passphrase::{PASSPHRASE_CHARACTERS_MIN, Passphrase, PassphraseTooShort};
pub use plans::{FailoverStatus, PlanStatus, StandbyStatus, WitnessStatus};
pub use policies::{
    KeyInPolicy, PolicyCheck, RefusedPolicy, Simulated, SimulatedDecision, SimulatedGrant,
    SimulatedStatement, Simulation,
};
pub use readiness::{
    GapKind, GrantScope, KeyAccess, ReadinessGap, Replica, policy_for_replica, readiness_gaps,
};
pub use request::{AdminRequest, REQUEST_BYTES_MAX, Request};
pub use response::{Leader, Refusal, RenewedSessionKeys, Response};
pub use set_aside::{Difference, ManageSetAside, Properties, SetAsideChange, SetAsideChanges};
pub use status::{
    ActionStatus, Health, IncomingLink, KeySetLag, KeySetStatus, Lag, Link, Member, MemberReport,
    MissingChange, OutgoingLink, PendingPrimary, PendingVersion, QuorumStatus, RecoveryStatus,
    RegionStatus, ReservedReplica, TakenOver,
};

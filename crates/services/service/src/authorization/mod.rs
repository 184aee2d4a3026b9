//! Authorization: decides whether a caller may perform an operation on a key, and collects data for
//! the audit record.

pub(crate) mod access;
pub(crate) mod caller_policies;
pub(crate) mod conditions;
pub(crate) mod grant_tokens;
pub(crate) mod key_policies;
pub(crate) mod policy_cache;
pub(crate) mod principals;
pub(crate) mod service_calls;
pub(crate) mod set_aside;
pub(crate) mod simulation;

//! Changes: the leader authorizes and plans each one, and commits it as one command.

mod backpressure;
mod backup;
pub(crate) mod commit;
pub(crate) mod forwarding;
pub(crate) mod plan;
pub(crate) mod region_requests;
pub(crate) mod room;
mod shared;
pub(crate) mod signed_calls;

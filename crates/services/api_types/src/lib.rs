//! Requests and responses of Meridian's own APIs, which AWS doesn't have.
//!
//! [`admin`] has those of operators, and [`console`] those of the web console. The crate does no
//! I/O, so both the servers and their clients can depend on it.

pub mod admin;
pub mod console;

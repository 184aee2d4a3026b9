//! Time: suspensions of the machine, and the age of the applied state.

pub mod freshness;
pub(crate) mod uptime;

//! Time: suspensions of the machine, the age of the applied state, and leases.

pub mod freshness;
pub(crate) mod leases;
pub(crate) mod uptime;

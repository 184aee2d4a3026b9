//! Time: the clock of a Region, suspensions of the machine, and the age of the applied state.

pub mod freshness;
pub(crate) mod region_clock;
pub(crate) mod uptime;

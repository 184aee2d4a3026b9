//! Fault injection for clusters of real `meridian node` processes on this machine. Nodes are
//! killed, frozen and isolated while clients of the AWS SDK send requests. Afterwards the results
//! that the clients got are checked.
//!
//! | module | contents |
//! |---|---|
//! | [`scenarios`] | the faults, and a complete run with one of them |
//! | [`cluster`] | the processes of the nodes, and the commands of operators |
//! | [`network`] | relays between the nodes, which can hold messages back |
//! | [`clients`] | clients that send requests during a run, and record the results |
//! | `leader_change` | the waits and failures of requests while a leader is replaced |
//! | [`binaries`] | additional binaries that some scenarios need |
//! | `clocks`, `copies`, `disasters`, `disks`, `key_stores`, `versions` | faults that need preparation |
//! | `robustness` | random combinations of faults, judged by a ledger of all calls |
//! | [`multi_region_keys`] | multi-Region keys whose primaries move while a Region is lost or cut off |
//!
//! The history, its checks and the report are those of the crate `reports`.
//!
//! Always true: a run whose fault had no effect fails.

pub mod binaries;
mod careless;

pub mod clients;
mod clocks;
pub mod cluster;
mod copies;
mod disasters;
mod disks;

mod key_stores;
mod leader_change;
pub mod multi_region_keys;
pub mod network;
mod robustness;
pub mod scenarios;
mod versions;
mod waiting;

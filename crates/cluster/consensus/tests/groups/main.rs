//! Tests of groups of three nodes in one process with real connections: normal operation, failures
//! and recovery.

mod clocks;
mod cluster;
mod copies;
mod divergence;
mod group;
mod identity;
mod leader_changes;
mod lost_disks;
mod throughput;

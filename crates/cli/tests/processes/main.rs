//! Tests of the `meridian` binary with real processes, signals, files and sockets.
//!
//! Tests do not access the internals of a process: they only use responses, log lines, exit codes
//! and files. They damage files of stopped processes, or disks that they have created themselves.

#![allow(unreachable_pub)] // modules of one test binary

mod administration;
mod bad_input;
mod bench;
mod client;
mod cluster;
mod configuration;
mod conformance;
mod damage;
mod dev;
mod disk;
mod kill;
mod memory;
mod monitoring;
mod node;
mod process;
mod regions;
mod services;

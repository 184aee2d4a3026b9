//! Tests of the storage of a node with real files.

mod catch_up;
mod engine_suite;
mod large_state;
mod monitoring;
mod recovery;

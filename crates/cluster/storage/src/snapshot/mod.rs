//! Snapshots of the state. `file` has their format, and `store` their folder.

pub(crate) mod file;
pub(crate) mod store;

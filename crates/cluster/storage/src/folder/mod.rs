//! The data folder of a node: its lock and identity, its free space, and its reset.

pub(crate) mod catch_up;
pub(crate) mod data_dir;
pub(crate) mod disk;
pub(crate) mod divergence;
pub(crate) mod file_id;
pub(crate) mod generations;
pub(crate) mod identity;
mod log_companion;
pub(crate) mod log_origin;
pub(crate) mod reserve;
pub(crate) mod reset;
pub(crate) mod temporary_file;

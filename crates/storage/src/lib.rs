//! Persistent data of a node: the Raft log and vote, the state image, and snapshots.
//!
//! | part | engine | role |
//! |---|---|---|
//! | [`LogStore`] | `raft-log` | source of truth: no entry is acknowledged before its fsync |
//! | state image | `sled` | rows of the state machine, which save replaying the log at start |
//! | [`Snapshots`] | plain files | checksummed and synced; the log is purged only up to one |
//!
//! The data folder also contains `LOCK`; `IDENTITY`, which names the node that owns the folder and
//! shows whether the folder is a copy; `RESERVE`, which reserves disk space for the log;
//! `NEWCOMER`, only while the node must catch up before it votes, with the reason; and the folders
//! to which [`reset()`] has moved old Raft data.
//!
//! No type of `raft-log` or `sled` is public, so that both can be replaced. All files are in one
//! [`DataDir`], which only its owner can read and which is locked while the node runs.

mod catch_up;
mod codec;
mod data_dir;
mod disk;
mod error;
mod flushes;
mod identity;
mod image;
mod image_writer;
mod images;
mod log;
mod log_files;
mod log_growth;
mod log_records;
mod log_recovery;
mod log_scan;
mod machine;
mod metrics;
mod new_group;
mod node;
pub mod raft_types;
mod read_ahead;
mod reserve;
mod reset;
mod snapshot;
mod snapshots;
mod state_checksum;
mod temporary_file;
pub mod vault;

pub use catch_up::{CatchUp, CatchUpReason};
pub use codec::{CodecError, Position, decode_entry, encode_entry};
pub use data_dir::DataDir;
pub use disk::{DiskSpace, SpaceLevel};
pub use error::StorageError;
pub use log::LogStore;
pub use machine::{SnapshotBuilder, StateMachine, StateReader, snapshot_meta};
pub use new_group::{StoppedNode, Survivor};
pub use node::{NodeStorage, StorageHandle};
pub use reset::reset;
pub use snapshot::{SnapshotFile, read_rows, write_rows};
pub use snapshots::{SnapshotReceiver, Snapshots};
pub use state_checksum::StateChecksum;

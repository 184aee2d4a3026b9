//! Persistent data of a node: the Raft log and vote, the state image, and snapshots.
//!
//! | part | engine | role |
//! |---|---|---|
//! | [`LogStore`] | `raft-log` | source of truth: no entry is acknowledged before its fsync |
//! | state image | `sled` | rows of the state machine, which save replaying the log at start |
//! | [`Snapshots`] | plain files | checksummed and synced; the log is purged only up to one |
//!
//! Layers, the highest one first. A module uses only its own layer and those below.
//!
//! | layer | contents |
//! |---|---|
//! | `node`, `new_group` | opening and repairing all parts; a new group after a restore |
//! | `metrics` | sizes and sync times |
//! | `machine` | the state machine as the engine uses it |
//! | `log`, `image`, `snapshot` | the three parts above |
//! | `folder` | the data folder: lock, identity, free space, reset |
//! | `codec`, [`vault`] | encodings of entries; the plain file of the root key |
//! | `error`, [`raft_types`], `read_ahead` | errors, types of the engine, reading on a second thread |
//!
//! The data folder also contains `LOCK`; `IDENTITY`, which names the deployment, group and node
//! that own the folder and shows whether it is a copy; `RESERVE`, which reserves disk space for the
//! log; `NEWCOMER`, only while the node must catch up before it votes, with the reason; `DIVERGED`,
//! only while its state differs from its leader's; `raft/GENERATIONS`, with which nodes notice each
//! other's outdated disks; `raft/ORIGIN`, which identifies the group that wrote the log; the
//! folders to which [`reset()`] has moved old Raft data; and those in which a repair has kept files
//! that it found in the place of the node's own.
//!
//! No type of `raft-log` or `sled` is public, so that both can be replaced. All files are in one
//! [`DataDir`], which only its owner can read and which is locked while the node runs.

mod codec;
mod error;
mod folder;
mod image;
mod log;
mod machine;
mod metrics;
mod new_group;
mod node;
pub mod raft_types;
mod read_ahead;
mod snapshot;
pub mod vault;

pub use codec::{CodecError, Position, decode_entry, encode_entry};
pub use error::StorageError;
pub use folder::catch_up::{CatchUp, CatchUpReason};
pub use folder::data_dir::DataDir;
pub use folder::disk::{DiskSpace, SpaceLevel};
pub use folder::divergence::DivergenceMark;
pub use folder::generations::{Generation, Generations};
pub use folder::identity::Owner;
pub use folder::reset::reset;
pub use log::{LogStore, NodeLog};
pub use machine::checksum::{Checksums, StateChecksum};
pub use machine::feed::{Feed, Head, Mark, Moment, Record};
pub use machine::{SnapshotBuilder, StateMachine, StateReader, snapshot_meta};
pub use new_group::{StoppedNode, Survivor};
pub use node::repair::Repair;
pub use node::{NodeStorage, StorageHandle};
pub use snapshot::file::{SnapshotFile, read_encoded_rows, read_rows, write_rows};
pub use snapshot::store::{SnapshotReceiver, Snapshots};

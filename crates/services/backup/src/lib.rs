//! Backups of a Region: their files, and the places where they are kept.
//!
//! | module | contents |
//! |---|---|
//! | `format` | the layout of a file |
//! | `writer`, `reader` | a state into a file, and back |
//! | `contents` | the secrets in a backup, opened with the root key |
//! | [`key_files`] | the text of recovery keys |
//! | [`names`] | names of scheduled backups, and the decisions that depend on them |
//! | [`chain`] | the continuous backup |
//! | `store`, `bucket` | folders and S3 buckets |
//! | `destination`, `new_file`, `stream` | a copy of a backup, in a file or a pipe |
//!
//! Always true: a backup has its final name only when it is complete, and is written with constant
//! memory. No state is returned before the tag of the whole file is verified.

mod bucket;
pub mod chain;
mod contents;
mod destination;
mod error;
mod format;
pub mod key_files;
pub mod names;
mod new_file;
mod reader;
mod store;
mod stream;
#[cfg(test)]
mod tests;
mod writer;

pub use bucket::{Bucket, BucketSection};
pub use contents::Contents;
pub use destination::Destination;
pub use error::{BucketError, Cause, KeyFileError, ReadError, StoreError, WriteError};
pub use format::{Author, Header};
pub use reader::{Backup, Summary};
pub use store::{Store, Stored};
pub use writer::{Parts, Writer};

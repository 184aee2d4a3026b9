//! Backups of a Region: their files, and the places where they are kept.
//!
//! | module | contents |
//! |---|---|
//! | `format` | the layout of a file |
//! | `writer`, `reader` | a state into a file, and back |
//! | `contents` | the secrets in a backup, opened with the root key |
//! | [`key_files`] | the text of recovery keys |
//! | [`names`] | names of scheduled backups, and the decisions that depend on them |
//! | `store`, `new_file`, `bucket` | folders and S3 buckets |
//!
//! Always true: a backup has its final name only when it is complete, and is written with constant
//! memory. No state is returned before the tag of the whole file is verified.

mod bucket;
mod contents;
mod format;
pub mod key_files;
pub mod names;
mod new_file;
mod reader;
mod store;
mod writer;

pub use bucket::BucketSection;
pub use contents::Contents;
pub use format::Header;
pub use new_file::NewFile;
pub use reader::{Backup, Summary};
pub use store::Store;
pub use writer::{Parts, Writer};

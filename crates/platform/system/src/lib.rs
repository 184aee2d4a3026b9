//! The machine on which a process runs.
//!
//! `clock` reads its time, and `region_clock` corrects that by the other nodes of its Region.
//! `time_text` has dates and durations as people write them.
//! `private_files` has files and folders that only their owner can read, and `temporary_folder`
//! such a folder that is removed again. `text_file` reads the files that people write, and
//! `error_text` formats errors for them. `dns` resolves host names and connects to them.
//! `metrics` is the Prometheus registry of the process, and tests disturb the network through a
//! `fault_gate`. `workload` shares CPU time and memory among accounts. `pace` has the pauses of
//! background work. `capacity` divides the process's file descriptors, and a `lobby` holds
//! connections that are still silent. `shown_text` removes passwords and control characters.

pub mod capacity;
mod clock;
pub mod dns;
pub mod error_text;
pub mod fault_gate;
mod lobby;
pub mod metrics;
pub mod pace;
pub mod plural;
pub mod private_files;
mod rate_limit;
mod region_clock;
pub mod shown_text;
mod temporary_folder;
pub mod text_file;
pub mod time_text;
pub mod workload;

pub use clock::SystemClock;
pub use lobby::Lobby;
pub use rate_limit::RateLimit;
pub use region_clock::RegionClock;
pub use temporary_folder::{TemporaryFolder, TemporaryFolderError};

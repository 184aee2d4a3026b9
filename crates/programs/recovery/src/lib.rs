//! Commands for a stopped node and for backups: restore, recover, drill, reset and export.
//!
//! A restore, a recovery and a drill start a new Raft group, whose only member is one node. They
//! make the same `plan` first, which changes nothing, and can be shown as a [`Preview`].
//!
//! | module | contents |
//! |---|---|
//! | `checks` | the reasons to refuse, as pure functions |
//! | `opening` | a backup file, and the keys that open it |
//! | `continuous`, `checked` | the continuous backup; the chosen backup after all checks |
//! | `period` | the period whose changes the data may lack |
//! | `plan` | the state from which the new group starts |
//! | `proofs` | what other Regions need to admit the new group without an operator |
//! | `oversight` | approvals and audit records |
//! | `execute`, `owner` | the new group on a stopped node; the owner of its files |
//! | `drill` | the new group on a temporary node |
//! | `reset`, `export` | a node without its data; one key from a backup |
//!
//! Why this is safe: the new group is a new incarnation, so it serves no node of a former group,
//! and no other Region accepts it before its admission. Former data is moved aside, and never
//! removed. The node starts either with its former data or with the complete new data.
//!
//! Not here: output and questions (`cli`).

mod checked;
mod checks;
mod continuous;
mod drill;
mod error;
mod execute;
mod export;
mod opening;
mod oversight;
mod owner;
mod period;
mod plan;
mod proofs;
mod reset;

pub use checked::{BackupChoice, BackupRequest, OpenKeys, OtherBackups};
pub use checks::{OtherCopy, Refusal};
pub use continuous::ChainReport;
pub use drill::{Drill, Drilled};
pub use error::{Cause, RecoveryError};
pub use execute::{NewGroup, Started, is_in_use};
pub use export::{Export, export_key};
pub use opening::{BackupFile, Keys, SealOpener};
pub use oversight::Approved;
pub use plan::Preview;
pub use reset::{check_reset, reset};

//! The folder of a deployment: its authorities, and the files of its nodes and operators.
//!
//! `cluster_files` creates the folder, after the checks in `existing`, and `folder` opens it.
//! `members` changes its nodes, and `renewal` its certificates. They use `certificates` and
//! `api_authority` for the two authorities, `region_files` and `recovery_key` for keys, and
//! `addresses` for the hosts of nodes. `failover` adds plans and a witness. `new_files` creates
//! files in one step, and `parse_errors` keeps their secrets out of error messages.
//! `settings` records the arguments, `sealing` protects the root keys, `generated` keeps the user's
//! own files from being replaced, and `quoting` writes the user's text. `backups` says where the
//! nodes send their backups.
//!
//! Always true: nothing is printed or asked, and no file is ever incomplete, and an interrupted
//! command can be retried.

pub mod addresses;
pub mod api_authority;
mod backups;
pub mod certificates;
mod cluster_files;
mod error;
mod existing;
pub mod failover;
mod folder;
mod gateway_files;
mod generated;
mod members;
mod new_files;
pub mod parse_errors;
pub mod quoting;
mod recovery_key;
mod region_files;
mod renewal;
mod sealing;
mod settings;
#[cfg(test)]
mod tests;
pub mod toml_file;

pub use backups::{BUCKET_CREDENTIALS, BackupPlace, Backups, InvalidPlace};
pub use cluster_files::{ClusterInit, Initialized};
pub use error::{Cause, DeploymentError};
pub use folder::{Deployment, NodeFolder};
pub use members::Members;
pub use recovery_key::create_recovery_key;
pub use region_files::{
    PENDING_ROOT_KEY, RegionFiles, SEALED_REGION_KEY, remove_plaintext_region_keys,
};
pub use renewal::{Renewal, RenewalStep, Renewed, RootKeyOpener};
pub use sealing::{SealChoice, seal_root_keys};
pub use settings::Settings;

//! `meridian deployment`: the folder with the files of all nodes and operators. These commands need
//! no running node.

mod init;
mod renewal;
mod seal;
mod shares;
mod slots;

use std::path::PathBuf;

use anyhow::Result;
use meridian_deployment::Deployment;
use serde_json::json;

use crate::output::Output;
use crate::process::protect_memory;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create everything a new cluster needs.
    ///
    /// This generates the CA, certificates, root keys, an administrator's access key, and a
    /// configuration file for each node. The directory records the arguments, so when you run the
    /// command again to add something, you only need --regions and whatever is new.
    Init(init::Arguments),
    /// Renew a deployment's certificates before they expire.
    RenewCertificates(renewal::Arguments),
    /// Issue a certificate for an additional operator.
    AddOperator {
        /// Operator name, made of lowercase letters, digits and hyphens.
        name: String,
        /// Deployment directory created by `meridian deployment init`.
        #[arg(long, value_name = "DIR")]
        directory: PathBuf,
        /// New directory to write the operator's files to.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Seal the root keys that are stored in plaintext.
    ///
    /// In every Region, this replaces the `file` slot with a passphrase. Other slots are kept.
    Seal(seal::Arguments),
    /// Manage the slots that unlock a Region's root key.
    ///
    /// Each slot is one way to unlock the root key, such as a passphrase or an HSM.
    Slot(slots::Arguments),
}

impl Command {
    pub(crate) fn run(self) -> Result<Output> {
        protect_memory(); // these commands have the key of the CA, or root keys
        match self {
            Self::Init(arguments) => init::run(arguments),
            Self::RenewCertificates(arguments) => renewal::run(&arguments),
            Self::AddOperator { name, directory, out } => {
                Deployment::open(&directory)?.issue_operator(&name, &out)?;
                let folder = out.display().to_string();
                let text = format!(
                    "Give the directory {folder} to the operator {name}, then delete your copy.\n"
                );
                Output::new(&json!({"operator": name, "folder": folder}), text)
            }
            Self::Seal(arguments) => seal::run(&arguments),
            Self::Slot(arguments) => slots::run(&arguments),
        }
    }
}

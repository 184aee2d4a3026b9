//! `meridian deployment`: the folder with the files of all nodes and operators. These commands need
//! no running node.

mod init;
mod renewal;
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
    /// configuration file for each node.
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
            Self::Slot(arguments) => slots::run(&arguments),
        }
    }
}

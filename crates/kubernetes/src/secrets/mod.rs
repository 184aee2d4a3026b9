//! `meridian kubernetes`: the folder of `meridian cluster init` as Secrets, because the image has
//! no shell and no kubectl. Each top-level folder is one Secret.
//!
//! Always true: a Secret is replaced only if nobody has changed it since it was read, and none is
//! deleted.

mod api;
mod files;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::api::Api;

/// The folder with the keys from which the files of all other folders are made.
const AUTHORITY: &str = "ca";

/// Commands for containers in Kubernetes.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Copy the Secrets of the deployment to a folder, run a command of this program, and store its
    /// changes.
    WithSecrets {
        /// Empty folder for the deployment.
        #[arg(long)]
        directory: PathBuf,
        /// Folder with token, ca.crt and namespace.
        #[arg(long, default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
        service_account: PathBuf,
        /// The command, such as `cluster init ...`.
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Copy the files of one node out of the mounted Secret of its Region, with mode 0600.
    Unpack {
        /// Folder at which the Secret is mounted.
        #[arg(long)]
        secret: PathBuf,
        /// Name of the pod; it ends in the number of the node.
        #[arg(long)]
        pod: String,
        /// Folder for the files of the node.
        #[arg(long)]
        directory: PathBuf,
    },
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// Names the Secret or the file.
    pub async fn run(self) -> Result<()> {
        match self {
            Self::WithSecrets { directory, service_account, command } => {
                with_secrets(&Api::in_cluster(&service_account)?, &directory, &command).await
            }
            Self::Unpack { secret, pod, directory } => {
                let node = format!("node-{}", pod.rsplit('-').next().unwrap_or_default());
                let own = files::read_mounted(&secret, &node)?;
                ensure!(
                    !own.is_empty(),
                    "the Secret has no files of {node}; compare `replicas` with --nodes-per-region"
                );
                files::write(&directory, &own)
            }
        }
    }
}

async fn with_secrets(api: &Api, directory: &Path, command: &[OsString]) -> Result<()> {
    ensure!(files::names(directory)?.is_empty(), "{} must be empty", directory.display());
    let stored = api.list().await.context("reading the Secrets")?;
    ensure!(
        stored.is_empty() || stored.contains_key(AUTHORITY),
        "the deployment exists, but the Secret meridian-ca is missing; put your copy back first"
    );
    for (folder, secret) in &stored {
        files::write(&directory.join(folder), &secret.files()?)?;
    }
    let status = std::process::Command::new(std::env::current_exe()?).args(command).status()?;
    ensure!(status.success(), "the command failed; no Secret was changed");
    let mut folders = files::names(directory)?;
    // First: of two concurrent runs only one continues, and an interrupted run can be repeated.
    folders.sort_by_key(|folder| folder != AUTHORITY);
    for folder in folders {
        let files = files::read(&directory.join(&folder))?;
        let before = stored.get(&folder);
        if before.map(api::Secret::files).transpose()?.as_ref() != Some(&files) {
            let name = api.store(&folder, before, &files).await?;
            println!("The folder {folder} is stored in the Secret {name}.");
        }
    }
    Ok(())
}

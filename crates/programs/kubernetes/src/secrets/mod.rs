//! `meridian kubernetes`: the folder of `meridian deployment init` as Secrets, because the image
//! has no shell and no kubectl. Each top-level folder is one Secret.
//!
//! Always true: a Secret is replaced only if nobody has changed it since it was read, and none is
//! deleted.

mod api;
mod files;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use futures::future::LocalBoxFuture;
use meridian_system::private_files::ownership::{check_names_are_free, list_as_generated};

use self::api::Api;

/// The folder with the keys from which the files of all other folders are made.
const AUTHORITY: &str = "ca";

/// Commands for containers in Kubernetes.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Run a meridian command on a deployment that is stored in Secrets.
    ///
    /// This copies the Secrets to a directory, runs the command, and saves any changes back to the
    /// Secrets.
    WithSecrets {
        /// Empty directory to copy the deployment to.
        #[arg(long, value_name = "DIR")]
        directory: PathBuf,
        /// Service account directory, containing token, ca.crt and namespace.
        #[arg(
            long,
            value_name = "DIR",
            default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
        )]
        service_account: PathBuf,
        /// Command to run, such as `deployment init ...`.
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Copy one node's files out of its Region's mounted Secret, with mode 0600.
    Unpack {
        /// Directory where the Secret is mounted.
        #[arg(long, value_name = "DIR")]
        secret: PathBuf,
        /// Pod name, which must end with the node number.
        #[arg(long, value_name = "NAME")]
        pod: String,
        /// Directory to copy the node's files to.
        #[arg(long, value_name = "DIR")]
        directory: PathBuf,
    },
}

/// A folder of the deployment that was stored because it has changed.
#[derive(Debug, serde::Serialize)]
pub struct Stored {
    /// The name of the folder.
    pub folder: String,
    /// The name of its Secret.
    pub secret: String,
}

impl Command {
    /// Runs the command. The command inside `with-secrets` prints to `output`.
    ///
    /// # Errors
    /// Names the Secret or the file.
    #[must_use]
    pub fn run(self, output: Stdio) -> LocalBoxFuture<'static, Result<Vec<Stored>>> {
        Box::pin(self.execute(output))
    }

    async fn execute(self, output: Stdio) -> Result<Vec<Stored>> {
        match self {
            Self::WithSecrets { directory, service_account, command } => {
                let api = Api::in_cluster(&service_account)?;
                with_secrets(&api, &directory, &command, output).await
            }
            Self::Unpack { secret, pod, directory } => {
                let node = format!("node-{}", pod.rsplit('-').next().unwrap_or_default());
                let own = files::read_mounted(&secret, &node)?;
                ensure!(
                    !own.is_empty(),
                    "the Secret has no files of {node}; check that `replicas` matches \
                     --nodes-per-region"
                );
                let names: Vec<_> = own.keys().map(String::as_str).collect();
                check_names_are_free(&directory, &names)?;
                list_as_generated(&directory, &names)?;
                files::write(&directory, &own)?;
                Ok(Vec::new())
            }
        }
    }
}

async fn with_secrets(
    api: &Api,
    directory: &Path,
    command: &[OsString],
    output: Stdio,
) -> Result<Vec<Stored>> {
    ensure!(files::names(directory)?.is_empty(), "{} must be empty", directory.display());
    let stored = api.list().await.context("reading the Secrets")?;
    ensure!(
        stored.is_empty() || stored.contains_key(AUTHORITY),
        "the deployment exists, but the Secret meridian-ca is missing; restore it from your copy \
         first"
    );
    for (folder, secret) in &stored {
        files::write(&directory.join(folder), &secret.files()?)?;
    }
    let mut program = std::process::Command::new(std::env::current_exe()?);
    let status = program.args(command).stdout(output).status()?;
    ensure!(status.success(), "the command failed, so no Secrets were changed");
    let mut folders = files::names(directory)?;
    // First: of two concurrent runs only one continues, and an interrupted run can be repeated.
    folders.sort_by_key(|folder| folder != AUTHORITY);
    let mut changed = Vec::new();
    for folder in folders {
        let files = files::read(&directory.join(&folder))?;
        let before = stored.get(&folder);
        if before.map(api::Secret::files).transpose()?.as_ref() != Some(&files) {
            let secret = api.store(&folder, before, &files).await?;
            changed.push(Stored { folder, secret });
        }
    }
    Ok(changed)
}

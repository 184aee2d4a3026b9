//! Commands for backups and stopped nodes. Only `backup create` needs a running Region.
//!
//! The crate `recovery` decides. These modules have the flags, show the plan, and ask.

pub(crate) mod backups;
mod drill;
mod export;
pub(crate) mod restore;
mod text;

use std::fs::File;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use meridian_node::node::Termination;
use meridian_recovery::{BackupChoice, BackupFile, BackupRequest, Keys, OpenKeys};

use crate::output::progress;
use crate::unlock::UnlockArguments;

/// The keys that open a backup.
#[derive(Debug, clap::Args)]
pub(crate) struct KeyArguments {
    /// File containing the private recovery key. If that key has been replaced, pass each one.
    #[arg(long, value_name = "FILE", required = true)]
    recovery_key: Vec<PathBuf>,
    /// The Region's root.key file, which must match the backup. Not needed if the backup includes
    /// the root key or the configured node has it.
    #[arg(long, value_name = "FILE")]
    root_key: Option<PathBuf>,
    #[command(flatten)]
    unlock: UnlockArguments,
}

impl KeyArguments {
    /// Reads the header of the backup `file`, and returns it with the keys.
    fn begin(&self, file: &Path) -> Result<(BackupFile, Keys<'_>)> {
        ensure!(
            !(is_pipe(file) && self.recovery_key.contains(&"/dev/stdin".into())),
            "the backup and the recovery key cannot both come from standard input"
        );
        Ok((begin(file)?, self.named()))
    }

    fn named(&self) -> Keys<'_> {
        progress("Opening the backup");
        let root_key = self.root_key.as_deref();
        Keys { recovery_keys: &self.recovery_key, root_key, opener: &self.unlock }
    }
}

/// The keys of a backup, and the checks of a restore that the operator overrides.
#[derive(Debug, clap::Args)]
struct SourceArguments {
    /// Restore into a new deployment, which has a different CA and root key.
    #[arg(long)]
    new_cluster: bool,
    /// Accept a backup even if it looks as if it was taken after the Region lost its data, or if
    /// the keys after --until can't be read.
    #[arg(long)]
    allow_fewer_keys: bool,
    #[command(flatten)]
    keys: KeyArguments,
}

impl SourceArguments {
    /// Reads the header of `file`, if there is one, and the recovery key.
    fn begin(&self, file: Option<&Path>) -> Result<(Option<BackupFile>, OpenKeys<'_>)> {
        let (file, keys) = match file {
            Some(file) => self.keys.begin(file).map(|(file, keys)| (Some(file), keys))?,
            None => (None, self.keys.named()),
        };
        Ok((file, OpenKeys::read(keys)?))
    }

    const fn request<'a>(&self, choice: BackupChoice, keys: &'a OpenKeys<'a>) -> BackupRequest<'a> {
        let (is_new_cluster, allows_fewer_keys) = (self.new_cluster, self.allow_fewer_keys);
        BackupRequest { choice, keys, is_new_cluster, allows_fewer_keys }
    }
}

#[derive(Debug, clap::Args)]
struct Approvals {
    /// Approval file written by `meridian approval sign --out`. Pass one for each operator.
    #[arg(long, value_name = "FILE")]
    approval: Vec<PathBuf>,
}

/// Returns whether `file` stands for standard input or output.
fn is_pipe(file: &Path) -> bool {
    file.as_os_str() == "-"
}

/// Reads the header of a backup.
fn begin(file: &Path) -> Result<BackupFile> {
    if is_pipe(file) {
        let input = std::io::stdin();
        ensure!(
            !input.is_terminal(),
            "can't read a backup from a terminal; redirect standard input, or pass a file name \
             instead of `-`"
        );
        return Ok(BackupFile::begin("standard input".as_ref(), Box::new(input))?);
    }
    let input = File::open(file).with_context(|| format!("reading {}", file.display()))?;
    Ok(BackupFile::begin(file, Box::new(input))?)
}

/// Drops `work` after SIGINT or SIGTERM, so that its temporary files are removed.
async fn until_signal<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut termination = Termination::listen()?;
    tokio::select! {
        done = work => done,
        () = termination.requested() => bail!("interrupted"),
    }
}

//! Commands for backups and stopped nodes. Only `backup create` needs a running Region.

pub(crate) mod backups;
mod drill;
mod export;
mod losses;
mod oversight;
pub(crate) mod restore;

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use meridian_backup::{Backup, Contents, Header, Summary, key_files};
use meridian_crypto::RootKey;
use meridian_model::Timestamp;
use meridian_node::config::SealSection;
use meridian_node::node::Termination;
use meridian_seals::SealFile;
use meridian_system::time_text::date_and_time;

use crate::output::progress;
use crate::unlock::UnlockArguments;

/// The keys that open a backup.
#[derive(Debug, clap::Args)]
pub(crate) struct KeyArguments {
    /// File with the private half of the recovery key.
    #[arg(long, value_name = "FILE")]
    recovery_key: PathBuf,
    /// The root.key of the Region, unless the backup or the configured node has it.
    #[arg(long, value_name = "FILE")]
    root_key: Option<PathBuf>,
    #[command(flatten)]
    unlock: UnlockArguments,
}

impl KeyArguments {
    /// Opens a backup. A root key in it must be that of `--root-key` or `seal`, if there is one:
    /// a forged backup can contain the key that authenticates it.
    fn open(&self, file: &Path, seal: Option<&SealSection>) -> Result<Contents> {
        let contents = self.open_trusting_its_root_key(file, seal)?;
        if contents.summary.header.has_root_key
            && let Some(known) = self.known_root_key(seal)
        {
            ensure!(
                known?.check_value() == contents.root_key.check_value(),
                "{} contains another root key than the given one",
                file.display()
            );
        }
        Ok(contents)
    }

    fn known_root_key(&self, seal: Option<&SealSection>) -> Option<Result<RootKey>> {
        match &self.root_key {
            Some(path) => Some(
                SealFile::read(path).map_err(Into::into).and_then(|file| self.unlock.open(&file)),
            ),
            None => seal.map(|seal| self.unlock.open_seal(seal)),
        }
    }

    fn open_trusting_its_root_key(
        &self,
        file: &Path,
        seal: Option<&SealSection>,
    ) -> Result<Contents> {
        progress("Opening the backup");
        let recovery_key = key_files::read_private(&self.recovery_key)?;
        let missing = "it does not contain the root key; give --root-key";
        let root_key = || self.known_root_key(seal).context(missing)?;
        read(file, |backup| backup.open(&recovery_key, root_key))
    }
}

fn read<T>(file: &Path, rest: impl FnOnce(Backup<File>) -> Result<T>) -> Result<T> {
    let read = || rest(Backup::begin(File::open(file)?)?);
    read().with_context(|| format!("reading {}", file.display()))
}

/// Returns the description of a backup. Its texts are not authenticated yet, so they are escaped.
fn describe(Summary { header, checksum }: &Summary) -> String {
    let Header { region, node, keys, log_index, row_format, .. } = header;
    let texts = [&header.cluster_id, &header.version, &header.root_key, &header.recovery_key];
    let [cluster, version, root_key, recovery_key] = texts.map(|text| text.escape_debug());
    let time = date_and_time(Timestamp::from_millis(header.at_ms));
    let included = if header.has_root_key { "included" } else { "not included" };
    format!(
        "Region:        {region} of cluster {cluster}\n\
         Time:          {time}, log entry {log_index}\n\
         Keys:          {keys}\n\
         Written by:    node {node}, version {version}, format {row_format}\n\
         Root key:      {root_key}, {included}\n\
         Recovery key:  {recovery_key}\n\
         Checksum:      {checksum}\n"
    )
}

/// Drops `work` after SIGINT or SIGTERM, so that its temporary files are removed.
async fn until_signal<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut termination = Termination::listen()?;
    tokio::select! {
        done = work => done,
        () = termination.requested() => bail!("interrupted"),
    }
}

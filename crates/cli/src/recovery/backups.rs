//! `meridian backup`

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use meridian_admin::BackupEvent;
use meridian_backup::names::Name;
use meridian_backup::{Destination, Store, Summary};
use meridian_deployment::create_recovery_key;
use meridian_node::config::NodeConfig;
use serde::Serialize;
use serde_json::json;

use super::drill::{self, DrillArguments};
use super::export::{self, ExportArguments};
use super::{KeyArguments, begin, is_pipe, text, until_signal};
use crate::connection::RegionConnection;
use crate::output::{Counter, Output, print_stderr, progress};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Write a backup of a running Region, encrypted to the recovery key of the node.
    Create {
        /// The new file, or - for standard output.
        file: PathBuf,
        /// Include the root key. The file and the recovery key are then enough to open all keys.
        #[arg(long)]
        with_root_key: bool,
        #[command(flatten)]
        place: RegionConnection,
    },
    /// List the scheduled backups of a Region, oldest first.
    List {
        /// Configuration of a node.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Copy a scheduled backup to a file.
    Fetch {
        /// The new file, or - for standard output.
        file: PathBuf,
        /// Configuration of a node.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The name of the backup. If left out, the newest one, unless the Region seems to have
        /// started without its data.
        #[arg(long)]
        name: Option<String>,
    },
    /// Describe a backup and verify its checksum. Needs no key.
    Inspect {
        /// The backup, or - for standard input.
        file: PathBuf,
    },
    /// Decrypt and authenticate a backup, and open the material of every key in it.
    Verify {
        /// The backup, or - for standard input.
        file: PathBuf,
        #[command(flatten)]
        keys: KeyArguments,
    },
    /// Restore a backup into a temporary node, decrypt a sample, and remove the node.
    Drill(DrillArguments),
    /// Export the material of one key, wrapped with a public key. Needs approval.
    ExportKey(ExportArguments),
    /// Create a recovery key, and its public half with the ending .pub.
    CreateRecoveryKey {
        /// The new file for the private half.
        file: PathBuf,
    },
    /// Encrypt all further backups of a Region to another recovery key. Run it on a node.
    SetRecoveryKey {
        /// The public half, with the ending .pub.
        file: PathBuf,
        #[command(flatten)]
        place: RegionConnection,
    },
}

/// The result of `backup verify`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Verified<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    material_versions: usize,
    /// False if only the root key in the backup was used.
    is_authentic: bool,
}

impl Command {
    pub(crate) async fn run(self) -> Result<Output> {
        match self {
            Self::Create { file, with_root_key, place } => {
                until_signal(create(&place, &file, with_root_key)).await
            }
            Self::List { config } => list(&NodeConfig::load(&config)?).await,
            Self::Fetch { file, config, name } => {
                let config = NodeConfig::load(&config)?;
                let name = store(&config)?.choose(&config.node.region, name.as_deref()).await?;
                let summary = until_signal(fetch(&config, &name, &file)).await?;
                Ok(beside(&file, Output::new(&summary, text::backup(&summary))?))
            }
            Self::Inspect { file } => {
                let summary = begin(&file)?.inspect()?;
                Output::new(&summary, text::backup(&summary))
            }
            Self::Verify { file, keys } => verify(&file, &keys),
            Self::Drill(arguments) => until_signal(Box::pin(drill::run(&arguments))).await,
            Self::ExportKey(arguments) => export::run(&arguments).await,
            Self::SetRecoveryKey { file, place } => set_recovery_key(&file, &place).await,
            Self::CreateRecoveryKey { file } => {
                let public = create_recovery_key(&file)?.display().to_string();
                let private = file.display().to_string();
                let text = format!(
                    "Give {public} to `meridian backup set-recovery-key` in each Region. Keep \
                     {private} off the nodes, in two places.\n"
                );
                Output::new(&json!({"private": private, "public": public}), text)
            }
        }
    }
}

async fn create(place: &RegionConnection, file: &Path, with_root_key: bool) -> Result<Output> {
    let mut counter = Counter::new();
    let show = |event: BackupEvent| match event {
        BackupEvent::Received { bytes } => {
            counter.report(|| format!("{} MiB received", bytes >> 20));
        }
        BackupEvent::Verifying => progress("Verifying the checksum"),
    };
    let (client, region) = (place.node.client()?, place.region.as_ref());
    let destination = destination(file).await?;
    let backup = meridian_admin::back_up(&client, region, destination, with_root_key, show).await?;
    if let Some(problem) = &backup.not_recorded {
        print_stderr(&format!(
            "The backup is complete, but `meridian status` will not show it: {problem}\n"
        ));
    }
    Ok(beside(file, Output::new(&backup, text::backup(&backup.summary))?))
}

async fn destination(file: &Path) -> Result<Destination> {
    if !is_pipe(file) {
        return Ok(Destination::file(file).await?);
    }
    let output = std::io::stdout();
    ensure!(!output.is_terminal(), "`-` writes the backup to a pipe, but this is a terminal");
    Ok(Destination::stream(output)?)
}

/// Keeps the result of a command out of the backup that it has written to `file`.
fn beside(file: &Path, output: Output) -> Output {
    if is_pipe(file) { output.on_standard_error() } else { output }
}

async fn list(config: &NodeConfig) -> Result<Output> {
    let stored = store(config)?.list(&config.node.region).await?;
    let value: Vec<_> = stored.iter().map(|name| json!({"name": name.text})).collect();
    Output::new(&value, stored.into_iter().map(|name| name.text + "\n").collect::<String>())
}

fn verify(file: &Path, keys: &KeyArguments) -> Result<Output> {
    let (backup, keys) = keys.begin(file)?;
    let contents = backup.open(keys, None)?;
    progress("Opening the key material");
    let material_versions = contents.check_materials()?;
    let is_authentic = keys.root_key.is_some();
    let verdict = if is_authentic {
        "The backup is authentic."
    } else {
        "The backup is intact; only --root-key can show that it is not forged."
    };
    let summary = &contents.summary;
    let text = format!(
        "{}{verdict} All {material_versions} versions of key material open.\n",
        text::backup(summary)
    );
    Output::new(&Verified { summary, material_versions, is_authentic }, text)
}

pub(super) fn store(config: &NodeConfig) -> Result<Store> {
    config.backup.store().context("[backup] has neither a directory nor s3")
}

pub(super) async fn fetch(config: &NodeConfig, name: &Name, file: &Path) -> Result<Summary> {
    progress(&format!("Fetching {}", name.text));
    let fetched = store(config)?.fetch(name, destination(file).await?).await;
    fetched.with_context(|| format!("fetching {}", name.text))
}

async fn set_recovery_key(file: &Path, place: &RegionConnection) -> Result<Output> {
    let key = meridian_backup::key_files::read_public(file)?;
    let fingerprint = meridian_backup::key_files::fingerprint(&key);
    place
        .call(meridian_api_types::admin::calls::SetRecoveryKey { key: hex::encode(key.as_bytes()) })
        .await?;
    let text = format!(
        "Backups of this Region are encrypted to the recovery key {fingerprint} from now on. \
         Write one, and keep the former key for the older ones.\n"
    );
    Output::new(&serde_json::json!({"recoveryKey": fingerprint}), text)
}

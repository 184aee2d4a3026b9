//! `meridian deployment slot`: the slots of the root key of a Region.

use std::fmt::Write as _;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use meridian_crypto::{RootKey, SecretBytes};
use meridian_deployment::{Deployment, SEALED_REGION_KEY, remove_plaintext_region_keys};
use meridian_model::Region;
use meridian_node::seal::read_new_passphrase;
use meridian_seals::{KmsKey, NewSlot, SealFile, Token};
use meridian_system::private_files::{read_text, replace};
use serde_json::{Value, json};

use super::shares::{NewShares, PendingSlot};
use crate::output::{Confirmation, Output};
use crate::unlock::UnlockArguments;

// The flags may stand before or after the subcommand, so clap cannot require them.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Deployment directory created by `meridian deployment init`. Required.
    #[arg(long, global = true, value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Region that the root key belongs to. Required.
    #[arg(long, global = true)]
    region: Option<Region>,
    #[command(flatten)]
    unlock: UnlockArguments,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the slots.
    List,
    /// Add a slot, or replace an existing slot with the same name.
    Add {
        /// Slot name. Defaults to the slot type, such as `passphrase`.
        #[arg(long, global = true)]
        name: Option<String>,
        #[command(subcommand)]
        kind: Kind,
    },
    /// Remove a slot.
    ///
    /// At least one remaining slot must be able to unlock the root key without relying on this
    /// cluster.
    Remove {
        /// Slot name.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
enum Kind {
    /// Protect the root key with file permissions only.
    File,
    /// Protect the root key with a passphrase.
    Passphrase {
        /// File containing the new passphrase.
        #[arg(long, value_name = "FILE")]
        new_passphrase_file: PathBuf,
    },
    /// Protect the root key with Shamir shares, several of which are needed to unlock it.
    Shamir {
        /// Number of shares needed to unlock the root key.
        #[arg(long, value_name = "N")]
        threshold: u8,
        /// Total number of shares to create.
        #[arg(long, value_name = "N")]
        shares: u8,
        /// Directory to write the share files to.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Protect the root key with a new key in an HSM.
    ///
    /// The paths that you pass must also be valid on the nodes.
    Pkcs11 {
        /// Path to the PKCS#11 module.
        #[arg(long, value_name = "FILE")]
        module: PathBuf,
        /// Token label.
        #[arg(long, value_name = "LABEL")]
        token: String,
        /// File containing the token's user PIN.
        #[arg(long, value_name = "FILE")]
        pin_file: PathBuf,
        /// Environment variable to set for the module. Can be repeated.
        #[arg(long, value_name = "NAME=VALUE", value_parser = parse_variable)]
        env: Vec<(String, String)>,
    },
    /// Protect the root key with a key in AWS KMS or in another Meridian cluster.
    ///
    /// The paths that you pass must also be valid on the nodes.
    Kms {
        /// URL of the KMS endpoint.
        #[arg(long, value_name = "URL")]
        endpoint: String,
        /// Key ARN or alias ARN of a symmetric encryption key. The slot always stores the key ARN.
        #[arg(long, value_name = "ARN")]
        key_id: String,
        /// File containing the access key, in the same format as ~/.aws/credentials. By default,
        /// each node takes the credentials from its environment.
        #[arg(long, value_name = "FILE")]
        credentials_file: Option<PathBuf>,
        /// Allow fetching credentials from the container or instance metadata service.
        #[arg(long, conflicts_with = "credentials_file")]
        metadata_credentials: bool,
        /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        /// Connect through the proxy in HTTPS_PROXY, except to hosts listed in NO_PROXY.
        #[arg(long)]
        use_proxy: bool,
    },
}

fn parse_variable(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(name, value)| (name.into(), value.into()))
        .ok_or("must be NAME=VALUE")
}

impl Kind {
    fn share_folder(&self) -> Option<&Path> {
        match self {
            Self::Shamir { out, .. } => Some(out),
            Self::File | Self::Passphrase { .. } | Self::Pkcs11 { .. } | Self::Kms { .. } => None,
        }
    }

    fn slot(&self) -> Result<(&'static str, NewSlot)> {
        Ok(match self {
            Self::File => ("file", NewSlot::File),
            Self::Passphrase { new_passphrase_file: file } => {
                ("passphrase", NewSlot::Passphrase(read_new_passphrase(file)?))
            }
            &Self::Shamir { threshold, shares, .. } => {
                ("shamir", NewSlot::Shamir { threshold, shares })
            }
            Self::Pkcs11 { module, token, pin_file, env } => {
                let token = Token {
                    module: absolute(module)?,
                    label: token.clone(),
                    pin_file: absolute(pin_file)?,
                    environment: env.iter().cloned().collect(),
                };
                ("pkcs11", NewSlot::Pkcs11(token))
            }
            Self::Kms {
                endpoint,
                key_id,
                credentials_file,
                metadata_credentials,
                ca,
                use_proxy,
            } => {
                let key = KmsKey {
                    endpoint: endpoint.clone(),
                    key_arn: key_id.clone(),
                    credentials_file: credentials_file.as_ref().map(absolute).transpose()?,
                    metadata_credentials: *metadata_credentials,
                    ca: ca.as_ref().map(absolute).transpose()?,
                    use_proxy: *use_proxy,
                };
                ("kms", NewSlot::Kms(key))
            }
        })
    }
}

pub(super) fn run(arguments: &Arguments) -> Result<Output> {
    let Arguments { directory, region, unlock, confirmation, command } = arguments;
    let directory =
        directory.as_deref().context("--directory is required: pass the deployment directory")?;
    let region = region
        .as_ref()
        .context("--region is required: pass the Region that the root key belongs to")?;
    let deployment = Deployment::open(directory)?;
    let folder = deployment.authority_file(region.as_str());
    let lock =
        std::fs::File::open(&folder).with_context(|| format!("reading {}", folder.display()))?;
    lock.try_lock()
        .ok()
        .context("another command is changing this root key; try again when it has finished")?;
    let nodes: Vec<&Path> = deployment.nodes_of(region).map(|node| node.folder.as_path()).collect();
    let mut file = SealFile::read(&folder.join("root.key"))?;
    let (mut file, root_key, shares) = match command {
        Command::List => return Output::new(&value(&file), list(&file)),
        Command::Remove { name } => {
            confirm_loss(*confirmation, &file, name, "Remove")?;
            let (file, root_key) =
                file.without(name, &deployment.cluster()?, |rest| Ok(unlock.open(rest)?))?;
            (file, root_key, None)
        }
        Command::Add { name, kind } => {
            let (default_name, slot) = kind.slot()?;
            let name = name.as_deref().unwrap_or(default_name);
            confirm_loss(*confirmation, &file, name, "Replace")?;
            let root_key = unlock.open(&file)?;
            let shares = file.set(name, &root_key, slot, &deployment.cluster()?)?;
            (file, root_key, kind.share_folder().map(|out| NewShares { slot: name, shares, out }))
        }
    };
    check_same_key(&folder, &nodes, &root_key)?;
    let pending = PendingSlot::in_folder(&folder, &nodes);
    match shares {
        Some(shares) => file = pending.store(&shares, file, &root_key)?,
        None => pending.forget()?,
    }
    if !file.is_clear() {
        seal_region_key(&folder, &nodes, region, &root_key)?;
    }
    // The original is last, so that an interrupted command can be repeated.
    for target in nodes.iter().chain([&folder.as_path()]) {
        replace(&target.join("root.key"), &file.content()?)?;
    }
    pending.forget()?;
    let from = directory.join(region.as_str()).join("node-<n>");
    let plaintext = if file.is_clear() {
        "The root key is still stored in plaintext, until you remove its `file` slot or run \
         `meridian deployment seal`.\n"
    } else {
        ""
    };
    let text = format!(
        "{}{plaintext}Copy root.key, region.key and region.pem from {} to each node. No restart is \
         needed.\n",
        list(&file),
        from.display()
    );
    Output::new(&value(&file), text)
}

/// Asks before the slot `name` is removed or replaced, if the file has it.
fn confirm_loss(confirmation: Confirmation, file: &SealFile, name: &str, verb: &str) -> Result<()> {
    let Some(slot) = file.slots().get(name) else { return Ok(()) };
    confirmation
        .ask(&format!("The slot {name} ({slot}) will no longer unlock the root key. {verb} it?"))
}

fn value(file: &SealFile) -> Value {
    let slot = |(name, slot)| json!({"name": name, "description": format!("{slot}")});
    json!({"slots": file.slots().iter().map(slot).collect::<Vec<_>>()})
}

/// Prevents that the last copy of another root key is overwritten.
fn check_same_key(folder: &Path, nodes: &[&Path], root_key: &RootKey) -> Result<()> {
    let original = std::fs::read(folder.join("root.key"))?;
    for copy in nodes.iter().map(|node| node.join("root.key")).filter(|copy| copy.exists()) {
        let is_same = std::fs::read(&copy)? == original || SealFile::read(&copy)?.is_for(root_key);
        ensure!(
            is_same,
            "{} is a different root key from the one in {}",
            copy.display(),
            folder.display()
        );
    }
    Ok(())
}

fn list(file: &SealFile) -> String {
    let mut text = String::new();
    for (name, slot) in file.slots() {
        let _ = writeln!(text, "{name}: {slot}");
    }
    text
}

/// Without this, the disk of a node would still be enough to act as the Region.
fn seal_region_key(
    folder: &Path,
    nodes: &[&Path],
    region: &Region,
    root_key: &RootKey,
) -> Result<()> {
    let pem = SecretBytes::take(read_text(&folder.join("region.key"))?.into_bytes());
    let sealed = root_key.seal_region_key(region, &pem)?;
    replace(&folder.join(SEALED_REGION_KEY), &sealed)?;
    for node in nodes {
        replace(&node.join("region.key"), &sealed)?;
        remove_plaintext_region_keys(node)?;
    }
    Ok(())
}

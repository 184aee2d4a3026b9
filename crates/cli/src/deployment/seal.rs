//! `meridian deployment seal`

use std::fmt::Write as _;
use std::path::{Path, PathBuf, absolute};

use anyhow::Result;
use clap::Args;
use meridian_deployment::{Deployment, Settings, seal_root_keys};
use meridian_model::Region;
use meridian_node::seal::read_new_passphrase;
use serde_json::json;

use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Deployment directory created by `meridian deployment init`.
    #[arg(long, value_name = "DIR")]
    directory: PathBuf,
    /// File containing the passphrase, which must have at least 12 characters.
    #[arg(long, value_name = "FILE")]
    passphrase_file: PathBuf,
}

pub(super) fn run(Arguments { directory, passphrase_file }: &Arguments) -> Result<Output> {
    Deployment::open(directory)?;
    let mut settings = Settings::of(directory)?;
    let sealed = seal_root_keys(directory, &read_new_passphrase(passphrase_file)?)?;
    let text = if sealed.is_empty() {
        format!(
            "All root keys in {} were sealed already, so the passphrase wasn't used. If a node \
             still has a plaintext copy, give it root.key and region.key from its directory.\n",
            directory.display()
        )
    } else {
        settings.passphrase_file = Some(absolute(passphrase_file)?);
        settings.danger_test_deployment = false;
        settings.record(directory)?;
        next_steps(directory, &sealed)
    };
    Output::new(&json!({"sealed": sealed}), text)
}

/// Says what to do after the root keys of existing Regions were sealed.
pub(super) fn next_steps(directory: &Path, sealed: &[Region]) -> String {
    let mut text = "The passphrase now seals the root keys that were in plaintext. Copy root.key, \
                    region.key and region.pem to each node from:\n"
        .to_owned();
    for region in sealed {
        let _ = writeln!(text, "  {}", directory.join(region.as_str()).join("node-<n>").display());
    }
    text + "The nodes keep running. After a restart, a node needs `meridian node unseal`.\n"
}

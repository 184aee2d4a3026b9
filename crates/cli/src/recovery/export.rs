//! `meridian backup export-key`

use std::path::PathBuf;

use anyhow::Result;
use meridian_model::KeyId;
use meridian_node::config::NodeConfig;
use meridian_recovery::{Export, export_key};
use serde_json::json;

use super::{Approvals, KeyArguments};
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct ExportArguments {
    /// Backup file, or - for standard input.
    file: PathBuf,
    /// Configuration file for any node in the Region, used to find the CA and the root key.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// ID of the key to export.
    #[arg(long)]
    key_id: KeyId,
    /// The recipient's RSA public key, in PEM, DER or base64 format.
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    /// JSON file to create for the wrapped key material.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Directory for the audit trail that records this Region's key exports.
    #[arg(long, value_name = "DIR")]
    audit_trail: PathBuf,
    #[command(flatten)]
    approvals: Approvals,
    #[command(flatten)]
    keys: KeyArguments,
}

pub(super) async fn run(arguments: &ExportArguments) -> Result<Output> {
    let ExportArguments { key_id, public_key, out, audit_trail, approvals, .. } = arguments;
    let config = NodeConfig::load(&arguments.config)?;
    let (backup, keys) = arguments.keys.begin(&arguments.file)?;
    let approvals = &approvals.approval;
    let export = Export { key_id: *key_id, public_key, out, audit_trail, approvals };
    export_key(export, backup, keys, &config).await?;
    let file = out.display().to_string();
    let text = format!("Wrote the wrapped key material for {key_id} to {file}.\n");
    Output::new(&json!({"keyId": key_id.to_string(), "file": file}), text)
}

//! The material of one key in a backup, wrapped for a receiver.

use std::io::Read;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use meridian_audit::TrailConfig;
use meridian_backup::Contents;
use meridian_crypto::export::ExportKey;
use meridian_model::KeyId;
use meridian_node::config::NodeConfig;
use meridian_state::MaterialRecord;
use meridian_state::records::quorum::Action;
use meridian_system::private_files::{FileError, write_new};
use meridian_system::text_file;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::error::{RecoveryError, Result};
use crate::{Approved, BackupFile, Keys, Refusal};

/// Far more than a public key needs.
const PUBLIC_KEY_BYTES_MAX: u64 = 1 << 20;

/// The key to export, and the files of the export.
#[derive(Clone, Copy, Debug)]
pub struct Export<'a> {
    /// The key.
    pub key_id: KeyId,
    /// The public RSA key of the receiver, in PEM, DER or base64.
    pub public_key: &'a Path,
    /// The new file for the wrapped material.
    pub out: &'a Path,
    /// The folder of the audit trail of exports.
    pub audit_trail: &'a Path,
    /// Files of `meridian approval sign`.
    pub approvals: &'a [PathBuf],
}

/// Records the export, and writes the wrapped material. `config` is that of a node of the Region.
///
/// # Errors
/// If approvals are missing, or the key cannot be exported.
pub async fn export_key(
    export: Export<'_>,
    file: BackupFile,
    keys: Keys<'_>,
    config: &NodeConfig,
) -> Result<()> {
    if export.out.exists() {
        return Err(Refusal::Exists(export.out.to_owned()).into());
    }
    if file.header().cluster_id != config.cluster_id().map_err(RecoveryError::configuration)? {
        return Err(Refusal::ExportFromOtherCluster.into());
    }
    let der = read_der(export.public_key)?;
    let receiver = ExportKey::from_der(&der).ok_or(Refusal::NoPublicKey)?;
    let contents = file.open(keys, Some(&config.seal))?;
    let exported = wrap(&contents, export.key_id, &receiver)?;
    let action = Action::ExportKey(export.key_id, hex::encode(Sha256::digest(&der)));
    let (needed, region) = (contents.state.quorum_for(&action), contents.state.region());
    let approved = Approved::check(export.approvals, &action, needed, region, config)?;
    // No node has the number 0.
    let trail = TrailConfig::new(export.audit_trail, region.clone(), 0);
    approved.with("backup", json!(contents.summary.checksum)).record(trail, "ExportKey").await?;
    Ok(write_new(export.out, format!("{exported:#}").as_bytes())?)
}

fn read_der(file: &Path) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    std::fs::File::open(file)
        .and_then(|opened| opened.take(PUBLIC_KEY_BYTES_MAX).read_to_end(&mut content))
        .map_err(FileError::during("reading", file))?;
    let Ok(mut text) = text_file::decode(&content) else { return Ok(content) };
    if let Ok(der) = SubjectPublicKeyInfoDer::from_pem_slice(text.as_bytes()) {
        return Ok(der.to_vec());
    }
    text.retain(|sign| !sign.is_ascii_whitespace());
    Ok(STANDARD.decode(text).unwrap_or(content))
}

fn wrap(contents: &Contents, key_id: KeyId, receiver: &ExportKey) -> Result<Value> {
    let state = &contents.state;
    let key = state.key(key_id).ok_or(Refusal::NoSuchKey(key_id))?;
    if state.store_of(key).is_some() {
        return Err(Refusal::InKeyStore(key_id).into());
    }
    let version = |row: &MaterialRecord| {
        let material = contents.material(key, row).map_err(RecoveryError::Material)?;
        let (algorithm, wrapped) =
            receiver.wrap(&material).map_err(|error| RecoveryError::Export(error.into()))?;
        Ok(json!({
            "KeyMaterialId": row.material_id.to_string(),
            "Current": key.current_material == Some(row.material_id),
            "WrappingAlgorithm": algorithm.to_string(),
            "EncryptedKeyMaterial": STANDARD.encode(wrapped),
        }))
    };
    let versions: Vec<Value> =
        state.materials_of(key_id).map(|row| version(row)).collect::<Result<_>>()?;
    if versions.is_empty() {
        return Err(Refusal::NoMaterial(key_id).into());
    }
    Ok(json!({
        "KeyId": state.key_arn(key).to_string(),
        "KeySpec": key.spec.to_string(),
        "KeyUsage": key.usage.to_string(),
        "Versions": versions,
    }))
}

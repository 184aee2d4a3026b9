//! The identity and the root key of a Region, which all its nodes share.

use std::fmt;
use std::path::{Path, PathBuf};

use meridian_crypto::passphrase::is_sealed_by_passphrase;
use meridian_crypto::{RootKey, SecretBytes};
use meridian_model::Region;
use meridian_pki::tls::{CertifiedPem, ClusterCa};
use meridian_seals::SealFile;
use meridian_storage::vault::FileSeal;
use meridian_system::private_files::{FileError, former_versions, read_bytes, replace};

use crate::certificates::load_or_make_pem;
use crate::error::{DeploymentError, Result};
use crate::generated::Generated;
use crate::new_files::create;

/// File name of a Region's private key that is sealed by the root key.
pub const SEALED_REGION_KEY: &str = "region.sealed.key";
/// File name of the future `root.key`, while the shares of a new slot are being written.
pub const PENDING_ROOT_KEY: &str = "root.key.pending";

/// Files that all nodes of a Region share.
pub struct RegionFiles {
    /// Certificate and key of the Region.
    pub identity: CertifiedPem,
    /// The Region's private key for its nodes: sealed by the root key if the deployment has a
    /// passphrase.
    pub(crate) key_for_nodes: Vec<u8>,
    /// Content of the root key file.
    pub(crate) root_key: Vec<u8>,
    /// Path of the root key file.
    pub root_key_file: PathBuf,
}

/// Leaves the keys out: without a passphrase, they are in clear.
impl fmt::Debug for RegionFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegionFiles")
            .field("root_key_file", &self.root_key_file)
            .finish_non_exhaustive()
    }
}

impl RegionFiles {
    /// Loads the files in the Region's folder below `folder`, and creates missing ones. Without
    /// a passphrase, a new root key is stored in plaintext.
    ///
    /// # Errors
    /// Names the file.
    pub fn load_or_make(
        authority: &ClusterCa,
        folder: &Path,
        region: &Region,
        passphrase: Option<&SecretBytes>,
    ) -> Result<Self> {
        let folder = folder.join(region.as_str());
        Generated::REGION.prepare(&folder)?;
        let identity = load_or_make_pem(&folder, "region", || Ok(authority.issue_region(region)?))?;
        let root_key_file = folder.join("root.key");
        let sealed_key_file = folder.join(SEALED_REGION_KEY);
        match passphrase {
            _ if root_key_file.exists() => {}
            Some(passphrase) => {
                let root_key = RootKey::generate()?;
                replace(&sealed_key_file, &sealed_key(&root_key, region, &identity)?)?;
                // last: if the root key file exists, the sealed key of the Region does too
                create(&root_key_file, &root_key.seal_by_passphrase(passphrase)?)?;
            }
            None => {
                FileSeal::at(&root_key_file)
                    .open_or_create()
                    .map_err(DeploymentError::RootKeyFile)?;
            }
        }
        // Nodes must not get a copy of a damaged file.
        SealFile::read(&root_key_file)?;
        let root_key = read_bytes(&root_key_file)?;
        let key_for_nodes = if sealed_key_file.exists() {
            read_bytes(&sealed_key_file)?
        } else {
            identity.key_pem.clone().into_bytes()
        };
        Ok(Self { identity, key_for_nodes, root_key, root_key_file })
    }

    /// Returns the `kind` of `[seal]` for the root key.
    pub(crate) fn seal_kind(&self) -> &'static str {
        if is_sealed_by_passphrase(&self.root_key) { "passphrase" } else { "file" }
    }
}

/// Returns the private key of `identity`, sealed by the root key.
pub(crate) fn sealed_key(
    root_key: &RootKey,
    region: &Region,
    identity: &CertifiedPem,
) -> Result<Vec<u8>> {
    let pem = SecretBytes::copy_from(identity.key_pem.as_bytes());
    Ok(root_key.seal_region_key(region, &pem)?)
}

/// Removes the former versions of a node's `region.key` that are in plaintext. Each is valid until
/// its certificate expires, so it would defeat the seal.
///
/// # Errors
/// Names the file.
pub fn remove_plaintext_region_keys(node: &Path) -> Result<()> {
    let former: Vec<PathBuf> = former_versions(&node.join("region.key")).collect();
    for file in former.iter().rev() {
        // Anything else under such a name is sealed, or belongs to the user.
        if read_bytes(file)?.starts_with(b"-----BEGIN PRIVATE KEY-----") {
            std::fs::remove_file(file).map_err(FileError::during("removing", file))?;
        }
    }
    Ok(())
}

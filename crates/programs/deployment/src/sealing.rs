//! Chooses the seal of new root keys, and seals those that are stored in plaintext.
//!
//! Always true: a root key is created in plaintext only on request. Sealing replaces one file at a
//! time with a file that was opened before, so every `root.key` opens at any moment.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use meridian_crypto::{RootKey, SecretBytes};
use meridian_model::Region;
use meridian_seals::{SealFile, Unlock};
use meridian_system::private_files::{FileError, read_text, replace};

use crate::error::{DeploymentError, Result};
use crate::existing::{node_folders, regions_with_nodes};
use crate::folder::folders;
use crate::region_files::{PENDING_ROOT_KEY, SEALED_REGION_KEY, remove_plaintext_region_keys};

const ROOT_KEY: &str = "root.key";

/// What the operator has said about the seal in this run.
#[derive(Debug)]
pub enum SealChoice {
    /// All root keys are to be sealed, and this is the passphrase.
    Passphrase(SecretBytes),
    /// New root keys are to be stored in plaintext.
    Plaintext,
    /// Nothing, so new root keys get the seal of the existing ones.
    AsBefore {
        /// The present content of the recorded passphrase file.
        passphrase: Option<SecretBytes>,
        /// True if an earlier run has asked for plaintext.
        is_test_deployment: bool,
    },
}

impl SealChoice {
    /// Returns the passphrase for the root keys that `regions` lack in the deployment in
    /// `directory`. `None` means plaintext, or that none is missing.
    pub(crate) fn passphrase_for(
        &self,
        directory: &Path,
        regions: &[Region],
    ) -> Result<Option<&SecretBytes>> {
        let has_key = |region: &Region| originals(directory, region).join(ROOT_KEY).exists();
        match self {
            Self::Plaintext => Ok(None),
            Self::Passphrase(passphrase) => {
                // Otherwise a wrong file would give a new Region a passphrase that nobody expects.
                let mut sealed = existing_root_keys(directory)?;
                sealed.retain(|file| file.has_passphrase() && !file.is_clear());
                if !sealed.is_empty() && !opens_any(&sealed, passphrase) {
                    return Err(DeploymentError::OtherPassphrase);
                }
                Ok(Some(passphrase))
            }
            Self::AsBefore { .. } if regions.iter().all(has_key) => Ok(None),
            Self::AsBefore { passphrase, is_test_deployment } => {
                let existing = existing_root_keys(directory)?;
                // A test deployment may have been sealed since, and a file may have changed.
                let is_sealed = !existing.iter().all(SealFile::is_clear);
                match passphrase.as_ref().filter(|recorded| opens_any(&existing, recorded)) {
                    Some(passphrase) => Ok(Some(passphrase)),
                    None if is_sealed => Err(DeploymentError::PassphraseNeeded),
                    None if *is_test_deployment => Ok(None),
                    None => Err(DeploymentError::NoSeal),
                }
            }
        }
    }
}

/// Seals each root key of the deployment in `directory` that has a copy in plaintext. Slots other
/// than `file` are kept. Returns the Regions whose files have changed.
///
/// # Errors
/// If a file cannot be read or written, or a node has another root key than its Region.
pub fn seal_root_keys(directory: &Path, passphrase: &SecretBytes) -> Result<Vec<Region>> {
    // Otherwise this would pass over the plaintext copies on that Region's nodes.
    for region in regions_with_nodes(directory)? {
        let missing = originals(directory, &region).join(ROOT_KEY);
        if !missing.exists() && has_plaintext_copy(directory, &region)? {
            return Err(DeploymentError::OriginalMissing { region, missing });
        }
    }
    let mut planned = Vec::new();
    for region in regions_with_root_key(directory)? {
        planned.extend(Sealing::plan(directory, region, passphrase)?);
    }
    planned.into_iter().map(Sealing::write).collect()
}

/// The new files of one Region.
struct Sealing {
    region: Region,
    originals: PathBuf,
    nodes: Vec<PathBuf>,
    root_key: SealFile,
    region_key: Vec<u8>,
    /// Keeps `deployment slot` away from the root key.
    _lock: File,
}

impl Sealing {
    /// Returns `None` if no copy of the Region's root key is in plaintext.
    fn plan(directory: &Path, region: Region, passphrase: &SecretBytes) -> Result<Option<Self>> {
        let originals = originals(directory, &region);
        let lock = File::open(&originals).map_err(FileError::during("reading", &originals))?;
        lock.try_lock().map_err(|_| DeploymentError::RootKeyInUse(region.clone()))?;
        let nodes = folders_with_root_key(&directory.join(region.as_str()))?;
        let original_path = originals.join(ROOT_KEY);
        let original = SealFile::read(&original_path)?;
        let mut copies = vec![(original_path.clone(), original.clone())];
        for path in nodes.iter().map(|node| node.join(ROOT_KEY)) {
            copies.push((path.clone(), SealFile::read(&path)?));
        }
        let Some((clear_path, clear)) = copies.iter().find(|(_, file)| file.is_clear()) else {
            return Ok(None);
        };
        let root_key = clear.open(&Unlock::Automatic)?;
        // The file that would be overwritten may be the last copy of another root key.
        if let Some((path, _)) = copies.iter().find(|(_, copy)| !holds(copy, &root_key, passphrase))
        {
            return Err(DeploymentError::DifferentRootKeys(path.clone(), clear_path.clone()));
        }
        // Without this, the disk of a node would still be enough to act as the Region.
        let pem = SecretBytes::take(read_text(&originals.join("region.key"))?.into_bytes());
        let region_key = root_key.seal_region_key(&region, &pem)?;
        let root_key = original.without_plaintext(&root_key, passphrase)?;
        Ok(Some(Self { region, originals, nodes, root_key, region_key, _lock: lock }))
    }

    fn write(self) -> Result<Region> {
        // An interrupted `slot add shamir` leaves this copy, with the slots of that time.
        let pending = self.originals.join(PENDING_ROOT_KEY);
        if pending.exists() {
            fs::remove_file(&pending).map_err(FileError::during("removing", &pending))?;
        }
        replace(&self.originals.join(SEALED_REGION_KEY), &self.region_key)?;
        let root_key = self.root_key.content()?;
        for node in &self.nodes {
            replace(&node.join("region.key"), &self.region_key)?;
            remove_plaintext_region_keys(node)?;
            replace(&node.join(ROOT_KEY), &root_key)?;
        }
        // Last, so that a retry finds a copy in plaintext and gives all nodes the same file.
        replace(&self.originals.join(ROOT_KEY), &root_key)?;
        Ok(self.region)
    }
}

/// Returns the folder with the originals of a Region's keys.
fn originals(directory: &Path, region: &Region) -> PathBuf {
    directory.join("ca").join(region.as_str())
}

fn folders_with_root_key(parent: &Path) -> Result<Vec<PathBuf>> {
    let mut found = if parent.is_dir() { folders(parent)? } else { Vec::new() };
    found.retain(|folder| folder.join(ROOT_KEY).exists());
    Ok(found)
}

fn has_plaintext_copy(directory: &Path, region: &Region) -> Result<bool> {
    let is_clear =
        |node: &PathBuf| SealFile::read(&node.join(ROOT_KEY)).is_ok_and(|copy| copy.is_clear());
    Ok(node_folders(directory, region)?.iter().any(is_clear))
}

fn regions_with_root_key(directory: &Path) -> Result<Vec<Region>> {
    let found = folders_with_root_key(&directory.join("ca"))?;
    Ok(found.iter().filter_map(|folder| folder.file_name()?.to_str()?.parse().ok()).collect())
}

fn existing_root_keys(directory: &Path) -> Result<Vec<SealFile>> {
    let read = |region| Ok(SealFile::read(&originals(directory, region).join(ROOT_KEY))?);
    regions_with_root_key(directory)?.iter().map(read).collect()
}

fn unlock_by(passphrase: &SecretBytes) -> Unlock {
    Unlock::Passphrase(SecretBytes::copy_from(passphrase.expose()))
}

fn opens_any(files: &[SealFile], passphrase: &SecretBytes) -> bool {
    files.iter().any(|file| file.open(&unlock_by(passphrase)).is_ok())
}

/// Returns whether `file` certainly contains `root_key`. A binary file has to be opened for that.
fn holds(file: &SealFile, root_key: &RootKey, passphrase: &SecretBytes) -> bool {
    let unlock = if file.is_clear() { Unlock::Automatic } else { unlock_by(passphrase) };
    file.is_for(root_key)
        || file.open(&unlock).is_ok_and(|key| key.fingerprint() == root_key.fingerprint())
}

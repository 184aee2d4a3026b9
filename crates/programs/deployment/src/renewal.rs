//! Renewal of the certificates of a deployment.
//!
//! The CA is kept, unless it would expire before the new certificates, or the operator wants to
//! replace it. It is replaced in three steps, so that all nodes trust each other at any time:
//! first, all nodes trust both CAs; then the new CA issues all certificates; finally, the former CA
//! is removed.
//!
//! Always true: an interrupted run can be repeated, and no file is ever incomplete.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use meridian_crypto::RootKey;
use meridian_model::{Region, Timestamp};
use meridian_pki::tls::{CertifiedPem, ClusterCa};
use meridian_seals::SealFile;
use meridian_system::private_files::{FileError, read_bytes, read_text, replace_keeping_old};

use crate::api_authority::{self, ApiAuthority};
use crate::certificates::{AUTHORITY_LEFT_MIN, expiries, issue_node};
use crate::cluster_files::OPERATOR;
use crate::error::{Cause, DeploymentError, Result};
use crate::folder::{Deployment, NodeFolder};
use crate::gateway_files;
use crate::region_files::{SEALED_REGION_KEY, remove_plaintext_region_keys, sealed_key};

/// Settings of a renewal.
pub struct Renewal<'a> {
    /// True to replace the cluster CA even if it is valid long enough.
    pub replace_ca: bool,
    /// More hosts for the API certificates. They replace the earlier ones, unless there are none.
    pub api_names: &'a [String],
    /// Opens root keys, which seal the new private keys of their Regions.
    pub opener: &'a dyn RootKeyOpener,
}

/// The means of an operator to open protected root keys.
pub trait RootKeyOpener {
    /// Returns whether the operator has given a passphrase or shares without being asked.
    fn is_given(&self) -> bool;

    /// Opens a root key.
    ///
    /// # Errors
    /// If the means are missing or wrong.
    fn open(&self, file: &SealFile) -> std::result::Result<RootKey, Cause>;
}

/// The result of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewed {
    /// The step that was executed.
    pub step: RenewalStep,
    /// Expiry of the new certificates; `None` after a step that issues none.
    pub valid_until: Option<Timestamp>,
}

/// Step of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalStep {
    /// The current CA issues new certificates.
    Renew,
    /// All nodes also trust a new CA.
    TrustNewCa,
    /// The new CA issues all certificates.
    UseNewCa,
    /// The nodes no longer trust the former CA.
    DropFormerCa,
}

/// Root keys of the Regions whose private keys are sealed.
type RootKeys = BTreeMap<Region, RootKey>;

impl Deployment {
    /// Executes the next step of a renewal.
    ///
    /// # Errors
    /// Names a file that is missing or cannot be written.
    pub fn renew(&self, renewal: &Renewal<'_>, now: Timestamp) -> Result<Renewed> {
        let step = self.next_step(renewal.replace_ca, now)?;
        api_authority::hosts(&self.nodes[0].name, "localhost", renewal.api_names)?;
        match step {
            RenewalStep::Renew => self.certify(&self.authority("ca")?, renewal.opener)?,
            RenewalStep::TrustNewCa => self.trust_new_ca()?,
            RenewalStep::UseNewCa => self.use_new_ca(renewal.opener)?,
            RenewalStep::DropFormerCa => self.drop_former_ca()?,
        }
        if matches!(step, RenewalStep::TrustNewCa | RenewalStep::DropFormerCa) {
            return Ok(Renewed { step, valid_until: None });
        }
        self.certify_apis(renewal.api_names)?;
        let issued = read_bytes(&self.nodes[0].folder.join("node.pem"))?;
        Ok(Renewed { step, valid_until: expiries(&issued)?.first().copied() })
    }

    /// Returns the directory with the gateway's files, if a renewal replaces its certificate.
    #[must_use]
    pub fn gateway_folder(&self) -> Option<PathBuf> {
        Some(gateway_files::folder(&self.directory))
            .filter(|folder| api_authority::has_certified(folder))
    }

    /// Opens the protected root keys, if the operator has given the means or if a Region's private
    /// key is sealed.
    fn open_root_keys(&self, opener: &dyn RootKeyOpener) -> Result<RootKeys> {
        let regions: BTreeSet<&Region> = self.nodes.iter().map(|node| &node.name.region).collect();
        let mut root_keys = RootKeys::new();
        for region in regions {
            let folder = self.authority_file(region.as_str());
            if !opener.is_given() && !folder.join(SEALED_REGION_KEY).exists() {
                continue;
            }
            let file = SealFile::read(&folder.join("root.key"))?;
            if !file.is_clear() || folder.join(SEALED_REGION_KEY).exists() {
                let root_key = opener.open(&file).map_err(|source| DeploymentError::RootKey {
                    region: region.clone(),
                    source,
                })?;
                root_keys.insert(region.clone(), root_key);
            }
        }
        Ok(root_keys)
    }

    fn next_step(&self, replace_ca: bool, now: Timestamp) -> Result<RenewalStep> {
        if self.authority_file("next-ca.pem").exists() {
            return Ok(RenewalStep::UseNewCa);
        }
        if self.authority_file("former-ca.pem").exists() {
            return Ok(RenewalStep::DropFormerCa);
        }
        let authority = read_text(&self.authority_file("ca.pem"))?;
        let ends = expiries(authority.as_bytes())?.into_iter().min().unwrap_or_default();
        if !replace_ca && ends.since(now) >= AUTHORITY_LEFT_MIN {
            return Ok(RenewalStep::Renew);
        }
        if self.named_cluster.is_none() {
            return Err(DeploymentError::NoClusterId);
        }
        Ok(RenewalStep::TrustNewCa)
    }

    fn trust_new_ca(&self) -> Result<()> {
        let next = ClusterCa::generate()?;
        let both = format!("{}{}", read_text(&self.authority_file("ca.pem"))?, next.pem().cert_pem);
        replace_keeping_old(&self.authority_file("next-ca.key"), next.pem().key_pem.as_bytes())?;
        self.trust(&both)?;
        // last: this file makes the next run continue with the second step
        replace_keeping_old(&self.authority_file("next-ca.pem"), next.pem().cert_pem.as_bytes())?;
        Ok(())
    }

    fn use_new_ca(&self, opener: &dyn RootKeyOpener) -> Result<()> {
        let next = self.authority("next-ca")?;
        self.certify(&next, opener)?;
        let former = self.authority_file("former-ca.pem");
        if !former.exists() {
            replace_keeping_old(&former, read_text(&self.authority_file("ca.pem"))?.as_bytes())?;
        }
        replace_keeping_old(&self.authority_file("ca.key"), next.pem().key_pem.as_bytes())?;
        replace_keeping_old(&self.authority_file("ca.pem"), next.pem().cert_pem.as_bytes())?;
        for file in ["next-ca.pem", "next-ca.key"] {
            remove(&self.authority_file(file))?;
        }
        Ok(())
    }

    fn drop_former_ca(&self) -> Result<()> {
        self.trust(&read_text(&self.authority_file("ca.pem"))?)?;
        remove(&self.authority_file("former-ca.pem"))
    }

    /// Makes nodes and operators trust these CAs.
    fn trust(&self, authorities: &str) -> Result<()> {
        let witnesses = self.witness_nodes()?;
        let nodes = self.nodes.iter().chain(&witnesses);
        let folders = nodes.map(|node| node.folder.clone()).chain([self.operator_folder()]);
        for folder in folders.filter(|folder| folder.is_dir()) {
            replace_keeping_old(&folder.join("ca.pem"), authorities.as_bytes())?;
        }
        Ok(())
    }

    /// Issues all certificates again, except the CA's.
    fn certify(&self, authority: &ClusterCa, opener: &dyn RootKeyOpener) -> Result<()> {
        let root_keys = self.open_root_keys(opener)?;
        let mut regions: Vec<&Region> = self.nodes.iter().map(|node| &node.name.region).collect();
        regions.dedup();
        for region in regions {
            let identity = authority.issue_region(region)?;
            let authority_folder = self.directory.join("ca").join(region.as_str());
            replace_pair(&authority_folder, "region", &identity)?;
            let key = match root_keys.get(region) {
                Some(root_key) => {
                    let sealed = sealed_key(root_key, region, &identity)?;
                    replace_keeping_old(&authority_folder.join(SEALED_REGION_KEY), &sealed)?;
                    sealed
                }
                None => identity.key_pem.clone().into_bytes(),
            };
            for node in self.nodes.iter().filter(|node| node.name.region == *region) {
                replace_keeping_old(&node.folder.join("region.key"), &key)?;
                if root_keys.contains_key(region) {
                    remove_plaintext_region_keys(&node.folder)?;
                }
                replace_keeping_old(&node.folder.join("region.pem"), identity.cert_pem.as_bytes())?;
                let own = issue_node(authority, &node.name, &node.address)?;
                replace_pair(&node.folder, "node", &own)?;
            }
        }
        for NodeFolder { folder, name, address } in self.witness_nodes()? {
            replace_pair(&folder, "region", &authority.issue_region(&name.region)?)?;
            replace_pair(&folder, "node", &issue_node(authority, &name, &address)?)?;
        }
        let operator = self.operator_folder();
        if operator.is_dir() {
            replace_pair(&operator, "operator", &authority.issue_operator(OPERATOR)?)?;
        }
        Ok(())
    }

    /// Issues the API certificates again, except those of other authorities.
    fn certify_apis(&self, names: &[String]) -> Result<()> {
        for node in self.nodes.iter().filter(|node| api_authority::has_certified(&node.folder)) {
            let authority = ApiAuthority::load_or_make(&self.directory, names)?;
            replace_pair(&node.folder, "api", &authority.issue(&node.name, &node.address)?)?;
        }
        if let Some(gateway) = self.gateway_folder() {
            replace_pair(&gateway, "api", &gateway_files::issue_again(&self.directory)?)?;
            gateway_files::trust_current_authority(&self.directory)?;
        }
        Ok(())
    }
}

/// Replaces the key first. An interrupted run may leave a certificate without its key, until the
/// run is repeated.
fn replace_pair(folder: &Path, name: &str, pair: &CertifiedPem) -> Result<()> {
    replace_keeping_old(&folder.join(format!("{name}.key")), pair.key_pem.as_bytes())?;
    replace_keeping_old(&folder.join(format!("{name}.pem")), pair.cert_pem.as_bytes())?;
    Ok(())
}

fn remove(file: &Path) -> Result<()> {
    Ok(std::fs::remove_file(file).map_err(FileError::during("removing", file))?)
}

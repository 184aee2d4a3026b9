//! The folder that `meridian deployment init` has made.

use std::path::{Path, PathBuf};

use figment::Figment;
use figment::providers::Format;
use meridian_model::nodes::{operator_dns_name, operator_of_dns_name};
use meridian_model::{NodeId, NodeName, Region};
use meridian_pki::tls::{CertifiedPem, ClusterCa};
use meridian_seals::SealingKms;
use meridian_system::private_files::{FileError, read_text, replace};
use serde::Deserialize;

use crate::certificates::cluster_id;
use crate::error::{DeploymentError, Result};
use crate::generated::Generated;
use crate::new_files::{create, require_absent};
use crate::toml_file::Toml;

/// Folder of one node.
#[derive(Debug)]
pub struct NodeFolder {
    /// The folder.
    pub folder: PathBuf,
    /// The node.
    pub name: NodeName,
    /// Its peer address.
    pub address: String,
}

/// The settings that are read from a node's configuration.
#[derive(Deserialize)]
struct Deployed {
    node: DeployedNode,
    peer: DeployedPeer,
    tls: DeployedTls,
}

#[derive(Deserialize)]
struct DeployedNode {
    id: u64,
    region: Region,
}

#[derive(Deserialize)]
struct DeployedPeer {
    advertise: String,
}

#[derive(Deserialize)]
struct DeployedTls {
    cluster_id: Option<String>,
}

/// Files of a deployment.
#[derive(Debug)]
pub struct Deployment {
    pub(crate) directory: PathBuf,
    pub(crate) nodes: Vec<NodeFolder>,
    /// The `cluster_id`, if all configurations have one.
    pub(crate) named_cluster: Option<String>,
}

impl Deployment {
    /// Reads the configurations of all nodes in `directory`.
    ///
    /// # Errors
    /// If the folder is not a deployment, or a configuration is not valid.
    pub fn open(directory: &Path) -> Result<Self> {
        let authority = directory.join("ca").join("ca.pem");
        if !authority.is_file() {
            return Err(DeploymentError::NoDeployment(authority));
        }
        let mut nodes = Vec::new();
        let mut names = Vec::new();
        for region in folders(directory)? {
            for folder in folders(&region)? {
                let configuration = folder.join("meridian.toml");
                if !configuration.is_file() {
                    continue;
                }
                let deployed: Deployed =
                    Figment::from(Toml::file_exact(&configuration)).extract().map_err(|error| {
                        DeploymentError::invalid_configuration(&configuration, &error)
                    })?;
                let name =
                    NodeName { region: deployed.node.region, node: NodeId(deployed.node.id) };
                names.push(deployed.tls.cluster_id);
                nodes.push(NodeFolder { folder, name, address: deployed.peer.advertise });
            }
        }
        if nodes.is_empty() {
            return Err(DeploymentError::NoConfiguration(directory.to_owned()));
        }
        let names: Option<Vec<String>> = names.into_iter().collect();
        let named_cluster = names.and_then(|names| names.into_iter().next());
        Ok(Self { directory: directory.to_owned(), nodes, named_cluster })
    }

    /// Returns the name and the Regions of the cluster.
    ///
    /// # Errors
    /// If the name follows from the CA, whose file cannot be read.
    pub fn cluster(&self) -> Result<SealingKms> {
        let id = match &self.named_cluster {
            Some(name) => name.clone(),
            None => cluster_id(&read_text(&self.authority_file("ca.pem"))?),
        };
        Ok(SealingKms {
            id,
            regions: self.nodes.iter().map(|node| node.name.region.clone()).collect(),
        })
    }

    /// Returns all nodes; there is at least one.
    #[must_use]
    pub fn nodes(&self) -> &[NodeFolder] {
        &self.nodes
    }

    /// Returns the folder with the files of the first operator.
    #[must_use]
    pub fn operator_folder(&self) -> PathBuf {
        self.directory.join("admin")
    }

    /// Returns the path of `name` in the folder that is kept off the nodes.
    #[must_use]
    pub fn authority_file(&self, name: &str) -> PathBuf {
        self.directory.join("ca").join(name)
    }

    pub(crate) fn authority(&self, name: &str) -> Result<ClusterCa> {
        let file = |ending: &str| self.authority_file(&format!("{name}.{ending}"));
        let pem =
            CertifiedPem { cert_pem: read_text(&file("pem"))?, key_pem: read_text(&file("key"))? };
        ClusterCa::from_pem(pem)
            .map_err(|source| DeploymentError::Authority { file: file("pem"), source })
    }

    /// Returns the nodes of `region`.
    pub fn nodes_of<'a>(&'a self, region: &'a Region) -> impl Iterator<Item = &'a NodeFolder> {
        self.nodes.iter().filter(move |node| node.name.region == *region)
    }

    /// Writes the files for `--operator`.
    ///
    /// # Errors
    /// If the name is not valid, or the folder has an operator certificate or another CA.
    pub fn issue_operator(&self, name: &str, folder: &Path) -> Result<()> {
        if operator_of_dns_name(&operator_dns_name(name)).is_none() {
            return Err(DeploymentError::InvalidOperatorName);
        }
        let own = self.authority("ca")?.issue_operator(name)?;
        let trusted = read_text(&self.nodes[0].folder.join("ca.pem"))?;
        let (certificate, authority) = (folder.join("operator.pem"), folder.join("ca.pem"));
        require_absent(&certificate)?;
        let has_authority = read_text(&authority).is_ok_and(|existing| existing == trusted);
        if !has_authority {
            require_absent(&authority)?;
        }
        Generated::OPERATOR.prepare(folder)?;
        if !has_authority {
            create(&authority, trusted.as_bytes())?;
        }
        replace(&folder.join("operator.key"), own.key_pem.as_bytes())?;
        // last: without its certificate, the key of an interrupted run is useless
        create(&certificate, own.cert_pem.as_bytes())
    }
}

/// Returns the folders in `folder`, sorted by name.
pub(crate) fn folders(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(folder).map_err(FileError::during("reading", folder))?;
    let mut found = Vec::new();
    for entry in entries {
        let path = entry.map_err(FileError::during("reading", folder))?.path();
        if path.is_dir() {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

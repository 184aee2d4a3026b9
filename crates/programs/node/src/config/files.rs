//! Values that follow from the configuration and the files that it names.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use meridian_deployment::certificates::cluster_id;
use meridian_model::NodeId;
use meridian_pki::tls::PeerTls;

use super::NodeConfig;
use crate::node::{certified, read};

impl NodeConfig {
    /// Returns the addresses in `[[members]]`.
    #[must_use]
    pub fn member_addresses(&self) -> BTreeMap<NodeId, String> {
        self.members.iter().map(|member| (NodeId(member.id), member.address.clone())).collect()
    }

    /// Reads the certificates of the cluster CA.
    ///
    /// # Errors
    /// Names the file.
    pub fn authority_pem(&self) -> Result<String> {
        read(&self.tls.ca, "ca")
    }

    /// Returns the name of the cluster.
    ///
    /// # Errors
    /// If it follows from the CA, whose file cannot be read.
    pub fn cluster_id(&self) -> Result<String> {
        self.tls.cluster_id.clone().map_or_else(|| Ok(cluster_id(&self.authority_pem()?)), Ok)
    }

    /// Reads the certificates for connections to other nodes.
    ///
    /// # Errors
    /// Names the file.
    pub fn peer_tls(&self) -> Result<PeerTls> {
        let own = certified(&self.tls.certificate, &self.tls.key)?;
        PeerTls::new(&self.authority_pem()?, &own).context("the certificates in [tls]")
    }
}

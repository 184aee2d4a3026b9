//! Values that follow from the configuration and the files that it names.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use meridian_deployment::certificates::cluster_id;
use meridian_model::{NodeId, NodeName, Region};
use meridian_pki::tls::PeerTls;
use meridian_replication::PeerAddress;

use super::NodeConfig;
use crate::node::{certified, peer_addresses, read};

impl NodeConfig {
    /// Returns the addresses in `[[members]]`.
    #[must_use]
    pub fn member_addresses(&self) -> BTreeMap<NodeId, String> {
        self.members.iter().map(|member| (NodeId(member.id), member.address.clone())).collect()
    }

    /// Returns the addresses of `region` in `[[peer_regions]]`.
    #[must_use]
    pub fn addresses_in(&self, region: &Region) -> Vec<PeerAddress> {
        let entries = self.peer_regions.iter().filter(|peer| peer.region == *region);
        entries.flat_map(|peer| peer_addresses(&peer.members)).collect()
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
    /// If a file cannot be read, or the certificate is for another node.
    pub fn peer_tls(&self) -> Result<PeerTls> {
        let own = certified(&self.tls.certificate, &self.tls.key)?;
        let tls =
            PeerTls::new(&self.authority_pem()?, &own).context("the certificates in [tls]")?;
        let configured = NodeName { region: self.node.region.clone(), node: NodeId(self.node.id) };
        ensure!(
            *tls.name() == configured,
            "[node] configures {configured}, but the certificate in [tls] is for {}",
            tls.name()
        );
        Ok(tls)
    }

    /// Checks that the node would start with its certificates.
    ///
    /// # Errors
    /// If one cannot be read, has expired, or is for another node.
    pub fn check_certificates(&self) -> Result<()> {
        crate::certificates::read(self)?;
        self.peer_tls().map(drop)
    }
}

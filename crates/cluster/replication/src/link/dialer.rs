//! Addresses of the nodes of other Regions, and connections to them.
//!
//! There is at most one connection to each node. The link session and requests share it. It is
//! opened when it is first used, and again after a failure.

use std::collections::BTreeMap;

use meridian_model::{NodeId, NodeName, Region};
use meridian_pki::tls::PeerTls;
use meridian_state::records::groups::PeerMember;
use tonic::transport::Channel;

use crate::wire;

/// Address of a node of another Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// Node ID. The certificate of the node must contain the same ID.
    pub node: NodeId,
    /// `host:port`.
    pub address: String,
}

/// The nodes of one other Region. A node that has moved has two addresses.
pub(crate) struct PeerNodes {
    addresses: Vec<PeerAddress>,
    /// One for each address.
    nodes: Vec<PeerNode>,
}

/// A node at one address.
#[derive(Clone)]
pub(crate) struct PeerNode {
    pub(crate) name: NodeName,
    address: String,
    channel: Channel,
}

impl PeerNodes {
    /// Creates the connections to the nodes of `region`, without opening them.
    pub(crate) fn new(
        tls: &PeerTls,
        region: &Region,
        addresses: &[PeerAddress],
    ) -> Result<Self, InvalidAddress> {
        let connect = |PeerAddress { node, address }: &PeerAddress| {
            let name = NodeName { region: region.clone(), node: *node };
            match meridian_consensus::connect(tls, &name, address.clone()) {
                Ok(channel) => Ok(PeerNode { name, address: address.clone(), channel }),
                Err(source) => Err(InvalidAddress { name, address: address.clone(), source }),
            }
        };
        let nodes = addresses.iter().map(connect).collect::<Result<_, _>>()?;
        Ok(Self { addresses: addresses.to_vec(), nodes })
    }

    pub(crate) fn addresses(&self) -> &[PeerAddress] {
        &self.addresses
    }

    pub(crate) fn all(&self) -> &[PeerNode] {
        &self.nodes
    }

    /// Returns each node once. A node with several addresses uses them in turn, the newest first.
    pub(crate) fn each_once(&self, round: usize) -> impl Iterator<Item = &PeerNode> {
        let mut by_number: BTreeMap<NodeId, Vec<&PeerNode>> = BTreeMap::new();
        for node in self.nodes.iter().rev() {
            by_number.entry(node.name.node).or_default().push(node);
        }
        by_number.into_values().map(move |addresses| addresses[round % addresses.len()])
    }

    /// Returns the node for the next attempt: `hint` if it is known, otherwise each node in turn.
    /// `None` if there are no nodes.
    pub(crate) fn choose(&self, hint: Option<NodeId>, attempt: u32) -> Option<&PeerNode> {
        // The last address of a node is the newest one.
        let hinted = self.nodes.iter().rfind(|node| Some(node.name.node) == hint);
        let index = usize::try_from(attempt).unwrap_or_default().checked_rem(self.nodes.len())?;
        hinted.or(self.nodes.get(index))
    }
}

impl PeerNode {
    /// Returns the same node with a connection of its own.
    pub(crate) fn with_new_connection(&self, tls: &PeerTls) -> Self {
        let channel = meridian_consensus::connect(tls, &self.name, self.address.clone());
        Self { channel: channel.expect("this name was accepted before"), ..self.clone() }
    }

    /// Returns a client of the node. It connects when it is first used.
    pub(crate) fn client(&self) -> LinkClient {
        let limit = wire::ASK_BYTES_MAX + ASK_OVERHEAD_BYTES;
        LinkClient::new(self.channel.clone()).max_decoding_message_size(limit)
    }
}

/// Returns the configured addresses, followed by those of the nodes that are new or have moved.
pub(crate) fn with_learned(
    configured: &[PeerAddress],
    learned: &BTreeMap<u64, PeerMember>,
) -> Vec<PeerAddress> {
    let mut all = configured.to_vec();
    for (node, PeerMember { address, has_moved }) in learned {
        let new = PeerAddress { node: NodeId(*node), address: address.clone() };
        let is_unknown = configured.iter().all(|known| known.node != new.node);
        if is_unknown || (*has_moved && !configured.contains(&new)) {
            all.push(new);
        }
    }
    all
}

/// gRPC client of one node of another Region.
pub(crate) type LinkClient = wire::link_client::LinkClient<Channel>;

/// The configured address of a node of another Region is not valid.
#[derive(Debug, thiserror::Error)]
#[error("{address:?} is not a valid address for the node {name}")]
pub struct InvalidAddress {
    /// The node.
    pub name: NodeName,
    /// The configured address.
    pub address: String,
    /// The cause.
    #[source]
    pub source: tonic::transport::Error,
}

/// Additional bytes on the wire for the largest request or response.
pub(crate) const ASK_OVERHEAD_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_address_stays_the_only_one_until_its_node_moves() {
        let at = |node, address: &str| PeerAddress { node: NodeId(node), address: address.into() };
        let member = |address: &str, has_moved| PeerMember { address: address.into(), has_moved };
        let configured = [at(1, "gateway:1"), at(2, "b:1"), at(3, "c:1")];
        let learned = [
            (1, member("a:1", false)),
            (2, member("e:1", true)),
            (3, member("c:1", true)),
            (4, member("d:1", false)),
        ];
        assert_eq!(with_learned(&configured, &learned.into())[3..], [at(2, "e:1"), at(4, "d:1")]);
    }
}

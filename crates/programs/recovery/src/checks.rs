//! The reasons to refuse a command. These functions do no I/O.

use std::collections::BTreeSet;
use std::path::PathBuf;

use meridian_backup::{Header, Stored};
use meridian_consensus::PeerData;
use meridian_crypto::RootKey;
use meridian_model::{KeyId, NodeId, Partition, Region};
use meridian_state::RegionState;

/// The other nodes that respond, with their data. A node that has two addresses may appear twice,
/// and the checks consider both answers.
pub(crate) type Running = Vec<(NodeId, PeerData)>;

/// A reason why a command would do damage, or cannot work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The backup is of this other Region or partition.
    #[error(
        "this is a backup of {0} in the partition {1}, and can be restored only there, because \
         ARNs and policies contain both names"
    )]
    OtherRegion(Region, Partition),
    /// The backup is of another cluster.
    #[error(
        "the backup belongs to another cluster; to restore it into this one, add --new-cluster"
    )]
    OtherCluster,
    /// The backup has another root key than the node.
    #[error(
        "the backup has a different root key from this node; if that is intended, add --new-cluster"
    )]
    OtherRootKey,
    /// The backup is probably that of a Region that had lost its data.
    #[error(
        "the backup has {keys} keys, but {earlier} has {earlier_keys}, and the Region was not \
         restored in between. It had probably started without its data. Use the earlier backup, or \
         add --allow-fewer-keys"
    )]
    Emptier {
        /// Its number of keys.
        keys: usize,
        /// The name of an earlier backup.
        earlier: String,
        /// Its number of keys.
        earlier_keys: usize,
    },
    /// A backup without keys would replace data.
    #[error(
        "the backup has no keys, and would replace this node's data; if that is intended, add \
         --allow-fewer-keys"
    )]
    NoKeys,
    /// The node has data.
    #[error(
        "this node has data, which may be newer than the backup; use `meridian node recover`, or \
         add --replace-data"
    )]
    HasData,
    /// This other node runs with data.
    #[error(
        "node {0} in this Region is running and has data; stop all of the Region's nodes first"
    )]
    NodeRuns(NodeId),
    /// This other node runs, and may have data.
    #[error(
        "node {0} can't be asked for its data, although a server is listening at its address. It \
         may have keys that this node lacks, so check that both have valid certificates from the \
         same CA, and restart node {0} if it hangs. If another server is using its current or \
         former address, stop that server or block the address while this command runs"
    )]
    UnknownData(NodeId),
    /// The node has nothing to recover.
    #[error("this node has no data; recover another node, or use `meridian node restore`")]
    NoData,
    /// The recovered node would not start.
    #[error(
        "this node's root key does not open its data; copy the Region's root key from the \
         deployment directory, or check data_dir"
    )]
    WrongRootKey,
    /// The group can continue as it is.
    #[error(
        "{left} of {all} nodes still have their data, which is a majority; start this node instead"
    )]
    Majority {
        /// The voters with data, including this node.
        left: usize,
        /// All voters.
        all: usize,
    },
    /// This other node was restored or recovered already, or has removed this one.
    #[error("node {0} is running in a Raft group that doesn't include this node")]
    OtherGroup(NodeId),
    /// This other node is the better source.
    #[error("node {0} has newer data; recover that node")]
    NewerData(NodeId),
    /// The node with this number is the only voter.
    #[error(
        "node {0} is the only node in its Region, so no other node has a copy of its data. If you \
         have restored another node to replace it, add --force"
    )]
    OnlyNode(u64),
    /// All other voters run without data.
    #[error(
        "the other nodes have no data, so this node has the last copy; use `meridian node \
         recover`, or if its data is damaged, `meridian node restore`"
    )]
    LastCopy,
    /// The node has entries that no other running node has.
    #[error(
        "this node has log entries that no responding node has, so it may hold the only copy of \
         some changes. Start it again, or start the nodes that are down. Add --force only if \
         you need none of its keys and changes"
    )]
    NewestCopy,
    /// The history of the node differs from its leader's.
    #[error(
        "this node's data differs from its leader's, so it may hold the only copy of some changes. \
         See \"A node has diverged\" in the troubleshooting guide, and then add --force"
    )]
    Diverged,
    /// Too few operators have approved.
    #[error(
        "this action has {given} of {needed} approvals. Operators can approve it with `meridian \
         approval sign {action} --region {region} --operator DIRECTORY --out FILE`; pass each file \
         with --approval"
    )]
    Approvals {
        /// The number of operators who have approved.
        given: usize,
        /// The quorum.
        needed: usize,
        /// The text that they sign.
        action: String,
        /// The Region.
        region: Region,
    },
    /// The file for an exported key exists.
    #[error("{0} already exists")]
    Exists(PathBuf),
    /// The receiver of an export has no usable key.
    #[error("--public-key must be an RSA public key with 2048, 3072 or 4096 bits")]
    NoPublicKey,
    /// The CA of another cluster would approve an export.
    #[error("the backup belongs to another cluster")]
    ExportFromOtherCluster,
    /// The backup lacks the key to export.
    #[error("the backup has no key {0}")]
    NoSuchKey(KeyId),
    /// The material of this key is outside of Meridian.
    #[error("{0} is in a custom key store")]
    InKeyStore(KeyId),
    /// This key waits for an import.
    #[error("{0} has no key material")]
    NoMaterial(KeyId),
}

/// The Region into which a backup is restored.
pub(crate) struct Place<'a> {
    pub(crate) region: &'a Region,
    pub(crate) partition: Partition,
    pub(crate) cluster_id: &'a str,
}

/// Checks that a backup belongs to `place`.
pub(crate) fn origin(
    header: &Header,
    place: &Place<'_>,
    is_new_cluster: bool,
) -> Result<(), Refusal> {
    if header.region != *place.region || header.partition != place.partition {
        return Err(Refusal::OtherRegion(header.region.clone(), header.partition));
    }
    if header.cluster_id != place.cluster_id && !is_new_cluster {
        return Err(Refusal::OtherCluster);
    }
    Ok(())
}

/// Returns whether the node, whose root key has the fingerprint `own`, has that of the backup.
pub(crate) fn has_same_root_key(
    header: &Header,
    own: &str,
    is_new_cluster: bool,
) -> Result<bool, Refusal> {
    let is_same = header.root_key == own;
    if is_same || is_new_cluster { Ok(is_same) } else { Err(Refusal::OtherRootKey) }
}

/// Checks that a backup is not that of a Region that had lost its data.
pub(crate) fn history(
    header: &Header,
    fuller: Option<&Stored>,
    replaces_data: bool,
) -> Result<(), Refusal> {
    match fuller {
        Some(earlier) => Err(Refusal::Emptier {
            keys: header.keys,
            earlier: earlier.name.text.clone(),
            earlier_keys: earlier.header.keys,
        }),
        None if header.keys == 0 && replaces_data => Err(Refusal::NoKeys),
        None => Ok(()),
    }
}

/// Checks that a restore replaces no data by accident, and runs beside no other group.
pub(crate) fn region_is_lost(
    has_data: bool,
    may_replace_data: bool,
    running: &Running,
) -> Result<(), Refusal> {
    if has_data && !may_replace_data {
        return Err(Refusal::HasData);
    }
    for (node, data) in running {
        match data {
            PeerData::Empty => {}
            PeerData::Unknown => return Err(Refusal::UnknownData(*node)),
            PeerData::Until(..) | PeerData::OtherGroup | PeerData::Unrelated => {
                return Err(Refusal::NodeRuns(*node));
            }
        }
    }
    Ok(())
}

/// Checks that a node with `root_key` can use `state`.
pub(crate) fn root_key_opens(root_key: &RootKey, state: &RegionState) -> Result<(), Refusal> {
    match state.oldest_domain_key() {
        Some(oldest) if root_key.unwrap(oldest, state.region()).is_err() => {
            Err(Refusal::WrongRootKey)
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that a node whose log ends with `last` (term and index) is the one to recover.
pub(crate) fn majority_is_lost(
    voters: &BTreeSet<NodeId>,
    last: (u64, u64),
    running: &Running,
) -> Result<(), Refusal> {
    let has_data = |voter: &&NodeId| {
        running.iter().any(|(node, data)| node == *voter && matches!(data, PeerData::Until(..)))
    };
    let left = 1 + voters.iter().filter(has_data).count();
    if left * 2 > voters.len() {
        return Err(Refusal::Majority { left, all: voters.len() });
    }
    has_newest_data(last, running)
}

/// Checks that no running node has data that a log which ends with `last` lacks.
pub(crate) fn has_newest_data(last: (u64, u64), running: &Running) -> Result<(), Refusal> {
    for (node, data) in running {
        match *data {
            PeerData::OtherGroup => return Err(Refusal::OtherGroup(*node)),
            PeerData::Unrelated => return Err(Refusal::NodeRuns(*node)),
            PeerData::Unknown => return Err(Refusal::UnknownData(*node)),
            PeerData::Until(term, index) if (term, index) > last => {
                return Err(Refusal::NewerData(*node));
            }
            PeerData::Until(..) | PeerData::Empty => {}
        }
    }
    Ok(())
}

/// The evidence that another node has the data that a node is to give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherCopy {
    /// Another node runs and has data.
    Seen,
    /// Only nodes that do not respond can have data.
    Possible,
}

/// Checks that another node may have the data that `own` is to give up. `last` is the term and
/// index of its last entry, if its log can be read.
pub(crate) fn other_copy(
    own: NodeId,
    last: Option<(u64, u64)>,
    voters: &BTreeSet<NodeId>,
    running: &Running,
) -> Result<OtherCopy, Refusal> {
    let mut others = voters.iter().filter(|node| **node != own).peekable();
    let has_all = |(_, data): &(NodeId, PeerData)| match *data {
        PeerData::Empty | PeerData::Unrelated | PeerData::Unknown => false,
        PeerData::Until(term, index) => Some((term, index)) >= last,
        PeerData::OtherGroup => true,
    };
    let has_some = |(_, data): &(NodeId, PeerData)| match *data {
        PeerData::Empty | PeerData::Unknown => false,
        PeerData::Until(..) | PeerData::OtherGroup | PeerData::Unrelated => true,
    };
    let is_empty = |node: &NodeId| {
        running.contains(&(*node, PeerData::Empty))
            && !running.iter().any(|answer| answer.0 == *node && has_some(answer))
    };
    if others.peek().is_none() {
        Err(Refusal::OnlyNode(own.0))
    } else if others.all(is_empty) {
        Err(Refusal::LastCopy)
    } else if running.iter().any(has_all) {
        Ok(OtherCopy::Seen)
    } else if running.iter().any(has_some) {
        Err(Refusal::NewestCopy)
    } else {
        Ok(OtherCopy::Possible)
    }
}

#[cfg(test)]
mod tests;

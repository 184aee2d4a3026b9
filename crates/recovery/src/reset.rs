//! A stopped node gives up its Raft data, to copy it from the others.

use std::path::PathBuf;

use meridian_consensus::NodeId;
use meridian_node::config::NodeConfig;
use meridian_storage::Survivor;

use crate::error::Result;
use crate::execute::{LockedNode, running};
use crate::owner::KeptOwner;
use crate::{OtherCopy, Refusal, checks};

/// Moves the Raft data of a node aside, and returns its new folder.
///
/// # Errors
/// If the node runs, or has no data.
pub fn reset(config: &NodeConfig) -> Result<PathBuf> {
    let owner = KeptOwner::of(config);
    let aside = meridian_storage::reset(&config.node.data_dir)?;
    owner.restore()?;
    Ok(aside)
}

/// Asks the other nodes before a [`reset`].
///
/// # Errors
/// If none of them can have the data.
pub async fn check_reset(config: &NodeConfig) -> Result<OtherCopy> {
    let own = NodeId(config.node.id);
    // Without data, such a node would begin a new Region.
    if config.members.len() == 1 {
        return Err(Refusal::OnlyNode(own.0).into());
    }
    let survivor = read_if_intact(config).await;
    let voters = match &survivor {
        Some(survivor) => survivor.voters.keys().copied().map(NodeId).collect(),
        None => config.member_addresses().into_keys().collect(),
    };
    Ok(checks::other_copy(own, &voters, &running(config, survivor.as_ref()).await?)?)
}

/// Damage is the usual reason for a reset. The reset itself reports a missing or locked folder.
async fn read_if_intact(config: &NodeConfig) -> Option<Survivor> {
    if !config.node.data_dir.is_dir() {
        return None;
    }
    LockedNode::lock(config).ok()?.read(config).await.ok()?
}

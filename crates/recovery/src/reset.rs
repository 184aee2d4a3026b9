//! A stopped node gives up its Raft data, to copy it from the others.

use std::path::PathBuf;

use meridian_consensus::NodeId;
use meridian_node::config::NodeConfig;
use meridian_storage::Survivor;

use crate::error::Result;
use crate::execute::{LockedNode, running};
use crate::owner::KeptOwner;
use crate::{Refusal, checks};

/// Moves the Raft data of a node aside, and returns its new folder. With `is_forced`, the node may
/// have the only copy of its data.
///
/// # Errors
/// If no other node can have the data, or the node runs.
pub async fn reset(config: &NodeConfig, is_forced: bool) -> Result<PathBuf> {
    if !is_forced {
        check_other_copy(config).await?;
    }
    let owner = KeptOwner::of(config);
    let aside = meridian_storage::reset(&config.node.data_dir)?;
    owner.restore()?;
    Ok(aside)
}

async fn check_other_copy(config: &NodeConfig) -> Result<()> {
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
    Ok(checks::other_copy_may_exist(own, &voters, &running(config, survivor.as_ref()).await?)?)
}

/// Damage is the usual reason for a reset. The reset itself reports a missing or locked folder.
async fn read_if_intact(config: &NodeConfig) -> Option<Survivor> {
    if !config.node.data_dir.is_dir() {
        return None;
    }
    LockedNode::lock(config).ok()?.read(config).await.ok()?
}

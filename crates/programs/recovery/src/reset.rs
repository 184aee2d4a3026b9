//! A stopped node gives up its Raft data, to copy it from the others.

use std::path::PathBuf;

use meridian_model::NodeId;
use meridian_node::config::NodeConfig;
use meridian_storage::{DivergenceMark, StorageError, Survivor};

use crate::error::{RecoveryError, Result};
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
/// If the node may have data that none of them has, or its directory belongs elsewhere.
pub async fn check_reset(config: &NodeConfig) -> Result<OtherCopy> {
    let own = NodeId(config.node.id);
    // Without data, such a node would begin a new Region.
    if config.members.len() == 1 {
        return Err(Refusal::OnlyNode(own.0).into());
    }
    if DivergenceMark::read(&config.node.data_dir).is_set() {
        return Err(Refusal::Diverged.into());
    }
    let survivor = read_if_intact(config).await?;
    let voters = match &survivor {
        Some(survivor) => survivor.voters.keys().copied().map(NodeId).collect(),
        None => config.member_addresses().into_keys().collect(),
    };
    let last = survivor.as_ref().map(|survivor| survivor.last);
    Ok(checks::other_copy(own, last, &voters, &running(config, survivor.as_ref()).await?)?)
}

/// Damage is the usual reason for a reset. The reset itself reports a missing or locked folder.
async fn read_if_intact(config: &NodeConfig) -> Result<Option<Survivor>> {
    if !config.node.data_dir.is_dir() {
        return Ok(None);
    }
    match async { LockedNode::lock(config)?.read(config).await }.await {
        Err(
            error @ RecoveryError::Storage(
                StorageError::OtherDeployment { .. } | StorageError::OtherNode { .. },
            ),
        ) => Err(error),
        read => Ok(read.ok().flatten()),
    }
}

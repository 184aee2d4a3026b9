//! Carries the requests for the files of continuous backups between Regions.

use std::sync::Arc;

use async_trait::async_trait;
use meridian_backup::Cause;
use meridian_backup::chain::{Keeper, Message, Place, Shelves};
use meridian_model::{NodeName, Region};
use meridian_replication::backup_calls::{BackupCaller, BackupHandler, BackupMessage};

#[derive(Debug)]
struct OtherNode(BackupCaller);

/// Returns the place that `caller` reaches.
pub(super) fn place_of(caller: BackupCaller) -> Place {
    Place::Node(Arc::new(OtherNode(caller)))
}

#[async_trait]
impl Keeper for OtherNode {
    fn name(&self) -> &NodeName {
        self.0.peer()
    }

    async fn call(&self, Message { json, data }: Message) -> Result<Message, Cause> {
        let BackupMessage { json, data } = self.0.call(BackupMessage { json, data }).await?;
        Ok(Message { json, data })
    }
}

/// The shelves that this node keeps for other Regions.
pub(super) struct OwnShelves(pub(super) Shelves);

#[async_trait]
impl BackupHandler for OwnShelves {
    async fn answer(&self, from: &Region, call: BackupMessage) -> BackupMessage {
        let request = Message { json: call.json, data: call.data };
        let Message { json, data } = self.0.answer(from, request).await;
        BackupMessage { json, data }
    }
}

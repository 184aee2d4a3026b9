//! The test suite of openraft for implementations of its storage traits.

use meridian_model::Partition;
use meridian_storage::raft_types::TypeConfig;
use meridian_storage::{LogStore, NodeStorage, StateMachine};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let region = "us-east-1".parse().expect("the name of a Region is valid");
        let storage =
            NodeStorage::open(folder.path(), &region, Partition::Aws).expect("a new folder opens");
        Ok((folder, storage.log, storage.machine))
    }
}

// The suite sleeps for a second after each purge, which takes effect at once in this log.
#[tokio::test(start_paused = true)]
async fn log_and_state_machine_keep_the_engines_contract() {
    Suite::test_all(Builder).await.expect("the engine's suite passes");
}

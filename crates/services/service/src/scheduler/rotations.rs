//! Automatic rotations. Each waits for a backup destination, so they run beside each other and beside
//! the other scheduled work.

use std::sync::Arc;

use futures::future::join_all;
use meridian_model::{RotationType, Timestamp};
use meridian_state::records::command::RotateKey;
use meridian_state::tables::schedule::Due;
use meridian_state::{KeyRecord, Op, RegionState};

use crate::changes::commit::Rejected;
use crate::scheduler::Scheduler;

/// Maximum number of rotations per round. The next round continues with the others.
const ROTATIONS_PER_ROUND: usize = 50;

/// Returns the keys that can be rotated now, and are due at `time`.
pub(super) fn due_keys(
    state: &RegionState,
    time: Timestamp,
) -> impl Iterator<Item = &Arc<KeyRecord>> {
    state.due(time).filter_map(|due| match due {
        Due::Rotation(key_id) if !state.may_be_outdated(key_id) => state.key(key_id),
        _ => None,
    })
}

impl Scheduler {
    /// Rotates keys whenever the leader finds some due, until the future is dropped.
    pub(super) async fn run_rotations(&self) {
        loop {
            self.rotations_due.notified().await;
            let state = self.node.state();
            let due = due_keys(&state, self.node.now()).take(ROTATIONS_PER_ROUND);
            let rotations: Vec<_> = due.map(|key| self.rotate(&state, key)).collect();
            let failure = join_all(rotations).await.into_iter().find_map(Result::err);
            if let Some(Rejected::Refused(error)) = failure {
                tracing::warn!(%error, "an automatic rotation failed; retrying");
            }
        }
    }

    /// If the key is not due any more when the command is committed, it does not change.
    async fn rotate(&self, state: &RegionState, key: &KeyRecord) -> Result<(), Rejected> {
        let material = Some(self.node.ring()?.new_version(state, key)?);
        let rotate = RotateKey { key_id: key.key_id, kind: RotationType::Automatic, material };
        self.node.commit_prepared(Op::RotateKey(rotate)).await.map(drop)
    }
}

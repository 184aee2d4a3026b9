//! The note that this Region runs on older data than it once had, as after a disk rollback.
//!
//! The proof comes from another Region, which may be lost a moment later. So the note is in the
//! Raft state. It stays until this Region is recovered, or the link works in both directions again.
//! The note of a fork blocks the link itself, even if the other Region later loses the proof.

use meridian_model::Region;
use meridian_state::records::groups::{DataLoss, GroupChange};
use meridian_state::{Command, Op};

use crate::link::context::{Link, LinkContext};

impl LinkContext {
    /// Stores that `peer` has seen data of this Region that is gone. This node must lead.
    pub(crate) async fn note_data_loss(&self, peer: &Region, loss: DataLoss) {
        if self.local.state().needs_data_loss_note(peer, loss) {
            let op = GroupChange::NoteDataLoss(peer.clone(), loss).into();
            // After a failure, the next handshake finds the same proof.
            drop(self.local.propose(Command { at: self.clock.now(), op }).await);
        }
    }

    /// Returns the command that drops the note, if the other Region accepts the messages of this
    /// one. The caller must know that the opposite direction works.
    pub(crate) fn end_of_data_loss(&self, link: &Link) -> Option<Op> {
        let is_over = self.local.state().data_loss(&link.peer) == Some(DataLoss::Behind)
            && link.status_watch.outgoing.borrow().connected;
        is_over.then(|| GroupChange::ForgetDataLoss(link.peer.clone()).into())
    }
}

//! A model of one direction of a link between two Regions: sessions, windows, envelopes and
//! acknowledgements.
//!
//! It follows the rules of `replication::{send, receive}::session`, which cannot run here
//! because they need sockets and timers. Each function does the same as one branch of the loops
//! there. Signatures and transport keys are left out.

use std::collections::VecDeque;

use meridian_model::{KeyId, KeyMaterialId, Timestamp};
use meridian_state::records::command::NewMaterial;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::{Op, OutboxRow, RegionState};

use super::Violation;
use super::group::{Group, Waiter};
use super::sealing::{Material, MaterialSealer};

/// A row of an outbox on its way to another Region.
pub(crate) struct Envelope {
    sequence: u64,
    committed_at: Timestamp,
    message: Message,
    material: Option<Material>,
}

/// A session between the leaders of two Regions.
pub(crate) struct Session {
    pub(crate) id: u64,
    sender: usize,
    receiver: usize,
    last_sent: u64,
    last_acked: u64,
    /// The highest sequence number up to which the sender has proposed to remove messages from its
    /// outbox.
    dropped: u64,
    expected: u64,
    last_applied: u64,
    frames: VecDeque<Envelope>,
    acks: VecDeque<u64>,
}

/// One direction of a link.
#[derive(Default)]
pub(crate) struct Link {
    pub(crate) session: Option<Session>,
    /// The highest term of a sender that the receiver has seen. It refuses leaders of a lower
    /// term.
    highest_term: u64,
    /// The last commands that sessions have proposed, newest last. A fault may propose one of them
    /// again.
    past_commands: VecDeque<Op>,
}

impl Link {
    /// Starts a session after the last message that the receiver has applied, unless one side
    /// refuses it.
    pub(crate) fn connect(
        &mut self,
        id: u64,
        from: &Group,
        sender: usize,
        to: &Group,
    ) -> Result<(), Violation> {
        let receiver = to.leader(); // the read barrier of a deposed leader fails
        let term = if sender == from.leader() { from.term } else { from.term - 1 };
        if term < self.highest_term
            || !from.leads(sender)
            || !from.is_up(sender)
            || !to.is_up(receiver)
        {
            return Ok(());
        }
        self.highest_term = term;
        let last_applied = to.state().cursor(&from.region).last_applied;
        if from.state_of(sender).cursor(&to.region).last_sent < last_applied {
            if sender == from.leader() {
                let what = format!(
                    "{} has applied {last_applied} of {}, which never sent it",
                    to.region, from.region
                );
                return Err(Violation::new("a Region knows what it has sent", what));
            }
            return Ok(()); // the read barrier of a deposed leader fails
        }
        let frames = VecDeque::new();
        let acks = VecDeque::new();
        self.session = Some(Session {
            id,
            sender,
            receiver,
            last_sent: last_applied,
            last_acked: last_applied,
            dropped: 0,
            expected: last_applied + 1,
            last_applied,
            frames,
            acks,
        });
        Ok(())
    }

    /// Ends the session if its sender or receiver no longer leads its Region.
    pub(crate) fn check_leaders(&mut self, from: &Group, to: &Group) {
        let goes_on = |session: &Session| {
            from.leads(session.sender)
                && from.is_up(session.sender)
                && to.leads(session.receiver)
                && to.is_up(session.receiver)
        };
        if !self.session.as_ref().is_some_and(goes_on) {
            self.session = None;
        }
    }

    /// Sends the next row of the outbox if the window is not full.
    pub(crate) fn send(&mut self, window: u64, from: &Group, to: &Group) -> Result<(), Violation> {
        let Some(session) = &mut self.session else { return Ok(()) };
        if session.last_sent - session.last_acked >= window {
            return Ok(());
        }
        let state = from.state_of(session.sender);
        let Some(row) = state.outbox_after(&to.region, session.last_sent).next() else {
            return Ok(());
        };
        if row.sequence != session.last_sent + 1 && !starts_resync(&row.message) {
            let what = format!(
                "{} has message {} for {} directly after {}",
                from.region, row.sequence, to.region, session.last_sent
            );
            return Err(Violation::new("an outbox has no gaps", what));
        }
        session.frames.push_back(envelope(&from.keeper, state, row));
        session.last_sent = row.sequence;
        Ok(())
    }

    /// Receives the oldest envelope on its way and proposes its message.
    pub(crate) fn deliver(&mut self, from_index: usize, from: &Group, to: &mut Group) {
        let Some(session) = &mut self.session else { return };
        let Some(envelope) = session.frames.pop_front() else { return };
        if envelope.sequence < session.expected {
            session.acks.push_back(session.last_applied);
            return;
        }
        if envelope.sequence != session.expected && !starts_resync(&envelope.message) {
            self.session = None; // refused
            return;
        }
        session.expected = envelope.sequence + 1;
        let waits =
            Waiter::Link { from: from_index, session: session.id, sequence: envelope.sequence };
        let op = Op::ApplyMessage {
            from: from.region.clone(),
            sequence: envelope.sequence,
            committed_at: envelope.committed_at,
            message: delivered(&to.keeper, envelope),
        };
        let receiver = session.receiver;
        self.past_commands.push_back(op.clone());
        if self.past_commands.len() > PAST_COMMANDS_MAX {
            self.past_commands.pop_front();
        }
        to.propose(receiver, op, waits);
    }

    /// Acknowledges message `sequence` of session `id`, which was just committed.
    pub(crate) fn committed(&mut self, id: u64, sequence: u64, to: &Group, from: &Group) {
        let Some(session) = self.session.as_mut().filter(|session| session.id == id) else {
            return;
        };
        if to.state().cursor(&from.region).last_applied < sequence {
            self.session = None; // an earlier message was lost before it was committed
            return;
        }
        session.last_applied = session.last_applied.max(sequence);
        session.acks.push_back(session.last_applied);
    }

    /// Receives the oldest acknowledgement, if there is one. If messages can be removed from the
    /// outbox now, returns the sending node and the last sequence number to remove.
    pub(crate) fn acknowledge(&mut self, from: &Group, to: &Group) -> Option<(usize, u64)> {
        let session = self.session.as_mut()?;
        session.last_acked = session
            .acks
            .pop_front()
            .map_or(session.last_acked, |acked| acked.max(session.last_acked));
        let oldest = from.state_of(session.sender).outbox_for(&to.region).next()?.sequence;
        if oldest > session.last_acked || session.dropped == session.last_acked {
            return None;
        }
        session.dropped = session.last_acked;
        Some((session.sender, session.last_acked))
    }

    /// Returns one of the last commands that sessions have proposed.
    pub(crate) fn past_command(&self, index: u64) -> Option<&Op> {
        let count = u64::try_from(self.past_commands.len()).ok().filter(|count| *count > 0)?;
        self.past_commands.get(usize::try_from(index % count).ok()?)
    }
}

/// Returns whether a receiver accepts this message after a gap. True for the start of a resync,
/// which replaces the missing messages.
const fn starts_resync(message: &Message) -> bool {
    matches!(message, Message::Resync { page: 0, .. })
}

fn envelope(keeper: &MaterialSealer, state: &RegionState, row: &OutboxRow) -> Envelope {
    let material = match &row.message {
        Message::TransferMaterial(reference) => {
            keeper.open(state, reference.key_id, reference.material_id)
        }
        _ => None,
    };
    Envelope {
        sequence: row.sequence,
        committed_at: row.committed_at,
        message: row.message.clone(),
        material,
    }
}

fn delivered(keeper: &MaterialSealer, envelope: Envelope) -> Delivered {
    let seal = |key_id: KeyId, id: KeyMaterialId, material| {
        let NewMaterial { sealed, .. } = keeper.seal(key_id, id, material);
        sealed
    };
    match (envelope.message, envelope.material) {
        (Message::TransferMaterial(reference), Some(material)) => {
            let sealed = seal(reference.key_id, reference.material_id, material);
            Delivered::Material { reference, sealed }
        }
        (message, _) => Delivered::Plain(message),
    }
}

/// Maximum number of commands in [`Link::past_commands`].
const PAST_COMMANDS_MAX: usize = 24;

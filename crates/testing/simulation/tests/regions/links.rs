//! Links between the groups that run, with the handshake of `replication`.

use meridian_state::records::command::{Arrival, COMMAND_FORMAT};
use meridian_state::records::groups::{
    GroupChange, GroupId, Introduction, PeerGroup, SignedGroup, Standing,
};
use meridian_state::records::identity_messages::IdentityMessage;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::{Op, OutboxRow};

use crate::world::World;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct MessageId {
    sequence: u64,
    from: usize,
    group: GroupId,
    to: usize,
}

/// A message that has left its sender.
#[derive(Clone)]
pub(crate) struct Envelope {
    id: MessageId,
    op: Op,
}

impl Envelope {
    pub(crate) const fn is_from(&self, at: usize) -> bool {
        self.id.from == at
    }
}

impl World {
    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        // Versions before 0.4.0 get no link to a later one.
        let is_old = |at: usize| self.formats[at] < OWNERSHIP_FORMAT;
        from != to
            && self.serves(from)
            && self.serves(to)
            && is_old(from) == is_old(to)
            && !self.cuts.contains(&(from, to))
    }

    /// Returns what the group of `from` shows to `to`.
    pub(crate) fn introduce(&self, from: usize, to: usize) -> (PeerGroup, Introduction) {
        let theirs = self.groups[from].introduction_for(&self.region(to)).unwrap();
        let signed = SignedGroup { group: theirs.group, signature: vec![], certificate: vec![] };
        (PeerGroup { region: self.region(from), signed }, theirs)
    }

    pub(crate) fn standing(&self, at: usize, of: usize) -> Standing {
        self.groups[at].standing_of(&self.region(of), &self.introduce(of, at).1)
    }

    pub(crate) fn accept_each_other(&self, one: usize, other: usize) -> bool {
        let accepts = |at, peer| self.serves(at) && self.standing(at, peer) == Standing::Accepted;
        accepts(one, other) && accepts(other, one)
    }

    /// Returns whether `at` accepts the group of `peer`.
    fn meet(&mut self, at: usize, peer: usize) -> bool {
        let (signed, theirs) = self.introduce(peer, at);
        let reported = self.groups[at].group_reported_by(&signed.region, &theirs);
        if let Some(successor) = self.groups[at].successor(reported).filter(|_| self.serves(at)) {
            self.reached.insert("a group stops");
            self.request(at, "stops", GroupChange::Supersede(successor).into());
        }
        if self.standing(at, peer) == Standing::Newer {
            self.reached.insert("a restored Region follows a newer group");
            self.request(at, "follows a newer group", GroupChange::Follow(signed, theirs).into());
        }
        self.serves(at) && self.standing(at, peer) == Standing::Accepted
    }

    /// Returns whether a session begins.
    pub(crate) fn connect(&mut self, from: usize, to: usize) -> bool {
        if !self.reaches(from, to) {
            return false;
        }
        let knows = |at: usize, peer: usize| {
            let known = self.groups[at].peer_group(self.groups[peer].region());
            known.is_some_and(|signed| signed.group == self.group(peer))
        };
        if knows(from, to) && knows(to, from) {
            return true;
        }
        if [self.meet(to, from), self.meet(from, to)].contains(&false) {
            return false;
        }
        for (at, peer) in [(to, from), (from, to)] {
            if self.groups[at].peer_group(&self.region(peer)).is_none() {
                let (signed, theirs) = self.introduce(peer, at);
                self.commit(at, GroupChange::Meet(signed, theirs).into());
            }
        }
        true
    }

    /// Delivers up to `count` messages, and acknowledges them. Returns whether there were any.
    pub(crate) fn exchange(&mut self, from: usize, to: usize, count: u64) -> Result<bool, String> {
        if !self.connect(from, to) {
            return Ok(false);
        }
        self.deliver(from, to, count);
        let sender = self.region(from);
        let receiver = self.region(to);
        let through = self.groups[to].cursor(&sender).last_applied;
        let outbox = self.groups[from].outbox_for(&receiver).map(|row| row.sequence);
        let acknowledged: Vec<u64> = outbox.take_while(|sequence| *sequence <= through).collect();
        for &sequence in &acknowledged {
            let id = MessageId { sequence, from, group: self.group(from), to };
            let Some(position) = self.applied.iter().position(|applied| *applied == id) else {
                return Err(format!(
                    "{receiver} acknowledges a message of {sender} that it dropped"
                ));
            };
            self.applied.swap_remove(position);
        }
        Ok(!acknowledged.is_empty()
            && self.commit(from, Op::AcknowledgeOutbox { to: receiver, through }))
    }

    pub(crate) fn deliver(&mut self, from: usize, to: usize, count: u64) {
        for _ in 0..count {
            let Some(envelope) = self.next_envelope(from, to) else { return };
            self.apply_envelope(to, envelope);
        }
    }

    pub(crate) fn next_envelope(&mut self, from: usize, to: usize) -> Option<Envelope> {
        let sender = self.region(from);
        let receiver = self.region(to);
        let cursor = self.groups[to].cursor(&sender);
        let applied = cursor.last_applied;
        if self.groups[from].awaits_position_of(&receiver) {
            let time = Some(cursor.last_applied_committed_at);
            assert!(
                self.groups[from].may_have_sent(&receiver, applied, time),
                "{sender} takes the position of {receiver} for proof of a rollback"
            );
            self.commit(from, Op::AcknowledgeOutbox { to: receiver.clone(), through: applied });
        }
        let row = self.groups[from].sendable_after(&receiver, applied).next()?.clone();
        let OutboxRow { sequence, committed_at, .. } = *row;
        let message = self.delivered(from, to, &row);
        let op = if self.formats[to] < OWNERSHIP_FORMAT {
            Op::ApplyMessage { from: sender, sequence, committed_at, message }
        } else {
            let arrival = Arrival { from: sender, sequence, committed_at, message };
            Op::ApplyMessageOf(self.group(from), arrival)
        };
        Some(Envelope { id: MessageId { sequence, from, group: self.group(from), to }, op })
    }

    pub(crate) fn apply_envelope(&mut self, to: usize, Envelope { id, op }: Envelope) {
        self.commit(to, op);
        if self.groups[to].cursor(self.groups[id.from].region()).last_applied == id.sequence {
            self.applied.push(id);
        }
    }

    /// Returns the running Region that has sent the message in `op`, unless it is a revocation.
    pub(crate) fn source_of_rows(&self, op: &Op) -> Option<usize> {
        let (from, message) = op.delivery()?;
        let from = self.position(from)?;
        let is_replaced = matches!(op, Op::ApplyMessageOf(group, _) if *group != self.group(from));
        (!is_replaced
            && !matches!(message, Delivered::Plain(Message::Revoked(_) | Message::RevokedFor(..))))
        .then_some(from)
    }

    fn delivered(&mut self, from: usize, to: usize, row: &OutboxRow) -> Delivered {
        let sender = &self.groups[from];
        if let Some(message) = sender.revocation_instead_of(&row.message) {
            return Delivered::Plain(message);
        }
        if let Some(ticket) = row.message.ticket() {
            let mut message = row.message.clone();
            if ticket == crate::users::DECLINED {
                self.reached.insert("an offer is declined");
                message.decline_offer();
            } else {
                self.reached.insert("an offer is accepted");
                message.accept_offer();
            }
            return Delivered::Plain(message);
        }
        let format = row.message.format();
        if format > OWNERSHIP_FORMAT && format > self.groups[to].format() {
            return Delivered::Plain(Message::NOTHING);
        }
        let sealed = match &row.message {
            Message::TransferMaterial(reference) => sender
                .material(reference.key_id, reference.material_id)
                .map(|it| Delivered::Material { reference: *reference, sealed: it.sealed.clone() }),
            Message::Identity(message) => match message.as_ref() {
                IdentityMessage::Secret(reference) => {
                    sender.identities().sealed_secret(reference).map(|it| Delivered::Secret {
                        reference: reference.clone(),
                        sealed: it.clone(),
                    })
                }
                _ => None,
            },
            Message::Rejoin { reference, .. } => {
                self.reached.insert("a key rejoins its set");
                let own = self.groups[to].material(reference.key_id, reference.material_id);
                own.is_none().then_some(Delivered::Plain(Message::NOTHING))
            }
            _ => None,
        };
        sealed.unwrap_or_else(|| Delivered::Plain(row.message.clone()))
    }

    /// Replaces the messages that wait for `to` with a resynchronization.
    pub(crate) fn trim(&mut self, at: usize, to: usize) -> bool {
        let to = self.region(to);
        let through = self.groups[at].cursor(&to).last_sent;
        let has_backlog = self.groups[at].outbox_for(&to).next().is_some();
        has_backlog && self.request(at, &format!("trims for {to}"), Op::TrimOutbox { to, through })
    }

    /// Delivers messages until no link has any.
    pub(crate) fn settle(&mut self) -> Result<(), String> {
        self.settle_links(&self.pairs())?;
        let is_idle = self.is_idle();
        let have_sets_agreed = is_idle && self.note_agreed_sets()?;
        let have_identities_agreed = self.check_identity_status(is_idle)?;
        let is_upgraded = self.groups.iter().all(|state| state.format() == COMMAND_FORMAT);
        if have_sets_agreed && have_identities_agreed && is_upgraded {
            self.reached.extend(self.fault_model.lost_region().map(|_| "a disaster ends"));
            self.fault_model.note_agreement();
            self.note_abandoned_backups();
        }
        Ok(())
    }

    pub(crate) fn settle_links(&mut self, links: &[(usize, usize)]) -> Result<(), String> {
        for _ in 0..1_000 {
            let mut is_busy = false;
            for &(from, to) in links {
                is_busy |= self.exchange(from, to, 16)?;
            }
            if !is_busy {
                return Ok(());
            }
        }
        Err("the Regions never stop sending messages".to_owned())
    }

    pub(crate) fn compare_digests(&mut self) -> Result<(), String> {
        self.note("the Regions compare digests".to_owned());
        for (from, to) in self.pairs() {
            self.commit(from, Op::SendDigests { to: self.region(to) });
        }
        self.settle()?;
        self.check_quiet_sets()
    }
}

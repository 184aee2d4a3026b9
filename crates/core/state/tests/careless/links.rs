//! Links between the groups that run, with the handshake of `replication`.

use meridian_state::records::groups::{
    GroupChange, Introduction, PeerGroup, SignedGroup, Standing,
};
use meridian_state::records::identity_messages::IdentityMessage;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::{Op, OutboxRow};

use crate::world::World;

impl World {
    /// Returns what the group of `from` shows to `to`.
    pub(crate) fn introduce(&self, from: usize, to: usize) -> (PeerGroup, Introduction) {
        let theirs = self.groups[from].introduction_for(&self.region(to)).unwrap();
        let signed = SignedGroup { group: theirs.group, signature: vec![], certificate: vec![] };
        (PeerGroup { region: self.region(from), signed }, theirs)
    }

    pub(crate) fn standing(&self, at: usize, of: usize) -> Standing {
        self.groups[at].standing_of(&self.region(of), Some(&self.introduce(of, at).1))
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
        if from == to || !(self.serves(from) && self.serves(to)) {
            return false;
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
        let sender = self.region(from);
        let receiver = self.region(to);
        let group = format!("{sender} {:?}", self.group(from));
        for _ in 0..count {
            let applied = self.groups[to].cursor(&sender).last_applied;
            let Some(row) = self.groups[from].outbox_after(&receiver, applied).next() else {
                break;
            };
            let sequence = row.sequence;
            let committed_at = row.committed_at;
            let message = self.delivered(from, to, &row.clone());
            self.commit(
                to,
                Op::ApplyMessage { from: sender.clone(), sequence, committed_at, message },
            );
            if self.groups[to].cursor(&sender).last_applied == sequence {
                self.applied.insert((group.clone(), to, sequence));
            }
        }
        let through = self.groups[to].cursor(&sender).last_applied;
        let outbox = self.groups[from].outbox_for(&receiver).map(|row| row.sequence);
        let acknowledged: Vec<u64> = outbox.take_while(|sequence| *sequence <= through).collect();
        if acknowledged.iter().any(|it| !self.applied.contains(&(group.clone(), to, *it))) {
            return Err(format!("{receiver} acknowledges a message of {sender} that it dropped"));
        }
        self.commit(from, Op::AcknowledgeOutbox { to: receiver, through });
        Ok(!acknowledged.is_empty())
    }

    fn delivered(&mut self, from: usize, to: usize, row: &OutboxRow) -> Delivered {
        if row.message.is_withheld_from(self.groups[to].format()) {
            return Delivered::Plain(Message::NOTHING);
        }
        let sender = &self.groups[from];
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

    /// Delivers messages until no link has any.
    pub(crate) fn settle(&mut self) -> Result<(), String> {
        self.settle_links(&self.pairs())?;
        self.note_agreed_sets();
        self.check_status()
    }

    pub(crate) fn settle_links(&mut self, links: &[(usize, usize)]) -> Result<(), String> {
        for _ in 0..200 {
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

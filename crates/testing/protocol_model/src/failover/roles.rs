//! The role: its changes, hand-overs and takeovers, and the copies that Regions send each other.

use meridian_model::Timestamp;
use meridian_state::records::groups::GroupId;
use meridian_state::records::ownership::{Owner, Rank, Record, Term};

use super::{Bounds, Cluster, Region};
use crate::names::{name, number_of};

/// One Region's copy. It stores a [`Record`] in a few bytes, and leaves all decisions to that type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct View {
    generation: u8,
    number: u8,
    owner: u8,
    position: u8,
    /// The owner before a hand-over that can still be refused.
    offered_by: Option<u8>,
    /// One bit for each change.
    pub(super) changes: u8,
}

fn small(number: impl TryInto<u8>) -> u8 {
    number.try_into().ok().expect("a search has few events")
}

fn owner(region: Region) -> Owner {
    Owner { region: name(small(region)).clone(), group: GroupId::default() }
}

impl View {
    pub(super) const FIRST: Self =
        Self { generation: 0, number: 0, owner: 0, position: 1, offered_by: None, changes: 0 };

    pub(super) fn record(self) -> Record {
        let term = Term {
            generation: self.generation.into(),
            number: self.number.into(),
            owner: owner(self.owner()),
        };
        let rank = Rank { term, position: self.position.into(), changed_at: Timestamp::default() };
        Record { rank, history: Vec::new() }
    }

    fn with(self, record: &Record) -> Self {
        Self {
            generation: small(record.generation()),
            number: small(record.rank.term.number),
            owner: number_of(&record.owner().region),
            position: small(record.rank.position),
            offered_by: None,
            changes: self.changes,
        }
    }

    pub(super) fn changed(self, bit: u8) -> Self {
        Self {
            changes: self.changes | bit,
            ..self.with(&self.record().changed(Timestamp::default()))
        }
    }

    fn handed_over(self, to: Region) -> Self {
        self.with(&self.record().handed_over(owner(to)))
    }

    pub(super) fn owner(self) -> Region {
        self.owner.into()
    }

    pub(super) const fn is_unanswered(self) -> bool {
        self.position == 0
    }

    pub(super) const fn has_moved(self) -> bool {
        self.generation > 0 || self.number > 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Replica {
    Missing,
    Reserved,
    Created,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Message {
    Copy(View),
    ReplicaCreated,
    /// Earlier messages were discarded.
    Gap,
    /// Marks the position on the link at which a takeover has been sent completely.
    TakeoverSent,
    Offer(Offer),
    Releasing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Offer {
    pub(super) pairing: u8,
    /// True if the owner had applied the standby's last takeover.
    pub(super) knows_takeover: bool,
    /// The identities, if the owner is their home.
    pub(super) identities: Option<View>,
}

impl Message {
    pub(super) fn can_be_refused_by(self, here: Region) -> bool {
        matches!(self, Self::Copy(copy) if copy.offered_by.is_some() && copy.owner() == here)
    }
}

impl Cluster {
    /// Returns the copy in `here`, if it names `owner`.
    pub(super) fn copy_naming(&self, here: Region, owner: Region) -> Option<View> {
        self.views[here].filter(|view| view.owner() == owner)
    }

    pub(super) fn owns(&self, here: Region) -> bool {
        self.copy_naming(here, here).is_some()
    }

    pub(super) fn send(&mut self, from: Region, to: Region, message: Message) {
        self.links[from][to].push_back(message);
    }

    pub(super) fn send_copy(&mut self, bounds: &Bounds, from: Region, to: Region) {
        let is_member = self.replica != Replica::Missing || bounds.standbys[0] != Some(to);
        if let Some(view) = self.views[from].filter(|_| is_member && from != to) {
            self.send(from, to, Message::Copy(view));
        }
    }

    pub(super) fn publish(&mut self, bounds: &Bounds, here: Region, change: impl Fn(View) -> View) {
        self.views[here] = self.views[here].map(change);
        bounds.regions().for_each(|to| self.send_copy(bounds, here, to));
    }

    pub(super) fn promote(&mut self, bounds: &Bounds, here: Region) {
        self.publish(bounds, here, |view| {
            view.with(&view.record().taken_over(owner(here))).changed(0)
        });
    }

    pub(super) fn hand_over(&mut self, bounds: &Bounds, here: Region, to: Region) {
        let offered_by = (!bounds.is_home).then(|| small(here));
        self.publish(bounds, here, |view| View { offered_by, ..view.handed_over(to) });
    }

    pub(super) fn resynchronize(&mut self, bounds: &Bounds, from: Region, to: Region) {
        self.resyncs[from][to] = false;
        self.send_copy(bounds, from, to);
        if bounds.standbys[to] == Some(from) && self.pairings[to].was_taken_over {
            self.mark_takeover(to, from);
        }
    }

    /// Applies a message. With `refuses`, the receiver cannot take a role that it is offered.
    pub(super) fn receive(
        &mut self,
        bounds: &Bounds,
        (from, here): (Region, Region),
        message: Message,
        refuses: bool,
    ) {
        match message {
            Message::Copy(copy) => self.compare(bounds, (from, here), copy, refuses),
            Message::ReplicaCreated => self.replica = Replica::Created,
            Message::Gap => {
                self.resyncs[here][from] = true;
                self.leave(bounds, from, here);
            }
            Message::TakeoverSent => {}
            Message::Offer(offer) => self.join(bounds, (from, here), offer),
            Message::Releasing => self.pairings[from].is_unsettled = true,
        }
    }

    /// A real Region also replies to an older copy. That only repeats what is on its way already.
    fn compare(
        &mut self,
        bounds: &Bounds,
        (from, here): (Region, Region),
        copy: View,
        refuses: bool,
    ) {
        let Some(own) = self.views[here] else {
            self.views[here] = Some(copy);
            return self.send(here, from, Message::ReplicaCreated);
        };
        if !copy.record().replaces(&own.record()) {
            return;
        }
        self.views[here] = Some(copy);
        if copy.owner() == here && copy.is_unanswered() {
            let back_to = copy.offered_by.filter(|_| refuses);
            self.publish(bounds, here, |view| {
                back_to.map_or_else(|| view.changed(0), |former| view.handed_over(former.into()))
            });
        } else if own.owner() == here {
            bounds
                .regions()
                .filter(|to| *to != from)
                .for_each(|to| self.send_copy(bounds, here, to));
        }
    }
}

//! The role: its changes, hand-overs and promotions, and the messages about them.

use super::{Bounds, Cluster, Region, Rule};

/// The number of forced moves, and of planned ones since then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Epoch {
    pub(super) generation: u8,
    number: u8,
}

impl Epoch {
    const fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }

    const fn forced(self) -> Self {
        Self { generation: self.generation + 1, number: 0 }
    }
}

/// The knowledge of one Region about the role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct View {
    pub(super) is_missing: bool,
    pub(super) epoch: Epoch,
    pub(super) owner: Region,
    /// One bit for each change.
    pub(super) changes: u8,
    /// True from the offer of the role until its answer.
    pub(super) is_handing_over: bool,
    /// The newest epoch that this Region has refused.
    refused: Epoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Replica {
    Missing,
    Reserved,
    Created,
}

/// Epoch and changes of the role, if the owner of a plan has it.
pub(super) type Sum = Option<(Epoch, u8)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Message {
    Owner(Epoch, Region),
    State(Epoch, u8),
    HandOver(Epoch),
    Refused(Epoch),
    CreateReplica(u8),
    ReplicaCreated,
    /// Earlier messages were discarded.
    Gap,
    Pair(u8, Sum),
    Releasing,
}

impl Cluster {
    pub(super) fn owns(&self, here: Region) -> bool {
        !self.views[here].is_missing && self.views[here].owner == here
    }

    pub(super) fn send(&mut self, from: Region, to: Region, message: Message) {
        self.links[from][to].push_back(message);
    }

    pub(super) fn broadcast(&mut self, bounds: &Bounds, from: Region, message: Message) {
        for to in bounds.regions().filter(|to| *to != from) {
            if self.replica != Replica::Missing || bounds.standbys[0] != Some(to) {
                self.send(from, to, message);
            }
        }
    }

    fn assume(&mut self, bounds: &Bounds, here: Region, epoch: Epoch) {
        let view = View { epoch, owner: here, is_handing_over: false, ..self.views[here] };
        self.views[here] = view;
        self.broadcast(bounds, here, Message::Owner(epoch, here));
        self.broadcast(bounds, here, Message::State(epoch, view.changes));
    }

    pub(super) fn promote(&mut self, bounds: &Bounds, here: Region) {
        self.assume(bounds, here, self.views[here].epoch.forced());
    }

    pub(super) fn hand_over(&mut self, bounds: &Bounds, here: Region, to: Region) {
        let view = self.views[here];
        if bounds.is_home {
            self.views[here] = View { epoch: view.epoch.forced(), owner: to, ..view };
            return self.broadcast(bounds, here, Message::Owner(view.epoch.forced(), to));
        }
        if self.resyncs[here][to] && bounds.has(Rule::StateBeforeHandOver) {
            self.send_state(here, to, view.epoch);
        }
        let epoch = view.epoch.next();
        self.views[here] = View { epoch, owner: to, is_handing_over: true, ..view };
        self.send(here, to, Message::HandOver(epoch));
    }

    fn send_state(&mut self, from: Region, to: Region, epoch: Epoch) {
        self.send(from, to, Message::Owner(epoch, from));
        self.send(from, to, Message::State(epoch, self.views[from].changes));
    }

    pub(super) fn resynchronize(&mut self, from: Region, to: Region) {
        self.resyncs[from][to] = false;
        let View { epoch, owner, is_handing_over, .. } = self.views[from];
        if self.owns(from) {
            self.send_state(from, to, epoch);
        } else if is_handing_over && owner == to {
            self.send_state(from, to, Epoch { number: epoch.number - 1, ..epoch });
            self.send(from, to, Message::HandOver(epoch));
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
        let view = self.views[here];
        let is_from_owner = |epoch| (epoch, from) == (view.epoch, view.owner);
        match message {
            Message::Owner(epoch, owner) => self.follow(bounds, here, epoch, owner),
            Message::State(epoch, changes) if is_from_owner(epoch) => {
                self.views[here].changes = changes;
            }
            Message::HandOver(epoch) => self.answer(bounds, (from, here), epoch, refuses),
            Message::Refused(epoch) if view.is_handing_over && is_from_owner(epoch) => {
                self.assume(bounds, here, epoch.next());
            }
            Message::State(..) | Message::Refused(_) => {}
            Message::CreateReplica(changes) => {
                self.views[here] = View { changes, ..View::default() };
                self.send(here, from, Message::ReplicaCreated);
            }
            Message::ReplicaCreated => self.replica = Replica::Created,
            Message::Gap => {
                self.resyncs[here][from] = true;
                self.leave(bounds, from, here);
            }
            Message::Pair(number, sum) => self.join(bounds, (from, here), number, sum),
            Message::Releasing => self.pairings[from].is_unsettled = true,
        }
    }

    fn follow(&mut self, bounds: &Bounds, here: Region, epoch: Epoch, owner: Region) {
        let view = self.views[here];
        if (epoch, owner) < (view.epoch, view.owner) || (epoch, here) == (view.epoch, owner) {
            return;
        }
        if owner == here {
            return self.assume(bounds, here, epoch);
        }
        self.views[here] = View { epoch, owner, is_handing_over: false, ..view };
    }

    fn answer(
        &mut self,
        bounds: &Bounds,
        (from, here): (Region, Region),
        offered: Epoch,
        refuses: bool,
    ) {
        let view = self.views[here];
        let is_answered = view.epoch.generation == offered.generation && view.epoch >= offered;
        let is_late = view.epoch.generation > offered.generation;
        if is_answered || (is_late && bounds.has(Rule::LateHandOverIsAnswered)) {
            if !view.is_handing_over {
                self.send(here, from, Message::Owner(view.epoch, view.owner));
            }
        } else if refuses || is_late || view.owner != from || view.refused >= offered {
            self.views[here].refused = view.refused.max(offered);
            self.send(here, from, Message::Refused(offered));
        } else {
            self.assume(bounds, here, offered);
        }
    }
}

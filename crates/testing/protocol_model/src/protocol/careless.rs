//! The protocol with a careless operator, who backs up, restores, recovers and empties the first
//! Region, starts its old nodes again, promotes and admits, in any order.
//!
//! There are two Regions. Only one group of the first Region runs at a time, and each has its own
//! outbox. A resynchronization is one step.

use std::collections::VecDeque;

use stateright::{Model, Property};

use super::search::run_action;
use super::{ActionContext, Bounds, Cluster, Event, Key, Message, Protocol, Trust};
use crate::set::Region;

const RESTORED: Region = 0;
const HEALTHY: Region = 1;

/// The rules under test.
#[derive(Clone, Copy, Debug)]
pub struct Safeguards {
    /// Messages are exchanged only with the admitted group, and a superseded group stops.
    pub checks_groups: bool,
    /// A key that its set does not know follows the higher epoch, and rejoins.
    pub rejoins: bool,
}

/// The model with a number of disasters.
#[derive(Clone, Copy, Debug)]
pub struct Careless {
    /// The bounds of the commands of users, and of promotions.
    pub bounds: Bounds,
    /// Restores, recoveries, starts without data and returns of old nodes, taken together.
    pub disasters: u8,
    /// The rules.
    pub safeguards: Safeguards,
}

/// A Raft group of the first Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Group {
    /// 0 for the first group, positive for restored ones, negative for those that began empty. The
    /// higher number supersedes the lower one.
    rank: i8,
    awaits: bool,
    is_stopped: bool,
}

/// The Regions, and everything that the operator has kept.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    cluster: Cluster,
    running: Group,
    /// The rank of the group that the second Region accepts.
    accepted: i8,
    /// A backup from before the key was created is always there.
    backup: Option<Key>,
    old_nodes: Vec<(Group, Option<Key>, VecDeque<Message>)>,
    disasters: u8,
    /// True once a group other than the accepted one has exchanged a message.
    is_mixed_up: bool,
}

/// A step of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// A step of the protocol.
    Normal(Event),
    /// The backup is replaced.
    BackUp,
    /// A new group begins with this key: that of a backup, or that of the running group.
    Restore(Option<Key>),
    /// All nodes start without data.
    StartEmpty,
    /// These old nodes run in place of the current ones.
    Return(usize),
    /// The running group gets the name of the accepted one.
    Meet,
    /// The second Region admits the running group.
    Admit,
    /// The running group has received the state of the second Region, and sends its own.
    Receive,
}

impl State {
    fn key(&self, region: Region) -> Option<Key> {
        self.cluster.keys[usize::from(region)]
    }

    fn accepts(&self) -> bool {
        self.running.rank == self.accepted
    }

    fn replace_group(&mut self, group: Group, key: Option<Key>, outbox: VecDeque<Message>) {
        let link = &mut self.cluster.links[usize::from(RESTORED)][usize::from(HEALTHY)];
        let outbox = std::mem::replace(link, outbox);
        let key = std::mem::replace(&mut self.cluster.keys[usize::from(RESTORED)], key);
        self.old_nodes.push((std::mem::replace(&mut self.running, group), key, outbox));
        self.disasters += 1;
    }

    fn is_settled(&self) -> bool {
        self.accepts() && !self.running.awaits && self.cluster.all_delivered()
    }
}

impl Careless {
    /// Sends the key of `here` to the other Region.
    fn resync(self, state: &mut State, here: Region) {
        let to = HEALTHY - here;
        let Some(key) = state.key(here) else { return };
        let is_outsider = key.is_primary(here) && !key.set.replicas().has(to);
        let is_reserved = key.is_primary(here) && key.set.reserved.has(to);
        run_action(&mut state.cluster, Trust::Members, here, |work, own| {
            if is_outsider && self.safeguards.rejoins {
                work.announce_to_outsider(&key, to);
            } else if let Some(own) = own.as_mut().filter(|_| is_reserved) {
                work.adopt(own, to);
            } else {
                work.send_key(Some(&key), to);
            }
        });
    }

    fn deliver(self, state: &mut State, from: Region, here: Region) -> Option<()> {
        let message = state.cluster.links[usize::from(from)][usize::from(here)].pop_front()?;
        state.is_mixed_up |= !state.accepts();
        // A restored Region accepts every newer claim until it has the state of the other one.
        let is_awaited = here == RESTORED && state.running.awaits;
        let trust = if is_awaited { Trust::AnyRegion } else { Trust::Members };
        run_action(&mut state.cluster, trust, here, |work, key| match (message, key.as_mut()) {
            (Message::PrimaryChanged(set), None) => {
                work.send(from, Message::ReplicaRefused(set.epoch));
            }
            (Message::HandOver(set), None) => work.send(from, Message::HandOverRefused(set.epoch)),
            // Both keys have the first version, so the proof is valid.
            (Message::MemberUnknown(region), Some(key))
                if region == from && self.safeguards.rejoins =>
            {
                work.rejoin(key, from);
            }
            (Message::PrimaryChanged(set), Some(_))
                if !set.replicas().has(here) && set.primary == from =>
            {
                work.receive(key, from, message);
                work.send(from, Message::MemberUnknown(here));
            }
            _ => work.receive(key, from, message),
        });
        Some(())
    }
}

impl ActionContext {
    fn announce_to_outsider(&mut self, key: &Key, to: Region) {
        self.send(to, Message::PrimaryChanged(key.set));
    }

    fn rejoin(&mut self, key: &mut Key, from: Region) {
        if key.is_primary(self.here) && !key.set.replicas().has(from) {
            self.adopt(key, from);
        }
    }
}

impl Model for Careless {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let running = Group { rank: 0, awaits: false, is_stopped: false };
        let state = |cluster| State {
            cluster,
            running,
            accepted: 0,
            backup: None,
            old_nodes: Vec::new(),
            disasters: 0,
            is_mixed_up: false,
        };
        Protocol(self.bounds).init_states().into_iter().map(state).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let Group { rank, awaits, is_stopped } = state.running;
        let is_linked =
            !is_stopped && (state.accepts() || (!self.safeguards.checks_groups && !awaits));
        let mut events = Vec::new();
        Protocol(self.bounds).actions(&state.cluster, &mut events);
        events.retain(|event| match *event {
            Event::Deliver(..) | Event::Resync(..) => is_linked,
            Event::Rotate(RESTORED) | Event::Update(RESTORED, _) | Event::Promote(RESTORED) => {
                !awaits && !is_stopped
            }
            // A set without a replica has nothing to disagree about.
            Event::Replicate(..) => false,
            Event::Rotate(_)
            | Event::Update(..)
            | Event::Promote(_)
            | Event::Toggle(_)
            | Event::Forge(..) => true,
        });
        steps.extend(events.into_iter().map(Step::Normal));
        if state.disasters < self.disasters {
            steps.extend([Step::BackUp, Step::StartEmpty]);
            steps.extend([None, state.backup, state.key(RESTORED)].map(Step::Restore));
            steps.extend((0..state.old_nodes.len()).map(Step::Return));
        }
        let has_promoted = state.key(HEALTHY).is_none_or(|key| key.is_primary(HEALTHY));
        let has_arrived = state.cluster.link(HEALTHY, RESTORED).is_empty();
        steps
            .extend((self.safeguards.checks_groups && rank < state.accepted).then_some(Step::Meet));
        steps.extend((rank > state.accepted && has_promoted).then_some(Step::Admit));
        steps.extend((awaits && state.accepts() && has_arrived).then_some(Step::Receive));
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        let number = i8::try_from(state.disasters + 1).ok()?;
        let group = |rank| Group { rank, awaits: rank > 0, is_stopped: false };
        match step {
            Step::Normal(Event::Deliver(from, here)) => self.deliver(&mut next, from, here)?,
            Step::Normal(event) => {
                next.cluster = Protocol(self.bounds).next_state(&state.cluster, event)?;
            }
            Step::BackUp => next.backup = Some(state.key(RESTORED)?),
            Step::Restore(key) => next.replace_group(group(number), key, VecDeque::new()),
            Step::StartEmpty => next.replace_group(group(-number), None, VecDeque::new()),
            Step::Return(index) => {
                let (group, key, outbox) = next.old_nodes.remove(index);
                next.replace_group(group, key, outbox);
            }
            Step::Meet => next.running.is_stopped = true,
            Step::Admit => {
                next.accepted = state.running.rank;
                next.cluster.links[usize::from(HEALTHY)][usize::from(RESTORED)].clear();
                self.resync(&mut next, HEALTHY);
            }
            Step::Receive => {
                next.running.awaits = false;
                self.resync(&mut next, RESTORED);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("only the admitted group exchanges messages", |_, state: &State| {
                !state.is_mixed_up
            }),
            Property::always("the admitted group never stops", |_, state: &State| {
                !(state.accepts() && state.running.is_stopped)
            }),
            Property::always("the set ends with one primary", |_, state: &State| {
                let is_compared = state.cluster.differing().next().is_none();
                !(state.is_settled() && is_compared) || state.cluster.agrees(Trust::AnyRegion)
            }),
            Property::sometimes(
                "a key of a second restore rejoins",
                |model: &Self, state: &State| {
                    let is_replica = state
                        .key(RESTORED)
                        .is_some_and(|key| key.set.version > 3 && !key.is_primary(RESTORED));
                    !model.safeguards.rejoins
                        || (state.accepted == 2 && state.is_settled() && is_replica)
                },
            ),
        ]
    }
}

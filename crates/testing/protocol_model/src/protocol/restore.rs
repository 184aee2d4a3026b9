//! The protocol with a Region that is lost at any time, and continues from any earlier state.

use stateright::{Model, Property};

use super::search::run_action;
use super::{ActionContext, Bounds, Cluster, Event, Key, Message, Protocol};
use crate::set::{Region, Set};

/// The restored Region. It is the first primary.
const LOST: Region = 0;

/// The model with one backup and one restore.
#[derive(Clone, Copy, Debug)]
pub struct Restores {
    /// The bounds of all other commands.
    pub bounds: Bounds,
    /// The rule under test: a Region whose primary is in the lost Region does not admit it.
    pub requires_promotion: bool,
}

/// The Regions, and the progress of the restore.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    cluster: Cluster,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Start,
    BackedUp(Key),
    Restored {
        /// Regions that have not admitted the restored one.
        closed: Set,
        /// Regions whose state it has not received.
        awaited: Set,
        /// Versions with which other Regions encrypted at the time of the loss.
        used: Set,
    },
}

/// A step of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// A step of the protocol.
    Normal(Event),
    /// The backup is written.
    BackUp,
    /// The Region is lost with its messages, and restored.
    Restore,
    /// An operator admits it in this Region.
    Admit(Region),
    /// It has received the state of this Region, and sends its own.
    Receive(Region),
}

impl ActionContext {
    pub(super) fn send_key(&mut self, key: Option<&Key>, to: Region) {
        match key {
            Some(key) if key.is_primary(self.here) && key.set.created.has(to) => {
                self.resync(key, to);
            }
            Some(key) if key.updating && key.set.primary == to => {
                self.send(to, Message::HandOver(key.set));
            }
            _ => {}
        }
    }
}

impl Restores {
    fn restore(self, cluster: &mut Cluster, backup: Key) -> Phase {
        let others = (1..self.bounds.regions).fold(Set::EMPTY, Set::with);
        let used = cluster.keys().skip(1).map(|(_, key)| key.current).fold(Set::EMPTY, Set::with);
        cluster.keys[usize::from(LOST)] = Some(backup);
        cluster.links[usize::from(LOST)].iter_mut().for_each(std::collections::VecDeque::clear);
        Phase::Restored { closed: others, awaited: others, used }
    }

    fn admit(self, cluster: &mut Cluster, here: Region) -> Option<()> {
        if self.requires_promotion && cluster.keys[usize::from(here)]?.set.primary == LOST {
            return None;
        }
        cluster.links[usize::from(here)][usize::from(LOST)].clear();
        run_action(cluster, self.bounds.trust, here, |work, key| work.send_key(key.as_ref(), LOST));
        Some(())
    }
}

impl Model for Restores {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let clusters = Protocol(self.bounds).init_states().into_iter();
        clusters.map(|cluster| State { cluster, phase: Phase::Start }).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let mut events = Vec::new();
        Protocol(self.bounds).actions(&state.cluster, &mut events);
        if let Phase::Restored { closed, awaited, .. } = state.phase {
            events.retain(|event| match *event {
                Event::Deliver(LOST, other) | Event::Deliver(other, LOST) => !closed.has(other),
                Event::Rotate(LOST)
                | Event::Update(LOST, _)
                | Event::Replicate(LOST, _)
                | Event::Promote(LOST) => awaited.is_empty(),
                _ => true,
            });
            steps.extend(closed.iter().map(Step::Admit));
            let has_sent = |other: &Region| state.cluster.link(*other, LOST).is_empty();
            steps.extend(awaited.minus(closed).iter().filter(has_sent).map(Step::Receive));
        } else {
            events.retain(|event| !matches!(event, Event::Promote(_)));
            steps.push(if state.phase == Phase::Start { Step::BackUp } else { Step::Restore });
        }
        steps.extend(events.into_iter().map(Step::Normal));
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let State { mut cluster, mut phase } = state.clone();
        match (step, &mut phase) {
            (Step::Normal(event), _) => {
                cluster = Protocol(self.bounds).next_state(&cluster, event)?;
            }
            (Step::BackUp, _) => phase = Phase::BackedUp(cluster.keys[usize::from(LOST)]?),
            (Step::Restore, Phase::BackedUp(backup)) => phase = self.restore(&mut cluster, *backup),
            (Step::Admit(here), Phase::Restored { closed, .. }) => {
                self.admit(&mut cluster, here)?;
                *closed = closed.without(here);
            }
            (Step::Receive(from), Phase::Restored { awaited, .. }) => {
                *awaited = awaited.without(from);
                run_action(&mut cluster, self.bounds.trust, LOST, |work, key| {
                    work.send_key(key.as_ref(), from);
                });
            }
            _ => return None,
        }
        Some(State { cluster, phase })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "after a restore, all Regions agree",
                |model: &Self, state: &State| {
                    state.settled().is_none()
                        || state.cluster.agrees(model.bounds.trust)
                            && state.cluster.can_decrypt_everywhere()
                },
            ),
            Property::always("the restored Region gets the versions in use", |_, state: &State| {
                state.settled().is_none_or(|used| {
                    state.cluster.keys().all(|(_, key)| used.minus(key.materials).is_empty())
                })
            }),
            Property::sometimes("a restore after a rotation ends", |_, state: &State| {
                state.settled().is_some_and(|used| used.has(1))
            }),
        ]
    }
}

impl State {
    /// Returns the used versions, if the restore is complete and nothing remains to be sent.
    fn settled(&self) -> Option<Set> {
        let Phase::Restored { awaited, used, .. } = self.phase else { return None };
        let is_quiet = self.cluster.all_delivered() && self.cluster.differing().next().is_none();
        (awaited.is_empty() && is_quiet).then_some(used)
    }
}

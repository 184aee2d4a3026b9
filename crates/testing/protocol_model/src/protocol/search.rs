//! The search through all orders of events, and the properties that every state must have.

use std::collections::VecDeque;

use stateright::{Model, Property};

use super::{
    ActionContext, Cluster, CommandCounts, Epoch, Event, Key, Membership, Message, Protocol,
    Signed, Trust, attacker,
};
use crate::set::{Region, Set};

/// Runs an action of a Region, and appends the messages that it sends to its links.
pub(super) fn run_action(
    cluster: &mut Cluster,
    trust: Trust,
    here: Region,
    act: impl FnOnce(&mut ActionContext, &mut Option<Key>),
) {
    let mut work = ActionContext { here, out: Vec::new(), trust, signed: cluster.signed };
    act(&mut work, &mut cluster.keys[usize::from(here)]);
    for (to, message) in work.out {
        cluster.links[usize::from(here)][usize::from(to)].push_back(message);
    }
}

/// Runs an action of a Region on its key. Without a key, nothing happens.
fn run_action_on_key(
    cluster: &mut Cluster,
    trust: Trust,
    here: Region,
    act: impl FnOnce(&mut ActionContext, &mut Key),
) {
    run_action(cluster, trust, here, |work, key| {
        if let Some(key) = key {
            act(work, key);
        }
    });
}

impl Protocol {
    fn commands(self, cluster: &Cluster, here: Region, events: &mut Vec<Event>) {
        let Self(bounds) = self;
        let Some(key) =
            cluster.keys[usize::from(here)].as_ref().filter(|_| bounds.attacker() != Some(here))
        else {
            return;
        };
        let is_honest = |region: &Region| bounds.attacker() != Some(*region);
        if cluster.counts.toggles < bounds.toggles && !key.creating && !key.updating {
            events.push(Event::Toggle(here));
        }
        let is_usable = key.enabled && !key.creating && !key.updating;
        if !key.is_primary(here) {
            // This includes a former primary that has handed over its role to a Region that was
            // then lost.
            let is_whole = key.enabled && !key.creating && key.missing.is_empty();
            if cluster.counts.promotions < bounds.promotions && is_whole {
                events.push(Event::Promote(here));
            }
            return;
        }
        if !is_usable {
            return;
        }
        let others = (0..bounds.regions).filter(|region| *region != here).filter(is_honest);
        // The other Region may not have accepted the request. Then users repeat it.
        let repeats = bounds.trust == Trust::Signatures && cluster.all_delivered();
        let is_missing = |region: &Region| {
            !key.set.replicas().has(*region) || repeats && key.set.reserved.has(*region)
        };
        let absent = others.filter(is_missing);
        events.extend(absent.map(|region| Event::Replicate(here, region)));
        if key.pending.is_none() && cluster.next_version <= bounds.rotations {
            events.push(Event::Rotate(here));
        }
        if cluster.counts.updates < bounds.updates && key.set.reserved.is_empty() {
            let waits = |region| key.pending.is_some_and(|pending| pending.waiting_for.has(region));
            let targets = key.set.created.iter().filter(|region| !waits(*region)).filter(is_honest);
            events.extend(targets.map(|region| Event::Update(here, region)));
        }
    }
}

impl Model for Protocol {
    type State = Cluster;
    type Action = Event;

    fn init_states(&self) -> Vec<Cluster> {
        let Self(bounds) = self;
        let replicas = (1..=bounds.replicas).fold(Set::EMPTY, Set::with);
        let set = Membership {
            epoch: Epoch::FIRST,
            version: 0,
            primary: 0,
            created: replicas,
            reserved: Set::EMPTY,
        };
        let key = Key {
            set,
            updating: false,
            creating: false,
            enabled: true,
            materials: Set::of(0),
            missing: Set::EMPTY,
            current: 0,
            pending: None,
            has_rotation: true,
        };
        let keys =
            (0..bounds.regions).map(|region| (region <= bounds.replicas).then_some(key)).collect();
        let links =
            vec![vec![VecDeque::new(); usize::from(bounds.regions)]; usize::from(bounds.regions)];
        vec![Cluster {
            keys,
            links,
            next_version: 1,
            counts: CommandCounts::default(),
            signed: Signed::default(),
        }]
    }

    fn actions(&self, cluster: &Cluster, events: &mut Vec<Event>) {
        let regions = 0..self.0.regions;
        for here in regions.clone() {
            self.commands(cluster, here, events);
            let waiting = regions.clone().filter(|from| !cluster.link(*from, here).is_empty());
            events.extend(waiting.map(|from| Event::Deliver(from, here)));
        }
        if self.0.trust > Trust::AnyRegion && cluster.all_delivered() {
            events.extend(
                cluster.differing().map(|(primary, replica)| Event::Resync(primary, replica)),
            );
        }
        if cluster.counts.forgeries < self.0.forgeries {
            events.extend(self.0.forgeries().map(|(to, message)| Event::Forge(to, message)));
        }
    }

    fn next_state(&self, cluster: &Cluster, event: Event) -> Option<Cluster> {
        let mut next = cluster.clone();
        let trust = self.0.trust;
        match event {
            Event::Replicate(here, to) => {
                run_action_on_key(&mut next, trust, here, |work, key| work.replicate(key, to));
            }
            Event::Rotate(here) => {
                let version = next.next_version;
                next.next_version += 1;
                run_action_on_key(&mut next, trust, here, |work, key| work.rotate(key, version));
            }
            Event::Update(here, to) => {
                next.counts.updates += 1;
                run_action_on_key(&mut next, trust, here, |work, key| work.update(key, to));
            }
            Event::Promote(here) => {
                next.counts.promotions += 1;
                run_action_on_key(&mut next, trust, here, ActionContext::promote);
                if trust == Trust::Signatures {
                    let epoch = next.keys[usize::from(here)]?.set.epoch;
                    next.signed = next.signed.with(epoch, here);
                }
            }
            Event::Toggle(here) => {
                next.counts.toggles += 1;
                run_action_on_key(&mut next, trust, here, |_, key| key.enabled = !key.enabled);
            }
            Event::Deliver(from, here) => {
                let message = next.links[usize::from(from)][usize::from(here)].pop_front()?;
                if self.0.attacker() != Some(here) {
                    run_action(&mut next, trust, here, |work, key| {
                        work.receive(key, from, message);
                    });
                }
            }
            Event::Resync(here, to) => {
                run_action_on_key(&mut next, trust, here, |work, key| work.resync(key, to));
            }
            Event::Forge(to, message) => {
                next.counts.forgeries += 1;
                let attacker = self.0.attacker()?;
                next.links[usize::from(attacker)][usize::from(to)].push_back(message);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        if self.0.attacker().is_some() {
            return attacker::properties(self.0);
        }
        vec![
            Property::always(
                "there is at most one primary before the first forced failover",
                |_, cluster: &Cluster| cluster.has_at_most_one_primary(),
            ),
            Property::always(
                "every Region with a usable key can decrypt what any other Region encrypts",
                |Self(bounds), cluster: &Cluster| {
                    // A replica that a promoted primary did not know joins with the versions that
                    // it has, and requests the others. If there can be such replicas, this property
                    // holds only after all messages are delivered.
                    let may_join =
                        bounds.replicas + 1 < bounds.regions && cluster.counts.promotions > 0;
                    (may_join && !cluster.all_delivered()) || cluster.can_decrypt_everywhere()
                },
            ),
            Property::always(
                "after all messages are delivered, all Regions agree and one is the primary",
                |Self(bounds), cluster: &Cluster| {
                    let is_requested_again =
                        bounds.trust == Trust::Signatures && cluster.awaits_replica();
                    let needs_resync =
                        bounds.trust > Trust::AnyRegion && cluster.differing().next().is_some();
                    !cluster.all_delivered()
                        || is_requested_again
                        || needs_resync
                        || cluster.agrees(bounds.trust)
                },
            ),
            Property::sometimes("a rotation is activated", |Self(bounds), cluster: &Cluster| {
                bounds.rotations == 0 || cluster.keys().any(|(_, key)| key.current > 0)
            }),
            Property::sometimes("the primary changes", |_, cluster: &Cluster| {
                cluster.keys().any(|(here, key)| here > 0 && key.is_primary(here))
            }),
        ]
    }
}

impl Key {
    /// Returns whether a comparison of digests finds no difference.
    fn has_same_digest(&self, primary: &Self) -> bool {
        let pending = |key: &Self| {
            key.pending.map(|pending| (pending.version, key.materials.has(pending.version)))
        };
        (self.set, self.current, pending(self)) == (primary.set, primary.current, pending(primary))
    }
}

impl Cluster {
    pub(super) fn link(&self, from: Region, to: Region) -> &VecDeque<Message> {
        &self.links[usize::from(from)][usize::from(to)]
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = (Region, &Key)> {
        (0..).zip(&self.keys).filter_map(|(region, key)| Some((region, key.as_ref()?)))
    }

    fn has_at_most_one_primary(&self) -> bool {
        let primaries: Vec<Epoch> = self
            .keys()
            .filter(|(here, key)| key.is_primary(*here))
            .map(|(_, key)| key.set.epoch)
            .collect();
        let is_forced = self.counts.promotions > 0;
        // After a forced failover, several Regions can act as the primary until they receive the
        // messages of each other.
        is_forced || primaries.len() <= 1
    }

    /// Returns whether all usable keys can decrypt what other Regions encrypt with their current
    /// version. After a forced failover, this is guaranteed only for the members that the
    /// encrypting Region knows.
    pub(super) fn can_decrypt_everywhere(&self) -> bool {
        let usable = || self.keys().filter(|(_, key)| !key.creating && key.missing.is_empty());
        let is_meant = |from: &Key, to: Region| {
            self.counts.promotions == 0 || from.set.created.has(to) || from.set.primary == to
        };
        usable().all(|(_, from)| {
            usable().all(|(to, key)| !is_meant(from, to) || key.materials.has(from.current))
        })
    }

    /// Returns each primary with the replicas of its set whose digests differ from it.
    pub(super) fn differing(&self) -> impl Iterator<Item = (Region, Region)> {
        let primaries = self.keys().filter(|(here, key)| key.is_primary(*here));
        primaries.flat_map(|(here, primary)| {
            let replicas = self.keys().filter(move |(to, key)| {
                primary.set.created.has(*to) && !key.has_same_digest(primary)
            });
            replicas.map(move |(to, _)| (here, to))
        })
    }

    /// Returns whether a primary is waiting for a replica that it has requested.
    fn awaits_replica(&self) -> bool {
        self.keys().any(|(here, key)| key.is_primary(here) && !key.set.reserved.is_empty())
    }

    /// Returns whether all messages are delivered.
    pub(super) fn all_delivered(&self) -> bool {
        self.links.iter().flatten().all(VecDeque::is_empty)
    }

    pub(super) fn agrees(&self, trust: Trust) -> bool {
        // A replica that only a lost primary had requested, and that was created after the
        // failover, is not compared: it joins when users request it again.
        let newest = self.keys().map(|(_, key)| key.set).max_by_key(|set| (set.epoch, set.primary));
        let belongs = |here: Region| {
            trust == Trust::AnyRegion
                || newest.is_some_and(|set| set.replicas().with(set.primary).has(here))
        };
        let keys = || self.keys().filter(|(here, _)| belongs(*here)).map(|(_, key)| key);
        let Some(first) = keys().next() else { return true };
        let same = keys().all(|key| {
            key.set == first.set && key.current == first.current && !key.updating && !key.creating
        });
        let primaries = self.keys().filter(|(here, key)| key.is_primary(*here)).count();
        same && primaries == 1 && keys().all(|key| key.pending.is_none())
    }
}

//! The events of the model, and the properties that every state must have.

use stateright::{Model, Property};

use super::pairing::{Pairing, Phase, Request, RequestKind, Verdict, WatchPhase};
use super::roles::{Message, Replica, View};
use super::{Bounds, Cluster, Region, Rule};

/// The name of the property that two Regions never both acknowledge changes.
pub const NO_LOSS: &str = "the newest owner has every acknowledged change";
/// The name of the property that the Regions converge.
pub const AGREEMENT: &str = "after all messages, the Regions agree on one owner and its state";

/// An event. The first Region is the owner of the plan, or the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The owner commits a shared change.
    Change(Region),
    /// The waiting request gets its confirmation.
    Confirm,
    /// Region 0 reserves a replica in its standby.
    Replicate,
    /// The owner begins to move the role.
    HandOver(Region, Region),
    /// The owner moves the role that it has released.
    HandOverReleased(Region, Region),
    /// The owner offers a pairing, or repeats the offer.
    Offer(Region),
    /// The witness decides.
    Decide(Region, Verdict),
    /// The owner learns of that.
    Learn(Region, Verdict),
    /// The owner learns that the standby has joined again.
    Return(Region),
    /// The standby ends its confirmations.
    TakeOver(Region),
    /// The standby reaches the role in its pages.
    Promote(Region),
    /// The next message of a link is applied.
    Deliver(Region, Region),
    /// The same for a hand-over that is refused.
    Refuse(Region, Region),
    /// An outbox is discarded.
    Trim(Region, Region),
    /// The resynchronization reaches the role.
    Resynchronize(Region, Region),
    /// An operator ends the plan of Region 0.
    End,
    /// Region 0 is restored.
    RestoreOwner,
    /// Its standby is restored from its first state.
    RestoreStandby,
    /// Its witness is restored from before its decision.
    RestoreWitness,
}

impl Bounds {
    fn requests(&self, cluster: &Cluster, here: Region, events: &mut Vec<Event>) {
        if !cluster.owns(here) || cluster.pairings[here].refuses_changes() {
            return;
        }
        events.extend((cluster.left.changes > 0).then_some(Event::Change(here)));
        events.extend((cluster.replica == Replica::Missing).then_some(Event::Replicate));
        if cluster.left.hand_overs > 0 && cluster.replica == Replica::Created {
            let others = self.regions().filter(|to| *to != here);
            events.extend(others.map(|to| Event::HandOver(here, to)));
        }
        if let Some(Request { owner, kind: RequestKind::Released(to), .. }) = cluster.request {
            events.extend((owner == here).then_some(Event::HandOverReleased(here, to)));
        }
    }

    fn steps_of_plan(&self, cluster: &Cluster, owner: Region, events: &mut Vec<Event>) {
        let pairing = &cluster.pairings[owner];
        for verdict in [Verdict::Alone, Verdict::Replaced] {
            let may_decide = cluster.left.decisions > 0 && pairing.may_decide(self, verdict);
            events.extend(may_decide.then_some(Event::Decide(owner, verdict)));
            events.extend(pairing.may_learn(verdict).then_some(Event::Learn(owner, verdict)));
        }
        let may_offer = cluster.left.offers > 0 && cluster.may_offer(self, owner);
        events.extend(may_offer.then_some(Event::Offer(owner)));
        events.extend(pairing.may_return(self).then_some(Event::Return(owner)));
        events.extend(pairing.may_take_over(self).then_some(Event::TakeOver(owner)));
        events.extend((pairing.watch == WatchPhase::TakingOver).then_some(Event::Promote(owner)));
    }

    fn steps_of_link(cluster: &Cluster, from: Region, to: Region, events: &mut Vec<Event>) {
        if let Some(message) = cluster.links[from][to].front() {
            events.push(Event::Deliver(from, to));
            events.extend(message.can_be_refused_by(to).then_some(Event::Refuse(from, to)));
            events.extend((cluster.left.trims > 0).then_some(Event::Trim(from, to)));
        }
        events.extend(cluster.resyncs[from][to].then_some(Event::Resynchronize(from, to)));
    }

    fn interventions(cluster: &Cluster, events: &mut Vec<Event>) {
        if cluster.left.interventions == 0 {
            return;
        }
        events.extend([Event::RestoreOwner, Event::RestoreWitness]);
        events.extend((!cluster.pairings[0].refuses_changes()).then_some(Event::End));
        // The restore of a Region that has had the role loses changes, with or without a plan.
        let has_moved = cluster.views.iter().flatten().any(|view| view.has_moved());
        events.extend((!has_moved).then_some(Event::RestoreStandby));
    }

    fn standby(&self, owner: Region) -> Region {
        self.standbys[owner].expect("only Regions with a plan have such events")
    }
}

impl Cluster {
    fn apply(&mut self, bounds: &Bounds, event: Event) {
        match event {
            Event::Change(here) => self.change(bounds, here),
            Event::Confirm => self.confirm(),
            Event::Replicate => {
                self.replica = Replica::Reserved;
                self.send_copy(bounds, 0, bounds.standby(0));
            }
            Event::HandOver(here, to) => self.begin_hand_over(bounds, here, to),
            Event::HandOverReleased(here, to) => {
                self.request = None;
                self.hand_over(bounds, here, to);
            }
            Event::Offer(owner) => {
                self.left.offers -= 1;
                self.offer(bounds, owner, bounds.standby(owner));
            }
            Event::Decide(owner, verdict) => {
                self.left.decisions -= 1;
                self.pairings[owner].decide(verdict);
            }
            Event::Learn(owner, verdict) => self.pairings[owner].learn(verdict),
            Event::Return(owner) => self.pairings[owner].phase = Phase::Paired,
            Event::TakeOver(owner) => self.pairings[owner].watch = WatchPhase::TakingOver,
            Event::Promote(owner) => self.finish_takeover(bounds, owner, bounds.standby(owner)),
            Event::Deliver(from, to) => self.deliver(bounds, (from, to), false),
            Event::Refuse(from, to) => self.deliver(bounds, (from, to), true),
            Event::Trim(from, to) => {
                self.left.trims -= 1;
                self.trim(bounds, from, to);
            }
            Event::Resynchronize(from, to) => self.resynchronize(bounds, from, to),
            Event::End => self.intervene().end(bounds),
            Event::RestoreOwner if bounds.has(Rule::RestoredOwnerWaits) => {
                self.intervene().phase = Phase::Restored;
            }
            Event::RestoreOwner => self.intervene().phase = Phase::NoPlan,
            Event::RestoreStandby => self.restore_standby(bounds),
            Event::RestoreWitness => {
                let pairing = self.intervene();
                pairing.is_decided = false;
                pairing.is_attended = !bounds.has(Rule::RestoredWitnessForgets);
            }
        }
    }

    fn change(&mut self, bounds: &Bounds, here: Region) {
        self.left.changes -= 1;
        let bit = 1 << self.left.changes;
        self.publish(bounds, here, |view| view.changed(bit));
        self.begin_request(bounds, here, RequestKind::Change(bit));
    }

    fn confirm(&mut self) {
        let Some(request) = self.request.take() else { return };
        match request.kind {
            RequestKind::Change(bit) => self.acknowledged |= bit,
            RequestKind::Release(to) | RequestKind::Released(to) => {
                self.request = Some(Request { kind: RequestKind::Released(to), ..request });
            }
        }
    }

    fn begin_hand_over(&mut self, bounds: &Bounds, here: Region, to: Region) {
        self.left.hand_overs -= 1;
        let must_release = self.pairings[here].phase == Phase::Paired && bounds.has(Rule::Release);
        match self.guardian(bounds, here).filter(|standby| *standby != to && must_release) {
            Some(standby) => {
                self.send(here, standby, Message::Releasing);
                self.begin_request(bounds, here, RequestKind::Release(to));
            }
            None => self.hand_over(bounds, here, to),
        }
    }

    fn deliver(&mut self, bounds: &Bounds, (from, to): (Region, Region), refuses: bool) {
        let Some(message) = self.links[from][to].pop_front() else { return };
        if let Some(request) = self.request_on(bounds, from, to) {
            request.behind = request.behind.saturating_sub(1);
        }
        self.receive(bounds, (from, to), message, refuses);
    }

    fn trim(&mut self, bounds: &Bounds, from: Region, to: Region) {
        self.links[from][to] = [Message::Gap].into();
        self.resyncs[from][to] = true;
        if let Some(request) = self.request_on(bounds, from, to) {
            request.behind = request.behind.min(1);
        }
    }

    /// Returns the request that waits for this link.
    fn request_on(&mut self, bounds: &Bounds, from: Region, to: Region) -> Option<&mut Request> {
        self.request.as_mut().filter(|it| it.owner == from && bounds.standbys[from] == Some(to))
    }

    fn intervene(&mut self) -> &mut Pairing {
        self.left.interventions -= 1;
        &mut self.pairings[0]
    }

    fn restore_standby(&mut self, bounds: &Bounds) {
        let pairing = self.intervene();
        if bounds.has(Rule::RestoredStandbyForgets) {
            pairing.watch = WatchPhase::NoPlan;
        }
        self.views[bounds.standby(0)] = Some(View::FIRST);
        self.trim(bounds, 0, bounds.standby(0));
    }

    fn has_every_change(&self, bounds: &Bounds) -> bool {
        let views = bounds.regions().filter_map(|here| self.views[here]);
        let newest = views.max_by_key(|view| view.record().rank);
        newest.is_some_and(|view| self.acknowledged & !view.changes == 0)
    }

    fn is_quiet(&self) -> bool {
        self.links.iter().flatten().all(std::collections::VecDeque::is_empty)
            && !self.resyncs.iter().flatten().any(|is_running| *is_running)
    }

    fn agrees(&self, bounds: &Bounds) -> bool {
        let mut views = bounds.regions().filter_map(|here| self.views[here]);
        views.all(|view| Some(view) == self.views[0] && !view.is_unanswered())
    }

    fn has_acknowledged_after_takeover(&self, bounds: &Bounds) -> bool {
        let standby = bounds.standby(0);
        self.pairings[0].watch == WatchPhase::TookOver
            && self.owns(standby)
            && self.views[0].is_some_and(|view| self.acknowledged & !view.changes != 0)
    }
}

impl Model for Bounds {
    type State = Cluster;
    type Action = Event;

    fn init_states(&self) -> Vec<Cluster> {
        let has_plan = |owner: Region| self.standbys.get(owner).is_some_and(Option::is_some);
        let mut views = [Some(View::FIRST); super::REGIONS_MAX];
        views[self.standby(0)].take_if(|_| self.lacks_replica);
        vec![Cluster {
            views,
            pairings: std::array::from_fn(|owner| Pairing::new(has_plan(owner))),
            links: Default::default(),
            resyncs: Default::default(),
            replica: if self.lacks_replica { Replica::Missing } else { Replica::Created },
            request: None,
            acknowledged: 0,
            left: self.counts,
        }]
    }

    fn actions(&self, cluster: &Cluster, events: &mut Vec<Event>) {
        for here in self.regions() {
            self.requests(cluster, here, events);
            self.steps_of_plan(cluster, here, events);
            self.regions().for_each(|to| Self::steps_of_link(cluster, here, to, events));
        }
        let waits = |request: &Request| !matches!(request.kind, RequestKind::Released(_));
        if cluster.request.filter(waits).is_some_and(|it| cluster.is_confirmed(self, it)) {
            events.push(Event::Confirm);
        }
        Self::interventions(cluster, events);
    }

    fn next_state(&self, before: &Cluster, event: Event) -> Option<Cluster> {
        let mut cluster = before.clone();
        cluster.apply(self, event);
        Some(cluster)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_LOSS, |bounds, cluster: &Cluster| cluster.has_every_change(bounds)),
            Property::always(AGREEMENT, |bounds, cluster: &Cluster| {
                !cluster.is_quiet() || cluster.agrees(bounds)
            }),
            Property::sometimes("the standby acknowledges", |bounds, cluster: &Cluster| {
                cluster.has_acknowledged_after_takeover(bounds)
            }),
        ]
    }
}

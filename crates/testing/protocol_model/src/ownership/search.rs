//! The events of the model, and the properties that every state must have.

use stateright::{Model, Property};

use super::cluster::Transfer;
use super::{Bounds, Cluster, Forgery, Invariant, REGIONS, others, pairs};
use crate::set::Region;

/// An event. The first Region is the one that acts or sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The owner acknowledges a change.
    Write(Region),
    /// The owner passes ownership on.
    HandOver(Region, Region),
    /// An operator promotes the Region, without asking any other Region first.
    Promote(Region),
    /// The Region takes over as a standby.
    TakeOver(Region),
    /// The Region is restored from the backup with this index.
    Restore(Region, usize),
    /// The Region accepts the other's running group, and cuts off its former groups.
    Admit(Region, Region),
    /// A restored owner begins a new term.
    Renew(Region),
    /// The copy with this index among all copies in flight is accepted.
    Deliver(Region, Region, usize),
    /// The attacker sends a forged copy.
    Forge(Forgery),
}

impl Bounds {
    fn owner_events(&self, cluster: &Cluster, here: Region, events: &mut Vec<Event>) {
        if cluster.left.writes > 0 {
            events.push(Event::Write(here));
        }
        if cluster.left.hand_overs > 0 {
            let ready = others(here).filter(|to| self.may_hand_over(cluster, here, *to));
            events.extend(ready.map(|to| Event::HandOver(here, to)));
        }
    }

    /// Admissions, deliveries and renewals only move forward, so they always come to rest. That
    /// makes it enough to check the states in which they have.
    fn ends_with_one_owner(&self, cluster: &Cluster) -> bool {
        if !self.is_at_rest(cluster) || self.has_one_owner(cluster) {
            return true;
        }
        let was_disturbed =
            cluster.left.restores < self.counts.restores || self.was_attacked(cluster);
        self.requires_signatures && was_disturbed && self.has_one_owner(&self.remedied(cluster))
    }

    /// Looks only at current copies and reports, because progress must not depend on old ones.
    fn is_at_rest(&self, cluster: &Cluster) -> bool {
        if pairs().any(|(here, peer)| !cluster.has_admitted(here, peer))
            || pairs().any(|(from, to)| self.accepts(cluster, from, to, &cluster.copy(from).record))
        {
            return false;
        }
        let reports: Vec<_> = pairs().map(|(from, to)| cluster.report(from, to)).collect();
        !REGIONS.into_iter().any(|here| self.may_renew(cluster, here, &reports))
    }

    fn has_one_owner(&self, cluster: &Cluster) -> bool {
        others(0).all(|here| cluster.copy(here) == cluster.copy(0))
            && REGIONS.into_iter().filter(|here| self.owns(cluster, *here)).count() == 1
    }

    /// Returns the state after a signed promotion of the Region with the highest record.
    fn remedied(&self, cluster: &Cluster) -> Cluster {
        let honest = REGIONS.into_iter().filter(|here| self.attacker != Some(*here));
        let highest = honest.max_by_key(|here| &cluster.copy(*here).record.rank);
        let highest = highest.expect("there is at most one attacker");
        let mut next = cluster.clone();
        next.promote(self, highest);
        for to in others(highest) {
            if self.accepts(&next, highest, to, &next.copy(highest).record) {
                next.store(to, next.copy(highest).clone());
            }
        }
        next
    }

    fn was_attacked(&self, cluster: &Cluster) -> bool {
        cluster.left.forgeries < self.counts.forgeries
    }

    fn owners_are_followed(&self, cluster: &Cluster) -> bool {
        let is_refused = |(from, to)| {
            let copy = cluster.copy(from);
            self.owns(cluster, from)
                && !copy.former_owners.has(from)
                && !self.trusts(cluster, from, to, &copy.record)
                && copy.record.replaces(&cluster.copy(to).record)
        };
        self.was_attacked(cluster) || !pairs().any(is_refused)
    }
}

impl Model for Bounds {
    type State = Cluster;
    type Action = Event;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster::new(self.counts)]
    }

    fn actions(&self, cluster: &Cluster, events: &mut Vec<Event>) {
        for here in REGIONS {
            if self.owns(cluster, here) {
                self.owner_events(cluster, here, events);
            }
            if self.may_renew(cluster, here, &cluster.reports) {
                events.push(Event::Renew(here));
            }
            if cluster.left.promotions > 0 {
                events.push(Event::Promote(here));
            }
            if cluster.left.takeovers > 0 && !cluster.copy(here).names_owner(here) {
                events.push(Event::TakeOver(here));
            }
            if cluster.left.restores > 0 {
                let backups = 0..cluster.site(here).backups.len();
                events.extend(backups.map(|backup| Event::Restore(here, backup)));
            }
            let waiting = others(here).filter(|peer| !cluster.has_admitted(here, *peer));
            events.extend(waiting.map(|peer| Event::Admit(here, peer)));
        }
        for (index, Transfer { link, copy }) in cluster.transfers.iter().enumerate() {
            if *link == cluster.link_into(link.to, link.from)
                && self.accepts(cluster, link.from, link.to, &copy.record)
            {
                events.push(Event::Deliver(link.from, link.to, index));
            }
        }
        events.extend(self.forgeries(cluster).into_iter().map(Event::Forge));
    }

    fn next_state(&self, cluster: &Cluster, event: Event) -> Option<Cluster> {
        let mut next = cluster.clone();
        match event {
            Event::Write(here) => next.write(self, here),
            Event::HandOver(here, to) => next.hand_over(self, here, to),
            Event::Promote(here) => {
                next.left.promotions -= 1;
                next.promote(self, here);
            }
            Event::TakeOver(here) => next.take_over(self, here),
            Event::Restore(here, backup) => next.restore(self, here, backup),
            Event::Admit(here, peer) => next.admit(here, peer),
            Event::Renew(here) => next.renew(self, here),
            Event::Deliver(_, to, index) => {
                next.replace(self, to, cluster.transfers[index].copy.clone());
            }
            Event::Forge(forgery) => return forgery.attempt(self, cluster),
        }
        next.tidy();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        // A property is a function pointer, so it cannot capture its invariant.
        macro_rules! upheld {
            ($invariant:expr) => {
                Property::<Self>::always($invariant.name(), |_, cluster| {
                    cluster.upholds($invariant)
                })
            };
        }
        vec![
            upheld!(Invariant::UniqueRanks),
            Property::always(Invariant::OneOwner.name(), Self::ends_with_one_owner),
            upheld!(Invariant::NoLoss),
            upheld!(Invariant::ExactLosses),
            upheld!(Invariant::LatestPromotionWins),
            upheld!(Invariant::LatestRenewalWins),
            Property::always(Invariant::OwnerIsFollowed.name(), Self::owners_are_followed),
            upheld!(Invariant::NoTheft),
        ]
    }
}

//! The state of the three Regions and their links, and the effect of each honest event.

use meridian_state::records::ownership::{Owner, Record};

use super::snapshot::{Group, Shared, Snapshot, owner, time};
use super::{Backups, Bounds, Counts, Invariant, REGIONS, others};
use crate::set::{Region, Set};

/// The seconds between two promotions or restores. No search has that many hand-overs.
const TICK: u8 = 10;

/// The state of one Region.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Site {
    pub(super) copy: Shared,
    /// The group that this Region accepts for each Region, including itself.
    pub(super) accepted: [Group; 3],
    /// The copies that it has held, oldest first.
    pub(super) backups: Vec<Shared>,
}

/// Leads from one group of a Region to the running group of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Link {
    pub(super) from: Region,
    group: Group,
    pub(super) to: Region,
}

/// A copy in flight.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Transfer {
    pub(super) link: Link,
    pub(super) copy: Shared,
}

/// What a Region has told a restored one about itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Report {
    pub(super) link: Link,
    pub(super) accepted: [Group; 3],
    pub(super) copy: Shared,
}

/// A state of the search.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cluster {
    sites: [Site; 3],
    pub(super) transfers: Vec<Transfer>,
    /// The first report after each admission. Later ones name the same groups and a higher record,
    /// so they allow no further renewals.
    pub(super) reports: Vec<Report>,
    /// The generations in which Regions are allowed to be the owner.
    pub(super) signatures: Vec<(u32, Region)>,
    pub(super) left: Counts,
    now: u8,
    /// The time of the promotion or takeover that has to win, or 0.
    forced_at: u8,
    /// The number of the latest renewal.
    renewal: u8,
    /// The changes that no Region may drop.
    protected: Set,
    /// The invariants that an event has violated.
    violations: Set,
}

impl Cluster {
    pub(super) fn new(left: Counts) -> Self {
        let copy = Shared::from(Snapshot::first());
        let site = Site { backups: vec![copy.clone()], copy, accepted: [0; 3] };
        Self {
            sites: REGIONS.map(|_| site.clone()),
            transfers: Vec::new(),
            reports: Vec::new(),
            signatures: Vec::new(),
            left,
            now: 0,
            forced_at: 0,
            renewal: 0,
            protected: Set::EMPTY,
            violations: Set::EMPTY,
        }
    }

    pub(super) fn site(&self, here: Region) -> &Site {
        &self.sites[usize::from(here)]
    }

    fn site_mut(&mut self, here: Region) -> &mut Site {
        &mut self.sites[usize::from(here)]
    }

    pub(super) fn copy(&self, here: Region) -> &Shared {
        &self.site(here).copy
    }

    fn accepted(&self, here: Region, peer: Region) -> Group {
        self.site(here).accepted[usize::from(peer)]
    }

    fn group(&self, here: Region) -> Group {
        self.accepted(here, here)
    }

    pub(super) fn as_owner(&self, here: Region) -> Owner {
        owner(here, self.group(here))
    }

    pub(super) fn has_admitted(&self, here: Region, peer: Region) -> bool {
        self.accepted(here, peer) == self.group(peer)
    }

    /// Returns the only link from `peer` on which a Region accepts messages.
    pub(super) fn link_into(&self, here: Region, peer: Region) -> Link {
        Link { from: peer, group: self.accepted(here, peer), to: here }
    }

    pub(super) fn report(&self, from: Region, to: Region) -> Report {
        let link = Link { from, group: self.group(from), to };
        Report { link, accepted: self.site(from).accepted, copy: self.copy(from).clone() }
    }

    pub(super) fn upholds(&self, invariant: Invariant) -> bool {
        !self.violations.has(invariant as u8)
    }

    pub(super) fn require(&mut self, invariant: Invariant, holds: bool) {
        if !holds {
            self.violations = self.violations.with(invariant as u8);
        }
    }

    pub(super) fn write(&mut self, bounds: &Bounds, here: Region) {
        let number = bounds.counts.writes - self.left.writes;
        self.left.writes -= 1;
        let old = self.copy(here);
        let mut new = old.with_record(old.record.changed(time(number)));
        new.changes.insert(number, new.record.rank.clone());
        if new.forced_at == self.forced_at && !new.is_forged && bounds.attacker != Some(here) {
            self.protected = self.protected.with(number);
        }
        self.create(here, new);
    }

    pub(super) fn hand_over(&mut self, bounds: &Bounds, here: Region, to: Region) {
        self.left.hand_overs -= 1;
        let old = self.copy(here);
        let successor = owner(to, self.accepted(here, to));
        let mut new = old.with_record(bounds.handed_over(&old.record, successor));
        new.former_owners = new.former_owners.with(here);
        if bounds.attacker == Some(to) {
            self.protected = Set::EMPTY;
        }
        self.sign(bounds, &new.record, to);
        self.create(here, new);
    }

    pub(super) fn promote(&mut self, bounds: &Bounds, here: Region) {
        self.now += TICK;
        let record = bounds.promoted(&self.copy(here).record, self.as_owner(here), self.now);
        self.force(bounds, here, record, true);
    }

    pub(super) fn take_over(&mut self, bounds: &Bounds, here: Region) {
        self.left.takeovers -= 1;
        self.now += TICK;
        let old = self.copy(here);
        let record = old.record.taken_over(self.as_owner(here));
        self.force(bounds, here, record, old.forced_at == self.forced_at);
    }

    fn force(&mut self, bounds: &Bounds, here: Region, record: Record, must_win: bool) {
        if must_win {
            self.forced_at = self.now;
            self.protected = Set::EMPTY;
        }
        self.sign(bounds, &record, here);
        self.create(here, Snapshot { forced_at: self.now, ..self.copy(here).with_record(record) });
    }

    fn sign(&mut self, bounds: &Bounds, record: &Record, region: Region) {
        if bounds.requires_signatures {
            insert(&mut self.signatures, (record.generation(), region));
        }
    }

    /// The new group has forgotten all admissions, and gets nothing that was sent to the old one.
    pub(super) fn restore(&mut self, bounds: &Bounds, here: Region, backup: usize) {
        self.left.restores -= 1;
        self.now += TICK;
        let accepted = REGIONS.map(|region| if region == here { self.now } else { 0 });
        let site = self.site_mut(here);
        site.accepted = accepted;
        site.copy = site.backups[backup].clone();
        if bounds.backups == Backups::Ancestors {
            site.backups.truncate(backup + 1);
        }
        self.transfers.retain(|transfer| transfer.link.to != here);
        self.reports.retain(|report| report.link.to != here);
        self.send_copy(here);
    }

    pub(super) fn admit(&mut self, here: Region, peer: Region) {
        let group = self.group(peer);
        self.site_mut(here).accepted[usize::from(peer)] = group;
        let is_cut_off = |link: Link| link.to == here && link.from == peer && link.group != group;
        self.transfers.retain(|transfer| !is_cut_off(transfer.link));
        self.reports.retain(|report| !is_cut_off(report.link));
        for to in others(here) {
            if self.group(to) > 0 && self.has_admitted(here, to) {
                let report = self.report(here, to);
                insert(&mut self.reports, report);
            }
        }
        self.send_copy(here);
    }

    pub(super) fn renew(&mut self, bounds: &Bounds, here: Region) {
        self.renewal += 1;
        let old = self.copy(here);
        let mut new = old.with_record(bounds.renewed(&old.record, self.as_owner(here)));
        new.renewals = new.renewals.with(self.renewal);
        self.create(here, new);
    }

    /// Replaces a Region's copy with one that it has accepted, and checks what that discards.
    pub(super) fn replace(&mut self, bounds: &Bounds, here: Region, new: Shared) {
        let old = self.copy(here).clone();
        if !new.is_forged || !bounds.is_exposed(self, here) {
            let lost = old.change_numbers().minus(new.change_numbers());
            self.require(Invariant::NoLoss, lost.minus(self.protected) == lost);
        }
        if !old.is_forged && !new.is_forged {
            let is_exact = old.lists_losses_to(&new) && new.lists_losses_to(&old);
            self.require(Invariant::ExactLosses, is_exact);
            let undoes_force = old.forced_at == self.forced_at && new.forced_at != self.forced_at;
            self.require(Invariant::LatestPromotionWins, !undoes_force);
            let undoes_renewal = old.renewals.minus(new.renewals).has(self.renewal);
            self.require(Invariant::LatestRenewalWins, !undoes_renewal || self.forced_at > 0);
        }
        self.store(here, new);
    }

    /// Forgets what can no longer matter, so that more states are equal.
    pub(super) fn tidy(&mut self) {
        if self.left.restores == 0 {
            for site in &mut self.sites {
                site.backups.clear();
            }
        }
        let live =
            self.live_copies().map(|copy| copy.change_numbers()).fold(Set::EMPTY, Set::union);
        let only_in_backups = self.protected.minus(live);
        self.protected = self.protected.minus(only_in_backups);
    }

    fn live_copies(&self) -> impl Iterator<Item = &Shared> {
        let in_flight = self.transfers.iter().map(|transfer| &transfer.copy);
        self.sites.iter().map(|site| &site.copy).chain(in_flight)
    }

    /// Stores a copy that the Region has made itself. No other copy may have its rank.
    fn create(&mut self, here: Region, new: Snapshot) {
        let backups = self.sites.iter().flat_map(|site| &site.backups);
        let is_taken = self.live_copies().chain(backups).any(|other| {
            let (ours, theirs) = (&new.record.rank, &other.record.rank);
            !other.is_forged && ours.position == theirs.position && ours.term == theirs.term
        });
        self.require(Invariant::UniqueRanks, !is_taken || new.is_forged);
        self.store(here, new.into());
    }

    pub(super) fn store(&mut self, here: Region, new: Shared) {
        self.transfers
            .retain(|sent| sent.link.to != here || sent.copy.record.replaces(&new.record));
        let site = self.site_mut(here);
        site.backups.push(new.clone());
        site.copy = new;
        self.send_copy(here);
    }

    /// A group's rank only grows, so a copy that is too old for it now can be left out for good.
    fn send_copy(&mut self, from: Region) {
        for to in others(from) {
            let copy = self.copy(from);
            if self.has_admitted(from, to) && copy.record.replaces(&self.copy(to).record) {
                let link = Link { from, group: self.group(from), to };
                let transfer = Transfer { link, copy: copy.clone() };
                insert(&mut self.transfers, transfer);
            }
        }
    }
}

/// Adds an item to a sorted set. Vectors are much cheaper to clone than trees.
fn insert<T: Ord>(items: &mut Vec<T>, item: T) {
    if let Err(index) = items.binary_search(&item) {
        items.insert(index, item);
    }
}

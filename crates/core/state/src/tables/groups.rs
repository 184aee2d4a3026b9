//! Decisions about the Raft groups of this Region and of the others.
//!
//! Always true: messages are exchanged with one group of each Region at a time. A group stops only
//! for a successor that its own Region has signed, or that its own nodes have met.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Partition, Region, Timestamp};

use crate::records::groups::{
    DataLoss, GroupId, Introduction, LeaseLimit, PeerMember, RegionList, Removal, SignedGroup,
    Standing, Tenure, UnfinishedRemoval,
};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::recovery::Incarnation;
use crate::records::signed_promotions::Role;
use crate::tables::region_state::RegionState;

/// The limit on leases until a leader stores another one. It fits the default settings.
const FIRST_LEASE_LIMIT: LeaseLimit =
    LeaseLimit { length: Duration::from_secs(1), members_index: 0 };

impl RegionState {
    /// Returns the limit on leases. There is none while nodes of version 0.4.0 may be members.
    #[must_use]
    pub fn lease_limit(&self) -> Option<LeaseLimit> {
        let limit = self.tables.lease_limit.unwrap_or(FIRST_LEASE_LIMIT);
        self.has_rules_of_format_16().then_some(limit)
    }

    /// Returns the name of this group; `None` for old data that isn't converted yet.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.tables.own_group
    }

    /// Returns the accepted group of another Region, if it has introduced itself.
    #[must_use]
    pub fn peer_group(&self, peer: &Region) -> Option<&SignedGroup> {
        self.tables.peer_groups.get(peer).map(|row| &row.signed)
    }

    /// Returns what this group tells `peer` about itself.
    #[must_use]
    pub fn introduction_for(&self, peer: &Region) -> Option<Introduction> {
        Some(Introduction {
            group: self.group()?,
            numbering: Incarnation::of_sequence(self.cursor(peer).last_sent),
            awaits_receiver: self.awaits(peer),
            accepted: self.peer_group(peer).map(|signed| signed.group),
        })
    }

    /// Returns the decision about a group of `peer`.
    #[must_use]
    pub fn standing_of(&self, peer: &Region, theirs: &Introduction) -> Standing {
        let known = self.peer_group(peer).map(|signed| signed.group);
        if self.has_removed_data(peer, Some(theirs.group.began_at)) {
            return Standing::Superseded;
        }
        let applied = Incarnation::of_sequence(self.cursor(peer).last_applied);
        if known.map_or(theirs.numbering == applied, |known| known == theirs.group) {
            return Standing::Accepted;
        }
        if known.map_or(theirs.numbering < applied, |known| known.supersedes(theirs.group)) {
            return Standing::Superseded;
        }
        let has_admitted_this_group = theirs.accepted.is_some() && theirs.accepted == self.group();
        if self.awaits(peer) && !theirs.awaits_receiver && has_admitted_this_group {
            Standing::Newer
        } else {
            Standing::NotAdmitted
        }
    }

    /// Returns the group of this Region that `peer` has accepted. A backup of `peer` may name one
    /// that was removed from the cluster since, and that this group has replaced; it is left out.
    #[must_use]
    pub fn group_reported_by(&self, peer: &Region, theirs: &Introduction) -> Option<GroupId> {
        let has_data_of = |one: GroupId, other: GroupId| one.began_at == other.began_at;
        let was_linked =
            self.peer_group(peer).is_some_and(|it| has_data_of(it.group, theirs.group));
        let is_replaced = |reported: GroupId| {
            theirs.awaits_receiver
                && was_linked
                && self.group().is_some_and(|own| !has_data_of(own, reported))
        };
        theirs.accepted.filter(|reported| !is_replaced(*reported))
    }

    /// Returns the group for which this one must stop serving. `met` is a group of this Region of
    /// which the node has proof.
    #[must_use]
    pub fn successor(&self, met: Option<GroupId>) -> Option<GroupId> {
        let stored = self.tables.successor;
        let own = GroupId { incarnation: self.incarnation(), ..GroupId::default() };
        let is_new = |met: &GroupId| {
            met.supersedes(self.group().unwrap_or(own))
                && stored.is_none_or(|stored| met.supersedes(stored.group))
        };
        met.filter(is_new).or(stored.filter(|it| !it.is_dismissed).map(|it| it.group))
    }

    /// Returns the time at which the data of this group began; `None` while it has none. This time
    /// never changes, and tells apart groups that were never restored.
    #[must_use]
    pub fn began_at(&self) -> Option<Timestamp> {
        let first_key = || self.oldest_domain_key().map(|key| key.created_at);
        self.group().map(|group| group.began_at).or_else(first_key)
    }

    /// Returns the `cluster_id` of the deployment that this data belongs to. `None` until all nodes
    /// of the group can read it.
    #[must_use]
    pub fn deployment(&self) -> Option<&Arc<str>> {
        self.tables.deployment.as_ref()
    }

    /// Returns the partition that this data belongs to. `None` until all nodes of the group can
    /// read it. [`Self::partition`] is the one in the configuration of this node.
    #[must_use]
    pub const fn stored_partition(&self) -> Option<Partition> {
        self.tables.partition
    }

    /// Returns the leader that wrote the entry at `index`, if the group still remembers it.
    #[must_use]
    pub fn tenure_at(&self, index: u64) -> Option<&Tenure> {
        self.tables.tenures.get_prev(&index).map(|(_, tenure)| tenure)
    }

    /// Returns the leaders that the group remembers, oldest first.
    #[must_use]
    pub fn tenures(&self) -> impl ExactSizeIterator<Item = &Tenure> {
        self.tables.tenures.values()
    }

    /// Returns the highest incarnation of this Region that this group knows of.
    pub(crate) fn newest_incarnation(&self) -> Incarnation {
        let successor = self.tables.successor.map(|it| it.group.incarnation);
        self.incarnation().max(successor.unwrap_or_default())
    }

    /// Returns the Regions whose newer data a promotion here would overwrite, because this Region
    /// was restored. `is_restored` tells whether a Region waits for the state of this one.
    ///
    /// A promoted key collects the material of all Regions, so a Region that has admitted this one
    /// loses nothing. Identities are replaced.
    pub fn regions_with_newer_data(
        &self,
        role: Role,
        is_restored: impl Fn(&Region) -> bool,
    ) -> Vec<Region> {
        let others: Vec<&Region> = self.other_regions().collect();
        let is_outdated = others.iter().any(|region| self.awaits(region));
        let is_at_stake = |region: &Region| match role {
            Role::Primary(_) => self.awaits(region),
            Role::IdentityHome => is_outdated,
        };
        others.into_iter().filter(|it| is_at_stake(it) && !is_restored(it)).cloned().collect()
    }

    /// Returns the other Regions of the cluster.
    pub fn other_regions(&self) -> impl Iterator<Item = &Region> {
        let all = self.identities().regions().into_iter().flat_map(|known| &known.regions);
        all.filter(|region| *region != self.region())
    }

    /// Returns whether this Region is the identity home, and the cluster has no other Region.
    #[must_use]
    pub fn is_only_region(&self) -> bool {
        self.identities().is_home(self.region()) && self.other_regions().next().is_none()
    }

    /// Returns whether another Region has admitted a later group of `peer` than this one has.
    pub(crate) fn has_heard_of_later_group(&self, peer: &Region) -> bool {
        let reports = self.other_regions().filter_map(|region| self.identity_report(region));
        let mut reported = reports.filter_map(|report| report.groups.get(peer));
        self.peer_group(peer)
            .is_some_and(|known| reported.any(|group| group.supersedes(known.group)))
    }

    /// Returns the Regions that have shown that this group runs on older data than it once had.
    pub fn data_losses(&self) -> impl Iterator<Item = &Region> {
        self.tables.data_losses.keys()
    }

    /// Returns what `peer` has shown in that way.
    #[must_use]
    pub fn data_loss(&self, peer: &Region) -> Option<DataLoss> {
        self.tables.data_losses.get(peer).map(|(_, loss)| *loss)
    }

    /// Returns whether another Region has applied messages that this group no longer knows.
    pub(crate) fn has_forked(&self) -> bool {
        self.tables.data_losses.values().any(|(_, loss)| *loss == DataLoss::Forked)
    }

    /// Returns whether such a proof from `peer` is new, and can be stored. A restored group is
    /// expected to lack data until `peer` has admitted it.
    #[must_use]
    pub fn needs_data_loss_note(&self, peer: &Region, loss: DataLoss) -> bool {
        self.format() >= OWNERSHIP_FORMAT
            && self.is_region(peer)
            && !self.awaits(peer)
            && self.data_loss(peer) < Some(loss)
    }

    /// Returns whether `region` has left the cluster. Any other Region that isn't configured here
    /// may be a new one.
    #[must_use]
    pub fn has_removed(&self, region: &Region) -> bool {
        !self.is_region(region) && self.tables.former_regions.contains(region)
    }

    /// Returns the removal of `region` by a command, unless the Region was added again.
    #[must_use]
    pub fn removal_of(&self, region: &Region) -> Option<&Removal> {
        self.tables.removals.get(region).filter(|_| self.has_removed(region))
    }

    /// Returns whether this state has recorded the same removal, finished or not.
    pub(crate) fn knows_removal(&self, removal: &Removal) -> bool {
        self.tables.removals.get(&removal.region).is_some_and(|known| {
            known.began_at.is_superset(&removal.began_at)
                && known.began_before >= removal.began_before
        })
    }

    pub(crate) fn has_removals(&self) -> bool {
        !self.tables.removals.is_empty()
    }

    /// Returns whether `list` is new, and needed to tell when a removal is complete.
    #[must_use]
    pub fn needs_region_list(&self, list: &RegionList) -> bool {
        self.has_removals() && self.tables.region_lists.get(&list.region) != Some(list)
    }

    /// Returns the removal of a Region that may still have valid session keys.
    #[must_use]
    pub fn unfinished_removal(&self) -> Option<UnfinishedRemoval> {
        self.tables.removals.values().find_map(|Removal { region, is_finished, .. }| {
            let here = (!is_finished).then(|| self.region());
            let others = self.other_regions().filter(|peer| self.may_be_linked(peer, region));
            let pending_in: Vec<Region> = here.into_iter().chain(others).cloned().collect();
            (!pending_in.is_empty())
                .then(|| UnfinishedRemoval { region: region.clone(), pending_in })
        })
    }

    /// A Region sends its revocations ahead of the report that no longer names `removed`. Reports
    /// name only the Regions that it has met, so its list has to agree.
    fn may_be_linked(&self, peer: &Region, removed: &Region) -> bool {
        let report = self.identity_report(peer);
        if let Some(group) = report.and_then(|report| report.groups.get(removed)) {
            return self.has_removed_data(removed, Some(group.began_at));
        }
        // A restored Region gets no reports before its admission, which is a risk of its own.
        let lacks_report = report.is_none() && !self.awaits(peer);
        let list = self.tables.region_lists.get(peer);
        let may_be_listed = list.is_none_or(|list| list.listed.contains(removed));
        self.has_removed(removed) && (lacks_report || may_be_listed)
    }

    /// Returns whether every Region with this name that this one has met was removed.
    #[must_use]
    pub fn knows_only_removed_data(&self, region: &Region) -> bool {
        self.tables.removals.contains_key(region) && self.peer_group(region).is_none()
    }

    /// Returns whether removing `region` revokes the session keys. In an old log, it doesn't while
    /// another Region would have ignored the revocations.
    pub(crate) fn removal_revokes_session_keys(&self, region: &Region) -> bool {
        let mut remaining = self.other_regions().filter(|peer| *peer != region);
        let is_upgraded = |peer| self.identity_report(peer).is_some();
        let all_read_them = self.identity_record().is_some() || remaining.all(is_upgraded);
        self.has_rules_of_format_16() || (self.format() >= OWNERSHIP_FORMAT && all_read_them)
    }

    /// Returns the identity home if all session keys are revoked.
    #[must_use]
    pub fn awaits_session_key_from(&self) -> Option<&Region> {
        let identities = self.identities();
        let is_waiting = identities.session_keys().next().is_none()
            && self.revocation_table().session_cutoff() > Timestamp::default();
        identities.regions().filter(|_| is_waiting).map(|known| &known.home)
    }

    /// Returns the row that begins the removal of the Region that is called `region` now.
    pub(crate) fn removal_for(&self, region: &Region, now: Timestamp) -> Removal {
        let earlier = self.tables.removals.get(region);
        let linked = self.peer_group(region).map(|signed| signed.group.began_at);
        let is_known = linked.is_some() || self.removal_of(region).is_some();
        let began_at = earlier.into_iter().flat_map(|row| &row.began_at).copied().chain(linked);
        Removal {
            region: region.clone(),
            began_at: began_at.collect(),
            began_before: earlier.and_then(|row| row.began_before).max((!is_known).then_some(now)),
            is_finished: false,
        }
    }

    /// Returns whether an operator has removed the Region whose data began at this time. That data
    /// has missed revocations, so it stays out even if a new Region gets its name.
    #[must_use]
    pub fn has_removed_data(&self, region: &Region, began_at: Option<Timestamp>) -> bool {
        self.tables.removals.get(region).zip(began_at).is_some_and(|(removal, at)| {
            let guess = removal.began_before.filter(|_| self.has_removed(region));
            removal.began_at.contains(&at) || guess.is_some_and(|end| at < end)
        })
    }

    /// Returns the nodes that `peer` has reported.
    #[must_use]
    pub fn peer_members(&self, peer: &Region) -> Option<&BTreeMap<u64, PeerMember>> {
        self.tables.peer_members.get(peer).map(|row| &row.members)
    }

    /// Returns the configured addresses of `peer` that a leader has last used.
    #[must_use]
    pub fn peer_addresses(&self, peer: &Region) -> Option<&BTreeMap<u64, String>> {
        self.tables.peer_addresses.get(peer).map(|row| &row.1)
    }

    /// Returns the nodes of `peer` after it has reported these addresses.
    #[must_use]
    pub fn peer_members_after(
        &self,
        peer: &Region,
        addresses: &BTreeMap<u64, String>,
    ) -> BTreeMap<u64, PeerMember> {
        let member = |(node, address): (&u64, &String)| {
            let former = self.peer_members(peer).and_then(|members| members.get(node));
            let has_moved = former.is_some_and(|it| it.has_moved || it.address != *address);
            (*node, PeerMember { address: address.clone(), has_moved })
        };
        addresses.iter().map(member).collect()
    }

    /// Returns numbers and addresses of the nodes that have not joined since the restore.
    pub fn expected_nodes(&self) -> impl Iterator<Item = &(u64, String)> {
        self.tables.expected_nodes.values()
    }
}

//! Decisions about the identity home: who may make changes, and whose copy is accepted.

use std::sync::Arc;

use meridian_model::{Region, Timestamp};

use crate::records::identities::{ClusterRegions, ForcedHome};
use crate::records::identity_transfers::{
    HomeView, JournalEntry, PeerReport, Report, StagedRow, Transfer,
};
use crate::records::links::{DroppedMessages, LinkCursor};
use crate::records::ownership::{Groups, OWNERSHIP_FORMAT, Owner, Record, promotion_generation};
use crate::records::rows::IdentityRowId;
use crate::records::signed_promotions::Role;
use crate::tables::region_state::RegionState;

/// Why the home Region refuses changes for now. In each case they could be undone later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HomeBlocker {
    /// The Region was restored, and doesn't know yet whether its copy is the newest.
    #[error(
        "This Region was restored, and other Regions may have newer identities. They can be \
         changed again after `meridian region admit`."
    )]
    Restored,
    /// That Region has reported a copy which replaces this one.
    #[error("{0} has newer identities than this Region. See `meridian status`.")]
    Behind(Region),
    /// That Region was configured as the first home too.
    #[error("{0} is also configured as the identity home. See `meridian status`.")]
    Rival(Region),
    /// The standby was restored or removed, and that Region may know of a takeover before then.
    #[error(
        "This Region's former standby may have taken over. Identities can be changed again once \
         {0} is reachable, and any `meridian region admit` has finished there."
    )]
    PossiblyReplaced(Region),
    /// The Region's disks were rolled back. A change could make its old copy outrank the newer one.
    #[error(
        "This Region runs on a copy of older data. Identities can be changed after it has been \
         recovered. See `meridian status`."
    )]
    RolledBack,
    /// That Region has a copy with another history, so it wouldn't apply the change.
    #[error(
        "This Region and {0} have conflicting identities. They can be changed again once an \
         operator has chosen a copy. See `meridian status`."
    )]
    OtherHistory(Region),
    /// The identities are from an old release, and that Region may follow another home.
    #[error(
        "This Region was upgraded, and is waiting for {0} to confirm the identity home. Upgrade \
         and start {0}. Until then, you can only delete or deactivate access keys, and delete \
         users and roles that have no policies."
    )]
    AwaitsAgreement(Region),
}

impl RegionState {
    /// Returns the record of the identities. There is none until another Region has confirmed the
    /// home, unless this is the only Region.
    #[must_use]
    pub fn identity_record(&self) -> Option<&Record> {
        self.tables.identity_record.as_deref()
    }

    /// Returns whether the identities are from an old release and have no record yet. Other Regions
    /// may then have copies of their own, which no rank compares with this one.
    pub(crate) const fn has_unranked_identities(&self) -> bool {
        self.tables.unranked_identities.is_some()
    }

    /// Returns the link from the home to a copy from an old release. The home's messages are
    /// applied in order, so the copy has no change that is later than the last one.
    fn link_to_unranked_copy(&self) -> Option<LinkCursor> {
        let home = &self.identities().regions()?.home;
        // A new Region can get such a copy too, from a home that hasn't written its record yet.
        let is_unranked = self.has_unranked_identities()
            || (self.keeps_identities_back() && self.has_identities());
        (is_unranked && home != self.region()).then(|| self.cursor(home))
    }

    /// Returns the number of the home's last message in a copy from an old release.
    #[must_use]
    pub fn unranked_sequence(&self) -> Option<u64> {
        self.link_to_unranked_copy().map(|link| link.last_applied)
    }

    /// Returns the time of that message.
    #[must_use]
    pub fn unranked_identities_as_of(&self) -> Option<Timestamp> {
        self.link_to_unranked_copy().map(|link| link.last_applied_committed_at)
    }

    /// Returns the end of each link in the data from which this home was restored.
    pub fn sent_before_restore(&self) -> impl Iterator<Item = &DroppedMessages> {
        self.tables.sent_before_restore.values().map(Arc::as_ref)
    }

    /// Returns whether the identities can't be sent, because rows travel only with their record.
    pub(crate) fn keeps_identities_back(&self) -> bool {
        self.has_rules_of_format_16() && self.identity_record().is_none()
    }

    /// Returns what this Region knows about the identity home.
    #[must_use]
    pub fn home_view(&self) -> Option<HomeView> {
        if let Some(record) = self.identity_record() {
            return Some(HomeView::Record(record.clone()));
        }
        let home = self.identities().regions()?.home.clone();
        Some(HomeView::Legacy(ForcedHome { generation: self.generation(Role::IdentityHome), home }))
    }

    /// Returns the identity home under this configuration, which names only the first home. Before
    /// the first record, it can also replace a home that it takes out of the cluster.
    #[must_use]
    pub fn identity_home<'a>(&'a self, configured: &'a ClusterRegions) -> &'a Region {
        let Some(known) = self.identities().regions() else {
            return self.moved_home().unwrap_or(&configured.home);
        };
        let is_replaced =
            !configured.regions.contains(&known.home) && known.regions.contains(&configured.home);
        let follows_configuration = self.identity_record().is_none()
            && self.forced_home().is_none()
            && (is_replaced || !self.has_identities());
        if follows_configuration { &configured.home } else { &known.home }
    }

    /// Returns the home that the legacy rules have moved the identities to.
    pub(crate) fn moved_home(&self) -> Option<&Region> {
        self.forced_home().map(|forced| &forced.home)
    }

    /// Returns whether this Region accepts changes to identities now.
    #[must_use]
    pub fn owns_identities(&self) -> bool {
        self.identities().is_home(self.region()) && self.home_blocker().is_none()
    }

    /// Returns why this Region, if it is the home, must refuse changes.
    #[must_use]
    pub fn home_blocker(&self) -> Option<HomeBlocker> {
        if self.format() < OWNERSHIP_FORMAT {
            return None;
        }
        if self.has_forked() {
            return Some(HomeBlocker::RolledBack);
        }
        if let Some(region) = self.regions_with_other_history().next() {
            return Some(HomeBlocker::OtherHistory(region.clone()));
        }
        let Some(record) = self.identity_record() else {
            return self.blocker_without_record().or_else(|| self.missing_agreement());
        };
        if Some(record.owner().group) != self.group() {
            return Some(HomeBlocker::Restored);
        }
        let ahead = self.other_regions().find(|region| {
            self.newer_identities_in(region).is_some_and(|theirs| {
                self.trusts(region, theirs) || self.may_follow_takeover(&theirs.rank)
            })
        });
        ahead.cloned().map(HomeBlocker::Behind).or_else(|| self.blocker_after_plan(record))
    }

    /// Admitting a restored standby ends the plan without the standby's consent. A takeover is
    /// ruled out only when every Region has cut off the former group and reported, or when an
    /// operator has promoted a Region since the restore.
    fn blocker_after_plan(&self, record: &Record) -> Option<HomeBlocker> {
        if self.doubts_removed_standby(record.generation()) {
            return self.awaits_sets_from().pop().map(HomeBlocker::PossiblyReplaced);
        }
        let standby = &self.own_plan()?.plan.terms.standby;
        let restored = self.peer_group(standby)?.group;
        if restored.incarnation.0 <= record.generation() {
            return None;
        }
        let may_know_more = |region: &&Region| match self.identity_report(region) {
            Some(report) => {
                report.groups.get(standby).is_some_and(|group| restored.supersedes(*group))
            }
            None => self.peer_group(region).is_some(),
        };
        self.other_regions().find(may_know_more).cloned().map(HomeBlocker::PossiblyReplaced)
    }

    fn blocker_without_record(&self) -> Option<HomeBlocker> {
        self.other_regions().find_map(|region| {
            if self.awaits(region) {
                Some(HomeBlocker::Restored)
            } else if self.newer_identities_in(region).is_some() {
                Some(HomeBlocker::Behind(region.clone()))
            } else {
                (self.other_first_home_of(region) == Some(region))
                    .then(|| HomeBlocker::Rival(region.clone()))
            }
        })
    }

    /// A new home needs no agreement, because no other Region has a copy that could replace its own.
    fn missing_agreement(&self) -> Option<HomeBlocker> {
        if !self.has_unranked_identities() {
            return None;
        }
        let region = self.other_regions().find(|region| !self.agrees_on_home(region))?;
        Some(HomeBlocker::AwaitsAgreement(region.clone()))
    }

    /// Returns whether the last report of `region` has the same view of the home as this Region.
    pub(crate) fn agrees_on_home(&self, region: &Region) -> bool {
        self.identity_report(region).map(|report| &report.view) == self.home_view().as_ref()
    }

    /// Returns whether `offered` began in another first home than the copy here. The two have no
    /// common history, so their ranks don't show which one the cluster has been using.
    pub(crate) fn has_other_founder(&self, offered: &Record) -> bool {
        let is_founded_here = match self.identity_record() {
            Some(own) => own.is_founding(),
            // An empty copy has no history that the offered one could replace.
            None => {
                self.has_unranked_identities()
                    && self.forced_home().is_none()
                    && self.identities().size() > 0
            }
        };
        self.has_rules_of_format_16()
            && is_founded_here
            && offered.is_founding()
            && !self.identities().is_home(&offered.owner().region)
    }

    /// Returns a Region that disagrees about the home in a way that only an operator can settle.
    #[must_use]
    pub fn home_dispute(&self) -> Option<&Region> {
        if let Some(region) = self.regions_with_other_history().next() {
            return Some(region);
        }
        let claims_home = self.identities().is_home(self.region())
            && matches!(
                self.home_blocker(),
                None | Some(HomeBlocker::Behind(_) | HomeBlocker::AwaitsAgreement(_))
            );
        self.other_regions().find(|region| {
            // Other Regions can wait for the owner's own report, but the home must not ignore any.
            let claim = self
                .reported_record(region)
                .filter(|its| its.owner().region == **region || claims_home);
            let is_refused = claim.is_some_and(|claim| {
                self.identity_record().is_none_or(|own| claim.replaces(own))
                    && !self.expects_identities_from(region)
            });
            is_refused
                || self.has_missed_legacy_move(region)
                || self.other_first_home_of(region).is_some()
        })
    }

    /// Returns whether `region` knows of a move that this Region has missed, to either of the
    /// two. They then can't agree on a first record.
    fn has_missed_legacy_move(&self, region: &Region) -> bool {
        let view = self.identity_report(region).map(|report| &report.view);
        let Some(HomeView::Legacy(theirs)) = view else { return false };
        let follows_this = theirs.home == *self.region();
        let own = self.generation(Role::IdentityHome);
        let is_rival = theirs.generation == own && !self.identities().is_home(&theirs.home);
        self.identity_record().is_none()
            && (follows_this || theirs.home == *region)
            && (theirs.generation > own || is_rival)
    }

    /// Returns whether the Raft group that owned the identities has been replaced or removed.
    #[must_use]
    pub fn identities_lack_owner(&self) -> bool {
        self.identity_record().map(Record::owner).is_some_and(|Owner { region, group }| {
            let current = self.accepted_groups().get(region).copied();
            !self.is_region(region) || current.is_some_and(|current| current.supersedes(*group))
        })
    }

    /// Returns the first home of `region`, if its configuration differs from this Region's.
    fn other_first_home_of(&self, region: &Region) -> Option<&Region> {
        let HomeView::Legacy(theirs) = &self.identity_report(region)?.view else { return None };
        let are_first = theirs.generation == 0
            && self.identity_record().is_none()
            && self.forced_home().is_none();
        (are_first && !self.identities().is_home(&theirs.home)).then_some(&theirs.home)
    }

    /// Returns whether `region` has reported the term that this Region is in.
    #[must_use]
    pub fn shares_identity_term_with(&self, region: &Region) -> bool {
        self.reported_record(region).map(|theirs| &theirs.rank.term)
            == self.identity_record().map(|own| &own.rank.term)
    }

    /// Returns the last report of another Region.
    #[must_use]
    pub fn identity_report(&self, region: &Region) -> Option<&Report> {
        self.peer_report(region).map(|peer| &peer.report)
    }

    /// Returns whether `region` has reported since it applied a message that follows `sequence`.
    #[must_use]
    pub fn has_report_after(&self, region: &Region, sequence: u64) -> bool {
        self.identity_report(region).is_some_and(|report| report.applied > sequence)
    }

    /// Returns the record that `region` has reported, if it replaces the copy here.
    #[must_use]
    pub fn newer_identities_in(&self, region: &Region) -> Option<&Record> {
        self.reported_record(region).filter(|theirs| self.is_replaced_by(theirs))
    }

    /// Returns whether `region` has reported a newer copy that this Region would accept from it.
    #[must_use]
    pub fn expects_identities_from(&self, region: &Region) -> bool {
        self.newer_identities_in(region).is_some_and(|theirs| self.trusts(region, theirs))
    }

    /// A copy without a record ranks just below the records of its generation.
    pub(crate) fn is_replaced_by(&self, offered: &Record) -> bool {
        match self.identity_record() {
            Some(own) => offered.replaces(own),
            None => offered.generation() >= self.generation(Role::IdentityHome),
        }
    }

    /// Returns whether `sender` may bring this record.
    pub(crate) fn trusts(&self, sender: &Region, offered: &Record) -> bool {
        if self.refuses_history(sender, offered) {
            return false;
        }
        if !self.requires_signed_promotions() {
            return true;
        }
        let is_signed = self.is_signed_home(sender, offered.generation(), sender);
        match self.identity_record() {
            Some(own) => own.trusts(
                sender,
                offered,
                is_signed || self.is_takeover_by_owner(own, sender, offered),
            ),
            None => is_signed || self.identities().is_home(sender),
        }
    }

    /// The known owner may have taken over from a Region that, as far as this one knows, no longer
    /// had the data or didn't have it yet. Its mandate may be closed already, because the sender is
    /// the owner either way.
    pub(crate) fn is_takeover_by_owner(
        &self,
        own: &Record,
        sender: &Region,
        offered: &Record,
    ) -> bool {
        own.owner().region == *sender
            && offered.generation() == own.generation().saturating_add(1)
            && (self.was_replaced_by(sender) || self.had_mandate(sender))
    }

    /// Returns whether a signature or a mandate allows the home that `sender` announces. A restored
    /// Region may have missed the moves that came before a mandate.
    pub(crate) fn is_signed_home(&self, sender: &Region, generation: u32, home: &Region) -> bool {
        self.may_take_over(Role::IdentityHome, generation, home)
            || (self.awaits(sender) && self.had_mandate(home))
            || (self.last_restore().is_some() && self.has_open_mandate(home))
    }

    /// Returns whether a record may be written. Before format 16, every Region had to be known to
    /// read it.
    pub(crate) fn may_write_records(&self) -> bool {
        self.has_rules_of_format_16() || self.knows_other_regions()
    }

    /// Returns whether every other Region has reported, or any Region has a record.
    pub(crate) fn knows_other_regions(&self) -> bool {
        let have_all_reported = self.other_regions().next().is_some()
            && self.other_regions().all(|region| self.identity_report(region).is_some());
        self.identity_record().is_some()
            || self.reported_records().next().is_some()
            || have_all_reported
    }

    /// Returns the generation that an operator signs to promote this Region at `now`.
    #[must_use]
    pub fn home_generation_to_promote(&self, now: Timestamp) -> u32 {
        let own = self.generation(Role::IdentityHome);
        if !self.may_write_records() {
            // The legacy rules let an operator sign afterwards.
            let is_done = self.moved_home() == Some(self.region());
            return if is_done { own } else { self.next_home_generation() };
        }
        let expected = self.other_regions().filter(|region| self.expects_identities_from(region));
        let reported = expected.filter_map(|region| self.reported_record(region));
        let highest = reported.map(Record::generation).fold(own, u32::max);
        // The next generation is left to takeovers, after which a Region sets fewer rows aside.
        let skipped = u32::from(self.has_rules_of_format_16());
        promotion_generation(highest.saturating_add(skipped), now)
    }

    /// Returns the generation that an operator signs to let this Region hand over the home.
    #[must_use]
    pub fn home_generation_to_hand_over(&self) -> u32 {
        self.generation(Role::IdentityHome)
    }

    /// Returns whether this Region has ever received the cluster's identities. Those that a new
    /// Region has made up, because it was configured as the home, don't count.
    #[must_use]
    pub fn has_received_identities(&self) -> bool {
        let is_false_home =
            self.identities().is_home(self.region()) && self.reported_records().next().is_some();
        self.identity_record().is_some()
            || (self.has_identities() && !is_false_home && !self.has_larger_rival())
    }

    /// Returns whether the legacy rules have moved the home, so that no configuration can choose
    /// one, and no Region has reported any identities.
    pub(crate) fn has_moved_empty_home(&self) -> bool {
        let is_empty = |report: &Report| report.size == 0 && report.view.record().is_none();
        self.forced_home().is_some()
            && self.other_regions().all(|region| self.identity_report(region).is_some_and(is_empty))
    }

    /// Copies from two first homes have no common history, so only their size shows which one the
    /// cluster has been using.
    fn has_larger_rival(&self) -> bool {
        let mut reports = self.other_regions().filter_map(|region| self.identity_report(region));
        self.forced_home().is_none()
            && reports.any(|report| {
                !self.identities().is_home(report.view.home())
                    && report.size > self.identities().size()
            })
    }

    /// Returns whether this Region has to assume that its identities are newer than those of a
    /// restored Region. It does while they have no ranks to compare.
    #[must_use]
    pub fn outdates_identities_of(&self, restored: &Region) -> bool {
        self.identity_record().is_none()
            && !self.awaits(restored)
            && (self.format() < OWNERSHIP_FORMAT || self.has_received_identities())
    }

    /// Returns whether this Region has any identities that users created, or has deleted a user.
    pub(crate) fn has_had_identities(&self) -> bool {
        self.identities().size() > 0 || !self.tables.emptied_accounts.is_empty()
    }

    fn has_identities(&self) -> bool {
        self.identities().shared_rows().next().is_some()
    }

    pub(crate) fn as_owner(&self) -> Owner {
        Owner { region: self.region().clone(), group: self.group().unwrap_or_default() }
    }

    pub(crate) fn accepted_groups(&self) -> Groups {
        let peers = self.tables.peer_groups.values();
        let own = self.group().map(|group| (self.region().clone(), group));
        peers.map(|peer| (peer.region.clone(), peer.signed.group)).chain(own).collect()
    }

    pub(crate) fn restored_groups(&self) -> Groups {
        let peers = self.tables.peer_groups.values().map(|peer| (&peer.region, peer.signed.group));
        let all = peers.chain(self.group().map(|group| (self.region(), group)));
        let restored = all.filter(|(_, group)| group.incarnation.0 > 0);
        restored.map(|(region, group)| (region.clone(), group)).collect()
    }

    pub(crate) fn peer_report(&self, region: &Region) -> Option<&PeerReport> {
        self.tables.identity_reports.get(region).map(Arc::as_ref)
    }

    /// Returns whether the copy here lacks only the one change that `region` is sending right now.
    pub(crate) fn is_receiving_change_from(&self, region: &Region) -> bool {
        self.peer_report(region)
            .is_some_and(|peer| matches!(peer.incoming, Some(Transfer::Since(_))))
    }

    pub(crate) fn reported_record(&self, region: &Region) -> Option<&Record> {
        self.identity_report(region)?.view.record()
    }

    pub(crate) fn reported_records(&self) -> impl Iterator<Item = &Record> {
        self.other_regions().filter_map(|region| self.reported_record(region))
    }

    pub(crate) fn staged_rows(&self, from: &Region) -> impl Iterator<Item = &StagedRow> {
        let rows = self.tables.staged_identities.range((from.clone(), IdentityRowId::Regions)..);
        rows.map(|(_, row)| row.as_ref()).take_while(move |row| row.from == *from)
    }

    /// Returns the newest changes to identities, oldest first.
    pub(crate) fn identity_journal(&self) -> impl DoubleEndedIterator<Item = &JournalEntry> {
        self.tables.identity_journal.values().map(Arc::as_ref)
    }
}

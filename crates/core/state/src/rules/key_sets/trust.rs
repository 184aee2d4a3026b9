//! Decides whose copies and key material a Region accepts.
//!
//! Only members are heard, so a stolen Region gets no keys that it didn't have. Where promotions
//! must be signed, it can't become the primary either.

use meridian_model::{KeyMaterialId, Region, Timestamp};

use crate::quotas::{CHANGES_MISSED, FAILOVERS_MISSED, VERSIONS_FOUND};
use crate::records::key_sets::{Doubt, SetCopy};
use crate::records::ownership::{Record, promotion_generation};
use crate::records::signed_promotions::Role;
use crate::rules::key_sets::set::KeySet;

/// Ten years in seconds. No promotion is accepted from further in the future.
const CLOCK_ERROR_MAX: u32 = 10 * 365 * 24 * 60 * 60;
/// These two keep the rows of a set within their size limit.
const REQUESTER_LEN_MAX: usize = 32 * 1024;
const REPLICAS_MAX: usize = 256;

/// Returns whether an honest Region could have sent this. Otherwise one forged copy could use up
/// all generations.
pub(super) fn is_plausible(copy: &SetCopy, known_generation: u32, now: Timestamp) -> bool {
    let latest = promotion_generation(0, now).saturating_add(CLOCK_ERROR_MAX);
    copy.record.is_plausible()
        && copy.record.generation() <= latest.max(known_generation.saturating_add(FAILOVERS_MISSED))
        && copy.record.rank.position <= CHANGES_MISSED
        && copy.record.rank.changed_at == Timestamp::default()
        && copy.key_id().is_multi_region()
        && copy.requester.len() <= REQUESTER_LEN_MAX
        && copy.replicas.len() + copy.departed.len() <= REPLICAS_MAX
        && !copy.replicas.contains_key(copy.primary())
}

impl KeySet<'_> {
    /// A restored Region can't know who has joined the set or taken it over since the backup.
    pub(super) fn believes_everyone(&self) -> bool {
        matches!(self.state.set_doubt(), Some(Doubt::Restored | Doubt::OldBackup))
    }

    /// Returns whether `sender` may bring this record.
    pub(super) fn trusts(&self, sender: &Region, offered: &Record) -> bool {
        // A sender that was believed may move on while its key material is being fetched.
        let announced = self.open.newer.get(sender).filter(|newer| newer.is_trusted);
        let continues = announced.is_some_and(|newer| {
            newer.rank.term.generation == offered.generation()
                || matches!(newer.doubt, Some(Doubt::Restored | Doubt::OldBackup))
        });
        if self.believes_everyone() || continues {
            return true;
        }
        let state = self.state;
        let own = &self.copy.record;
        let promoted = || state.promoted(Role::Primary(self.key.key_id), offered.generation());
        let is_signed = promoted().any(|region| region == sender);
        if !state.requires_signed_promotions() {
            return self.knows(sender) || is_signed;
        }
        if offered.generation() > own.generation() {
            return is_signed || state.is_takeover_by_owner(own, sender, offered);
        }
        // Hand-overs under the legacy rules have left no history that would use up a signature.
        let is_contested = promoted().count() > 1;
        let takes_back = self.open.lacks_primary && self.handed_over_by() == Some(sender);
        self.copy.primary() == sender
            || takes_back
            || own.trusts(sender, offered, is_signed && is_contested)
    }

    /// Returns the former primary, while its hand-over is unanswered.
    pub(super) fn handed_over_by(&self) -> Option<&Region> {
        let last = self.copy.record.history.last().filter(|_| self.copy.is_handed_over())?;
        (last.position > 0).then_some(&last.term.owner.region)
    }

    pub(super) fn accepts_material(&self, sender: &Region, id: KeyMaterialId) -> bool {
        let is_expected = self.copy.primary() == sender
            || self.open.newer.get(sender).is_some_and(|newer| newer.is_trusted);
        let is_wanted = is_expected || self.collects_from(sender);
        self.shares_material() && !self.copy.held.contains(&id) && is_wanted
    }

    /// Returns whether this primary takes versions that `sender` has from another history.
    pub(super) fn collects_from(&self, sender: &Region) -> bool {
        self.is_primary()
            && self.shares_material()
            && self.knows(sender)
            && self.state.may_have_forked(self.key.key_id)
            && self.copy.held.len().max(self.copy.versions.len()) < VERSIONS_FOUND
    }

    /// Returns whether having the version `id` is enough for `sender` to join. A Region whose
    /// replica was deleted may still have it on disk, so it gets back in only after a restore.
    pub(super) fn accepts_proof(&self, sender: &Region, id: KeyMaterialId) -> bool {
        let former = self.copy.record.history.iter().map(|end| &end.term.owner.region);
        let mut involved = former.chain([self.copy.primary(), self.here(), sender]);
        let may_be_new = self.copy.current == Some(id) || self.copy.record.generation() > 0;
        (may_be_new && !self.copy.departed.contains(sender))
            || involved.any(|region| self.state.was_restored(region))
    }
}

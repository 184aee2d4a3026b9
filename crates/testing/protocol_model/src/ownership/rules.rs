//! The calls to the real ownership functions, and what happens instead when a rule is removed.

use meridian_state::records::ownership::{Groups, Owner, Record, promotion_generation};

use super::cluster::{Cluster, Report};
use super::snapshot::{groups, time};
use super::{Bounds, Rule, others};
use crate::names::name;
use crate::set::Region;

impl Bounds {
    fn lacks(&self, rule: Rule) -> bool {
        self.without == Some(rule)
    }

    pub(super) fn owns(&self, cluster: &Cluster, here: Region) -> bool {
        let copy = cluster.copy(here);
        copy.names_owner(here)
            && (*copy.record.owner() == cluster.as_owner(here) || self.lacks(Rule::OwnerIsGroup))
    }

    /// Searches without an attacker allow every hand-over, which covers any outdated report.
    pub(super) fn may_hand_over(&self, cluster: &Cluster, here: Region, to: Region) -> bool {
        let term = |region| &cluster.copy(region).record.rank.term;
        self.attacker.is_none() || self.lacks(Rule::SuccessorHasTerm) || term(to) == term(here)
    }

    pub(super) fn handed_over(&self, record: &Record, successor: Owner) -> Record {
        if self.lacks(Rule::HandOverKeepsGeneration) {
            return record.promoted(record.generation() + 1, successor);
        }
        record.handed_over(successor)
    }

    pub(super) fn promoted(&self, record: &Record, owner: Owner, now: u8) -> Record {
        let now = if self.lacks(Rule::TimeInGenerations) { 0 } else { now };
        record.promoted(promotion_generation(record.generation(), time(now)), owner)
    }

    pub(super) fn renewed(&self, record: &Record, restored: Owner) -> Record {
        if self.lacks(Rule::TimeInRenewals) {
            return record.handed_over(restored);
        }
        record.renewed(restored)
    }

    /// Returns whether a Region may renew its term, if any of `reports` can be its sender's last.
    pub(super) fn may_renew(&self, cluster: &Cluster, here: Region, reports: &[Report]) -> bool {
        if !cluster.copy(here).names_owner(here) || self.owns(cluster, here) {
            return false;
        }
        let has_cleared = |peer| {
            let link = cluster.link_into(here, peer);
            reports.iter().any(|report| report.link == link && self.clears(cluster, report))
        };
        if self.lacks(Rule::RenewalAwaitsAll) {
            return others(here).any(has_cleared);
        }
        others(here).all(has_cleared)
    }

    fn clears(&self, cluster: &Cluster, report: &Report) -> bool {
        let site = cluster.site(report.link.to);
        let theirs = if self.lacks(Rule::ReportsNameGroups) {
            Groups::new()
        } else {
            groups(report.accepted)
        };
        let reported = (!self.lacks(Rule::ReportsNameRecords)).then_some(&report.copy.record);
        site.copy.record.is_cleared_by(&groups(site.accepted), reported, &theirs)
    }

    pub(super) fn accepts(
        &self,
        cluster: &Cluster,
        from: Region,
        to: Region,
        offered: &Record,
    ) -> bool {
        offered.replaces(&cluster.copy(to).record) && self.trusts(cluster, from, to, offered)
    }

    pub(super) fn trusts(
        &self,
        cluster: &Cluster,
        from: Region,
        to: Region,
        offered: &Record,
    ) -> bool {
        if !self.requires_signatures {
            return true;
        }
        let own = cluster.copy(to);
        let trusts = |is_signed| own.record.trusts(name(from), offered, is_signed);
        let is_signed = cluster.signatures.contains(&(offered.generation(), from));
        let is_same_generation = offered.generation() == own.record.generation();
        match self.without {
            Some(Rule::GenerationNeedsSignature) if own.names_owner(from) => true,
            Some(Rule::NewSignatureIsTrusted) if !is_same_generation => {
                trusts(is_signed && !own.former_owners.has(from))
            }
            Some(Rule::OwnerIsTrusted) if !is_signed => false,
            Some(Rule::SuccessorIsTrusted) if is_same_generation => trusts(false),
            Some(Rule::SuccessorNeedsSignature) if is_same_generation => trusts(true),
            Some(Rule::SignatureIsUsedUp) if is_signed => true,
            _ => trusts(is_signed),
        }
    }
}

//! The two tiers of the fault model, and the account that tells in which one a run is.
//!
//! Crashes, partitions, wrong clocks, takeovers and replaced witnesses are always covered. So is
//! one *disaster* at a time, until the Regions agree again. A disaster is the loss of one Region
//! with the runbook's answer to it: each of its roles is promoted in one other Region, and the
//! Region is restored, recovered or removed at most once. Anything else is beyond the model.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Region;
use meridian_state::records::signed_promotions::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// All promises hold.
    Covered,
    /// No key material is destroyed, no deleted credential returns, and the status leads back to
    /// one owner.
    Beyond,
}

/// Something that an operator does by force.
#[derive(Clone, Debug)]
pub(crate) enum Intervention {
    Promotion {
        role: Role,
        from: Region,
        to: Region,
    },
    Restore {
        region: Region,
        backup: usize,
    },
    RecoveryOrRemoval(Region),
    /// No run that includes this is covered.
    Mistake(&'static str),
}

#[derive(Clone)]
struct Disaster {
    lost: Region,
    /// Whether the lost Region has been restored, recovered or removed.
    is_replaced: bool,
    promoted: BTreeMap<Role, Region>,
}

#[derive(Clone, Default)]
pub(crate) struct FaultModel {
    /// An older release keeps only its own promises, so disasters are covered after the upgrade.
    has_agreed_since_upgrade: bool,
    disaster: Option<Disaster>,
    /// The backups from which their running Region descends.
    ancestors: BTreeSet<(Region, usize)>,
    /// What has taken the run beyond the model.
    excess: Option<&'static str>,
}

impl FaultModel {
    pub(crate) const fn tier(&self) -> Tier {
        if self.excess.is_some() { Tier::Beyond } else { Tier::Covered }
    }

    pub(crate) const fn excess(&self) -> Option<&'static str> {
        self.excess
    }

    /// Returns the Region of the current disaster.
    pub(crate) fn lost_region(&self) -> Option<&Region> {
        self.disaster.as_ref().map(|disaster| &disaster.lost)
    }

    pub(crate) fn covers(&self, intervention: &Intervention) -> bool {
        self.objection(intervention).is_none()
    }

    fn objection(&self, intervention: &Intervention) -> Option<&'static str> {
        let is_stacked = match (intervention, &self.disaster) {
            (Intervention::Mistake(what), _) => return Some(what),
            _ if !self.has_agreed_since_upgrade => return Some("a disaster during an upgrade"),
            (Intervention::Restore { region, backup }, _)
                if !self.ancestors.contains(&(region.clone(), *backup)) =>
            {
                return Some("an abandoned backup");
            }
            (_, None) => false,
            (Intervention::Promotion { role, from, to }, Some(open)) => {
                match open.promoted.get(role) {
                    Some(earlier) => earlier != to || from != to,
                    None => *from != open.lost,
                }
            }
            (
                Intervention::Restore { region, .. } | Intervention::RecoveryOrRemoval(region),
                Some(open),
            ) => {
                *region != open.lost
                    || open.is_replaced
                    || open.promoted.values().any(|promoted| promoted == region)
            }
        };
        is_stacked.then_some("a second disaster")
    }

    pub(crate) fn note(&mut self, intervention: Intervention) {
        self.excess = self.excess.or_else(|| self.objection(&intervention));
        match intervention {
            Intervention::Promotion { role, from, to } => {
                self.disaster_of(from).promoted.insert(role, to);
            }
            Intervention::Restore { region, backup } => {
                self.ancestors.retain(|(of, number)| *of != region || *number <= backup);
                self.disaster_of(region).is_replaced = true;
            }
            Intervention::RecoveryOrRemoval(region) => self.disaster_of(region).is_replaced = true,
            Intervention::Mistake(_) => {}
        }
    }

    fn disaster_of(&mut self, lost: Region) -> &mut Disaster {
        self.disaster.get_or_insert(Disaster {
            lost,
            is_replaced: false,
            promoted: BTreeMap::new(),
        })
    }

    pub(crate) fn note_backup(&mut self, region: Region, number: usize) {
        self.ancestors.insert((region, number));
    }

    /// Notes that the cluster has continued without a change that only this backup has.
    pub(crate) fn abandon_backup(&mut self, region: Region, number: usize) {
        self.ancestors.remove(&(region, number));
    }

    /// Notes that all Regions run this release, have the same data, and show no risk.
    pub(crate) fn note_agreement(&mut self) {
        self.has_agreed_since_upgrade = true;
        self.disaster = None;
    }
}

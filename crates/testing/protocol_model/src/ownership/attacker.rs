//! A compromised Region. It knows every copy and every signature, but cannot sign for an operator
//! or send in another Region's name.

use std::collections::BTreeSet;

use super::snapshot::Snapshot;
use super::{Bounds, Cluster, Invariant, REGIONS, others};
use crate::names::name;
use crate::set::Region;

/// Puts a forged number or position above all honest ones.
const LEAD: u32 = 1_000;

/// A made-up copy, which erases all of the victim's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forgery {
    attacker: Region,
    victim: Region,
    claim: Claim,
    hides_own_terms: bool,
}

/// What a forged record says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    /// The attacker has begun a term, and has handed over if the owner is another Region.
    NewTerm { generation: u32, owner: Region },
    /// This Region's current term has had further changes.
    MoreChanges(Region),
}

impl Forgery {
    fn new_term(self, cluster: &Cluster, generation: u32, owner: Region) -> Snapshot {
        let old = cluster.copy(self.victim);
        let mut new =
            old.with_record(old.record.promoted(generation, cluster.as_owner(self.attacker)));
        new.record.rank.term.number = old.record.rank.term.number + LEAD;
        if owner != self.attacker {
            new.record = new.record.handed_over(cluster.as_owner(owner));
            new.former_owners = new.former_owners.with(self.attacker);
        }
        new
    }

    fn snapshot(self, cluster: &Cluster) -> Snapshot {
        let mut new = match self.claim {
            Claim::NewTerm { generation, owner } => self.new_term(cluster, generation, owner),
            Claim::MoreChanges(region) => {
                let mut new = Snapshot::clone(cluster.copy(region));
                new.record.rank.position += u64::from(LEAD);
                new
            }
        };
        new.is_forged = true;
        new.changes.clear();
        if self.hides_own_terms {
            new.record.history.retain(|end| end.term.owner.region != *name(self.attacker));
        }
        new
    }

    /// Returns the next state, if the victim accepts the forgery.
    pub(super) fn attempt(self, bounds: &Bounds, cluster: &Cluster) -> Option<Cluster> {
        let forged = self.snapshot(cluster);
        if !bounds.accepts(cluster, self.attacker, self.victim, &forged.record) {
            return None;
        }
        let mut next = cluster.clone();
        next.left.forgeries -= 1;
        let is_allowed =
            has_authority(cluster, self.attacker, self.victim, forged.record.generation());
        next.require(Invariant::NoTheft, is_allowed);
        next.store(self.victim, forged.into());
        next.tidy();
        Some(next)
    }
}

/// Judges by what has really happened to the victim's copy, not by the history in its record.
fn has_authority(cluster: &Cluster, attacker: Region, victim: Region, generation: u32) -> bool {
    let copy = cluster.copy(victim);
    let is_signed = cluster.signatures.contains(&(generation, attacker));
    if generation == copy.record.generation() {
        return copy.names_owner(attacker) || (is_signed && !copy.former_owners.has(attacker));
    }
    is_signed && generation > copy.record.generation()
}

/// Returns every generation that has had an owner, and one above them.
fn generations(cluster: &Cluster) -> BTreeSet<u32> {
    let signed = cluster.signatures.iter().map(|(generation, _)| *generation);
    let unsigned = signed.clone().max().unwrap_or(0) + 1;
    signed.chain([0, unsigned]).collect()
}

impl Bounds {
    /// Returns whether the attacker is able to change a Region's data by design.
    pub(super) fn is_exposed(&self, cluster: &Cluster, here: Region) -> bool {
        self.attacker.is_some_and(|attacker| {
            let is_allowed = |generation| has_authority(cluster, attacker, here, generation);
            attacker == here || generations(cluster).into_iter().any(is_allowed)
        })
    }

    pub(super) fn forgeries(&self, cluster: &Cluster) -> Vec<Forgery> {
        let mut forgeries = Vec::new();
        let Some(attacker) = self.attacker.filter(|_| cluster.left.forgeries > 0) else {
            return forgeries;
        };
        let mut claims = REGIONS.map(Claim::MoreChanges).to_vec();
        for generation in generations(cluster) {
            claims.extend(REGIONS.map(|owner| Claim::NewTerm { generation, owner }));
        }
        for victim in others(attacker).filter(|victim| cluster.has_admitted(*victim, attacker)) {
            for &claim in &claims {
                let forgery = Forgery { attacker, victim, claim, hides_own_terms: false };
                forgeries.push(forgery);
                if self.forges_history {
                    forgeries.push(Forgery { hides_own_terms: true, ..forgery });
                }
            }
        }
        forgeries
    }
}

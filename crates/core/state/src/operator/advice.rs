//! What the status tells an operator to do when the Regions disagree about an owner. The service
//! turns this into sentences, and the simulated operator follows it.

use meridian_model::{KeyId, Region};

use crate::records::promotion::DisputeKind;
use crate::tables::identity_home::HomeBlocker;
use crate::tables::region_state::RegionState;

/// One field for each risk that the state alone decides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advice {
    /// Sign a promotion in the primary that the other Region names, or recover this Region.
    pub two_primaries: Option<Disputed>,
    /// Promote the keys.
    pub no_primary: Option<NoPrimary>,
    /// Correct the members of a key set.
    pub unknown_replicas: Option<UnknownReplicas>,
    /// Promote the identities that should be kept.
    pub two_homes: Option<TwoHomes>,
    /// Admit the restored Region, or promote the identities.
    pub no_home: Option<NoHome>,
}

/// Keys about which other Regions disagree with this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disputed {
    /// The key that the status names.
    pub key_id: KeyId,
    /// The Region that disagrees about that key.
    pub region: Region,
    /// The number of further keys.
    pub more: usize,
}

/// Why keys have no primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoPrimary {
    /// It was in this Region, which has left the cluster.
    Removed(Region),
    /// Its Region has no such key.
    Missing(Disputed),
}

/// How a member list is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownReplicas {
    /// A primary here waits for this Region, which has left the cluster. Remove the Region.
    Outside(Region),
    /// A replica here gets no key material. Enable the primary, and call ReplicateKey there.
    Unserved(Disputed),
}

/// How another Region disagrees about the identities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TwoHomes {
    /// Its copy has another history.
    OtherHistory(Region),
    /// It follows another home.
    OtherHome(Region),
}

/// Why no Region accepts changes to identities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoHome {
    /// The home was restored or removed.
    Gone,
    /// This Region is the home, but that one may have newer identities.
    MayBeBehind(Region),
    /// That Region hasn't confirmed the home since the upgrade.
    Unconfirmed(Region),
}

impl Advice {
    /// Returns the advice in the status of this Region.
    #[must_use]
    pub fn of(state: &RegionState) -> Self {
        let removed_primary = state.removed_primary().cloned().map(NoPrimary::Removed);
        let missing_primary = disputed(state, DisputeKind::MissingPrimary).map(NoPrimary::Missing);
        let outsider = state.removed_replica().cloned().map(UnknownReplicas::Outside);
        let unserved = disputed(state, DisputeKind::UnknownReplica).map(UnknownReplicas::Unserved);
        Self {
            two_primaries: disputed(state, DisputeKind::SecondPrimary),
            no_primary: removed_primary.or(missing_primary),
            unknown_replicas: outsider.or(unserved),
            two_homes: TwoHomes::of(state),
            no_home: NoHome::of(state),
        }
    }
}

fn disputed(state: &RegionState, kind: DisputeKind) -> Option<Disputed> {
    let mut disputes = state.disputes().filter(|dispute| dispute.kind == kind);
    let first = disputes.next()?;
    Some(Disputed { key_id: first.key_id, region: first.region.clone(), more: disputes.count() })
}

fn has_two_histories(state: &RegionState) -> bool {
    state.regions_with_other_history().next().is_some()
}

impl TwoHomes {
    /// Returns this part of [`Advice::of`].
    #[must_use]
    pub fn of(state: &RegionState) -> Option<Self> {
        let region = state.home_dispute()?.clone();
        if has_two_histories(state) {
            return Some(Self::OtherHistory(region));
        }
        Some(Self::OtherHome(region))
    }
}

impl NoHome {
    /// Returns this part of [`Advice::of`].
    #[must_use]
    pub fn of(state: &RegionState) -> Option<Self> {
        if has_two_histories(state) {
            return None;
        }
        if state.identities_lack_owner() {
            return Some(Self::Gone);
        }
        if !state.identities().is_home(state.region()) {
            return None;
        }
        match state.home_blocker()? {
            HomeBlocker::Behind(region) | HomeBlocker::PossiblyReplaced(region) => {
                Some(Self::MayBeBehind(region))
            }
            HomeBlocker::AwaitsAgreement(region) if state.home_dispute().is_none() => {
                Some(Self::Unconfirmed(region))
            }
            // These have risks of their own.
            HomeBlocker::Restored
            | HomeBlocker::Rival(_)
            | HomeBlocker::AwaitsAgreement(_)
            | HomeBlocker::RolledBack
            | HomeBlocker::OtherHistory(_) => None,
        }
    }
}

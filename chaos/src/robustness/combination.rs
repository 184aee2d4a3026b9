//! The faults that the robustness test combines.

use meridian_fuzz_support::Seed;

/// The combinations that version 0.3.0 did not survive.
pub(super) const KNOWN: [Combination; 4] = [
    Combination {
        prelude: Prelude::IsolatedLeader,
        victim: Victim::Follower,
        damage: Damage::EmptyDisk,
        aftermath: Aftermath::LeaderDown,
    },
    Combination {
        prelude: Prelude::IsolatedLeader,
        victim: Victim::Follower,
        damage: Damage::FormerDisk,
        aftermath: Aftermath::LeaderDown,
    },
    Combination::only(Damage::StagingDisk),
    Combination::only(Damage::WrongRootKey),
];

/// Faults that overlap, in the order in which they begin.
#[derive(Clone, Copy, Debug)]
pub(super) struct Combination {
    pub(super) prelude: Prelude,
    pub(super) victim: Victim,
    pub(super) damage: Damage,
    pub(super) aftermath: Aftermath,
}

/// A fault after which only two nodes have the newest changes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Prelude {
    None,
    IsolatedLeader,
    IsolatedFollower,
}

/// The node that is damaged, by its role after the prelude.
#[derive(Clone, Copy, Debug)]
pub(super) enum Victim {
    Leader,
    Follower,
    Any,
}

/// What the victim finds when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    EmptyDisk,
    OldCopy,
    /// The original directory that the node had before it rejoined with an empty one.
    FormerDisk,
    /// The data of another deployment, with another root key.
    StagingDisk,
    /// Data of this deployment, from before all its disks were replaced.
    EarlierGroupDisk,
    WrongRootKey,
}

/// A fault that meets the victim's return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aftermath {
    None,
    /// The leader crashes and the network heals, which gives a deposed leader its chance.
    LeaderDown,
    AllRestart,
    /// Some directions between the nodes are cut.
    RandomCuts,
    /// Crashes, pauses and cuts follow each other.
    Storm,
}

impl Combination {
    const fn only(damage: Damage) -> Self {
        Self { prelude: Prelude::None, victim: Victim::Any, damage, aftermath: Aftermath::None }
    }

    pub(super) fn draw(seed: &mut Seed) -> Self {
        Self {
            prelude: *seed.pick(&[
                Prelude::None,
                Prelude::IsolatedLeader,
                Prelude::IsolatedFollower,
            ]),
            victim: *seed.pick(&[Victim::Leader, Victim::Follower, Victim::Any]),
            damage: *seed.pick(&[
                Damage::EmptyDisk,
                Damage::OldCopy,
                Damage::FormerDisk,
                Damage::StagingDisk,
                Damage::EarlierGroupDisk,
                Damage::WrongRootKey,
            ]),
            aftermath: *seed.pick(&[
                Aftermath::None,
                Aftermath::LeaderDown,
                Aftermath::AllRestart,
                Aftermath::RandomCuts,
                Aftermath::Storm,
            ]),
        }
    }
}

impl Damage {
    /// Returns whether the node must stay out until an operator gives it its own files back.
    pub(super) const fn must_be_refused(self) -> bool {
        match self {
            Self::EmptyDisk | Self::OldCopy | Self::FormerDisk => false,
            Self::StagingDisk | Self::EarlierGroupDisk | Self::WrongRootKey => true,
        }
    }
}

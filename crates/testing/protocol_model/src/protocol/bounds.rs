//! The bounds of a search.

use super::trust::Trust;
use crate::set::Region;

/// Number of times that each command was executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CommandCounts {
    pub(super) updates: u8,
    pub(super) promotions: u8,
    pub(super) toggles: u8,
    pub(super) forgeries: u8,
}

/// Size of the cluster, and maximum number of times that each command is executed. The maximum
/// makes the search finite.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Number of Regions.
    pub regions: Region,
    /// Number of replicas at the start.
    pub replicas: Region,
    /// Changes of the primary.
    pub updates: u8,
    /// Rotations.
    pub rotations: u8,
    /// Forced failovers.
    pub promotions: u8,
    /// Number of times that a key is disabled or enabled.
    pub toggles: u8,
    /// Rules for accepting claims.
    pub trust: Trust,
    /// Forged messages of an attacker who controls the last Region.
    pub forgeries: u8,
}

impl Bounds {
    /// Three Regions with two replicas, and no commands. Base for struct updates.
    pub const NONE: Self = Self {
        regions: 3,
        replicas: 2,
        updates: 0,
        rotations: 0,
        promotions: 0,
        toggles: 0,
        trust: Trust::AnyRegion,
        forgeries: 0,
    };

    /// Returns the Region that the attacker controls, if there is an attacker.
    pub(super) fn attacker(self) -> Option<Region> {
        (self.forgeries > 0).then(|| self.regions - 1)
    }
}

//! What has happened to the copies of a key set, or of the identities, since they last agreed.
//!
//! A forced promotion must win against every other copy. The one exception is a rival that it
//! doesn't know of, if the promoted Region's clock isn't past the earlier promotions and takeovers.

use std::time::Duration;

use meridian_model::Timestamp;

/// A promotion is sure to win if each earlier promotion or takeover has had this much time.
const PROMOTION_GAP: Duration = Duration::from_secs(2);

#[derive(Clone, Default)]
pub(crate) struct Divergence {
    /// There may be changes to list, even if only one Region acknowledges.
    allows_listing: bool,
    /// The Region that an operator has promoted by force.
    promoted: Option<usize>,
    /// There has been a takeover, or a promotion that the status or an admission asked for.
    has_rival: bool,
    /// The time on the promoted Region's clock in the latest promotion.
    promoted_at: Timestamp,
    /// The end of the time that the promotions before it, and all takeovers, need.
    busy_until: Timestamp,
}

impl Divergence {
    pub(crate) const fn allows_listing(&self) -> bool {
        self.allows_listing
    }

    pub(crate) const fn allow_listing(&mut self) {
        self.allows_listing = true;
    }

    /// Returns whether several Regions may acknowledge changes.
    pub(crate) const fn is_forced(&self) -> bool {
        self.promoted.is_some()
    }

    /// Returns whether a rival may outrank the forced promotion.
    pub(crate) fn is_close_race(&self) -> bool {
        self.is_forced() && self.has_rival && self.promoted_at <= self.busy_until
    }

    /// Returns whether the forced promotion may set aside a change that `at` makes now.
    pub(crate) fn endangers(&self, at: usize) -> bool {
        self.promoted.is_some_and(|promoted| promoted != at) || self.is_close_race()
    }

    pub(crate) fn promote(&mut self, at: usize, clock: Timestamp, is_forced: bool) {
        self.busy_until = self.busy_until.max(self.promoted_at).plus(PROMOTION_GAP);
        self.promoted_at = clock;
        if is_forced || self.is_forced() {
            self.promoted = Some(at);
            self.allow_listing();
        } else {
            self.has_rival = true;
        }
    }

    pub(crate) fn take_over(&mut self) {
        self.allow_listing();
        self.has_rival = true;
        self.busy_until = self.busy_until.plus(PROMOTION_GAP);
    }

    pub(crate) fn end(&mut self) {
        let busy_until = self.busy_until.max(self.promoted_at.plus(PROMOTION_GAP));
        *self = Self { busy_until, ..Self::default() };
    }
}

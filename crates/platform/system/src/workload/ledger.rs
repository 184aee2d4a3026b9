//! Decides how long an account must pause to keep to its CPU share.

use std::time::{Duration, Instant};

use meridian_model::AccountId;

/// The most CPU time that an account has to pay for with pauses.
const DEBT_MAX: Duration = Duration::from_secs(2);
/// How long an account counts as using keys after its last operation.
const KEY_USE_MEMORY: Duration = Duration::from_secs(1);

/// The CPU time that an account has used, less what it has earned since.
#[derive(Debug)]
pub(super) struct Ledger {
    cores: f64,
    /// The CPU time that a rested account may use without a pause.
    burst: Duration,
    used: Duration,
    updated: Instant,
}

impl Ledger {
    pub(super) const fn new(cores: f64, burst: Duration, now: Instant) -> Self {
        Self { cores, burst, used: Duration::ZERO, updated: now }
    }

    pub(super) fn used(&self, now: Instant) -> Duration {
        self.used.saturating_sub(now.duration_since(self.updated).mul_f64(self.cores))
    }

    /// Adds CPU time, and returns the pause that would pay for it. Time that nobody else wants
    /// leaves no debt.
    pub(super) fn charge(&mut self, time: Duration, is_contended: bool, now: Instant) -> Duration {
        let debt_max = if is_contended { DEBT_MAX } else { Duration::ZERO };
        self.used = (self.used(now) + time).min(self.burst + debt_max);
        self.updated = now;
        self.used.saturating_sub(self.burst).div_f64(self.cores)
    }
}

/// The last two accounts that have used keys. That's enough to find one besides any given account.
#[derive(Debug, Default)]
pub(super) struct KeyUsers([Option<(AccountId, Instant)>; 2]);

impl KeyUsers {
    pub(super) fn note(&mut self, account: AccountId, now: Instant) {
        let last = self.0[0].replace((account, now));
        if last.is_some_and(|(user, _)| user != account) {
            self.0[1] = last;
        }
    }

    pub(super) fn has_other_than(&self, account: AccountId, now: Instant) -> bool {
        let mut users = self.0.iter().flatten();
        users.any(|(user, at)| *user != account && now.duration_since(*at) < KEY_USE_MEMORY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const BURST: Duration = Duration::from_secs(2);

    #[test]
    fn only_contended_time_beyond_the_burst_needs_a_pause() {
        let start = Instant::now();
        let mut ledger = Ledger::new(0.125, BURST, start);
        assert_eq!(ledger.charge(BURST, true, start), Duration::ZERO);
        assert_eq!(ledger.charge(SECOND * 100, false, start), Duration::ZERO);
        assert_eq!(ledger.charge(SECOND, true, start), SECOND * 8);
        assert_eq!(ledger.charge(Duration::ZERO, true, start + SECOND * 6), SECOND * 2);
    }

    #[test]
    fn an_account_cannot_hide_another_behind_its_own_key_uses() {
        let [noisy, quiet] = ["111122223333", "444455556666"].map(|id| id.parse().unwrap());
        let start = Instant::now();
        let mut users = KeyUsers::default();
        users.note(noisy, start);
        assert!(!users.has_other_than(noisy, start));
        for account in [quiet, noisy, noisy, noisy] {
            users.note(account, start);
        }
        assert!(users.has_other_than(noisy, start));
        assert!(!users.has_other_than(noisy, start + KEY_USE_MEMORY));
    }
}

//! The requests that a node admits, in windows of one second. All limits are in thousandths of a
//! request per second. Below one request, the window is as long as one request takes.

use std::collections::HashMap;
use std::time::Duration;

use meridian_model::{AccountId, KeyId, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::quotas::table::Rate;

/// The leader counts each request of a quota below this limit.
pub const EXACT_BELOW: u64 = 100_000;
/// The limit for changes of the state of one key.
const STATE_CHANGES: u64 = 5_000;
/// Time without requests after which a node gives up its share.
const IDLE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    ends: Timestamp,
    admitted: u64,
}

impl Window {
    fn admit(&mut self, limit: u64, now: Timestamp) -> bool {
        if limit == 0 {
            return false;
        }
        let millis = 1_000_000_u64.div_ceil(limit).max(1000);
        let ends = Timestamp::from_millis((now.as_millis() / millis + 1) * millis);
        if ends != self.ends {
            *self = Self { ends, admitted: 0 };
        }
        let is_admitted = self.admitted < (limit / 1000).max(1);
        self.admitted += u64::from(is_admitted);
        is_admitted
    }
}

/// The part of a quota on one node.
#[derive(Clone, Copy, Debug, Default)]
struct Part {
    window: Window,
    limit: u64,
    /// `None` until the leader has divided the quota.
    share: Option<u64>,
    /// Requests since the last report, with the refused ones.
    requests: u64,
    last_request: Timestamp,
}

/// The rate at which a node gets requests for one quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demand {
    /// The account of the callers.
    pub account: AccountId,
    /// The quota.
    pub rate: Rate,
    /// The limit of the whole Region.
    pub limit: u64,
    /// The rate of requests, with the refused ones.
    pub wanted: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Subject {
    Quota(AccountId, Rate),
    Key(KeyId),
}

/// The windows of a node.
#[derive(Debug, Default)]
pub struct Limiter {
    /// Used on the leader, for the whole Region.
    exact: Mutex<HashMap<Subject, Window>>,
    parts: Mutex<HashMap<(AccountId, Rate), Part>>,
}

impl Limiter {
    /// Counts a request of the Region, on its leader. Returns whether it is within `limit`.
    pub fn admit_exactly(
        &self,
        account: AccountId,
        rate: Rate,
        limit: u64,
        now: Timestamp,
    ) -> bool {
        self.exact.lock().entry(Subject::Quota(account, rate)).or_default().admit(limit, now)
    }

    /// Counts a change of the state of a key, on the leader. Returns whether it is within the
    /// limit.
    pub fn admit_state_change(&self, key_id: KeyId, now: Timestamp) -> bool {
        self.exact.lock().entry(Subject::Key(key_id)).or_default().admit(STATE_CHANGES, now)
    }

    /// Counts a request of this node. Returns whether it is within the node's share of `limit`,
    /// which is an equal one of `nodes` until the leader has set another.
    pub fn admit_in_share(
        &self,
        (account, rate): (AccountId, Rate),
        limit: u64,
        nodes: impl FnOnce() -> usize,
        now: Timestamp,
    ) -> bool {
        let mut parts = self.parts.lock();
        let part = parts.entry((account, rate)).or_default();
        let share = part.share.filter(|_| part.limit == limit);
        // A fraction of a request would make the window longer, and begin it again.
        let share =
            share.unwrap_or_else(|| limit.div_ceil(nodes().max(1) as u64)).max(limit.min(1000));
        *part = Part {
            limit,
            share: Some(share),
            requests: part.requests + 1,
            last_request: now,
            ..*part
        };
        part.window.admit(share, now)
    }

    /// Returns the demand in the last `interval` for each quota in use, and forgets the others.
    pub fn take_demands(&self, interval: Duration, now: Timestamp) -> Vec<Demand> {
        self.exact.lock().retain(|_, window| window.ends > now);
        let mut parts = self.parts.lock();
        parts.retain(|_, part| part.window.ends > now || now.since(part.last_request) < IDLE);
        let millis = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX).max(1);
        let demand = |((account, rate), part): (&(AccountId, Rate), &mut Part)| Demand {
            account: *account,
            rate: *rate,
            limit: part.limit,
            wanted: std::mem::take(&mut part.requests).saturating_mul(1_000_000) / millis,
        };
        parts.iter_mut().filter(|(_, part)| part.limit >= EXACT_BELOW).map(demand).collect()
    }

    /// Sets the share that the leader has given for each demand.
    pub fn set_shares(&self, demands: &[Demand], shares: &[u64]) {
        let mut parts = self.parts.lock();
        for (demand, share) in demands.iter().zip(shares) {
            let part = parts.get_mut(&(demand.account, demand.rate));
            if let Some(part) = part.filter(|part| part.limit == demand.limit) {
                part.share = Some(*share);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_admits_its_limit_and_a_fraction_makes_it_longer() {
        for (limit, expected) in [(5_000, 50), (500, 5), (100, 1), (0, 0)] {
            let mut window = Window::default();
            let times = (0..10_000).step_by(10).map(Timestamp::from_millis);
            assert_eq!(times.filter(|now| window.admit(limit, *now)).count(), expected, "{limit}");
        }
    }
}

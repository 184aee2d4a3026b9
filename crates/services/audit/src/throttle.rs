//! Shares a limited rate of new records among those who cause them.
//!
//! Accounts get equal shares, and so do the principals within an account. Whatever one doesn't use
//! goes to the others, so only those who write most are ever refused. A principal's changes count
//! separately, so that it can still disable a key while its cryptographic requests are throttled.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use meridian_model::AccountId;

use crate::record::UserIdentity;

/// Each source may write this much at once: about a thousand ordinary records.
const BURST_BYTES: f64 = 1_048_576.0;
const DIVISION_INTERVAL: Duration = Duration::from_secs(1);
/// The status names a refused account for this long.
const REFUSAL_MEMORY: Duration = Duration::from_mins(1);

/// The throttle of one trail. It costs nothing until it is given a rate.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    is_on: AtomicBool,
    shares: Mutex<Option<Shares>>,
}

/// Who causes a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    account: AccountId,
    principal: String,
    is_read_only: bool,
}

impl Source {
    /// `account` stands in for callers that have none, such as services.
    pub(crate) fn of(identity: &UserIdentity<'_>, account: AccountId, is_read_only: bool) -> Self {
        // All sessions of a role or identity provider count together, since anyone can create many.
        let entity = identity.principal_id.and_then(|id| id.split(':').next());
        let principal = identity.identity_provider.or(entity).or(identity.invoked_by);
        Self {
            account: identity.account.unwrap_or(account),
            principal: principal.unwrap_or_default().to_owned(),
            is_read_only,
        }
    }
}

impl Throttle {
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Sets the bytes per second that all sources share, or lifts the limit.
    pub(crate) fn set_rate(&self, rate: Option<f64>, now: Instant) {
        let mut shares = self.shares();
        match rate {
            Some(rate) => shares.get_or_insert_with(|| Shares::new(now)).rate = rate,
            None => *shares = None,
        }
        self.is_on.store(rate.is_some(), Ordering::Relaxed);
    }

    /// Returns whether `source` may cause another record.
    pub(crate) fn admits(&self, source: Source, now: Instant) -> bool {
        self.shares().as_mut().is_none_or(|shares| {
            let bucket = shares.bucket(source, now);
            let has_credit = bucket.credit > 0.0;
            if !has_credit {
                bucket.refused_at = Some(now);
            }
            has_credit
        })
    }

    /// Counts a record.
    pub(crate) fn charge(&self, source: Source, bytes: u32, now: Instant) {
        if let Some(shares) = self.shares().as_mut() {
            shares.bucket(source, now).credit -= f64::from(bytes);
        }
    }

    /// Returns the account that was refused last, if that was recently.
    pub(crate) fn refused_account(&self, now: Instant) -> Option<AccountId> {
        let shares = self.shares();
        let refused = shares.as_ref()?.buckets.iter().filter(|(_, it)| it.is_refused(now));
        refused.max_by_key(|(_, bucket)| bucket.refused_at).map(|(source, _)| source.account)
    }

    fn shares(&self) -> MutexGuard<'_, Option<Shares>> {
        self.shares.lock().expect("no holder of this lock panics")
    }
}

#[derive(Debug)]
struct Shares {
    /// Bytes per second.
    rate: f64,
    divided_at: Instant,
    buckets: BTreeMap<Source, Bucket>,
}

#[derive(Debug)]
struct Bucket {
    /// The bytes that the source may still write. A record's size is known only afterwards, so this
    /// can be negative.
    credit: f64,
    refused_at: Option<Instant>,
}

impl Bucket {
    fn is_refused(&self, now: Instant) -> bool {
        self.refused_at.is_some_and(|at| now.duration_since(at) < REFUSAL_MEMORY)
    }

    /// Returns the bytes that it lacks.
    fn need(&self) -> f64 {
        BURST_BYTES - self.credit
    }
}

impl Shares {
    const fn new(now: Instant) -> Self {
        Self { rate: 0.0, divided_at: now, buckets: BTreeMap::new() }
    }

    fn bucket(&mut self, source: Source, now: Instant) -> &mut Bucket {
        let elapsed = now.duration_since(self.divided_at);
        if elapsed >= DIVISION_INTERVAL {
            self.refill(self.rate * elapsed.as_secs_f64());
            self.divided_at = now;
        }
        self.buckets.entry(source).or_insert(Bucket { credit: BURST_BYTES, refused_at: None })
    }

    /// Divides `bytes` among the accounts, and each account's part among its sources.
    fn refill(&mut self, bytes: f64) {
        let mut accounts: BTreeMap<AccountId, Vec<&mut Bucket>> = BTreeMap::new();
        for (source, bucket) in &mut self.buckets {
            accounts.entry(source.account).or_default().push(bucket);
        }
        let need = |buckets: &[&mut Bucket]| buckets.iter().map(|it| it.need()).sum::<f64>();
        let per_account = fair_share(bytes, accounts.values().map(|it| need(it)).collect());
        for buckets in accounts.into_values() {
            let per_source = fair_share(per_account, buckets.iter().map(|it| it.need()).collect());
            for bucket in buckets {
                bucket.credit += bucket.need().min(per_source);
            }
        }
        // A full bucket is the same as none.
        self.buckets.retain(|_, bucket| bucket.need() >= 1.0);
    }
}

/// Returns the most that anyone gets if `total` is divided evenly, but nobody gets more than its
/// need.
fn fair_share(mut total: f64, mut needs: Vec<f64>) -> f64 {
    needs.sort_by(f64::total_cmp);
    let mut waiting = f64::from(u32::try_from(needs.len()).unwrap_or(u32::MAX));
    for need in needs {
        if need * waiting > total {
            return total / waiting;
        }
        total -= need;
        waiting -= 1.0;
    }
    f64::INFINITY
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(account: u8, principal: &str, is_read_only: bool) -> Source {
        let account = format!("{account:012}").parse().unwrap();
        Source { account, principal: principal.to_owned(), is_read_only }
    }

    /// Lets each source try its number of 1 KB records per second for 1,000 s, with room for 100
    /// per second. Returns the share of each source's attempts that was admitted, in percent.
    fn admitted(sources: &[(Source, u32)]) -> Vec<u32> {
        let (throttle, start) = (Throttle::default(), Instant::now());
        throttle.set_rate(Some(100_000.0), start);
        let mut counts = vec![0; sources.len()];
        for now in (0..1_000).map(|second| start + Duration::from_secs(second)) {
            for ((source, attempts), count) in sources.iter().zip(&mut counts) {
                for _ in 0..*attempts {
                    if throttle.admits(source.clone(), now) {
                        throttle.charge(source.clone(), 1_000, now);
                        *count += 1;
                    }
                }
            }
        }
        sources.iter().zip(counts).map(|((_, attempts), count)| count / 10 / attempts).collect()
    }

    #[test]
    fn the_account_that_writes_most_gets_what_the_others_leave() {
        let sources = [(source(1, "a", true), 200), (source(2, "a", true), 30)];
        assert_eq!(admitted(&sources), [35, 100]);
    }

    #[test]
    fn many_principals_do_not_enlarge_the_share_of_their_account() {
        let mut sources = ["a", "b", "c", "d", "e"].map(|it| (source(1, it, true), 100)).to_vec();
        sources.push((source(2, "a", true), 50));
        assert_eq!(admitted(&sources), [11, 11, 11, 11, 11, 100]);
    }

    #[test]
    fn a_flood_stops_neither_the_other_principals_nor_the_changes_of_its_own() {
        let sources =
            [(source(1, "a", true), 200), (source(1, "b", true), 25), (source(1, "a", false), 5)];
        assert_eq!(admitted(&sources), [35, 100, 100]);
    }
}

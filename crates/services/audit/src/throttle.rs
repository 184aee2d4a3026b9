//! Shares what is left of a trail among those who cause records.
//!
//! A principal writes freely until it has written more in the last day than the room that is left.
//! So the first flood gets about half of the room, and the next one half of the rest. From then on,
//! the principal is *heavy*, and shares a sustainable rate with the other heavy ones: evenly among
//! their accounts, and then within each account.
//!
//! Its reads and its changes are two *sources* with a share each, so that it can still disable a
//! key while its cryptographic requests are throttled.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use meridian_model::AccountId;

use crate::budget::{DAY, Pressure};
use crate::record::UserIdentity;

/// A heavy source can save up this many stored bytes: about a thousand ordinary records.
const BURST_BYTES: f64 = 131_072.0;
/// An account is heavy once it has written this many times the room.
const ACCOUNT_FACTOR: f64 = 3.0;
/// The principals of a heavy account get only this part of the room, so that many of them can't use
/// it up together.
const PART_IN_HEAVY_ACCOUNT: f64 = 0.125;
const DIVISION_INTERVAL: Duration = Duration::from_secs(1);
/// The status names a refused account for this long.
const REFUSAL_MEMORY: Duration = Duration::from_mins(1);

/// The throttle of one trail. It costs nothing while there is no pressure.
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

    /// Applies the budget's verdict. Records shrink by the factor `shrinkage` when they are stored.
    #[expect(clippy::cast_precision_loss, reason = "shares needn't be exact")]
    pub(crate) fn set(&self, pressure: Option<Pressure>, shrinkage: f64, now: Instant) {
        let mut shares = self.shares();
        match pressure {
            Some(Pressure { room, bytes_per_day }) => {
                let shares = shares.get_or_insert_with(|| Shares::new(now));
                shares.room = room as f64;
                shares.rate = bytes_per_day as f64 / DAY.as_secs_f64();
                shares.shrinkage = shrinkage;
            }
            None => *shares = None,
        }
        self.is_on.store(pressure.is_some(), Ordering::Relaxed);
    }

    /// Returns whether `source` may cause another record.
    pub(crate) fn admits(&self, source: Source, now: Instant) -> bool {
        let mut shares = self.shares();
        let Some(shares) = shares.as_mut() else { return true };
        let (bucket, is_heavy) = shares.bucket(source, now);
        let is_refused = is_heavy && bucket.credit <= 0.0;
        if is_refused {
            bucket.refused_at = Some(now);
        }
        !is_refused
    }

    /// Counts a record of this length.
    pub(crate) fn charge(&self, source: Source, length: u32, now: Instant) {
        let mut shares = self.shares();
        let Some(shares) = shares.as_mut() else { return };
        let bytes = f64::from(length) / shares.shrinkage;
        shares.room -= bytes; // until the budget measures it again
        let principal = (source.account, source.principal.clone());
        *shares.written_by_account.entry(source.account).or_default() += bytes;
        *shares.written.entry(principal).or_default() += bytes;
        let (bucket, is_heavy) = shares.bucket(source, now);
        if is_heavy {
            bucket.credit -= bytes;
        }
    }

    /// Returns the account that was refused last, if that was recently.
    pub(crate) fn refused_account(&self, now: Instant) -> Option<AccountId> {
        let shares = self.shares();
        let refused = shares.as_ref()?.buckets.iter().filter(|(_, bucket)| bucket.is_refused(now));
        refused.max_by_key(|(_, bucket)| bucket.refused_at).map(|(source, _)| source.account)
    }

    fn shares(&self) -> MutexGuard<'_, Option<Shares>> {
        self.shares.lock().expect("no holder of this lock panics")
    }
}

/// All amounts are stored bytes.
#[derive(Debug)]
struct Shares {
    room: f64,
    /// Per second, for all heavy sources.
    rate: f64,
    shrinkage: f64,
    divided_at: Instant,
    buckets: BTreeMap<Source, Bucket>,
    /// What each principal has written lately. It fades over a day.
    written: BTreeMap<(AccountId, String), f64>,
    written_by_account: BTreeMap<AccountId, f64>,
}

#[derive(Debug)]
struct Bucket {
    /// What the source may still write while it is heavy. A record's size is known only afterwards,
    /// so this can be negative.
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
    fn new(now: Instant) -> Self {
        Self {
            room: 0.0,
            rate: 0.0,
            shrinkage: 1.0,
            divided_at: now,
            buckets: BTreeMap::new(),
            written: BTreeMap::new(),
            written_by_account: BTreeMap::new(),
        }
    }

    /// Returns the bucket of `source`, and whether the source is heavy.
    fn bucket(&mut self, source: Source, now: Instant) -> (&mut Bucket, bool) {
        let elapsed = now.duration_since(self.divided_at);
        if elapsed >= DIVISION_INTERVAL {
            self.refill(self.rate * elapsed.as_secs_f64());
            self.fade(elapsed);
            self.divided_at = now;
        }
        let is_heavy = self.is_heavy(&source);
        let new = Bucket { credit: BURST_BYTES, refused_at: None };
        (self.buckets.entry(source).or_insert(new), is_heavy)
    }

    fn is_heavy(&self, Source { account, principal, .. }: &Source) -> bool {
        let written = self.written.get(&(*account, principal.clone())).copied().unwrap_or_default();
        let of_account = self.written_by_account.get(account).copied().unwrap_or_default();
        let is_account_heavy = of_account > ACCOUNT_FACTOR * self.room;
        written > if is_account_heavy { self.room * PART_IN_HEAVY_ACCOUNT } else { self.room }
    }

    fn fade(&mut self, elapsed: Duration) {
        let kept = (-elapsed.div_duration_f64(DAY)).exp();
        self.written_by_account.clear();
        self.written.retain(|(account, _), written| {
            *written *= kept;
            *self.written_by_account.entry(*account).or_default() += *written;
            *written >= 1.0
        });
        // A full bucket is the same as none.
        self.buckets.retain(|_, bucket| bucket.need() >= 1.0);
    }

    /// Divides `bytes` among the accounts, and each account's part among its sources.
    fn refill(&mut self, bytes: f64) {
        let mut accounts: BTreeMap<AccountId, Vec<&mut Bucket>> = BTreeMap::new();
        for (source, bucket) in &mut self.buckets {
            accounts.entry(source.account).or_default().push(bucket);
        }
        let need =
            |buckets: &[&mut Bucket]| buckets.iter().map(|bucket| bucket.need()).sum::<f64>();
        let per_account =
            fair_share(bytes, accounts.values().map(|buckets| need(buckets)).collect());
        for buckets in accounts.into_values() {
            let per_source =
                fair_share(per_account, buckets.iter().map(|bucket| bucket.need()).collect());
            for bucket in buckets {
                bucket.credit += bucket.need().min(per_source);
            }
        }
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

    /// Lets each source try its number of records per second for 1,000 s, with no room and a rate
    /// of 100 per second. Returns the share of each source's attempts that was admitted, in
    /// percent.
    fn admitted(sources: &[(Source, u32)]) -> Vec<u32> {
        let (throttle, start) = (Throttle::default(), Instant::now());
        throttle.set(Some(Pressure { room: 0, bytes_per_day: 12_500 * DAY.as_secs() }), 8.0, start);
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
    fn a_flood_leaves_room_for_those_who_come_later() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        throttle.set(Some(Pressure { room: 80 << 20, bytes_per_day: 0 }), 1.0, now);
        let mebibytes = |source: Source| {
            let admitted = (0..1_000).take_while(|_| throttle.admits(source.clone(), now));
            admitted.fold(0, |count, _| {
                throttle.charge(source.clone(), 1 << 19, now);
                count + 1
            }) / 2
        };
        assert_eq!(mebibytes(source(1, "a", true)), 40);
        assert_eq!(mebibytes(source(1, "a", false)), 0, "its changes get no second half");
        assert_eq!(mebibytes(source(1, "b", true)), 19);
        assert_eq!(mebibytes(source(1, "c", true)), 2, "the account is heavy");
        assert_eq!(mebibytes(source(2, "a", true)), 9);
    }

    #[test]
    fn many_principals_do_not_enlarge_the_share_of_their_account() {
        let mut sources =
            ["a", "b", "c", "d", "e"].map(|name| (source(1, name, true), 100)).to_vec();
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

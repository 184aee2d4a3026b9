//! Shares a node's CPU time and memory among accounts (ADR 45).
//!
//! All work except ordinary cryptographic operations is charged to a [`Claim`]. A claim belongs to
//! one principal and one [`Lane`] of an account, and a principal gets at most half of what its
//! account does. So no account can lock out another, and no user can lock out their administrator.

mod admission;
mod budget;
mod claim;
mod ledger;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_model::{AccountId, ErrorCode, ServiceError};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub use self::admission::{Admission, HeldBytes, await_share, in_current_admission};
pub use self::budget::Budget;
use self::claim::AccountShare;
pub use self::claim::{Claim, Permit};
use self::ledger::KeyUsers;

/// The jobs of one lane that run at once, over all accounts.
const THREADS_PER_LANE: usize = 6;
/// While others use keys, each lane of an account gets this fraction of the cores.
const CPU_SHARE: f64 = 0.05;
/// How long a request waits for its turn.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A kind of work. Lanes don't wait for each other, so a dashboard can't delay an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Decoding, authorizing and recording requests.
    Requests,
    /// The same for requests from another node, which holds their place in `Requests` meanwhile.
    Forwarded,
    /// Answering queries, and planning changes to alarms, topics and rules.
    Queries,
    /// Rendering console pages, whose API calls count in the other lanes.
    Pages,
    /// Evaluating alarms.
    Alarms,
    /// Matching API calls against rules, and calling webhooks.
    Deliveries,
    /// Keeping the messages about changes until they are sent.
    Outboxes,
    /// Generating RSA keys.
    KeyGeneration,
}

impl Lane {
    /// Background work has no client that could retry, so it waits as long as it takes.
    const fn patience(self) -> Duration {
        match self {
            Self::Requests
            | Self::Queries
            | Self::Forwarded
            | Self::Pages
            | Self::KeyGeneration => WAIT_MAX,
            Self::Alarms | Self::Deliveries | Self::Outboxes => Duration::MAX,
        }
    }

    /// The CPU time that a rested account may use without a pause.
    const fn burst(self) -> Duration {
        match self {
            // Enough for a stack with a dozen of the largest keys.
            Self::KeyGeneration => Duration::from_secs(15),
            Self::Requests
            | Self::Queries
            | Self::Forwarded
            | Self::Pages
            | Self::Alarms
            | Self::Deliveries
            | Self::Outboxes => Duration::from_secs(2),
        }
    }

    /// How long a job may run, including its pauses.
    const fn time_limit(self) -> Duration {
        match self {
            Self::Requests
            | Self::Queries
            | Self::Forwarded
            | Self::Pages
            | Self::KeyGeneration => Duration::from_secs(10),
            Self::Alarms | Self::Deliveries | Self::Outboxes => Duration::from_mins(1),
        }
    }
}

/// The reason why work was refused or stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Overload {
    /// The account has used up its share.
    #[error("Your account has too much work in progress. Send fewer or smaller requests.")]
    Busy,
    /// The job has passed its deadline.
    #[error("The query took too long. Request less data at a time.")]
    TooSlow,
    /// The job has used up its byte budget.
    #[error("The query needs too much memory. Request less data at a time.")]
    TooLarge,
    /// Nobody waits for the result.
    #[error("The request was cancelled, because the client disconnected.")]
    Cancelled,
}

/// None of these is a server error, because a gateway would send the request to the next node.
impl From<Overload> for ServiceError {
    fn from(overload: Overload) -> Self {
        let code = match overload {
            Overload::Busy | Overload::TooSlow | Overload::Cancelled => ErrorCode::Throttling,
            Overload::TooLarge => ErrorCode::Validation,
        };
        Self::new(code, overload.to_string())
    }
}

/// The Region's own work has no account.
type ShareId = (Option<AccountId>, Lane);

/// The shares of all accounts on one node.
#[derive(Debug)]
pub struct Workload {
    machine: Arc<Machine>,
    shares: Mutex<BTreeMap<ShareId, Arc<AccountShare>>>,
}

/// What the accounts compete for.
#[derive(Debug)]
struct Machine {
    /// By lane.
    threads: [Arc<Semaphore>; 8],
    cores_per_share: f64,
    key_users: Mutex<KeyUsers>,
}

impl Default for Workload {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let machine = Machine {
            threads: std::array::from_fn(|_| Arc::new(Semaphore::new(THREADS_PER_LANE))),
            cores_per_share: f64::from(u16::try_from(cores).unwrap_or(u16::MAX)) * CPU_SHARE,
            key_users: Mutex::default(),
        };
        Self { machine: Arc::new(machine), shares: Mutex::default() }
    }
}

impl Workload {
    /// Returns the claim of a principal, or of a background task with that name.
    #[must_use]
    pub fn claim(&self, account: AccountId, lane: Lane, principal: &str) -> Claim {
        self.share(Some(account), lane).claim(principal)
    }

    /// Returns a claim for work that serves operators or all accounts. It is never paused.
    #[must_use]
    pub fn region_claim(&self, lane: Lane, task: &str) -> Claim {
        self.share(None, lane).claim(task)
    }

    /// Returns the claim of a principal that another process has named with [`Claim::owner`].
    #[must_use]
    pub fn claim_of_owner(&self, owner: &str, lane: Lane) -> Option<Claim> {
        let (account, principal) = owner.split_once('/')?;
        Some(self.claim(account.parse().ok()?, lane, principal))
    }

    /// Notes a cryptographic operation, which makes other accounts keep to their CPU share.
    pub fn note_key_use(&self, account: AccountId, now: Instant) {
        // If the lock is taken, operations are frequent enough for the next one to be noted.
        if let Some(mut users) = self.machine.key_users.try_lock() {
            users.note(account, now);
        }
    }

    fn share(&self, account: Option<AccountId>, lane: Lane) -> Arc<AccountShare> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(&(account, lane)) {
            return Arc::clone(share);
        }
        shares.retain(|_, share| Arc::strong_count(share) > 1 || !share.is_rested());
        let share = Arc::new(AccountShare::new(Arc::clone(&self.machine), account, lane));
        shares.insert((account, lane), Arc::clone(&share));
        share
    }
}

//! The enforcement of request rates. The account of the caller is charged.

use std::time::Duration;

use meridian_model::{AccountId, ErrorCode, KeyArn, Request, ServiceError};
use meridian_monitoring::quotas::{EXACT_BELOW, Rate};
use meridian_state::RegionState;
use meridian_state::records::monitoring::Kind;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::monitoring::Monitoring;
use crate::monitoring::questions::Question;

/// Interval at which a node reports its demand, and the time for which it waits for the leader.
const INTERVAL: Duration = Duration::from_millis(250);

fn check(is_admitted: bool) -> Result<(), ServiceError> {
    let message =
        "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.";
    if is_admitted { Ok(()) } else { Err(ServiceError::new(ErrorCode::Throttling, message)) }
}

impl Monitoring {
    /// Returns false if no rate is enforced for an account. That is the usual case, and fast.
    pub(crate) fn may_limit_rates(&self, state: &RegionState, account: AccountId) -> bool {
        self.node.config().monitoring.enforces_rates
            || state.definition_count(account, Kind::Quota) > 0
    }

    /// Returns the enforced quotas of a request with their limits.
    fn limits(&self, account: AccountId, request: &Request, keys: &[KeyArn]) -> Vec<(Rate, u64)> {
        let (state, enforces) = (self.node.state(), self.node.config().monitoring.enforces_rates);
        let rates = Rate::of(&state, request, keys).into_iter().flatten();
        rates
            .filter_map(|rate| Some((rate, rate.quota().limit(&state, account, enforces)?)))
            .collect()
    }

    /// Charges a request that this node executes.
    pub(crate) async fn charge(
        &self,
        account: AccountId,
        request: &Request,
        keys: &[KeyArn],
    ) -> Result<(), ServiceError> {
        for (rate, limit) in self.limits(account, request, keys) {
            let by_leader = match limit {
                ..EXACT_BELOW => self.ask_leader(Question::Charge { account, rate, limit }).await,
                EXACT_BELOW.. => None,
            };
            let limiter = &self.local.limiter;
            let in_share = || {
                limiter.admit_in_share(
                    (account, rate),
                    limit,
                    || self.node_count(),
                    self.node.now(),
                )
            };
            check(by_leader.unwrap_or_else(in_share))?;
        }
        Ok(())
    }

    /// Charges a change, on the leader.
    pub(crate) fn charge_change(
        &self,
        account: AccountId,
        request: &Request,
    ) -> Result<(), ServiceError> {
        if !self.may_limit_rates(&self.node.state(), account) {
            return Ok(());
        }
        let admit =
            |(rate, limit)| self.local.limiter.admit_exactly(account, rate, limit, self.node.now());
        check(self.limits(account, request, &[]).into_iter().all(admit))
    }

    /// Limits repeated changes of the state of one key, on the leader.
    pub(crate) fn charge_key(
        &self,
        request: &Request,
        keys: &[KeyArn],
    ) -> Result<(), ServiceError> {
        let is_limited = self.node.config().monitoring.enforces_rates
            && matches!(
                request,
                Request::EnableKey(_)
                    | Request::DisableKey(_)
                    | Request::ScheduleKeyDeletion(_)
                    | Request::CancelKeyDeletion(_)
            );
        let admit =
            |key: &KeyArn| self.local.limiter.admit_state_change(key.key_id, self.node.now());
        check(!is_limited || keys.iter().all(admit))
    }

    async fn ask_leader<T: DeserializeOwned>(&self, question: Question) -> Option<T> {
        let leader = self.node.group().leadership().borrow().leader?;
        self.ask(leader, question, INTERVAL).await
    }

    /// Reports the demand of this node to the leader and takes its shares, until the future is
    /// dropped. Without a leader, the node keeps them.
    pub(crate) async fn run_shares(&self) {
        let limiter = &self.local.limiter;
        let mut reported = Instant::now();
        loop {
            tokio::time::sleep_until(reported + INTERVAL).await;
            let interval = std::mem::replace(&mut reported, Instant::now()).elapsed();
            let demands = limiter.take_demands(interval, self.node.now());
            if !demands.is_empty()
                && let Some(shares) =
                    self.ask_leader::<Vec<u64>>(Question::Divide(demands.clone())).await
            {
                limiter.set_shares(&demands, &shares);
            }
        }
    }
}

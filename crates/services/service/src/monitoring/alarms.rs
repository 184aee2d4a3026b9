//! The evaluation of alarms on the leader, once a minute.

use std::time::{Duration, Instant};

use meridian_model::{AccountId, ErrorCode};
use meridian_monitoring::alarms::{Evaluation, due_minute};
use meridian_state::records::monitoring::Kind;
use meridian_system::workload::Lane;
use tokio::sync::watch;

use crate::changes::commit::Rejected;
use crate::monitoring::Monitoring;
use crate::monitoring::account_tasks::AccountTasks;

/// Interval of the looks at the clock, which can jump.
const INTERVAL: Duration = Duration::from_millis(250);
/// Time for which an evaluation waits for the values of another node.
const FETCH_TIME: Duration = Duration::from_secs(2);

const ALARMS_PER_PASS: usize = 200;

impl Monitoring {
    /// Evaluates the alarms while this node leads, until the future is dropped.
    pub(crate) async fn run_alarms(&self) {
        let mut leadership = self.node.group().leadership();
        let due = watch::Sender::new(0);
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            tokio::time::sleep(INTERVAL).await;
            let mut tasks = AccountTasks::default();
            while self.node.is_leader() && self.node.group().successor().is_none() {
                let accounts = self.active_accounts(Kind::Alarm);
                tasks.run_for(accounts.iter().copied(), |account| {
                    self.clone().watch_alarms(account, due.subscribe())
                });
                let minute = due_minute(self.node.now());
                if minute != *due.borrow() {
                    if !accounts.is_empty() {
                        let claim = self.node.workload().region_claim(Lane::Alarms, "metrics");
                        self.fetch_metrics(&claim, FETCH_TIME).await;
                    }
                    due.send_replace(minute);
                }
                tokio::time::sleep(INTERVAL).await;
            }
            due.send_replace(0); // the evaluation of this minute may have been cut short
        }
    }

    async fn watch_alarms(self, account: AccountId, mut due: watch::Receiver<u64>) {
        while due.changed().await.is_ok() {
            let started = Instant::now();
            // For example, a client has changed an alarm in the meantime.
            while let Err(rejected) = self.evaluate_alarms(account).await {
                tracing::debug!(%account, ?rejected, "the alarms are evaluated again");
                tokio::time::sleep(INTERVAL).await;
            }
            let milliseconds = started.elapsed().as_millis();
            tracing::debug!(%account, milliseconds, "the alarms were evaluated");
            self.count_skipped_evaluations(account, started.elapsed().as_secs() / 60);
        }
    }

    async fn evaluate_alarms(&self, account: AccountId) -> Result<(), Rejected> {
        let claim = self.node.workload().claim(account, Lane::Alarms, "evaluation");
        let mut outcome = Ok(());
        let mut next = Some(String::new());
        let mut most = ALARMS_PER_PASS;
        while let Some(first) = next.clone() {
            let service = self.clone();
            let pass = claim.run(move |budget| {
                let evaluation = Evaluation {
                    account,
                    state: &service.node.state(),
                    metrics: &service.local.store,
                    rules: &service.local.rules,
                    settings: &service.node.config().monitoring,
                    budget,
                    now: service.node.now(),
                };
                evaluation.pass(&first, most)
            });
            let (plan, rest) = match pass.await {
                Err(_) if most > 1 => {
                    most = most.div_ceil(16);
                    continue;
                }
                outcome => outcome?,
            };
            next = rest;
            if plan.change.edits.is_empty() {
                continue;
            }
            match self.commit_plan(&claim, plan).await {
                Ok(()) => {}
                Err(Rejected::Refused(error)) if error.code == ErrorCode::Conflict => {
                    outcome = Err(error.into());
                }
                Err(Rejected::Refused(error)) => {
                    tracing::warn!(%account, %error, "states of alarms were not stored");
                }
                Err(Rejected::NotLeader) => return Err(Rejected::NotLeader),
            }
        }
        outcome
    }
}

//! Background tasks, at most one for each account, so that no account waits for another.

use std::collections::BTreeMap;

use meridian_model::AccountId;
use tokio_util::task::AbortOnDropHandle;

/// Dropping it ends all tasks.
#[derive(Default)]
pub(super) struct AccountTasks(BTreeMap<AccountId, AbortOnDropHandle<()>>);

impl AccountTasks {
    /// Starts a task for each of the accounts that has none, and ends those of all others.
    pub(super) fn run_for<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        accounts: impl Iterator<Item = AccountId>,
        start: impl Fn(AccountId) -> F,
    ) {
        let mut former = std::mem::take(&mut self.0);
        for account in accounts {
            let running = former.remove(&account).filter(|task| !task.is_finished());
            let task =
                running.unwrap_or_else(|| AbortOnDropHandle::new(tokio::spawn(start(account))));
            self.0.insert(account, task);
        }
    }
}

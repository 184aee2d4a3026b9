//! Limits how many pages and downloads one principal, and one account, has in progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use meridian_server::answer::Answer;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const TURNS_PER_PRINCIPAL: usize = 4;
const TURNS_PER_ACCOUNT: usize = 2 * TURNS_PER_PRINCIPAL;
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<String, Arc<Semaphore>>>);

/// The right to build one response and keep it in memory.
pub(super) struct Turn {
    body: Bytes,
    _permits: [OwnedSemaphorePermit; 2],
}

impl Turns {
    /// Waits for a turn. Returns `None` if earlier requests take too long.
    pub(super) async fn take(&self, principal_arn: &str) -> Option<Turn> {
        let account = principal_arn.split(':').nth(4).unwrap_or("unknown");
        let taking = async {
            let own = self.of(principal_arn, TURNS_PER_PRINCIPAL).acquire_owned().await.ok()?;
            let shared = self.of(account, TURNS_PER_ACCOUNT).acquire_owned().await.ok()?;
            Some(Turn { body: Bytes::new(), _permits: [own, shared] })
        };
        tokio::time::timeout(WAIT_MAX, taking).await.ok()?
    }

    fn of(&self, owner: &str, count: usize) -> Arc<Semaphore> {
        let mut all = self.0.lock();
        all.retain(|_, turns| Arc::strong_count(turns) > 1);
        let new = || Arc::new(Semaphore::new(count));
        Arc::clone(all.entry(owner.to_owned()).or_insert_with(new))
    }
}

impl Turn {
    /// Makes the turn last until `answer` has been sent or dropped.
    pub(super) async fn until_sent(mut self, answer: Answer) -> Answer {
        let (head, body) = answer.into_parts();
        let Ok(body) = body.collect().await;
        self.body = body.to_bytes();
        Answer::from_parts(head, Bytes::from_owner(self).into())
    }
}

impl AsRef<[u8]> for Turn {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unread_responses_hold_back_only_their_principal_and_then_its_account() {
        let turns = Turns::default();
        let mut unread = Vec::new();
        for principal in ["arn:aws:iam::1:user/ann", "arn:aws:iam::1:user/bob"] {
            for _ in 0..TURNS_PER_PRINCIPAL {
                let turn = turns.take(principal).await.unwrap();
                unread.push(turn.until_sent(Answer::new("page".into())).await);
            }
            assert!(turns.take(principal).await.is_none());
        }
        assert!(turns.take("arn:aws:iam::1:root").await.is_none());
        assert!(turns.take("arn:aws:iam::2:root").await.is_some());
        unread.pop();
        assert!(turns.take("arn:aws:iam::1:root").await.is_some());
    }
}

//! Limits how many pages and downloads one principal has in progress, over all of its sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use meridian_server::answer::Answer;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const TURNS_PER_PRINCIPAL: usize = 4;
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<String, Arc<Semaphore>>>);

/// The right to build one response and keep it in memory.
pub(super) struct Turn {
    body: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl Turns {
    /// Waits for a turn. Returns `None` if the principal's other requests take too long.
    pub(super) async fn take(&self, principal: &str) -> Option<Turn> {
        let permit = tokio::time::timeout(WAIT_MAX, self.of(principal).acquire_owned()).await;
        Some(Turn { body: Bytes::new(), _permit: permit.ok()?.ok()? })
    }

    fn of(&self, principal: &str) -> Arc<Semaphore> {
        let mut all = self.0.lock();
        all.retain(|_, turns| Arc::strong_count(turns) > 1);
        let new = || Arc::new(Semaphore::new(TURNS_PER_PRINCIPAL));
        Arc::clone(all.entry(principal.to_owned()).or_insert_with(new))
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

    #[tokio::test]
    async fn unread_responses_hold_back_only_their_own_principal() {
        let turns = Turns::default();
        let mut unread = Vec::new();
        for _ in 0..TURNS_PER_PRINCIPAL {
            let turn = turns.take("ann").await.unwrap();
            unread.push(turn.until_sent(Answer::new("page".into())).await);
        }
        assert_eq!(turns.of("ann").available_permits(), 0);
        assert!(turns.take("bob").await.is_some());
        unread.pop();
        assert!(turns.take("ann").await.is_some());
    }
}

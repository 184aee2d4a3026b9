//! Asks the other Regions before a multi-Region key is destroyed, and answers their questions.
//!
//! This runs beside the other scheduled work, which must not wait for a Region that is down.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use meridian_model::{KeyId, Region};
use meridian_state::quotas::DUE_PER_TICK;
use meridian_state::records::last_copies::{Testimony, Verdict, Verdicts};
use meridian_state::{Op, RegionState};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::changes::commit::Rejected;
use crate::scheduler::{INTERVAL, Scheduler};

/// The beginning of questions and answers. No other message of a link has it, and Regions of older
/// versions answer without it.
const PREFIX: &[u8] = b"\xffcopies\n";
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The shortest pause before the Regions are asked about a delayed deletion again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

impl Scheduler {
    /// Destroys due multi-Region keys while this node leads, until the future is dropped.
    pub(super) async fn run_destructions(&self) {
        let mut retry_at = Instant::now();
        loop {
            self.wait_for_leadership().await;
            let began = Instant::now();
            let is_retry = began >= retry_at;
            if let Err(Rejected::Refused(error)) = self.judge_due_keys(is_retry).await {
                tracing::warn!(%error, "due keys could not be destroyed; retrying");
            }
            if is_retry {
                // However many deletions are delayed, they take only a fraction of the time.
                retry_at = Instant::now() + RETRY_PAUSE + began.elapsed() * 2;
            }
            tokio::select! {
                () = sleep(INTERVAL) => {}
                () = self.keys_are_due.notified() => {}
            }
        }
    }

    async fn wait_for_leadership(&self) {
        let mut leadership = self.node.group().leadership();
        // This fails only when the node stops.
        drop(leadership.wait_for(|now| now.is_leader).await);
    }

    async fn judge_due_keys(&self, is_retry: bool) -> Result<(), Rejected> {
        if self.node.require_in_service().is_err() {
            return Ok(());
        }
        let due: Vec<KeyId> = {
            let state = self.node.state();
            let is_wanted = |key_id: &KeyId| is_retry || state.deletion_delay(*key_id).is_none();
            state.keys_to_judge().filter(is_wanted).collect()
        };
        for keys in due.chunks(DUE_PER_TICK) {
            self.judge(keys).await?;
        }
        Ok(())
    }

    async fn judge(&self, keys: &[KeyId]) -> Result<(), Rejected> {
        let asked_at = self.node.now().max(self.node.state().clock());
        let answers = self.ask_all_regions(keys).await;
        let state = self.node.state();
        let is_news = |(key_id, verdict): &(KeyId, Verdict)| match verdict {
            Verdict::Destroy => true,
            Verdict::Wait(delay) => state.deletion_delay(*key_id) != Some(delay),
        };
        let verdicts = keys.iter().map(|key_id| (*key_id, state.verdict(*key_id, &answers)));
        let keys: BTreeMap<KeyId, Verdict> = verdicts.filter(is_news).collect();
        if !keys.is_empty() {
            self.node.commit(Op::ApplyVerdicts(Verdicts { asked_at, keys })).await?;
        }
        Ok(())
    }

    async fn ask_all_regions(&self, keys: &[KeyId]) -> BTreeMap<Region, Testimony> {
        let question = encode(&keys);
        let regions: Vec<Region> = self.node.state().other_regions().cloned().collect();
        let ask = async |region: Region| {
            let answer =
                self.node.replicator()?.call(&region, &question, ANSWER_TIME).await.ok()?;
            let testimony: Option<Testimony> =
                postcard::from_bytes(answer.strip_prefix(PREFIX)?).ok()?;
            Some((region, testimony?))
        };
        join_all(regions.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}

/// Answers another Region's question about key sets. Returns `None` for other questions.
///
/// `state` must have been read after a barrier: a deposed leader could otherwise vouch for a key
/// that is already gone.
pub(crate) fn answer(state: &RegionState, question: &[u8]) -> Option<Bytes> {
    let keys: Option<Vec<KeyId>> = postcard::from_bytes(question.strip_prefix(PREFIX)?).ok();
    let keys = keys.filter(|keys| keys.len() <= DUE_PER_TICK);
    Some(encode(&keys.and_then(|keys| state.testimony(&keys))))
}

fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_extend(message, PREFIX.to_vec()).expect("postcard can encode testimony").into()
}

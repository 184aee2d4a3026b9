//! Each leader fetches the uses that the other Regions know, and notes which of them don't respond.
//!
//! Always true: a Region counts as heard only after all its uses have been stored here.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use meridian_model::{Region, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::credential_usage::{Contact, CredentialUse, UsageChange};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::credential_usage::last_use::{CONFIRMATION_INTERVAL, PATIENCE};
use crate::credential_usage::{BATCH_MAX, CredentialUsage, is_valid_batch};

/// The beginning of questions and answers. No other message of a link has it, and Regions of older
/// versions answer without it.
const PREFIX: &[u8] = b"\xffuses\n";
const INTERVAL: Duration = Duration::from_secs(2);
const ANSWER_TIME: Duration = Duration::from_secs(3);

/// A position in the uses of a Region. It is the question.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Cursor {
    /// Numbers are valid only for the tracking that started at this time.
    started_at: Timestamp,
    number: u64,
}

/// The uses after a [`Cursor`]. A Region that doesn't track uses yet answers with `None`.
#[derive(Debug, Serialize, Deserialize)]
struct Page {
    uses: Vec<CredentialUse>,
    next: Cursor,
    has_more: bool,
    complete_from: Timestamp,
}

/// How far this leader has got with another Region.
struct Progress {
    cursor: Cursor,
    /// The version of the identities here, if they lacked a credential that was used there.
    lacking_identities: Option<u64>,
    /// The last time at which all its uses were here, or at which this leader began to ask.
    heard_at: Instant,
}

impl CredentialUsage {
    /// Fetches the other Regions' uses while this node leads, until the future is dropped.
    pub(crate) async fn run_exchange(&self) {
        let mut peers: BTreeMap<Region, Progress> = BTreeMap::new();
        loop {
            let state = self.node.state();
            let is_active = self.node.is_leader() && self.node.require_in_service().is_ok();
            if is_active && state.use_tracking().is_some() {
                peers.retain(|known, _| state.is_region(known));
                for region in state.other_regions() {
                    peers.entry(region.clone()).or_insert_with(|| Progress {
                        cursor: Cursor::default(),
                        lacking_identities: None,
                        heard_at: Instant::now(),
                    });
                }
                self.forget_former_regions(&state).await;
                drop(state);
                join_all(peers.iter_mut().map(|(region, progress)| self.follow(region, progress)))
                    .await;
            } else {
                peers.clear();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn forget_former_regions(&self, state: &RegionState) {
        let known = state.use_tracking().into_iter().flat_map(|tracking| tracking.contacts.keys());
        let former: Vec<Region> =
            known.filter(|region| !state.is_region(region)).cloned().collect();
        for region in former {
            drop(self.commit(UsageChange::Forget(region)).await); // the next round retries
        }
    }

    /// Fetches the new uses of a Region, and stores any change of the contact with it.
    async fn follow(&self, region: &Region, progress: &mut Progress) {
        let fetched = self.fetch(region, progress).await;
        let state = self.node.state();
        let Some(tracking) = state.use_tracking() else { return };
        let contact = tracking.contacts.get(region).copied();
        let change = if let Some(complete_from) = fetched {
            progress.heard_at = Instant::now();
            let is_confirmed = matches!(contact, Some(Contact::HeardAt(at))
                if self.node.now().since(at) < CONFIRMATION_INTERVAL);
            let is_news = !is_confirmed || complete_from > tracking.complete_from;
            is_news.then(|| UsageChange::Heard { region: region.clone(), complete_from })
        } else {
            let is_news =
                progress.heard_at.elapsed() >= PATIENCE && contact != Some(Contact::Silent);
            is_news.then(|| UsageChange::Silent(region.clone()))
        };
        if let Some(change) = change {
            drop(self.commit(change).await); // the next round retries
        }
    }

    /// Stores all new uses of a Region. Returns the time from which its uses are complete, or
    /// `None` if some may be missing.
    async fn fetch(&self, region: &Region, progress: &mut Progress) -> Option<Timestamp> {
        // A use can arrive before its access key or role does, and is then skipped.
        let identities = self.node.state().identities().changes();
        if progress.lacking_identities.take_if(|lacking| *lacking != identities).is_some() {
            progress.cursor = Cursor::default();
        }
        loop {
            let Page { mut uses, next, has_more, complete_from } =
                self.ask(region, progress.cursor).await?;
            let state = self.node.state();
            if uses.iter().any(|used| !state.has_credential(&used.credential)) {
                progress.lacking_identities.get_or_insert(identities);
            }
            uses.retain(|used| state.is_new_use(used));
            if !uses.is_empty() {
                self.commit(UsageChange::Record(uses)).await.ok()?;
            }
            progress.cursor = next;
            if !has_more {
                return Some(complete_from);
            }
        }
    }

    async fn ask(&self, region: &Region, cursor: Cursor) -> Option<Page> {
        let question = encode(&cursor);
        let answer = self.node.replicator()?.call(region, &question, ANSWER_TIME).await.ok()?;
        let page: Option<Page> = postcard::from_bytes(answer.strip_prefix(PREFIX)?).ok()?;
        page.filter(|page| is_valid_batch(&page.uses))
    }

    /// Answers another Region's question about uses. Returns `None` for other questions.
    pub(crate) fn answer(&self, question: &[u8]) -> Option<Bytes> {
        let cursor = postcard::from_bytes(question.strip_prefix(PREFIX)?).ok();
        Some(encode(&cursor.and_then(|cursor| page_after(&self.node.state(), cursor))))
    }
}

fn page_after(state: &RegionState, cursor: Cursor) -> Option<Page> {
    let tracking = state.use_tracking()?;
    let is_valid =
        cursor.started_at == tracking.started_at && cursor.number <= tracking.last_number;
    let after = if is_valid { cursor.number } else { 0 };
    let mut rows = Vec::new();
    if after < tracking.last_number {
        rows.extend(state.credential_uses().filter(|(number, _)| *number > after));
        rows.sort_unstable_by_key(|(number, _)| *number);
    }
    let first_left_out = rows.get(BATCH_MAX).map(|(number, _)| *number);
    let number = first_left_out.map_or(tracking.last_number, |number| number - 1);
    Some(Page {
        uses: rows.iter().take(BATCH_MAX).map(|(_, used)| CredentialUse::clone(used)).collect(),
        next: Cursor { started_at: tracking.started_at, number },
        has_more: first_left_out.is_some(),
        complete_from: tracking.complete_from,
    })
}

fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_extend(message, PREFIX.to_vec()).expect("postcard can encode uses").into()
}

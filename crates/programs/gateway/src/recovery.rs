//! Tries to open the samples of a [`Ledger`] in each Region.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _, stream};
use meridian_faults::recovery::{Attempt, Batch, Opening, Reach, Sender};
use tokio::time::sleep;

use crate::ledger::{Extent, Group, Ledger, Sample};
use crate::node::{Node, RegionNodes};

/// The number of groups that are tried at the same time.
const CONCURRENT_GROUPS: usize = 8;
/// A Region that can't say is asked this often.
const ATTEMPTS_MAX: usize = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Trial<'a, N> {
    pub(crate) regions: Vec<&'a RegionNodes<N>>,
    pub(crate) ledger: &'a Ledger,
    /// The credentials of the test itself.
    pub(crate) access_key_id: String,
    pub(crate) session_token: Option<String>,
}

impl<N: Node> Trial<'_, N> {
    pub(crate) async fn batches(&self) -> Vec<Batch> {
        let groups: Vec<_> =
            self.ledger.groups.iter().map(|it| self.of_group(it).boxed()).collect();
        stream::iter(groups).buffered(CONCURRENT_GROUPS).concat().await
    }

    /// Returns the ARN of each user and role, with the seconds in which it has sent requests.
    pub(crate) async fn callers(&self) -> Vec<(String, BTreeSet<u64>)> {
        let mut callers: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();
        let Some(region) = self.regions.first() else { return Vec::new() };
        let senders: Vec<_> = self.ledger.senders().collect();
        for (sender, seconds) in senders {
            let attempt = Attempt { sender: Sender::clone(sender), data: None };
            match make(region, &attempt).await {
                Opening::Opened(arn) => callers.entry(arn).or_default().extend(seconds),
                Opening::Refused => {} // the application has deleted it
                Opening::Unknown => return Vec::new(),
            }
        }
        callers.into_iter().collect()
    }

    async fn of_group(&self, group: &Group) -> Vec<Batch> {
        let mut by_reach: BTreeMap<(Reach, bool), Extent> = BTreeMap::new();
        for sample in group.samples.values() {
            let mut reach = self.reach(group, sample).await;
            let is_write_only = reach == Reach::Regions(Vec::new());
            if is_write_only {
                reach = self.reach_of_key(group, sample).await;
            }
            if reach == Reach::Unknown {
                // Waiting for the same Region again would take minutes.
                return vec![whole(group, reach)];
            }
            let known = by_reach.entry((reach, is_write_only));
            known.and_modify(|it| it.merge(sample.extent)).or_insert(sample.extent);
        }
        let sampled: u64 = by_reach.values().map(|extent| extent.count).sum();
        let is_uniform = by_reach.len() == 1;
        let extrapolate = |((reach, is_write_only), extent): ((Reach, bool), Extent)| {
            let batch = Batch { tried: extent.count, is_write_only, ..whole(group, reach) };
            if is_uniform {
                return batch;
            }
            let Extent { count, from_ms, to_ms } = extent;
            let count = count * batch.count / sampled;
            Batch { count, is_estimate: sampled < batch.count, from_ms, to_ms, ..batch }
        };
        by_reach.into_iter().map(extrapolate).collect()
    }

    /// Tries a sample as its sender, and as the application's other users of the key: one part of
    /// an application may write what another one reads.
    async fn reach(&self, group: &Group, sample: &Sample) -> Reach {
        let mut senders = vec![sample.sender.as_ref()];
        for user in self.ledger.users_of(group.key_id()).map(Arc::as_ref) {
            if !senders.contains(&user) {
                senders.push(user);
            }
        }
        self.reach_for(&senders, group, sample).await
    }

    /// Tries a sample whose reader isn't part of the test, so that only its key can be checked.
    async fn reach_of_key(&self, group: &Group, sample: &Sample) -> Reach {
        let own = Sender {
            access_key_id: self.access_key_id.clone(),
            session_token: self.session_token.clone(),
            ..Sender::clone(&sample.sender)
        };
        self.reach_for(&[&own], group, sample).await
    }

    async fn reach_for(&self, senders: &[&Sender], group: &Group, sample: &Sample) -> Reach {
        let attempts = self.regions.iter().map(|region| open(region, senders, group, sample));
        let openings = join_all(attempts).await;
        let mut opened_in = Vec::new();
        for (region, opening) in self.regions.iter().map(|it| it.region.as_str()).zip(openings) {
            match opening {
                Opening::Opened(_) => opened_in.push(region.to_owned()),
                Opening::Refused => {}
                Opening::Unknown => return Reach::Unknown,
            }
        }
        Reach::Regions(opened_in)
    }
}

/// Tries one sender after another, until a Region gives another answer than a refusal.
async fn open<N: Node>(
    region: &RegionNodes<N>,
    senders: &[&Sender],
    group: &Group,
    sample: &Sample,
) -> Opening {
    let mut request = sample.opener.clone();
    request["KeyId"] = group.key_arn.replacen(group.region(), region.region.as_str(), 1).into();
    for sender in senders {
        let data = Some((group.kind, request.to_string()));
        let opening = make(region, &Attempt { sender: Sender::clone(sender), data }).await;
        if opening != Opening::Refused {
            return opening;
        }
    }
    Opening::Refused
}

async fn make<N: Node>(region: &RegionNodes<N>, attempt: &Attempt) -> Opening {
    for _ in 0..ATTEMPTS_MAX {
        let node = region.candidates().next();
        let Some(node) = node else { break };
        match node.attempt(attempt).await {
            Opening::Unknown => sleep(ATTEMPT_PAUSE).await,
            known => return known,
        }
    }
    Opening::Unknown
}

/// Returns a whole group as one batch that hasn't been tried.
fn whole(group: &Group, reach: Reach) -> Batch {
    let Extent { count, from_ms, to_ms } = group.extent;
    Batch {
        kind: group.kind,
        key: group.key_id().to_owned(),
        count,
        tried: 0,
        is_write_only: false,
        is_estimate: false,
        from_ms,
        to_ms,
        reach,
        may_have_copy: group.may_have_copies(),
    }
}

//! The clients of the robustness test. Each uses one node, and records every call in the ledger.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use meridian_fuzz_support::Seed;
use meridian_ledger::{Change, Ledger, Outcome, Read, Span};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::subjects::{Family, Ids, NodeClient, Step, Subject};
use crate::clients::Failure;
use crate::cluster::{Cluster, places};
use crate::waiting::until;

/// Pause of a client after each request.
const PAUSE: Duration = Duration::from_millis(50);
/// The number of the newest families that clients read during the faults.
const RECENT: usize = 12;

pub(super) struct Workload {
    record: Arc<Record>,
    nodes: Vec<Arc<NodeClient>>,
    tasks: JoinSet<()>,
}

/// What all clients share.
struct Record {
    began: Instant,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    ledger: Ledger,
    families: Vec<Family>,
    /// The steps that were acknowledged at least once.
    acknowledged: BTreeSet<Step>,
}

/// A change that is recorded when it is dropped, so that its outcome stays unknown if the client is
/// stopped first.
struct PendingChange<'a> {
    record: &'a Record,
    subject: String,
    change: Change,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        self.change.span.to = self.record.now();
        self.record.calls().ledger.add_change(&self.subject, self.change.clone());
    }
}

impl Workload {
    pub(super) fn start(cluster: &Cluster, seed: Seed) -> Result<Self> {
        let record = Arc::new(Record { began: Instant::now(), calls: Mutex::default() });
        let mut nodes = Vec::new();
        let mut tasks = JoinSet::new();
        for place in places(1) {
            let node = Arc::new(NodeClient::new(cluster, place)?);
            let seed = seed.derive(&place.to_string());
            tasks.spawn(write(Arc::clone(&record), Arc::clone(&node), place.node, seed));
            tasks.spawn(read(Arc::clone(&record), Arc::clone(&node), seed.derive("reads")));
            nodes.push(node);
        }
        Ok(Self { record, nodes, tasks })
    }

    /// Waits until `count` more changes are acknowledged.
    pub(super) async fn await_changes(&self, count: usize) -> Result<()> {
        let acknowledged = || self.record.calls().ledger.changes(Outcome::Acknowledged);
        let wanted = acknowledged() + count;
        until("changes are acknowledged", async || (acknowledged() >= wanted).then_some(())).await
    }

    /// Stops the clients, and reads every subject on every node.
    pub(super) async fn finish(&mut self) -> Result<()> {
        let steps = Step::GIVING.len() + Step::TAKING.len();
        let has_all = async || (self.record.calls().acknowledged.len() == steps).then_some(());
        until("every kind of change is acknowledged", has_all).await?;
        self.stop().await;
        try_join_all(self.nodes.iter().map(|node| read_everything(&self.record, node))).await?;
        Ok(())
    }

    pub(super) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }

    /// Returns the wrong reads. The clients must have stopped.
    pub(super) fn violations(&self) -> Vec<String> {
        self.record.calls().ledger.violations().iter().map(ToString::to_string).collect()
    }
}

impl Record {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock()
    }

    fn begin_change(&self, subject: String, value: &str, from: Duration) -> PendingChange<'_> {
        let span = Span { from, to: Duration::MAX };
        let change = Change { value: value.to_owned(), span, outcome: Outcome::Unknown };
        PendingChange { record: self, subject, change }
    }

    /// Records a read, which returns a value and its allowed staleness. Returns `None` if it fails.
    async fn add_read(
        &self,
        node: &NodeClient,
        subject: &str,
        read: impl Future<Output = Option<(String, Duration)>>,
    ) -> Option<()> {
        let from = self.now();
        let (value, staleness) = read.await?;
        let span = Span { from, to: self.now() };
        self.calls()
            .ledger
            .add_read(subject, Read { value, span, node: node.to_string(), staleness });
        Some(())
    }

    async fn read(&self, node: &NodeClient, subject: Subject, family: &Family) -> Option<()> {
        let read = Box::pin(async { Some((node.read(subject, family).await?, Duration::ZERO)) });
        self.add_read(node, &subject.of(family), read).await
    }
}

/// Creates one family after another. Each gets all its access and loses a random part of it, so a
/// lost change of either kind shows at the end.
async fn write(record: Arc<Record>, node: Arc<NodeClient>, writer: u8, mut seed: Seed) {
    for number in 0_u64.. {
        sleep(PAUSE).await;
        let from = record.now();
        let Some(family) = node.create_key(format!("n{writer}-{number}")).await else { continue };
        let mut created = record.begin_change(Subject::KeyState.of(&family), "Enabled", from);
        created.change.outcome = Outcome::Acknowledged;
        drop(created);
        record.calls().families.push(family.clone());
        let taking: Vec<Step> = Step::TAKING.into_iter().filter(|_| seed.below(2) == 0).collect();
        let mut ids = Ids::default();
        for step in Step::GIVING.into_iter().chain(taking) {
            sleep(PAUSE).await;
            let (subject, value) = step.effect();
            let mut pending = record.begin_change(subject.of(&family), value, record.now());
            pending.change.outcome = match node.take(step, &family, &mut ids).await {
                Ok(()) => Outcome::Acknowledged,
                Err(Failure::Refused(_)) => Outcome::Refused,
                Err(Failure::Unanswered) => break,
            };
            if pending.change.outcome == Outcome::Acknowledged {
                record.calls().acknowledged.insert(step);
            }
        }
    }
}

async fn read(record: Arc<Record>, node: Arc<NodeClient>, mut seed: Seed) {
    loop {
        sleep(PAUSE).await;
        let recent: Vec<_> = record.calls().families.iter().rev().take(RECENT).cloned().collect();
        if recent.is_empty() {
            continue;
        }
        let family = seed.pick(&recent);
        if seed.below(3) == 0 {
            let encrypt = Box::pin(node.encrypt(family));
            record.add_read(&node, &Subject::KeyState.of(family), encrypt).await;
        } else {
            record.read(&node, *seed.pick(&Subject::ALL), family).await;
        }
    }
}

async fn read_everything(record: &Record, node: &NodeClient) -> Result<()> {
    let families = record.calls().families.clone();
    for family in &families {
        for subject in Subject::ALL {
            until("a final read", async || record.read(node, subject, family).await).await?;
        }
    }
    Ok(())
}

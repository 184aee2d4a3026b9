//! Keeps a node from serving clients until its Region has the other Regions' revocations and
//! identities, after a start, an outage or a restore.
//!
//! Always true: only a restored Region waits without a limit. No other Region can keep a healthy
//! one down, and a node that starts in a serving Region waits for none.

mod patience;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use meridian_model::Region;
use meridian_replication::Backlog;
use meridian_state::{Op, RegionState};
use meridian_system::pace::poll_pause;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::patience::Patience;
use crate::node::start::Stage;
use crate::node::{OnStale, read_deadline};
use crate::scheduler::Scheduler;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest pause between two greetings to a Region that this one is waiting for.
const GREETING_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The identity home normally sends its changes in this time. After that, any Region may.
const INQUIRY_PAUSE: Duration = Duration::from_millis(500);
/// The time limit of each step that isn't essential.
const STEP_TIME_MAX: Duration = Duration::from_secs(3);
/// A node without a leader for this long may be in a Region that has stopped, and whose links have
/// been down. An election takes less.
const OUTAGE: Duration = Duration::from_secs(3);
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The newest message of each Region at the time that this one caught up with its revocations.
type LastMessages = Mutex<BTreeMap<Region, u64>>;

impl Scheduler {
    /// Runs until the future is dropped.
    pub(super) async fn run_catch_up(&self) {
        loop {
            // A new cluster can take a while to link its Regions, but has no outdated data.
            let linked_before = linked_regions(&self.node.state());
            self.await_usable_state().await;
            let catching_up = async {
                self.catch_up(&linked_before).await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = catching_up => {}
                () = self.await_outage() => self.node.start().enter(Stage::Waiting),
            }
        }
    }

    /// Nothing can arrive before this, so the time limits don't run yet.
    async fn await_usable_state(&self) {
        let started = Instant::now();
        loop {
            let node = self.node.readiness();
            if node.is_fresh && !node.is_sealed && !node.is_superseded && !node.is_removed {
                return;
            }
            sleep(poll_pause(started.elapsed(), POLL_INTERVAL)).await;
        }
    }

    async fn await_outage(&self) {
        let serves_stale_data = self.node.config().on_stale == OnStale::Serve;
        let mut served_at = Instant::now();
        while self.node.require_in_service().is_ok() {
            if serves_stale_data || self.node.is_fresh() {
                served_at = Instant::now();
            } else if served_at.elapsed() > OUTAGE {
                return;
            }
            sleep(OUTAGE_CHECK_INTERVAL).await;
        }
    }

    /// Returns once this Region has caught up with all others, which may be long after it serves.
    async fn catch_up(&self, linked_before: &BTreeSet<Region>) {
        self.node.relink().await;
        let start = self.node.start();
        let mut others = self.node.cluster_regions().regions;
        others.remove(&self.node.group().name().region);
        start.set_behind(others.clone());

        let last_messages = LastMessages::default();
        let following = others.iter().map(|region| self.follow(region, &last_messages));
        let opening = async {
            tokio::select! {
                () = self.await_own_decision() => {}
                () = self.await_serving_member() => {}
            }
            start.enter(Stage::Serving);
            let missed = &start.behind() & linked_before;
            if !missed.is_empty() {
                let regions = missed.iter().map(Region::as_str).collect::<Vec<_>>().join(", ");
                tracing::warn!(regions, "serving requests before catching up with other Regions");
            }
            // One of the remaining messages may say that another Region was promoted meanwhile.
            let last_messages = last_messages.lock().clone();
            let _ = timeout(STEP_TIME_MAX, self.await_messages(&last_messages)).await;
            start.enter(Stage::Complete);
        };
        tokio::join!(join_all(following), opening);
    }

    /// Waits until this node may serve, as far as it can tell without the other nodes.
    async fn await_own_decision(&self) {
        // The survey meets the nodes of this Region that were restored meanwhile.
        let checks = async { tokio::join!(self.node.group().survey(), self.check_membership()) };
        let _ = tokio::join!(
            self.await_arrivals(),
            timeout(STEP_TIME_MAX, checks),
            timeout(STEP_TIME_MAX, self.await_first_work())
        );
    }

    /// Waits until this Region has caught up with all others, or has waited long enough.
    async fn await_arrivals(&self) {
        let started = Instant::now();
        let mut patience = Patience::new(started);
        let mut was_held = false;
        loop {
            let behind = self.node.start().behind();
            let state = self.node.state();
            let is_held = behind.iter().any(|region| state.is_held_for(region));
            let applied = behind.iter().map(|region| state.cursor(region).last_applied).collect();
            // Only an operator's word ends the hold while an admission is still missing.
            let is_resumed = was_held && !is_held && behind.iter().any(|it| state.awaits(it));
            was_held = is_held;
            if behind.is_empty() || is_resumed || patience.is_over(Instant::now(), applied, is_held)
            {
                return;
            }
            sleep(poll_pause(started.elapsed(), POLL_INTERVAL)).await;
        }
    }

    /// Waits until a new Region has done its first work, which ends with the tracking of usage.
    /// Before that, it would refuse the access key of the first administrator.
    async fn await_first_work(&self) {
        let mut applied = self.node.group().applied();
        // This fails only when the node stops.
        let _ = applied.wait_for(|_| self.node.state().usage_tracked_since().is_some()).await;
    }

    /// Waits until another node of this Region serves, and this one has all that it has applied.
    async fn await_serving_member(&self) {
        let started = Instant::now();
        loop {
            if let Some(missed) = self.ask_members().await
                && self.node.group().read_barrier(read_deadline()).await.is_ok()
            {
                let start = self.node.start();
                return start.set_behind(&start.behind() & &missed);
            }
            sleep(poll_pause(started.elapsed(), GREETING_PAUSE_MAX)).await;
        }
    }

    /// Returns the Regions that the first serving node to answer hasn't caught up with.
    async fn ask_members(&self) -> Option<BTreeSet<Region>> {
        let members = self.node.group().other_members().into_iter();
        let mut answers: FuturesUnordered<_> =
            members.map(|node| self.monitoring.regions_missed_by(node, STEP_TIME_MAX)).collect();
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    /// Greets `region` until its revocations and identities have arrived, or it has left.
    async fn follow(&self, region: &Region, last_messages: &LastMessages) {
        let Some(links) = self.node.replicator() else { return };
        let start = self.node.start();
        let started = Instant::now();
        let mut inquire_at = started + INQUIRY_PAUSE;
        // A busy Region is always a little ahead, so its first answer remains enough. But that may
        // be from a history that it has lost since, so its newest answer is enough too.
        let mut first: Option<Backlog> = None;
        while start.behind().contains(region) && links.peers().contains(region) {
            let greeted_at = Instant::now();
            let newest = links.ask_for_backlog(region).await;
            let newest = newest.filter(|backlog| backlog.last_about_access.is_some());
            first = first.or(newest.clone());

            // Every node greets every other one. If that is slow, the machines may be busy, and
            // need the pause to elect their leaders and open their links.
            let rest = greeted_at.elapsed().min(GREETING_PAUSE_MAX);
            let pause = poll_pause(started.elapsed(), GREETING_PAUSE_MAX).max(rest);
            let backlogs: Vec<&Backlog> = first.iter().chain(&newest).collect();
            if let Ok(last_sent) = timeout(pause, self.await_access(region, &backlogs)).await {
                last_messages.lock().insert(region.clone(), last_sent);
                break;
            }
            let lacks_only_identities = newest
                .is_some_and(|backlog| has_access_messages(&self.node.state(), region, &backlog));
            if lacks_only_identities && self.node.is_leader() && Instant::now() >= inquire_at {
                // The answer makes this Region fetch the newer copy. If that fails, it asks again.
                let _ = self.node.commit(Op::AskForIdentityReports).await;
                inquire_at = Instant::now() + started.elapsed();
            }
        }
        start.note_caught_up(region);
    }

    /// Waits for the revocations and identities in any of `backlogs`, and returns its last message.
    async fn await_access(&self, region: &Region, backlogs: &[&Backlog]) -> u64 {
        let mut applied = self.node.group().applied();
        loop {
            let state = self.node.state();
            for backlog in backlogs {
                let identities = backlog.identities.as_ref();
                let has_identities =
                    identities.is_none_or(|theirs| state.has_identities_of(theirs));
                if has_identities && has_access_messages(&state, region, backlog) {
                    return backlog.last_sent;
                }
            }
            if applied.changed().await.is_err() {
                return std::future::pending().await; // the node is stopping
            }
        }
    }

    async fn await_messages(&self, last_messages: &BTreeMap<Region, u64>) {
        let mut applied = self.node.group().applied();
        for (region, last) in last_messages {
            // This fails only when the node stops.
            let _ =
                applied.wait_for(|_| self.node.state().cursor(region).last_applied >= *last).await;
        }
    }
}

/// Returns the Regions from which a message has ever arrived.
fn linked_regions(state: &RegionState) -> BTreeSet<Region> {
    let known = state.identities().regions().into_iter().flat_map(|known| &known.regions);
    known.filter(|region| state.cursor(region).last_applied > 0).cloned().collect()
}

fn has_access_messages(state: &RegionState, from: &Region, backlog: &Backlog) -> bool {
    backlog.last_about_access.is_some_and(|last| state.cursor(from).last_applied >= last)
}

//! Nodes witness each other's audit trails (ADR 42).
//!
//! A node sends its head to the other members of its Region and to the leader of every other
//! Region. Always true: a report is stored under the name in the sender's certificate and never
//! passes through a third node, so no node can speak for another.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use meridian_audit::Head;
use meridian_audit::witness::{Report, Sighting, Statement};
use meridian_model::{Clock as _, NodeId, NodeName, Region};
use meridian_replication::Replicator;
use meridian_system::SystemClock;
use meridian_system::pace::paced;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, MissedTickBehavior};

use crate::monitoring::Monitoring;
use crate::monitoring::questions::Question;

const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Until a member has heard of the trail, nobody would miss it.
const FIRST_REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// An unchanged head is sent again, because a witness may have lost its disk or its leadership.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
/// Short enough for a leader to answer another Region in time although a member hangs.
const MEMBER_TIME: Duration = Duration::from_millis(1_500);
const REGION_TIME: Duration = Duration::from_secs(4);
/// No other request between Regions begins like this.
const PREFIX: &[u8] = b"\xffaudit heads\n";

/// A request to the leader of another Region. New variants go to the end.
#[derive(Serialize, Deserialize)]
enum RegionQuestion {
    /// The answer is true if the leader has stored the report.
    Witness(Report),
    /// The answer is a [`MemberSightings`] for the trail of this node.
    Sightings(NodeName),
}

/// The sightings of each member of a Region; `None` if a member didn't answer.
pub(super) type MemberSightings = Vec<(NodeId, Option<Vec<Sighting>>)>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Witness {
    Member(NodeId),
    LeaderOf(Region),
}

impl Monitoring {
    /// Sends this node's head to its witnesses. Runs until the future is dropped.
    pub(crate) async fn run_head_reports(&self) {
        tokio::join!(self.check_own_disk(), self.introduce_trail(), self.report_heads());
    }

    /// Reports to the members at short intervals, until one of them has stored a report.
    async fn introduce_trail(&self) {
        loop {
            let members: Vec<_> =
                self.node.group().other_members().into_iter().map(Witness::Member).collect();
            if let Some(report) = self.node.trail().report() {
                let sent = join_all(members.iter().map(|to| self.send_report(to, report))).await;
                if sent.contains(&true) {
                    return;
                }
            }
            tokio::time::sleep(FIRST_REPORT_INTERVAL).await;
        }
    }

    async fn report_heads(&self) {
        let mut delivered: BTreeMap<Witness, (Head, Instant)> = BTreeMap::new();
        let mut rounds = tokio::time::interval(paced(REPORT_INTERVAL));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            let Some(report @ Report { head, .. }) = self.node.trail().report() else { continue };
            delivered.retain(|_, (sent, at)| *sent == head && at.elapsed() < REFRESH_INTERVAL);
            let mut witnesses = self.witnesses();
            witnesses.retain(|witness| !delivered.contains_key(witness));
            let sent = join_all(witnesses.iter().map(|to| self.send_report(to, report))).await;
            for (witness, _) in witnesses.into_iter().zip(sent).filter(|(_, is_stored)| *is_stored)
            {
                delivered.insert(witness, (head, Instant::now()));
            }
        }
    }

    /// Asks all other nodes of the cluster which heads of `trail` they have seen.
    pub(crate) async fn collect_statements(&self, trail: &NodeName) -> Vec<Statement> {
        let regions = self.other_regions();
        let question = RegionQuestion::Sightings(trail.clone());
        let asked =
            regions.iter().map(|region| self.ask_region::<MemberSightings>(region, &question));
        let (own, others) = tokio::join!(self.member_sightings(trail), join_all(asked));
        let mut statements = statements_of(&self.node.group().name().region, Some(own));
        for (region, answer) in regions.iter().zip(others) {
            statements.extend(statements_of(region, answer));
        }
        statements
    }

    /// Answers a node of another Region. Returns `None` if `question` is another kind of request.
    pub(crate) async fn answer_as_witness(
        &self,
        from: &NodeName,
        question: &[u8],
    ) -> Option<Bytes> {
        Some(match postcard::from_bytes(question.strip_prefix(PREFIX)?) {
            Ok(RegionQuestion::Witness(report)) => {
                encode(&self.witness(from.clone(), report).await)
            }
            Ok(RegionQuestion::Sightings(trail)) => encode(&self.member_sightings(&trail).await),
            Err(_) => Bytes::new(),
        })
    }

    /// Returns whether the report of `node` is stored.
    pub(super) async fn witness(&self, node: NodeName, report: Report) -> bool {
        let store = move |service: &Self| {
            // The Region's time comes from its leader, which may be the witnessed node.
            let added = service.local.witnessed.add(&node, report, SystemClock.now());
            let had_failed = service.local.witnessing_fails.swap(added.is_err(), Ordering::Relaxed);
            if let (Err(error), false) = (&added, had_failed) {
                let error = error as &dyn std::error::Error;
                tracing::warn!(error, %node, "the head of another node's audit trail could not be \
                                              stored");
            }
            added.unwrap_or(false)
        };
        self.node.blocking(self, store).await.unwrap_or(false)
    }

    pub(super) async fn own_sightings(&self, trail: NodeName) -> Option<Vec<Sighting>> {
        let read = move |service: &Self| service.local.witnessed.sightings(&trail);
        let log = |error: &_| tracing::warn!(%error, "the witnessed audit heads cannot be read");
        self.node.blocking(self, read).await.ok()?.inspect_err(log).ok()
    }

    pub(super) async fn member_sightings(&self, trail: &NodeName) -> MemberSightings {
        let own = self.node.group().name();
        let mut members = self.node.group().other_members();
        members.push(own.node);
        members.retain(|node| trail.region != own.region || trail.node != *node);
        members.sort_unstable();
        let ask = |node: NodeId| async move {
            (node, self.ask(node, Question::Sightings(trail.clone()), MEMBER_TIME).await)
        };
        join_all(members.into_iter().map(ask)).await
    }

    async fn send_report(&self, to: &Witness, report: Report) -> bool {
        let is_stored = match to {
            Witness::Member(node) => self.ask(*node, Question::Witness(report), MEMBER_TIME).await,
            Witness::LeaderOf(region) => {
                self.ask_region(region, &RegionQuestion::Witness(report)).await
            }
        };
        is_stored.unwrap_or(false)
    }

    /// Returns `None` if the Region doesn't answer.
    async fn ask_region<T: DeserializeOwned>(
        &self,
        region: &Region,
        question: &RegionQuestion,
    ) -> Option<T> {
        let answer =
            self.node.replicator()?.ask(region, encode(question), REGION_TIME).await.ok()?;
        postcard::from_bytes(answer.strip_prefix(PREFIX)?).ok()
    }

    fn witnesses(&self) -> Vec<Witness> {
        let members = self.node.group().other_members().into_iter().map(Witness::Member);
        members.chain(self.other_regions().into_iter().map(Witness::LeaderOf)).collect()
    }

    fn other_regions(&self) -> Vec<Region> {
        let links = self.node.replicator().into_iter().flat_map(Replicator::status);
        links.map(|link| link.peer).collect()
    }
}

/// Names the witnesses here, so that a Region can't answer for the nodes of another.
pub(super) fn statements_of(region: &Region, answer: Option<MemberSightings>) -> Vec<Statement> {
    let Some(members) = answer else {
        return vec![Statement { witness: region.to_string(), sightings: None }];
    };
    let statement =
        |(node, sightings)| Statement { witness: format!("{region}/{node}"), sightings };
    members.into_iter().map(statement).collect()
}

fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_extend(message, PREFIX.to_vec()).expect("postcard can encode every message").into()
}

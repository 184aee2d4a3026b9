//! Questions between the nodes of a Region: audit records, metrics, quotas and settings.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_audit::search::Filter;
use meridian_audit::witness::Report;
use meridian_consensus::ForwardHandler;
use meridian_model::{AccountId, NodeId, NodeName, Region};
use meridian_monitoring::metrics::Cursors;
use meridian_monitoring::quotas::{Demand, Rate};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::configuration::SettingDigests;
use crate::monitoring::Monitoring;

/// A question. New variants go to the end; a node answers an unknown one with nothing.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Question {
    /// The answer is a `Result<Page, String>`.
    Search {
        filter: Filter,
        before: Option<u64>,
        limit: usize,
        /// Whose share the search uses; `None` for an operator.
        principal: Option<String>,
    },
    /// The answer is an `Exchange`.
    Metrics(Cursors),
    /// For the leader. The answer is true if the request is within the limit.
    Charge { account: AccountId, rate: Rate, limit: u64 },
    /// For the leader. The answer has the share for each demand.
    Divide(Vec<Demand>),
    /// Keeps the numbers of the later variants.
    Unused,
    /// The answer is a [`SettingDigests`].
    Settings,
    /// The answer is true if the node has stored the acknowledgement.
    AcknowledgeGap(u64),
    /// The answer is true if the node has stored the report.
    Witness(Report),
    /// The answer is a `Vec<Sighting>` for the trail of this node.
    Sightings(NodeName),
    /// The account's alarms have evaluated the node's values for these minutes. Needs no answer.
    Evaluated { account: AccountId, minutes: Range<u64> },
    /// The answer is a `Vec<(NodeId, GapPeriod)>` with the witnessed nodes other than these.
    FormerMembers(Vec<NodeId>),
    /// Only a node that serves clients answers, with the Regions that it hasn't caught up with.
    Serving,
    /// For an operator. The answer is a `Result<(Page, Counts), String>`.
    Count { filter: Filter, before: Option<u64> },
}

/// Answers the questions of the other nodes.
#[derive(Debug)]
pub struct Questions(Weak<Monitoring>);

impl Questions {
    /// Returns the handler for `monitoring`, which it does not keep alive.
    #[must_use]
    pub fn new(monitoring: &Arc<Monitoring>) -> Self {
        Self(Arc::downgrade(monitoring))
    }
}

impl ForwardHandler for Questions {
    fn handle<'a>(&'a self, from: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes> {
        Box::pin(async move {
            match (self.0.upgrade(), postcard::from_bytes(&body)) {
                (Some(service), Ok(question)) => {
                    service.answer(from.node, question).await.unwrap_or_default()
                }
                (None, _) | (_, Err(_)) => Bytes::new(),
            }
        })
    }
}

fn encoded(value: &impl Serialize) -> Option<Bytes> {
    postcard::to_stdvec(value).ok().map(Bytes::from)
}

impl Monitoring {
    /// Returns the answer of a member, which can be this node; `None` if there is none in time.
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        node: NodeId,
        question: Question,
        within: Duration,
    ) -> Option<T> {
        let answer = if node == self.node.group().name().node {
            self.answer(node, question).await
        } else {
            self.node.group().ask_member(node, encoded(&question)?, within).await
        };
        postcard::from_bytes(&answer?).ok()
    }

    async fn answer(&self, from: NodeId, question: Question) -> Option<Bytes> {
        let monitoring = &self.local;
        match question {
            Question::Search { filter, before, limit, principal } => {
                encoded(&self.search_own_trail(filter, before, limit, principal).await)
            }
            Question::Count { filter, before } => {
                encoded(&self.count_in_own_trail(filter, before).await)
            }
            Question::Metrics(cursors) => {
                let read = move |service: &Self| {
                    service.collect_metrics();
                    encoded(&service.local.store.after(&cursors))
                };
                self.node.blocking(self, read).await.ok()?
            }
            Question::Evaluated { account, minutes } => {
                monitoring.filter_positions.note_evaluation(account, minutes);
                None
            }
            Question::Unused => None,
            Question::Serving => {
                let start = self.node.start();
                let is_serving = start.is_serving() && self.node.is_fresh();
                if is_serving { encoded(&start.behind()) } else { None }
            }
            Question::Settings => encoded(&self.node.compared_settings()),
            Question::AcknowledgeGap(gap) => encoded(&self.acknowledge_own_gap(gap).await),
            Question::Witness(report) => {
                let region = self.node.group().name().region.clone();
                encoded(&self.witness(NodeName { region, node: from }, report).await)
            }
            Question::Sightings(trail) => encoded(&self.own_sightings(trail).await?),
            Question::FormerMembers(members) => {
                encoded(&self.witnessed_former_members(members).await?)
            }
            Question::Charge { .. } | Question::Divide(_) if !self.node.is_leader() => None,
            Question::Charge { account, rate, limit } => {
                encoded(&monitoring.limiter.admit_exactly(account, rate, limit, self.node.now()))
            }
            Question::Divide(demands) => encoded(&monitoring.shares.divide(
                from.0,
                self.node_count(),
                &demands,
                self.node.now(),
            )),
        }
    }

    /// Returns the settings of a member; `None` if it doesn't answer in time.
    pub(crate) async fn settings_of(
        &self,
        node: NodeId,
        within: Duration,
    ) -> Option<SettingDigests> {
        self.ask(node, Question::Settings, within).await
    }

    /// Returns the Regions that a member hasn't caught up with; `None` unless it serves clients.
    pub(crate) async fn regions_missed_by(
        &self,
        node: NodeId,
        within: Duration,
    ) -> Option<BTreeSet<Region>> {
        self.ask(node, Question::Serving, within).await
    }

    pub(super) fn node_count(&self) -> usize {
        self.node.group().other_members().len() + 1
    }
}

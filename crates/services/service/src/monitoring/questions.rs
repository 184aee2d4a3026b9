//! Questions between the nodes of a Region: audit records, metrics and quotas.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use meridian_audit::search::Filter;
use meridian_consensus::ForwardHandler;
use meridian_model::{AccountId, NodeId, NodeName};
use meridian_monitoring::metrics::Cursors;
use meridian_monitoring::quotas::{Demand, Rate};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::monitoring::Monitoring;

/// A question. New variants go to the end; a node answers an unknown one with nothing.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Question {
    /// The answer is a `Result<Page, String>`.
    Search { filter: Filter, before: Option<u64>, limit: usize },
    /// The answer is an `Exchange`.
    Metrics(Cursors),
    /// For the leader. The answer is true if the request is within the limit.
    Charge { account: AccountId, rate: Rate, limit: u64 },
    /// For the leader. The answer has the share for each demand.
    Divide(Vec<Demand>),
    /// The answer is the fingerprint of the settings.
    Settings,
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
            Question::Search { filter, before, limit } => {
                encoded(&self.search_own_trail(filter, before, limit).await)
            }
            Question::Metrics(cursors) => {
                let read = move |service: &Self| {
                    service.collect_metrics();
                    encoded(&service.local.store.after(&cursors))
                };
                self.node.blocking(self, read).await.ok()?
            }
            Question::Settings => encoded(&self.node.config().monitoring.fingerprint()),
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

    /// Notes the nodes whose settings differ from those of this one, if it is the leader.
    pub(super) async fn compare_settings(&self, within: Duration) {
        let own = self.node.config().monitoring.fingerprint();
        let others =
            self.node.group().other_members().into_iter().filter(|_| self.node.is_leader());
        let differing = others.map(async |node| {
            let other: [u8; 16] = self.ask(node, Question::Settings, within).await?;
            (other != own).then_some(node)
        });
        let differing = join_all(differing).await.into_iter().flatten().collect();
        *self.local.other_settings.lock() = differing;
    }

    pub(super) fn node_count(&self) -> usize {
        self.node.group().other_members().len() + 1
    }
}

//! The HTTP API of faults at a gateway.
//!
//! The gateway gives its faults to the nodes again and again, and a node keeps them only for a few
//! seconds. So a restarted node has them too, and none remains after the gateway is gone.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use http::request::Parts;
use http::{Method, StatusCode};
use meridian_faults::api::{self, Failover, FaultList, ListedFault, Message};
use meridian_faults::recovery::{Question, Recovery};
use meridian_faults::serving::{
    ACTIVE_MAX, LEASE, Refusal, conflict, decode, invalid, json, refuse_other_origins,
};
use meridian_faults::{Fault, Faults, Nodes, Target};
use meridian_model::Region;
use meridian_server::answer::{Answer, message};
use meridian_system::time_text::millis;

use crate::delivery::halting;
use crate::injection::NewGrants;
use crate::node::{Node, RegionNodes, Regions};
use crate::recorder::Recorder;
use crate::recovery::Trial;
use crate::unserved::UnservedCounts;

const SHARING_INTERVAL: Duration = Duration::from_millis(250);

/// The faults of a cluster for tests.
pub struct Control<N> {
    regions: Regions<N>,
    pub(crate) faults: Arc<Faults>,
    pub(crate) recorder: Recorder,
    pub(crate) new_grants: NewGrants,
    pub(crate) unserved: UnservedCounts,
    link_delay: Duration,
    /// Held while faults are changed and shared, so that nodes get the changes in their order.
    sharing: tokio::sync::Mutex<()>,
}

impl<N: Node> Control<N> {
    /// Returns the control of all Regions. `link_delay` is what they simulate without faults.
    #[must_use]
    pub fn new(regions: Regions<N>, faults: Arc<Faults>, link_delay: Duration) -> Self {
        Self {
            regions,
            faults,
            recorder: Recorder::new(),
            new_grants: NewGrants::default(),
            unserved: UnservedCounts::default(),
            link_delay,
            sharing: tokio::sync::Mutex::default(),
        }
    }

    /// Renews the faults of the nodes, and collects their hits. Never returns.
    pub(crate) async fn keep_sharing(&self) {
        loop {
            tokio::time::sleep(SHARING_INTERVAL).await;
            let _in_order = self.sharing.lock().await;
            if !self.faults.list(LEASE).is_empty() {
                self.share().await;
            }
        }
    }

    /// Gives all nodes the faults. Returns the reason of a node that refuses them.
    async fn share(&self) -> Option<String> {
        let mut faults = self.faults.list(LEASE);
        faults.retain(|listed| !listed.fault.kind.is_of_requests());
        let results = join_all(self.regions.nodes().map(|node| node.share(&faults))).await;
        for (number, result) in results.iter().enumerate() {
            self.faults.note_hits(&number.to_string(), result.as_deref().unwrap_or_default());
        }
        results.into_iter().find_map(Result::err)
    }

    pub(crate) async fn respond(&self, parts: &Parts, body: &[u8]) -> Answer {
        let result = async {
            refuse_other_origins(&parts.headers)?;
            let path = parts.uri.path();
            match (&parts.method, path) {
                (&Method::GET, api::FAULTS) => Ok(json(&self.list())),
                (&Method::POST, api::FAULTS) => Ok(json(&self.add(decode(body)?).await?)),
                (&Method::GET, api::UNSERVED) => Ok(json(&self.unserved.list())),
                (&Method::POST, api::TRAFFIC) => Ok(json(&self.recorder.take(decode(body)?))),
                (&Method::POST, api::RECOVERY) => Ok(json(&self.recover(decode(body)?).await?)),
                (&Method::POST, api::FAILOVER) => Ok(json(&self.fail_over(&decode(body)?).await?)),
                (&Method::DELETE, _) => Ok(json(&self.clear(path.strip_prefix("/faults/")).await?)),
                _ => Err((StatusCode::METHOD_NOT_ALLOWED, USAGE.to_owned())),
            }
        };
        result.await.unwrap_or_else(|(status, text)| message(status, &text))
    }

    fn list(&self) -> FaultList {
        let all = self.faults.list(Duration::MAX).into_iter();
        let (faults, ended) = all.partition(|listed| listed.remaining_ms > 0);
        FaultList {
            faults,
            ended,
            link_delay_ms: millis(self.link_delay),
            build: Some(meridian_faults::api::build()),
        }
    }

    async fn add(&self, mut fault: Fault) -> Result<ListedFault, Refusal> {
        fault.check().map_err(invalid)?;
        let _in_order = self.sharing.lock().await;
        if self.faults.active().len() >= ACTIVE_MAX {
            return Err(invalid(format!(
                "{ACTIVE_MAX} faults are already active; clear some first"
            )));
        }
        if let Some(reason) = self.share().await {
            return Err((StatusCode::FORBIDDEN, reason));
        }
        fault.targets_mut().try_for_each(|target| self.resolve(target))?;
        let random = meridian_crypto::random::random_bytes::<4>()
            .map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
        fault.seed.get_or_insert(u32::from_be_bytes(random).into());
        let duration = fault.duration.0;
        let added = self.faults.put(&hex::encode(random), fault, duration);
        self.share().await;
        // with the time that remains now
        Ok(self
            .faults
            .list(Duration::MAX)
            .into_iter()
            .find(|it| it.id == added.id)
            .unwrap_or(added))
    }

    async fn clear(&self, id: Option<&str>) -> Result<FaultList, Refusal> {
        let _in_order = self.sharing.lock().await;
        if !self.faults.clear(id) {
            let text = format!("there is no fault {}", id.unwrap_or_default());
            return Err((StatusCode::NOT_FOUND, text));
        }
        self.share().await;
        Ok(self.list())
    }

    async fn fail_over(&self, failover: &Failover) -> Result<Message, Refusal> {
        if let Failover::Promote { from, .. } = failover {
            self.region(from)?;
        }
        let faults = self.faults.active();
        let region = self.region(failover.region())?;
        let node = region.candidates().find(|node| halting(&faults, *node).is_none());
        let node =
            node.ok_or_else(|| conflict(format!("no node is running in {}", region.region)))?;
        Ok(Message { message: node.fail_over(failover).await.map_err(conflict)? })
    }

    async fn recover(&self, question: Question) -> Result<Recovery, Refusal> {
        let regions = question.regions.iter().map(|region| self.region(region));
        let regions = regions.collect::<Result<Vec<_>, _>>()?;
        let Question { access_key_id, session_token, .. } = question;
        let ledger = self.recorder.finish();
        let trial = Trial { regions, ledger: &ledger, access_key_id, session_token };
        let (batches, callers) = tokio::join!(trial.batches(), trial.callers());
        Ok(Recovery { batches, untried: ledger.untried, callers })
    }

    /// Checks that a target exists, and replaces a leader by its node.
    fn resolve(&self, target: &mut Target) -> Result<(), Refusal> {
        if target.nodes == Nodes::All && self.is_witness(&target.region) {
            return Ok(());
        }
        let nodes = &self.region(&target.region)?.nodes;
        match target.nodes {
            Nodes::All => {}
            Nodes::One(id) => {
                if !nodes.iter().filter_map(Node::name).any(|name| name.node == id) {
                    return Err(invalid(format!(
                        "the gateway doesn't know a node called {target}"
                    )));
                }
            }
            Nodes::Leader => {
                let faults = self.faults.active();
                let leads = |node: &&N| {
                    node.readiness().is_some_and(|it| it.leader)
                        && halting(&faults, *node).is_none()
                };
                let leader = nodes.iter().find(leads).and_then(Node::name);
                let none = || conflict(format!("{} has no leader at the moment", target.region));
                target.nodes = Nodes::One(leader.ok_or_else(none)?.node);
            }
        }
        Ok(())
    }

    fn is_witness(&self, name: &Region) -> bool {
        let mut plans = self.regions.nodes().filter_map(|node| node.readiness()?.failover);
        plans.any(|plan| plan.witness == *name)
    }

    fn region(&self, region: &Region) -> Result<&RegionNodes<N>, Refusal> {
        self.regions.find(region).ok_or_else(|| {
            let known: Vec<&str> = self.regions.0.iter().map(|it| it.region.as_str()).collect();
            invalid(format!("{region} is not one of the Regions {}", known.join(", ")))
        })
    }
}

const USAGE: &str = "use GET, POST or DELETE /faults, or DELETE /faults/ID";

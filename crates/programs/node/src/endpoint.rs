//! Endpoint of a Region for the server: one node, or several of them in turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_aws_protocol::query::{ActionOutput, Form, QueryError};
use meridian_identity::delegation::{Grant, Question};
use meridian_identity::{
    AccessKey, CallContext, Caller, ClaimedCredentials, CredentialFault, CredentialStore,
    VpcEndpoint,
};
use meridian_model::{ErrorCode, NodeName, Operation, Region, Request, ServiceError};
use meridian_server::{Endpoint, FailoverReadiness, NodeReadiness};
use meridian_service::Services;
use meridian_system::workload::{Claim, Lane};
use parking_lot::RwLock;

/// The nodes of one Region that run in this process. Each request goes to the next one.
#[derive(Debug)]
pub struct RegionEndpoint {
    region: Region,
    nodes: Arc<Nodes>,
    /// The only node that gets requests; `None` for all.
    only: Option<NodeName>,
    /// The private endpoint of all requests; `None` for the public endpoint.
    vpc_endpoint: Option<VpcEndpoint>,
}

type NamedServices = Vec<(NodeName, Arc<Services>)>;

/// Nodes, and a counter that selects the next one.
#[derive(Debug, Default)]
struct Nodes {
    known: RwLock<Arc<NamedServices>>,
    next: AtomicUsize,
}

impl RegionEndpoint {
    /// Returns an endpoint of `region` without nodes.
    #[must_use]
    pub fn new(region: Region) -> Self {
        Self { region, nodes: Arc::default(), only: None, vpc_endpoint: None }
    }

    /// Returns a private endpoint of the same nodes. Its name is added to every request.
    #[must_use]
    pub fn with_vpc_endpoint(&self, endpoint: VpcEndpoint) -> Self {
        Self {
            region: self.region.clone(),
            nodes: Arc::clone(&self.nodes),
            only: self.only.clone(),
            vpc_endpoint: Some(endpoint),
        }
    }

    /// Returns an endpoint that sends all requests to one of the nodes.
    #[must_use]
    pub fn of_node(&self, name: NodeName) -> Self {
        Self { nodes: Arc::clone(&self.nodes), only: Some(name), ..Self::new(self.region.clone()) }
    }

    /// Adds a node, or replaces it after a restart.
    pub fn add(&self, name: NodeName, services: Arc<Services>) {
        self.change(|nodes| {
            nodes.retain(|(known, _)| *known != name);
            nodes.push((name, services));
        });
    }

    /// Removes a node, so that it gets no more requests.
    pub fn remove(&self, name: &NodeName) {
        self.change(|nodes| nodes.retain(|(known, _)| known != name));
    }

    fn change(&self, change: impl FnOnce(&mut Vec<(NodeName, Arc<Services>)>)) {
        let mut nodes = self.nodes.known.write();
        let mut changed = Vec::clone(&nodes);
        change(&mut changed);
        *nodes = Arc::new(changed);
    }

    /// Returns the nodes that run.
    #[must_use]
    pub fn nodes(&self) -> Arc<Vec<(NodeName, Arc<Services>)>> {
        Arc::clone(&self.nodes.known.read())
    }

    /// Returns the service of the next node.
    ///
    /// # Errors
    /// If no node runs.
    pub fn next(&self) -> Result<Arc<Services>, ServiceError> {
        let nodes = self.nodes();
        let chosen = if let Some(only) = &self.only {
            nodes.iter().find(|(name, _)| name == only)
        } else {
            let turn = self.nodes.next.fetch_add(1, Ordering::Relaxed);
            turn.checked_rem(nodes.len()).and_then(|turn| nodes.get(turn))
        };
        chosen.map(|(_, services)| services.clone()).ok_or_else(no_node)
    }

    fn context(&self, context: CallContext) -> CallContext {
        CallContext { endpoint: self.vpc_endpoint.clone(), ..context }
    }
}

/// Access keys of identities, from the Regions of this process. Of the nodes of a Region, the one
/// with the newest applied state answers.
#[derive(Debug)]
pub struct IdentityCredentials(Vec<Arc<RegionEndpoint>>);

impl IdentityCredentials {
    /// Uses the Regions behind `endpoints`.
    #[must_use]
    pub fn new(endpoints: Vec<Arc<RegionEndpoint>>) -> Self {
        Self(endpoints)
    }

    fn on_newest_node<T>(
        &self,
        region: &Region,
        lookup: impl FnOnce(&Arc<Services>) -> Result<T, CredentialFault>,
    ) -> Result<T, CredentialFault> {
        let nodes = self
            .0
            .iter()
            .find(|endpoint| endpoint.region == *region)
            .map(|endpoint| endpoint.nodes())
            .ok_or(CredentialFault::Unrecognized)?;
        let newest = match nodes.as_slice() {
            [(_, only)] => Some(only),
            several => several
                .iter()
                .map(|(_, services)| services)
                .max_by_key(|services| services.node.applied_index()),
        };
        newest.map_or(Err(CredentialFault::Unavailable), lookup)
    }
}

impl CredentialStore for IdentityCredentials {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        self.on_newest_node(claimed.region, |services| services.authenticator.lookup(claimed))
    }

    fn principal_for_service(
        &self,
        services: &Caller,
        arn: &str,
        region: &Region,
    ) -> Result<Caller, CredentialFault> {
        self.on_newest_node(region, |node| {
            node.authenticator.principal_for_service(services, arn, region)
        })
    }

    fn note_use(&self, caller: &Caller, service: &'static str, region: &Region) {
        if caller.is_configured() {
            return;
        }
        // Without a running node, the request fails as if it had never arrived.
        let _ = self.on_newest_node(region, |node| {
            node.authenticator.note_use(caller, service);
            Ok(())
        });
    }
}

impl Endpoint for RegionEndpoint {
    /// The nodes of one process have the same request threads, so they count as one here.
    fn claim(&self, caller: &Caller) -> Result<Claim, ServiceError> {
        let nodes = self.nodes();
        let (_, first) = nodes.first().ok_or_else(no_node)?;
        Ok(first.node.claim(caller, Lane::Requests))
    }

    fn region(&self) -> &Region {
        &self.region
    }

    /// Of several nodes in one process, the newest has every acknowledged change already.
    fn await_access_keys(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            match self.nodes().as_slice() {
                [(_, only)] => only.node.catch_up_before_refusal().await,
                _ => true,
            }
        })
    }

    fn call(
        &self,
        context: CallContext,
        request: Request,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        async move { self.next()?.kms.call(self.context(context), request).await }.boxed()
    }

    fn query(
        &self,
        context: CallContext,
        service: meridian_aws_protocol::sigv4::Service,
        form: Form,
    ) -> BoxFuture<'_, Result<ActionOutput, QueryError>> {
        async move { self.next()?.iam.query(self.context(context), service, form).await }.boxed()
    }

    fn call_monitoring(
        &self,
        context: CallContext,
        call: meridian_monitoring::MonitoringCall,
    ) -> BoxFuture<'_, Result<serde_json::Value, ServiceError>> {
        async move { self.next()?.console.call_monitoring(self.context(context), call).await }
            .boxed()
    }

    fn answer_question(
        &self,
        context: CallContext,
        question: Question,
    ) -> BoxFuture<'_, Result<Grant, ServiceError>> {
        async move { self.next()?.console.answer_question(self.context(context), question).await }
            .boxed()
    }

    fn notification_certificate(&self) -> Option<String> {
        self.nodes().iter().find_map(|(_, services)| services.monitoring.notification_certificate())
    }

    fn authenticate_web_identity<'a>(
        &'a self,
        form: &'a Form,
    ) -> BoxFuture<'a, Result<Caller, QueryError>> {
        async move { self.next()?.iam.authenticate_web_identity(form).await }.boxed()
    }

    fn record_refusal<'a>(
        &'a self,
        context: &'a CallContext,
        operation: Operation,
        error: &'a ServiceError,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        async move {
            self.next()?.node.record_refusal(&self.context(context.clone()), operation, error).await
        }
        .boxed()
    }

    fn count_refusal(
        &self,
        caller: &Caller,
        operation: Operation,
        error: ErrorCode,
        started: Instant,
    ) {
        if let Some((_, first)) = self.nodes().first() {
            first.monitoring.count_refusal(caller.account, operation, error, started);
        }
    }

    fn is_changed_by(&self, request: &Request) -> bool {
        meridian_service::can_change(request)
    }

    fn readiness(&self) -> Vec<NodeReadiness> {
        let nodes = self.nodes();
        nodes.iter().map(|(name, services)| readiness(name, services)).collect()
    }
}

/// Returns the state of a node for `/readyz`.
#[must_use]
pub fn readiness(name: &NodeName, services: &Services) -> NodeReadiness {
    let readiness = services.node.readiness();
    let (term, identity_home) = services.node.known_home().unzip();
    let (home_moves, home_hand_overs) = term.unwrap_or_default();
    NodeReadiness {
        node: name.to_string(),
        ready: readiness.is_ready_for_clients(),
        sealed: readiness.is_sealed,
        leader_known: readiness.has_leader,
        fresh: readiness.is_fresh,
        recording: readiness.can_record,
        superseded: readiness.is_superseded,
        removed: readiness.is_removed,
        certificate_expired: readiness.has_expired_certificate,
        greeted: readiness.has_greeted,
        leader: services.node.is_leading(),
        identity_home,
        home_moves,
        home_hand_overs,
        failover: services
            .node
            .protection()
            .map(|(witness, protected)| FailoverReadiness { witness, protected }),
    }
}

fn no_node() -> ServiceError {
    ServiceError::new(
        ErrorCode::ServiceUnavailable,
        "No node is running in this Region. Try again.",
    )
}

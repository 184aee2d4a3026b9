//! Handles the HTTP requests of one port of a gateway.

use std::convert::identity;
use std::sync::Arc;

use bytes::Bytes;
use http::header::USER_AGENT;
use http::request::Parts;
use http_body_util::BodyExt as _;
use meridian_faults::ActiveFault;
use meridian_faults::api::PROBE_AGENT;
use meridian_faults::traffic::Reply;
use meridian_server::answer::{Answer, error_for, refuse_faults};
use meridian_server::body::{self, BodyMemory, BodySource};
use meridian_server::health::{self, Readiness};
use meridian_server::other_services::{is_for_kms, refusal_with_advice};
use meridian_server::{Connection, Handler, Limits, cors, is_about_faults, tls};
use meridian_system::metrics::{Metrics, Reader};
use prometheus_client::metrics::gauge::Gauge;

use crate::call::{Destination, RoutingFacts};
use crate::control::Control;
use crate::delivery::{Counters, Delivery, halting};
use crate::injection::{self, Fate, NewGrants};
use crate::node::{Condition, Node, RegionNodes, Regions, Request};
use crate::observation::{self, Fields};
use crate::upstream;

const NO_UPSTREAM: &str = " To forward other services to an emulator, use --upstream.";

/// The settings of a gateway.
pub struct Settings<N> {
    /// Its nodes; at least one Region.
    pub regions: Regions<N>,
    /// The faults, in a cluster for tests.
    pub control: Option<Arc<Control<N>>>,
    /// True if CloudFormation runs in front of it.
    pub serves_stacks: bool,
    /// The limits for clients.
    pub limits: Limits,
    /// The content of `/metrics`.
    pub metrics: Metrics,
}

/// Sends each request to a node of its Region.
pub struct Gateway<N> {
    settings: Settings<N>,
    body_memory: BodyMemory,
    pub(crate) counters: Counters,
    /// When the gateway's certificate expires, in seconds since 1970; 0 without TLS.
    pub(crate) certificate_expiry: Gauge,
}

impl<N: Node> Gateway<N> {
    /// Returns a gateway.
    ///
    /// # Panics
    /// If there is no Region.
    #[must_use]
    pub fn new(settings: Settings<N>) -> Self {
        assert!(!settings.regions.0.is_empty(), "a gateway needs a Region");
        let body_memory = BodyMemory::new(&settings.limits);
        Self {
            settings,
            body_memory,
            counters: Counters::default(),
            certificate_expiry: Gauge::default(),
        }
    }

    async fn respond(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        let Settings { limits, control, .. } = &self.settings;
        if control.is_some()
            && let Some(refusal) = refusal_with_advice(parts, NO_UPSTREAM)
        {
            body::skip(body, limits).await;
            return Some(refusal);
        }
        let body = match body::read(body, limits, &self.body_memory).await {
            Ok(body) => body,
            Err(error) => return Some(error_for(parts, &error.to_service_error(limits))),
        };
        if let Some(page) = self.own_page(parts) {
            return Some(page);
        }
        if is_about_faults(parts.uri.path()) {
            let Some(control) = control else {
                return Some(refuse_faults("this gateway; start it with --danger-allow-faults"));
            };
            return Some(Box::pin(control.respond(parts, &body.bytes)).await);
        }
        let call = RoutingFacts::of(parts, &body.bytes);
        let request =
            Request { connection, parts, body: &body.bytes, is_repeatable: call.is_repeatable };
        self.forward(&call, request).await
    }

    fn own_page(&self, parts: &Parts) -> Option<Answer> {
        if !health::answers(&parts.method) {
            return None;
        }
        match parts.uri.path() {
            "/healthz" => Some(health::healthz()),
            "/readyz" => Some(self.readiness_page(identity)),
            "/readyz/any" => Some(self.readiness_page(Readiness::of_any)),
            "/readyz/home" => Some(self.readiness_page(Readiness::of_home)),
            "/metrics" => Some(health::metrics(&self.settings.metrics, Reader::Public)),
            upstream::HEALTH_PATH if self.settings.control.is_some() => {
                Some(upstream::health::page(&[], self.settings.serves_stacks))
            }
            _ => None,
        }
    }

    /// Probes rarely verify the certificate, but clients do.
    fn readiness_page(&self, select: fn(Readiness) -> Readiness) -> Answer {
        let nodes = select(self.readiness(&self.faults()));
        let expires_at = self.certificate_expiry.get();
        let certificate_expired = expires_at != 0 && tls::has_expired(expires_at);
        let ready = nodes.ready && !certificate_expired;
        Readiness { ready, certificate_expired, ..nodes }.answer()
    }

    async fn forward(&self, call: &RoutingFacts, request: Request<'_>) -> Option<Answer> {
        let faults = self.faults();
        let region = self.region_for(&call.destination, &faults);
        let delivery = Delivery { region, request, faults: &faults, counters: &self.counters };
        let Some(control) = &self.settings.control else { return Some(delivery.run().await) };
        let watched = is_for_kms(request.parts).then(|| control.unserved.watch(&region.region));
        let answer = if faults.is_empty() && !control.recorder.is_on() {
            Some(delivery.run().await)
        } else {
            Box::pin(self.forward_in_test(control, call, &delivery)).await
        };
        if let Some(watched) = watched {
            watched.end_with(answer.as_ref());
        }
        answer
    }

    /// Applies the faults of requests, and counts the request.
    async fn forward_in_test(
        &self,
        control: &Control<N>,
        call: &RoutingFacts,
        delivery: &Delivery<'_, N>,
    ) -> Option<Answer> {
        let Some((operation, work)) = call.operation else { return Some(delivery.run().await) };
        let parts = delivery.request.parts;
        let region = &delivery.region.region;
        let is_recorded = control.recorder.is_on() && !is_probe(parts);
        let mut recording = is_recorded.then(|| {
            let meant_for = match &call.destination {
                Destination::Region(named) => named,
                Destination::Home | Destination::HomeFirst => region,
            };
            control.recorder.begin(operation, work, meant_for, delivery.request)
        });
        let fate = injection::apply(delivery.faults, parts, region, operation).await;
        let is_answered = match fate {
            Fate::Delivered => true,
            Fate::Unanswered => false,
            Fate::Reset => {
                delivery.request.connection.reset_on_close();
                return None;
            }
            Fate::Refused(answer) => {
                // Whatever its code is, the error of a fault is no decision of the service.
                let reply = observation::reply(answer.status(), body_of(&answer).await);
                if let Some(recording) = recording.as_mut().filter(|_| reply == Reply::Throttled) {
                    recording.end_with(reply, Fields::default());
                }
                return Some(*answer);
            }
        };
        // Faults may have begun or ended while the request has hung.
        let faults = &self.faults();
        let grant_delay = NewGrants::delay(faults, region).filter(|_| !is_probe(parts));
        let with_grants = grant_delay.map(|delay| control.new_grants.named_in(parts, delay));
        let request = Request { parts: with_grants.as_ref().unwrap_or(parts), ..delivery.request };
        let answer = Delivery { request, faults, ..*delivery }.run().await;
        if !is_answered {
            return None;
        }
        if recording.is_some() || grant_delay.is_some() {
            let body = body_of(&answer).await;
            let response = Fields::of(&body);
            if let Some(grant_id) = response.grant_id.as_ref().filter(|_| grant_delay.is_some()) {
                control.new_grants.note(grant_id);
            }
            if let Some(recording) = &mut recording {
                recording.end_with(observation::reply(answer.status(), body), response);
            }
        }
        Some(answer)
    }

    /// Returns the Region for a request. Any Region explains that it is not the right one.
    fn region_for(
        &self,
        destination: &Destination,
        faults: &[Arc<ActiveFault>],
    ) -> &RegionNodes<N> {
        let regions = &self.settings.regions;
        let home = || regions.find(self.readiness(faults).home()?);
        let is_ready = |region: &&RegionNodes<N>| {
            let is_ready =
                |it: &N| it.condition() == Condition::Ready && halting(faults, it).is_none();
            region.nodes.iter().any(is_ready)
        };
        let any_ready = || regions.0.iter().map(Arc::as_ref).find(is_ready);
        let found = match destination {
            Destination::Region(region) => regions.find(region).or_else(any_ready),
            Destination::Home => home().or_else(any_ready),
            Destination::HomeFirst => home().filter(is_ready).or_else(any_ready).or_else(home),
        };
        found.unwrap_or(&regions.0[0])
    }

    fn faults(&self) -> Vec<Arc<ActiveFault>> {
        self.settings.control.as_ref().map_or_else(Vec::new, |control| control.faults.active())
    }

    fn readiness(&self, faults: &[Arc<ActiveFault>]) -> Readiness {
        self.settings.regions.readiness(|node| halting(faults, node).is_none())
    }
}

impl<N: Node> Handler for Gateway<N> {
    fn limits(&self) -> &Limits {
        &self.settings.limits
    }

    fn metrics(&self) -> Option<&Metrics> {
        Some(&self.settings.metrics)
    }

    async fn answer(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        let mut answer = self.respond(connection, parts, body).await?;
        if parts.uri.path() == "/" && !answer.status().is_success() {
            cors::allow(&parts.headers, answer.headers_mut());
        }
        Some(answer)
    }
}

/// Returns whether a request is a probe or a health check, which tests don't count.
fn is_probe(parts: &Parts) -> bool {
    let agent = parts.headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.contains(PROBE_AGENT))
}

async fn body_of(answer: &Answer) -> Bytes {
    let Ok(body) = answer.body().clone().collect().await;
    body.to_bytes()
}

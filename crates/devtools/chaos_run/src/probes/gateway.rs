//! Collects what the gateway knows: the application's requests, the leaders, and IAM's home.

use std::time::Duration;

use meridian_faults::api::Traffic;
use meridian_server::health::Readiness;
use meridian_system::time_text::millis;
use tokio_util::sync::CancellationToken;

use super::log::Log;
use super::pace::Pace;
use crate::cluster::Access;

pub(super) async fn watch(access: &Access, log: &Log<'_>, end: &CancellationToken) {
    let mut pace = Pace::slow(end);
    let mut offset_ms = None;
    let mut goes_on = true;
    while goes_on {
        goes_on = pace.next().await;
        let traffic = access.gateway.traffic().await.ok();
        if !traffic.as_ref().is_some_and(|traffic| traffic.is_complete) {
            log.blind_since.set(log.blind_since.get().or(Some(log.now())));
            offset_ms = None; // the gateway may have been restarted
        }
        if let Some(traffic) = traffic {
            let offset_ms = *offset_ms.insert(best_offset(offset_ms, log.now(), traffic.now_ms));
            note_requests(traffic, offset_ms, log);
        }
        if let Ok(readiness) = access.gateway.get::<Readiness>("/readyz").await {
            note_roles(&readiness, log);
        }
    }
}

/// Returns how far the run's clock is ahead of the gateway's. Every response is late by an unknown
/// time, so the smallest difference is the best estimate.
fn best_offset(known_ms: Option<i64>, now: Duration, gateway_ms: u64) -> i64 {
    let difference = millis(now).cast_signed() - gateway_ms.cast_signed();
    known_ms.map_or(difference, |known_ms| known_ms.min(difference))
}

fn note_requests(traffic: Traffic, offset_ms: i64, log: &Log<'_>) {
    let Traffic { mut ended, mut pending, .. } = traffic;
    for (_, burst) in ended.iter_mut().chain(&mut pending) {
        *burst = burst.shifted(offset_ms);
    }
    log.timeline().note_application(ended, pending);
}

fn note_roles(readiness: &Readiness, log: &Log<'_>) {
    let mut timeline = log.timeline();
    for region in &readiness.regions {
        if let Some(leader) = region.nodes.iter().find(|node| node.leader && node.ready) {
            let number = leader.node.rsplit('/').next().unwrap_or_default();
            timeline.note_leader(region.region.as_str(), &format!("node {number}"), log.now());
            let mut unprotected = log.unprotected.borrow_mut();
            if leader.failover.as_ref().is_some_and(|plan| !plan.protected) {
                unprotected.insert(region.region.clone());
            } else {
                unprotected.remove(&region.region);
            }
        }
        if region.ready && readiness.home() == Some(&region.region) {
            timeline.note_home(region.region.as_str(), log.now());
        }
    }
}

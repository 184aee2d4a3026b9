//! Monitoring of a node and its Region: log messages about changes, and gauges.
//!
//! Gauges are computed when Prometheus reads the metrics. The keys of the Region are counted in the
//! background, because that takes longer.

use futures::future::BoxFuture;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_api_types::admin::FailoverStatus;
use meridian_consensus::{GroupStatus, MemberStatus};
use meridian_failover::Gaps;
use meridian_state::RegionState;
use meridian_system::pace::paced;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, MissedTickBehavior};

use crate::admin::Admin;
use crate::admin::risks::{Kind, Situation};
use crate::admin::state_log::{Observation, StateLog};
use crate::admin::status::PendingCounts;

/// Interval between two observations of the node.
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum interval between two counts of pending changes.
const COUNT_EVERY: Duration = Duration::from_secs(15);

/// Monitor of one node.
#[derive(Clone, Debug)]
pub struct Monitor {
    admin: Weak<Admin>,
    pending: Arc<Mutex<PendingCounts>>,
    gaps: Arc<Mutex<Gaps>>,
}

impl Monitor {
    /// Returns a monitor for the node of `admin`, which it does not keep alive.
    #[must_use]
    pub fn new(admin: &Arc<Admin>) -> Self {
        Self { admin: Arc::downgrade(admin), pending: Arc::default(), gaps: Arc::default() }
    }

    /// Adds the gauges of the node to `registry`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
    }

    /// Logs changes until the node is dropped.
    #[must_use]
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Some(mut log) = self.admin.upgrade().map(|admin| StateLog::new(admin.node.state()))
            else {
                return;
            };
            let mut looks = tokio::time::interval(paced(OBSERVATION_INTERVAL));
            looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut counted: Option<(Instant, u64)> = None;
            loop {
                looks.tick().await;
                let Some(admin) = self.admin.upgrade() else { return };
                let state = admin.node.state();
                let applied = admin.node.applied_index();
                let is_due = counted.is_none_or(|(at, index)| {
                    index != applied && at.elapsed() >= paced(COUNT_EVERY)
                });
                if is_due && admin.node.is_leader() {
                    self.count(Arc::clone(&state)).await;
                    counted = Some((Instant::now(), applied));
                }
                admin.observe_links();
                log.log_changes(observe(&admin, state, self.pending()));
            }
        })
    }

    fn pending(&self) -> PendingCounts {
        *self.pending.lock()
    }

    async fn count(&self, state: Arc<RegionState>) {
        let counted =
            tokio::task::spawn_blocking(move || (PendingCounts::of(&state), Gaps::of(&state)))
                .await;
        if let Ok((counted, gaps)) = counted {
            *self.gaps.lock() = gaps;
            *self.pending.lock() = counted;
        }
    }
}

fn observe(admin: &Admin, state: Arc<RegionState>, pending: PendingCounts) -> Observation {
    let GroupStatus { leadership, has_quorum, members, last_log_index, .. } =
        admin.node.group().status();
    Observation {
        leader: leadership.leader.filter(|_| has_quorum).map(|node| node.0),
        term: leadership.term,
        is_leader: leadership.is_leader,
        members,
        last_log_index,
        pending,
        state,
    }
}

impl Collector for Monitor {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(admin) = self.admin.upgrade() else { return Ok(()) };
        encode_node(&mut encoder, &admin)?;
        let status = admin.node.group().status();
        encode_raft(&mut encoder, &status)?;
        if status.leadership.is_leader {
            encode_members(&mut encoder, &status)?;
        }
        if admin.node.is_leader() {
            encode_region(&mut encoder, &admin, self.pending())?;
            encode_risks(&mut encoder, &admin.situation(&status))?;
            let gaps = self.gaps.lock().clone();
            if let Ok(failover) = admin.node.failover() {
                encode_failover(&mut encoder, &failover.status(gaps))?;
            }
        }
        Ok(())
    }
}

/// Encodes the conditions that `/readyz` checks, one gauge each.
fn encode_node(encoder: &mut DescriptorEncoder<'_>, admin: &Admin) -> fmt::Result {
    let readiness = admin.node.readiness();
    for (name, help, value) in [
        ("ready", "1 if the node can serve every request", readiness.is_ready_for_clients()),
        ("sealed", "1 if the node is sealed and has no root key", readiness.is_sealed),
        ("leader_known", "1 if the node knows its Region's leader", readiness.has_leader),
        (
            "state_fresh",
            "1 if the node has heard from the leader within max_staleness",
            readiness.is_fresh,
        ),
        ("audit_writable", "1 if audit records can be written", readiness.can_record),
    ] {
        gauge(encoder, name, help, &i64::from(value))?;
    }
    Ok(())
}

fn encode_raft(encoder: &mut DescriptorEncoder<'_>, status: &GroupStatus) -> fmt::Result {
    for (name, help, value) in [
        (
            "raft_quorum",
            "1 if the node can reach a leader that has a majority",
            u64::from(status.has_quorum),
        ),
        ("raft_leader", "1 if this node is the leader", u64::from(status.leadership.is_leader)),
        (
            "raft_term",
            "Latest Raft term that the node has seen; each election starts a new term",
            status.leadership.term,
        ),
        ("raft_last_log_index", "Index of the last log entry", status.last_log_index),
        (
            "raft_committed_index",
            "Index of the last log entry that the node knows to be committed",
            status.committed_index,
        ),
        ("raft_applied_index", "Index of the last applied log entry", status.applied_index),
        (
            "raft_snapshot_index",
            "Index of the last log entry in the latest snapshot",
            status.snapshot_index,
        ),
    ] {
        gauge(encoder, name, help, &count(value))?;
    }
    Ok(())
}

/// Encodes the leader's data about each member.
fn encode_members(encoder: &mut DescriptorEncoder<'_>, status: &GroupStatus) -> fmt::Result {
    type Value = fn(&GroupStatus, &MemberStatus) -> Option<f64>;
    let gauges: [(&str, &str, Value); 4] = [
        (
            "raft_member_last_contact_seconds",
            "Time since a node last responded to the leader",
            |_, member| member.last_contact.map(|age| age.as_secs_f64()),
        ),
        (
            "raft_member_lag_entries",
            "Number of log entries by which a node lags behind the leader",
            |status, member| {
                member
                    .matched_index
                    .map(|matched| as_f64(status.last_log_index.saturating_sub(matched)))
            },
        ),
        ("raft_member_diverged", "1 if a node's state differs from the majority's", |_, member| {
            member.report.as_ref().map(|report| f64::from(u8::from(report.has_diverged)))
        }),
        (
            "clock_ahead_seconds",
            "Offset of a node's clock from the Region's time; positive if the node is ahead",
            |_, member| {
                let ahead = member.clock_ahead_ms?;
                Some(
                    as_f64(ahead.unsigned_abs()).copysign(if ahead < 0 { -1.0 } else { 1.0 }) / 1e3,
                )
            },
        ),
    ];
    for (name, help, value) in gauges {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for member in &status.members {
            if let Some(value) = value(status, member) {
                family
                    .encode_family(&[("member", member.node.to_string())])?
                    .encode_gauge(&value)?;
            }
        }
    }
    Ok(())
}

fn encode_backups(
    encoder: &mut DescriptorEncoder<'_>,
    admin: &Admin,
    state: &RegionState,
) -> fmt::Result {
    let now = admin.node.now();
    let backup = state.last_backup().map(|backup| backup.at);
    let mut age = now.since(backup.or_else(|| state.usage_tracked_since()).unwrap_or(now));
    if let Some(continuous) = admin.node.continuous_backup() {
        let at_risk = Duration::from_millis(continuous.at_risk_ms);
        age = age.min(at_risk);
        let about = "Age of the oldest change that would be lost together with the Region's disks";
        gauge(encoder, "backup_at_risk_seconds", about, &at_risk.as_secs_f64())?;
        let about = "Keys that could lose key material together with the Region's disks";
        gauge(encoder, "backup_at_risk_keys", about, &(continuous.keys_at_risk as u64))?;
    }
    let about = "Age of the last backup, or of the Region if it has no backup";
    gauge(encoder, "backup_age_seconds", about, &age.as_secs_f64())
}

/// Encodes the gauges of the whole Region. Only the leader exports them.
fn encode_region(
    encoder: &mut DescriptorEncoder<'_>,
    admin: &Admin,
    pending: PendingCounts,
) -> fmt::Result {
    let state = admin.node.state();
    let now = admin.node.now();
    let held = state.deletions_held_until(now).map_or(0.0, |until| until.since(now).as_secs_f64());
    gauge(
        encoder,
        "deletions_held_seconds",
        "Time until key deletions resume after a clock error or an outage",
        &held,
    )?;
    encode_backups(encoder, admin, &state)?;
    let lost = state.lost_change_count() + state.lost_identities().len();
    for (name, help, value) in [
        ("keys", "Number of keys in the Region", state.total_keys()),
        (
            "pending_primary_changes",
            "Primary Region changes that the new primary hasn't confirmed yet",
            pending.primaries,
        ),
        (
            "pending_rotations",
            "Key rotations that other Regions haven't confirmed yet",
            pending.rotations,
        ),
        (
            "pending_replicas",
            "New replicas that other Regions haven't confirmed yet",
            pending.replicas,
        ),
        (
            "lost_changes",
            "Changes made in this Region that were lost in a forced failover and are still on \
             record",
            lost,
        ),
    ] {
        gauge(encoder, name, help, &i64::try_from(value).unwrap_or(i64::MAX))?;
    }
    Ok(())
}

fn encode_risks(encoder: &mut DescriptorEncoder<'_>, situation: &Situation<'_>) -> fmt::Result {
    let help = "1 if the status shows this kind of risk";
    let mut family = encoder.encode_descriptor("risk", help, None, MetricType::Gauge)?;
    for kind in Kind::ALL {
        let value = i64::from(kind.find(situation).is_some());
        family.encode_family(&[("kind", kind.label())])?.encode_gauge(&value)?;
    }
    Ok(())
}

fn encode_failover(encoder: &mut DescriptorEncoder<'_>, status: &FailoverStatus) -> fmt::Result {
    let plan = status.plan.as_ref();
    let help = "1 for the failover plan's current state, which is none if there is no plan";
    let mut family = encoder.encode_descriptor("failover_state", help, None, MetricType::Gauge)?;
    for state in ["paired", "alone", "replaced"] {
        let value = i64::from(plan.is_some_and(|plan| plan.state == state));
        family.encode_family(&[("state", state)])?.encode_gauge(&value)?;
    }
    let skipped = status.standby_for.iter().map(|it| it.skipped_roles.count).sum();
    for (name, help, value) in [
        (
            "failover_protected",
            "1 if the standby would take over when this Region is lost",
            usize::from(status.is_protected),
        ),
        (
            "failover_witness_unreachable",
            "1 if the Region has a failover plan but can't reach its witness",
            usize::from(plan.is_some_and(|plan| !plan.reaches_witness)),
        ),
        (
            "failover_uncovered_keys",
            "Multi-Region primary keys without a replica in the standby",
            plan.map_or(0, |plan| plan.uncovered_keys.count),
        ),
        (
            "failover_skipped_roles",
            "Number of primary keys and identity homes that this Region would skip in a takeover",
            skipped,
        ),
    ] {
        gauge(encoder, name, help, &i64::try_from(value).unwrap_or(i64::MAX))?;
    }
    let takeovers = status.standby_for.iter().map(|it| it.takeovers).sum();
    for (name, help, value) in [
        (
            "failover_takeovers",
            "Takeovers by this Region under its current failover plans",
            takeovers,
        ),
        (
            "failover_refused_decisions",
            "Witness decisions that were rejected as forged, replayed or outdated",
            status.refused_decisions,
        ),
    ] {
        gauge(encoder, name, help, &count(value))?;
    }
    Ok(())
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: &impl EncodeGaugeValue,
) -> fmt::Result {
    encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(value)
}

#[allow(clippy::cast_precision_loss)] // exact up to 2^53
fn as_f64(value: u64) -> f64 {
    value as f64
}

fn count(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

//! Status of a Region: its nodes, its links, pending changes and lost changes.
//!
//! Every node can report it. The leader's report is preferred, because only the leader has links.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_api_types::admin::{
    GrantScope, Health, IncomingLink, KeyAccess, KeySetLag, KeySetStatus, LISTED_MAX, Lag, Link,
    Listed, Operator, OutgoingLink, PendingPrimary, PendingVersion, RegionStatus, ReservedReplica,
};
use meridian_consensus::{GroupStatus, MemberStatus, Surveyed};
use meridian_failover::{Gaps, members};
use meridian_model::{
    ErrorCode, KeyId, KeyState, MultiRegionKeyType, NodeId, ServiceError, Timestamp,
};
use meridian_replication::{
    IncomingStatus, KeyLag, LinkProblem, LinkStatus, OutgoingStatus, Replicator,
};
use meridian_state::operator::advice::Advice;
use meridian_state::{Epoch, KeyRecord, RegionState, ReplicaStatus};

use crate::admin::failover::{key_set_progress, lost_identity, lost_key_change};
use crate::admin::identity_home::identity_status;
use crate::admin::quorum::quorum_status;
use crate::admin::recovery::recovery_status;
use crate::admin::risks::{Findings, LateDeletions, SetAside, Situation};
use crate::admin::{Admin, no_leader};
use crate::exclusion::shows_removal;
use crate::kms::operations::{grants, policies};

impl Admin {
    /// Returns the status of the Region, according to this node.
    pub(crate) async fn region_status(&self) -> RegionStatus {
        self.compare_nodes().await;
        if let Some(streams) = self.node.backup_streams() {
            streams.settle().await;
        }
        let mut group = self.node.group().status();
        let survey =
            if leader(&group).is_none() { Some(self.node.group().survey().await) } else { None };
        let no_leader = survey.as_ref().map(|survey| self.complete_members(&mut group, survey));
        let mut nodes = members(&group);
        for own in nodes.iter_mut().filter(|member| member.node == group.name.node.0) {
            own.is_excluded = survey.as_ref().is_some_and(shows_removal);
        }
        let state = self.node.state();
        let mut status = RegionStatus {
            region: group.name.region.clone(),
            cluster_id: self.node.replicator().map(|links| links.cluster_id().to_owned()),
            answered_by: group.name.node.0,
            leader: leader(&group),
            no_leader,
            term: group.leadership.term,
            identity_home: state.identities().regions().map(|regions| regions.home.clone()),
            identities: identity_status(&state),
            key_sets: key_set_progress(&state),
            deletions_held_until_ms: state
                .deletions_held_until(self.node.now())
                .map(Timestamp::as_millis),
            keys: state.total_keys(),
            nodes,
            links: self
                .node
                .replicator()
                .map(|links| links.status().iter().map(|one| link(&state, one)).collect())
                .unwrap_or_default(),
            pending_primaries: Listed::default(),
            pending_rotations: Listed::default(),
            reserved_replicas: Listed::default(),
            replicas_of: BTreeMap::new(),
            lost_changes: Listed {
                count: state.lost_change_count(),
                first: state
                    .lost_changes()
                    .rev()
                    .take(LISTED_MAX)
                    .map(|lost| lost_key_change(lost.as_ref()))
                    .collect(),
            },
            lost_identities: Listed {
                count: state.lost_identities().len(),
                first: state
                    .lost_identities()
                    .rev()
                    .take(LISTED_MAX)
                    .map(|lost| lost_identity(lost.as_ref()))
                    .collect(),
            },
            set_aside_changes: state.set_aside().len(),
            format: Some(state.format()),
            recovery: recovery_status(&state, &self.node),
            quorum: quorum_status(&state, self.node.now(), self.weaker_regions()),
            failover: self.node.failover().ok().map(|failover| failover.status(Gaps::of(&state))),
            risks: self.situation(&group).risks(),
            advice: self.advice(),
            asked_node: None,
        };
        state.keys().for_each(|key| add_key(&mut status, &state, key));
        status
    }

    /// Completes `group` with the responses of its members, and returns why it has no leader.
    fn complete_members(
        &self,
        group: &mut GroupStatus,
        survey: &BTreeMap<NodeId, Surveyed>,
    ) -> String {
        for member in &mut group.members {
            if let Some(Surveyed::Answers { report, .. }) = survey.get(&member.node) {
                member.last_contact = Some(Duration::ZERO);
                member.report = report.as_deref().cloned();
            }
        }
        let voters = group.members.iter().filter(|member| member.is_voter);
        let voters = voters.map(|member| member.node).collect();
        no_leader::explain(group.name.node, self.node.state().format(), &voters, survey)
    }

    /// Returns the facts from which risks follow.
    pub(super) fn situation<'a>(&self, group: &'a GroupStatus) -> Situation<'a> {
        let state = self.node.state();
        Situation {
            node: group.name.node,
            now: self.node.now(),
            has_leader: leader(group).is_some(),
            members: &group.members,
            is_converted: state.is_converted(),
            is_changing_voters: group.is_changing_voters,
            configured: self.node.group().configured_members(),
            backup_age: state.last_backup().map(|backup| self.node.now().since(backup.at)),
            continuous_backup: self.node.continuous_backup(),
            awaited: state.last_restore().map(|it| it.awaited.clone()).unwrap_or_default(),
            found: self.findings(&state, group),
        }
    }

    fn findings(&self, state: &RegionState, group: &GroupStatus) -> Findings {
        let has_other_recovery_key = |member: &&MemberStatus| {
            let own = member.report.as_ref().and_then(|report| report.facts.recovery_key.as_ref());
            own.is_some_and(|own| !state.knows_recovery_key(own))
        };
        let with_unknown_key: Vec<_> =
            group.members.iter().filter(has_other_recovery_key).map(|it| it.node).collect();
        // If all nodes have the same new key, the leader is about to store it.
        let files =
            group.members.iter().filter_map(|it| it.report.as_ref()?.facts.recovery_key.as_ref());
        let is_being_stored =
            state.takes_recovery_key_from_files() && files.collect::<BTreeSet<_>>().len() <= 1;
        let links = self.node.replicator().map(Replicator::status).unwrap_or_default();
        let is_blocked = |link: &LinkStatus| {
            let problem = link.outgoing.problem.as_ref();
            problem.is_some_and(LinkProblem::needs_operator) && !state.awaits(&link.peer)
        };
        let blocked_links: Vec<_> =
            links.into_iter().filter(is_blocked).map(|link| link.peer).collect();
        let mut links_down = self.observe_links();
        // These have risks of their own, which name the remedy.
        links_down.retain(|peer| !blocked_links.contains(peer) && !state.awaits(peer));
        let behind = self.node.start().behind().into_iter().filter(|peer| !state.awaits(peer));
        Findings {
            behind: behind.collect(),
            is_catching_up: self.node.is_catching_up(),
            is_held: state.other_regions().any(|peer| state.is_held_for(peer)),
            successor: self.node.group().successor(),
            is_restored: state.last_restore().is_some(),
            nodes_of_other_groups: self.node.group().nodes_of_other_groups(),
            missing_changes: state.missing_changes().len(),
            first_missing_change: state.missing_changes().next().map(|(_, text)| text.clone()),
            advice: Advice::of(state),
            set_aside: SetAside::of(state),
            late_deletions: LateDeletions::of(state),
            awaits_sets_from: state.awaits_sets_from(),
            admission_obstacle: self.admission_obstacle(state),
            weaker_regions: self.weaker_regions(),
            other_settings: self.nodes_with_other_settings(),
            other_region_settings: self.regions_with_other_settings(),
            overruled_settings: self.node.overruled_settings(),
            suspended_accounts: self.node.configuration().suspended_accounts.clone(),
            exclusion: self.node.exclusion(),
            unfinished_removal: state.unfinished_removal(),
            awaits_session_key_from: state.awaits_session_key_from().cloned(),
            other_recovery_key: if is_being_stored { Vec::new() } else { with_unknown_key },
            no_takeover: self.plan_blocker(),
            plan: self.node.failover().ok().and_then(|own| own.status(Gaps::default()).plan),
            blocked_links,
            links_down,
            data_losses: state.data_losses().cloned().collect(),
        }
    }

    /// Returns the reason why a plan that is wanted would not work now.
    fn plan_blocker(&self) -> Option<String> {
        let failover = self.node.failover().ok()?;
        let state = self.node.state();
        let is_first_due =
            state.own_plan().is_none() && self.node.configuration().first_plan.is_some();
        let is_wanted =
            state.active_plan().is_some() || state.interrupted_plan().is_some() || is_first_due;
        failover.blocker().filter(|_| is_wanted)
    }

    fn advice(&self) -> Vec<String> {
        let is_advised = self.node.cluster_regions().regions.len() > 1
            && !self.node.state().requires_signed_promotions();
        let text = "set [admin] require_approvals in every Region, so that no single Region can \
                    take over the keys and identities of the others";
        Vec::from_iter(is_advised.then(|| text.to_owned()))
    }

    /// Returns the status of the set `key_id`.
    pub(crate) fn key_set_status(
        &self,
        operator: &Operator,
        key_id: &str,
    ) -> Result<KeySetStatus, ServiceError> {
        let state = self.node.state();
        let parsed: Result<KeyId, _> = key_id.parse();
        let key = parsed.ok().and_then(|key_id| state.key(key_id));
        let of_set = key.and_then(|key| key.multi_region.as_ref().map(|set| (key, set)));
        let Some((key, set)) = of_set else {
            let message = format!("This Region has no multi-Region key with the ID {key_id}.");
            return Err(ServiceError::new(ErrorCode::NotFound, message));
        };
        let replicas =
            set.replicas.iter().map(|(region, status)| (region.clone(), format!("{status:?}")));
        Ok(KeySetStatus {
            region: state.region().clone(),
            key_id: key.key_id.to_string(),
            key_state: key.state.to_string(),
            role: set.role(state.region()).to_string(),
            primary: set.primary.clone(),
            epoch: set.epoch,
            generation: Epoch(set.epoch).generation(),
            membership_version: set.version,
            replicas: replicas.collect(),
            current_key_material_id: key.current_material.as_ref().map(ToString::to_string),
            missing_key_material_ids: set
                .missing_materials
                .iter()
                .map(ToString::to_string)
                .collect(),
            pending_rotation: pending_version(&state, key),
            lag: self
                .node
                .replicator()
                .map(|links| links.key_lag(key.key_id))
                .unwrap_or_default()
                .iter()
                .map(set_lag)
                .collect(),
            // This reads all grants, and no account's share would pay for it.
            access: (operator.name != super::CONSOLE_OPERATOR).then(|| key_access(&state, key)),
            readiness_gaps: None,
        })
    }
}

fn key_access(state: &RegionState, key: &KeyRecord) -> KeyAccess {
    let grants = state.grants().of_key(key.key_id, None).map(|it| grants::entry(state, key, it));
    KeyAccess {
        aliases: state.aliases_of(key.key_id).map(|alias| alias.name.to_string()).collect(),
        grants: GrantScope::of_all(grants, state.region()),
        policy: policies::policy_of(state, key),
        tags: state.tags(key.key_id).cloned().unwrap_or_default(),
    }
}

fn leader(group: &GroupStatus) -> Option<u64> {
    group.leadership.leader.filter(|_| group.has_quorum).map(|node| node.0)
}

fn set_lag(lag: &KeyLag) -> KeySetLag {
    KeySetLag {
        peer: lag.peer.clone(),
        connected: lag.connected,
        unacknowledged: lag.unacknowledged,
        since_ms: lag.since.map(Timestamp::as_millis),
    }
}

/// Number of key changes that wait for other Regions, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PendingCounts {
    pub(super) primaries: usize,
    pub(super) rotations: usize,
    pub(super) replicas: usize,
}

impl PendingCounts {
    /// Counts them. Iterates over all keys of the Region.
    pub(super) fn of(state: &RegionState) -> Self {
        let mut pending = Self::default();
        for key in state.keys() {
            let Some(set) = &key.multi_region else { continue };
            pending.primaries += usize::from(key.state == KeyState::Updating);
            pending.rotations += usize::from(pending_version(state, key).is_some());
            pending.replicas +=
                set.replicas.values().filter(|status| **status == ReplicaStatus::Reserved).count();
        }
        pending
    }
}

fn add_key(status: &mut RegionStatus, state: &RegionState, key: &KeyRecord) {
    let Some(set) = &key.multi_region else { return };
    if set.role(state.region()) == MultiRegionKeyType::Replica {
        *status.replicas_of.entry(set.primary.clone()).or_default() += 1;
    }
    if key.state == KeyState::Updating {
        status.pending_primaries.add(|| PendingPrimary {
            key_id: key.key_id.to_string(),
            to: set.primary.clone(),
            epoch: set.epoch,
        });
    }
    if let Some(version) = pending_version(state, key) {
        status.pending_rotations.add(|| version);
    }
    for region in set
        .replicas
        .iter()
        .filter(|(_, status)| **status == ReplicaStatus::Reserved)
        .map(|(region, _)| region)
    {
        let reserved =
            || ReservedReplica { key_id: key.key_id.to_string(), region: region.clone() };
        status.reserved_replicas.add(reserved);
    }
}

fn pending_version(state: &RegionState, key: &KeyRecord) -> Option<PendingVersion> {
    let pending =
        state.rotation(key.key_id)?.pending.as_ref().filter(|pending| pending.started.is_some())?;
    Some(PendingVersion {
        key_id: key.key_id.to_string(),
        key_material_id: pending.material_id.to_string(),
        waiting_for: pending.waiting_for.iter().cloned().collect(),
    })
}

fn link(state: &RegionState, status: &LinkStatus) -> Link {
    let health = state.link_health(&status.peer);
    let admitted = state.peer_group(&status.peer).map(|signed| signed.group.incarnation);
    Link {
        needs_admission: status.outgoing.problem == Some(LinkProblem::NotAdmitted),
        peer_nodes: state
            .peer_members(&status.peer)
            .into_iter()
            .flat_map(|it| it.keys().copied())
            .collect(),
        admitted_ticket: admitted.filter(|it| it.0 > 0).map(|it| it.ticket(&status.peer)),
        health: Health {
            compared: health.compared,
            differing_keys: health.differing_keys,
            differing_identities: health.differing_identities,
            last_differed_at_ms: health.last_differed_at.map(Timestamp::as_millis),
            trims: health.trims,
        },
        peer: status.peer.clone(),
        outbox: status.outbox,
        waiting_since_ms: status.waiting_since.map(Timestamp::as_millis),
        outgoing: outgoing(&status.outgoing),
        incoming: incoming(&status.incoming),
    }
}

fn outgoing(status: &OutgoingStatus) -> OutgoingLink {
    OutgoingLink {
        connected: status.connected,
        problem: status.problem.as_ref().map(ToString::to_string),
        peer_leader: status.peer_leader.map(|node| node.0),
        last_acked: status.last_acked,
        in_flight: status.in_flight,
        round_trip_ms: status.round_trip.map(millis),
    }
}

fn incoming(status: &IncomingStatus) -> IncomingLink {
    let lag = &status.lag;
    IncomingLink {
        connected: status.connected,
        problem: status.problem.as_ref().map(ToString::to_string),
        peer_leader: status.peer_leader.map(|node| node.0),
        last_applied: status.last_applied,
        complete_as_of_ms: status.complete_as_of.map(Timestamp::as_millis),
        lag: Lag {
            samples: lag.samples,
            mean_ms: millis(lag.mean),
            p50_ms: millis(lag.p50),
            p99_ms: millis(lag.p99),
        },
        refused: status
            .refused
            .iter()
            .map(|(reason, count)| ((*reason).to_owned(), *count))
            .collect(),
        duplicates: status.duplicates,
    }
}

/// Rounds to microseconds, which are precise enough for a status.
fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

//! Conditions under which one more failure could stop a Region or lose its data.
//!
//! Each [`Kind`] is a sentence in the status, and a series of the metric `risk`.

mod backups;
mod certificates;
mod deletions;
mod disks;
mod findings;
mod root_key;
mod set_aside;

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_api_types::admin::ContinuousBackup;
use meridian_consensus::{MemberStatus, NodeFacts};
use meridian_model::{NodeId, Region, Timestamp};

pub(super) use self::deletions::LateDeletions;
pub(super) use self::findings::Findings;
pub(super) use self::set_aside::SetAside;
use crate::admin::node_list;

/// The leader sends ten heartbeats per second.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The inputs of the decision.
pub(super) struct Situation<'a> {
    /// The node that decides.
    pub(super) node: NodeId,
    pub(super) now: Timestamp,
    pub(super) has_leader: bool,
    /// False while the state is from an old release.
    pub(super) is_converted: bool,
    pub(super) members: &'a [MemberStatus],
    pub(super) is_changing_voters: bool,
    /// The members in the configuration of `node`.
    pub(super) configured: BTreeSet<NodeId>,
    /// `None` if there is no backup.
    pub(super) backup_age: Option<Duration>,
    /// `None` without a leader, and in a cluster that makes no continuous backups.
    pub(super) continuous_backup: Option<ContinuousBackup>,
    /// The Regions that have not admitted this one since its restore.
    pub(super) awaited: BTreeSet<Region>,
    pub(super) found: Findings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Superseded,
    RemovedRegion,
    UnfinishedRemoval,
    NoSessionKey,
    OutdatedNodes,
    ForeignNodes,
    DivergedNodes,
    MixedClusterIds,
    AuditGap,
    AuditSpace,
    MissingFiles,
    MissingChanges,
    SetAsideChanges,
    TwoPrimaries,
    NoPrimary,
    TwoHomes,
    NoHome,
    UnknownReplicas,
    LastCopies,
    LateDeletions,
    WeakerRegions,
    OtherRecoveryKey,
    OtherSettings,
    OtherRegionSettings,
    OverruledSettings,
    SuspendedAccounts,
    BlockedLinks,
    LinksDown,
    NotCaughtUp,
    NoTakeover,
    OneNode,
    NoSpareNode,
    SealedNodes,
    UnwritableNodes,
    ExpiredCertificates,
    ExpiringCertificates,
    UnfinishedMemberChange,
    OutdatedMembers,
    MixedVersions,
    NoBackup,
    OldBackup,
    FailingBackups,
    NotAdmitted,
    UnreadableRootKey,
    OneSlot,
    DependentSlots,
    ClearRootKey,
}

impl Kind {
    pub(super) const ALL: [Self; 47] = [
        Self::Superseded,
        Self::RemovedRegion,
        Self::UnfinishedRemoval,
        Self::NoSessionKey,
        Self::OutdatedNodes,
        Self::ForeignNodes,
        Self::DivergedNodes,
        Self::MixedClusterIds,
        Self::AuditGap,
        Self::AuditSpace,
        Self::MissingFiles,
        Self::MissingChanges,
        Self::SetAsideChanges,
        Self::TwoPrimaries,
        Self::NoPrimary,
        Self::TwoHomes,
        Self::NoHome,
        Self::UnknownReplicas,
        Self::LastCopies,
        Self::LateDeletions,
        Self::WeakerRegions,
        Self::OtherRecoveryKey,
        Self::OtherSettings,
        Self::OtherRegionSettings,
        Self::OverruledSettings,
        Self::SuspendedAccounts,
        Self::BlockedLinks,
        Self::LinksDown,
        Self::NotCaughtUp,
        Self::NoTakeover,
        Self::OneNode,
        Self::NoSpareNode,
        Self::SealedNodes,
        Self::UnwritableNodes,
        Self::ExpiredCertificates,
        Self::ExpiringCertificates,
        Self::UnfinishedMemberChange,
        Self::OutdatedMembers,
        Self::MixedVersions,
        Self::NoBackup,
        Self::OldBackup,
        Self::FailingBackups,
        Self::NotAdmitted,
        Self::UnreadableRootKey,
        Self::OneSlot,
        Self::DependentSlots,
        Self::ClearRootKey,
    ];

    /// The value of the label in the metric.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Superseded => "superseded",
            Self::RemovedRegion => "removed_region",
            Self::UnfinishedRemoval => "unfinished_removal",
            Self::NoSessionKey => "no_session_key",
            Self::OutdatedNodes => "outdated_nodes",
            Self::ForeignNodes => "foreign_nodes",
            Self::DivergedNodes => "diverged_nodes",
            Self::MixedClusterIds => "mixed_cluster_ids",
            Self::AuditGap => "audit_gap",
            Self::AuditSpace => "audit_space",
            Self::MissingFiles => "missing_files",
            Self::MissingChanges => "missing_changes",
            Self::SetAsideChanges => "set_aside_changes",
            Self::TwoPrimaries => "two_primaries",
            Self::NoPrimary => "no_primary",
            Self::TwoHomes => "two_homes",
            Self::NoHome => "no_home",
            Self::UnknownReplicas => "unknown_replicas",
            Self::LastCopies => "last_copies",
            Self::LateDeletions => "late_deletions",
            Self::WeakerRegions => "weaker_regions",
            Self::OtherRecoveryKey => "other_recovery_key",
            Self::OtherSettings => "other_settings",
            Self::OtherRegionSettings => "other_region_settings",
            Self::OverruledSettings => "overruled_settings",
            Self::SuspendedAccounts => "suspended_accounts",
            Self::BlockedLinks => "blocked_links",
            Self::LinksDown => "links_down",
            Self::NotCaughtUp => "not_caught_up",
            Self::NoTakeover => "no_takeover",
            Self::OneNode => "one_node",
            Self::NoSpareNode => "no_spare_node",
            Self::SealedNodes => "sealed_nodes",
            Self::UnwritableNodes => "unwritable_nodes",
            Self::ExpiredCertificates => "expired_certificates",
            Self::ExpiringCertificates => "expiring_certificates",
            Self::UnfinishedMemberChange => "unfinished_member_change",
            Self::OutdatedMembers => "outdated_members",
            Self::MixedVersions => "mixed_versions",
            Self::NoBackup => "no_backup",
            Self::OldBackup => "old_backup",
            Self::FailingBackups => "failing_backups",
            Self::NotAdmitted => "not_admitted",
            Self::UnreadableRootKey => "unreadable_root_key",
            Self::OneSlot => "one_slot",
            Self::DependentSlots => "dependent_slots",
            Self::ClearRootKey => "clear_root_key",
        }
    }

    /// Returns the sentence for the status if the Region has this risk.
    pub(super) fn find(self, situation: &Situation<'_>) -> Option<String> {
        match self {
            Self::Superseded => situation.found.superseded(),
            Self::RemovedRegion => situation.found.removed_region(),
            Self::UnfinishedRemoval => situation.found.unfinished_removal(),
            Self::NoSessionKey => situation.found.missing_session_key(),
            Self::OutdatedNodes => situation.found.outdated_nodes(),
            Self::ForeignNodes => situation.found.foreign_nodes(),
            Self::DivergedNodes => diverged_nodes(situation),
            Self::MixedClusterIds => mixed_cluster_ids(situation),
            Self::AuditGap => {
                disks::audit_gap(situation).or_else(|| situation.found.witness_audit_gap())
            }
            Self::AuditSpace => disks::audit_space(situation),
            Self::MissingFiles => {
                disks::missing_files(situation).or_else(|| situation.found.witness_missing_files())
            }
            Self::MissingChanges => situation.found.missing_changes(),
            Self::SetAsideChanges => situation.found.set_aside.risk(),
            Self::TwoPrimaries => situation.found.two_primaries(),
            Self::NoPrimary => situation.found.no_primary(),
            Self::TwoHomes => situation.found.two_homes(),
            Self::NoHome => situation.found.no_home(),
            Self::UnknownReplicas => situation.found.unknown_replicas(),
            Self::LastCopies => situation.found.late_deletions.last_copies(),
            Self::LateDeletions => situation.found.late_deletions.unanswered(),
            Self::WeakerRegions => situation.found.weaker_regions(),
            Self::OtherRecoveryKey => situation.found.other_recovery_key(),
            Self::OtherSettings => situation.found.other_settings(),
            Self::OtherRegionSettings => situation.found.other_region_settings(),
            Self::OverruledSettings => situation.found.overruled_settings(situation.node),
            Self::SuspendedAccounts => situation.found.suspended_accounts(),
            Self::BlockedLinks => situation.found.broken_exchange(),
            Self::LinksDown => situation.found.links_down(),
            Self::NotCaughtUp => situation.found.not_caught_up(),
            Self::NoTakeover => situation.found.no_takeover(),
            Self::OneNode => (situation.voters() == 1).then(|| {
                "the Region has only one node, so if its disk fails, you will have to restore from \
                 a backup"
                    .into()
            }),
            Self::NoSpareNode => no_spare_node(situation),
            Self::SealedNodes => situation.nodes_with(|facts| facts.is_sealed).map(|nodes| {
                format!(
                    "{nodes} cannot become the leader or serve requests until you run `meridian \
                     node unseal`. If a node has exited, check its log for a wrong root key"
                )
            }),
            Self::UnwritableNodes => disks::unwritable_nodes(situation),
            Self::ExpiredCertificates => certificates::expired(situation),
            Self::ExpiringCertificates => certificates::expiring(situation),
            Self::UnfinishedMemberChange => unfinished_member_change(situation),
            Self::OutdatedMembers => outdated_members(situation),
            Self::MixedVersions => mixed_versions(situation),
            Self::NoBackup => backups::unprotected(situation),
            Self::OldBackup => backups::old(situation),
            Self::FailingBackups => backups::failing(situation),
            Self::NotAdmitted => not_admitted(situation),
            Self::UnreadableRootKey => root_key::unreadable(situation),
            Self::OneSlot => root_key::one_slot(situation),
            Self::DependentSlots => root_key::dependent_slots(situation),
            Self::ClearRootKey => root_key::in_plaintext(situation),
        }
    }
}

impl Situation<'_> {
    /// Returns one sentence for each risk.
    pub(super) fn risks(&self) -> Vec<String> {
        Kind::ALL.iter().filter_map(|kind| kind.find(self)).collect()
    }

    fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter).count()
    }

    fn facts(&self) -> impl Iterator<Item = (NodeId, &NodeFacts)> {
        self.members.iter().filter_map(|member| Some((member.node, &member.report.as_ref()?.facts)))
    }

    /// Returns the names of the nodes to which `applies` applies; `None` if there are none.
    fn nodes_with(&self, applies: impl Fn(&NodeFacts) -> bool) -> Option<String> {
        node_list(self.facts().filter(|(_, facts)| applies(facts)).map(|(node, _)| node))
    }
}

fn diverged_nodes(situation: &Situation<'_>) -> Option<String> {
    let has_diverged =
        |member: &&MemberStatus| member.report.as_ref().is_some_and(|report| report.has_diverged);
    let nodes = node_list(situation.members.iter().filter(has_diverged).map(|member| member.node))?;
    Some(format!(
        "the data on {nodes} differs from the leader's and is not being served. It may hold the \
         only copy of some changes, so keep it, and see \"A node has diverged\" in the \
         troubleshooting guide"
    ))
}

fn mixed_cluster_ids(situation: &Situation<'_>) -> Option<String> {
    let reports = situation.members.iter().filter_map(|member| member.report.as_ref());
    let ids: BTreeSet<_> = reports.filter_map(|report| report.cluster_id.as_ref()).collect();
    (ids.len() > 1).then(|| {
        "the nodes have different values for [tls] cluster_id, so it can't be recorded in their \
         data directories; correct the setting, and restart the nodes that you changed"
            .to_owned()
    })
}

fn no_spare_node(situation: &Situation<'_>) -> Option<String> {
    let voters = situation.voters();
    if voters < 2 || !situation.has_leader {
        return None;
    }
    let working: Vec<_> = situation.members.iter().filter(|member| works(member)).collect();
    if working.len() <= voters / 2 + 1 {
        let count = working.len();
        return Some(format!(
            "{count} of {voters} nodes are working; one more failure stops the Region"
        ));
    }
    let can_lead = |member: &&&MemberStatus| {
        member.report.as_ref().is_none_or(|report| report.unfit_to_lead().is_none())
    };
    (working.iter().filter(can_lead).count() < 2).then(|| {
        "no other node could replace the leader, so the Region stops if the leader fails".into()
    })
}

/// Returns whether the leader has heard from a member lately.
pub(super) fn responds(member: &MemberStatus) -> bool {
    member.last_contact.is_some_and(|silence| silence < SILENCE_MAX)
}

fn works(member: &MemberStatus) -> bool {
    member.is_voter
        && responds(member)
        && member.report.as_ref().is_none_or(|it| it.catching_up.is_none() && !it.has_diverged)
}

fn unfinished_member_change(situation: &Situation<'_>) -> Option<String> {
    let learners = situation.members.iter().filter(|member| !member.is_voter);
    let voters = situation.voters();
    let sign = if let Some(nodes) = node_list(learners.map(|member| member.node)) {
        format!("{nodes} cannot vote")
    } else if situation.is_changing_voters {
        "a membership change is unfinished, so both the old and the new voters must agree"
            .to_owned()
    } else if voters > 2 && voters.is_multiple_of(2) {
        format!("{voters} nodes tolerate no more failures than {}", voters - 1)
    } else {
        return None;
    };
    Some(format!("{sign}; if a `meridian member` command was interrupted, run it again"))
}

/// The configuration only has the first addresses. But a node that lost its disk would begin a new
/// Region if it knew none of the others.
fn outdated_members(situation: &Situation<'_>) -> Option<String> {
    let node = situation.node;
    let mut others = situation.members.iter().map(|it| it.node).filter(|it| *it != node).peekable();
    let knows_none =
        others.peek().is_some() && others.all(|it| !situation.configured.contains(&it));
    knows_none.then(|| {
        format!("[[members]] on node {node} lists none of the other nodes; correct the list")
    })
}

fn mixed_versions(situation: &Situation<'_>) -> Option<String> {
    let reports = situation.members.iter().filter_map(|member| member.report.as_ref());
    let versions: BTreeSet<_> = reports.map(|it| (&it.facts.version, it.format)).collect();
    let risk = if situation.is_converted {
        "the nodes run different versions"
    } else {
        "an upgraded leader refuses all changes until most nodes are upgraded; upgrade the others"
    };
    (versions.len() > 1).then(|| risk.to_owned())
}

fn not_admitted(situation: &Situation<'_>) -> Option<String> {
    if let Some(region) =
        situation.found.awaits_sets_from.first().filter(|_| situation.awaited.is_empty())
    {
        return Some(format!(
            "the shared properties of primary keys can't be changed until {region} has sent its \
             copies; make sure that it is running, and if you restored a Region, run `meridian \
             region admit`"
        ));
    }
    let regions: Vec<&str> = situation.awaited.iter().map(Region::as_str).collect();
    let verb = if regions.len() == 1 { "has" } else { "have" };
    let obstacle = situation.found.admission_obstacle.as_ref().map_or_else(String::new, |cause| {
        let cause = cause.replace(char::is_control, " ");
        format!(". That hasn't happened automatically, because {cause}")
    });
    let (effect, alternative) = if situation.found.is_catching_up && situation.found.is_held {
        (
            "requests are refused",
            ". If a Region is down and you can't wait, run `meridian region resume`, which accepts \
             access that was revoked there",
        )
    } else {
        ("shared data may be outdated", "")
    };
    (!regions.is_empty()).then(|| {
        format!(
            "{effect} until {} {verb} admitted this Region{obstacle}; run `meridian region \
             admit`{alternative}",
            regions.join(", ")
        )
    })
}

#[cfg(test)]
mod tests;

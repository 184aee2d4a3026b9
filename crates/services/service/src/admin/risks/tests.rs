//! Each risk, as a change of a Region that has none.

use meridian_consensus::{NodeReport, OtherGroup, SlotFacts};

use super::*;

const SAFE_SLOTS: SlotFacts = SlotFacts { count: 2, is_clear: false, independent: 2 };

fn member(node: u64) -> MemberStatus {
    let mut report = NodeReport::default();
    report.facts.slots = Some(SAFE_SLOTS);
    MemberStatus {
        node: NodeId(node),
        address: String::new(),
        is_voter: true,
        matched_index: None,
        last_contact: Some(Duration::ZERO),
        clock_ahead_ms: None,
        report: Some(report),
    }
}

fn situation(members: &[MemberStatus]) -> Situation<'_> {
    Situation {
        node: NodeId(1),
        now: Timestamp::from_millis(1_000),
        has_leader: true,
        is_converted: true,
        members,
        is_changing_voters: false,
        configured: members.iter().map(|member| member.node).collect(),
        backup_age: Some(Duration::ZERO),
        continuous_backup: None,
        awaited: BTreeSet::new(),
        found: Findings::default(),
    }
}

fn kinds(situation: &Situation<'_>) -> Vec<Kind> {
    Kind::ALL.into_iter().filter(|kind| kind.find(situation).is_some()).collect()
}

fn facts(member: &mut MemberStatus) -> &mut NodeFacts {
    &mut member.report.as_mut().unwrap().facts
}

#[test]
fn risks_of_one_node() {
    type Change = fn(&mut MemberStatus);
    let cases: [(Change, &[Kind]); 12] = [
        (|_| {}, &[]),
        (
            |it| it.report.as_mut().unwrap().has_diverged = true,
            &[Kind::DivergedNodes, Kind::NoSpareNode],
        ),
        (|it| it.last_contact = None, &[Kind::NoSpareNode]),
        (|it| it.is_voter = false, &[Kind::NoSpareNode, Kind::UnfinishedMemberChange]),
        (|it| facts(it).is_sealed = true, &[Kind::SealedNodes]),
        (|member| facts(member).audit_gap = Some(7), &[Kind::AuditGap]),
        (|it| facts(it).version.push('1'), &[Kind::MixedVersions]),
        (|it| facts(it).backup_failure = Some("full".into()), &[Kind::FailingBackups]),
        (|it| facts(it).slots = Some(SlotFacts { independent: 1, ..SAFE_SLOTS }), &[Kind::OneSlot]),
        (
            |it| facts(it).slots = Some(SlotFacts { count: 0, ..SAFE_SLOTS }),
            &[Kind::UnreadableRootKey],
        ),
        (
            |it| facts(it).slots = Some(SlotFacts { is_clear: true, ..SAFE_SLOTS }),
            &[Kind::ClearRootKey],
        ),
        (
            |it| facts(it).slots = Some(SlotFacts { independent: 0, ..SAFE_SLOTS }),
            &[Kind::DependentSlots],
        ),
    ];
    for (change, expected) in cases {
        let mut members = [1, 2, 3].map(member);
        change(&mut members[2]);
        assert_eq!(kinds(&situation(&members)), expected);
    }
}

#[test]
fn a_certificate_is_a_risk_for_its_last_30_days() {
    for (days_left, expected) in
        [(30, &[][..]), (29, &[Kind::ExpiringCertificates]), (0, &[Kind::ExpiredCertificates])]
    {
        let mut members = [1, 2, 3].map(member);
        let end = situation(&members).now.plus(meridian_model::time::days(days_left));
        facts(&mut members[2]).certificate_expires_at = Some(end);
        assert_eq!(kinds(&situation(&members)), expected, "{days_left} days");
    }
}

#[test]
fn nodes_that_vote_but_cannot_lead_are_no_spares() {
    let mut members = [1, 2, 3].map(member);
    facts(&mut members[1]).is_sealed = true;
    facts(&mut members[2]).cannot_record = true;
    let expected = [Kind::NoSpareNode, Kind::SealedNodes, Kind::UnwritableNodes];
    assert_eq!(kinds(&situation(&members)), expected);
}

#[test]
fn risks_of_the_region() {
    let members = [1, 2, 3, 4].map(member);
    let three = || situation(&members[..3]);
    for (situation, expected) in [
        (situation(&members[..1]), Kind::OneNode),
        (situation(&members[..2]), Kind::NoSpareNode),
        (situation(&members), Kind::UnfinishedMemberChange),
        (Situation { is_changing_voters: true, ..three() }, Kind::UnfinishedMemberChange),
        (Situation { configured: BTreeSet::new(), ..three() }, Kind::OutdatedMembers),
        (Situation { backup_age: None, ..three() }, Kind::NoBackup),
        (
            Situation { awaited: ["eu-west-1".parse().unwrap()].into(), ..three() },
            Kind::NotAdmitted,
        ),
    ] {
        assert_eq!(kinds(&situation), [expected]);
    }
}

#[test]
fn replaced_nodes_in_the_configuration_are_no_risk() {
    let members = [1, 2, 4].map(member);
    let configured = [1, 2, 3].map(NodeId).into();
    assert_eq!(kinds(&Situation { configured, ..situation(&members) }), []);
}

#[test]
fn a_superseded_region_names_only_that_cause() {
    let members = [1, 2, 3].map(member);
    let found = |successor| Findings {
        successor,
        nodes_of_other_groups: [(NodeId(4), OtherGroup::Restore)].into(),
        blocked_links: vec!["eu-west-1".parse().unwrap()],
        ..Findings::default()
    };
    let of = |successor| kinds(&Situation { found: found(successor), ..situation(&members) });
    assert_eq!(of(None), [Kind::OutdatedNodes, Kind::BlockedLinks]);
    assert_eq!(of(Some(meridian_state::records::groups::GroupId::default())), [Kind::Superseded]);
}

#[test]
fn nobody_is_told_to_reset_a_node_whose_data_may_be_the_only_copy() {
    let mut members = [1, 2, 3].map(member);
    members[2].report.as_mut().unwrap().has_diverged = true;
    let nodes_of_other_groups = [(NodeId(2), OtherGroup::Unrelated)].into();
    let found = Findings { nodes_of_other_groups, ..Findings::default() };
    let situation = Situation { found, ..situation(&members) };
    assert_eq!(kinds(&situation), [Kind::ForeignNodes, Kind::DivergedNodes, Kind::NoSpareNode]);
    assert!(situation.risks().iter().all(|risk| !risk.contains("reset")));
}

#[test]
fn an_upgrade_that_blocks_changes_says_so() {
    let mut members = [1, 2, 3].map(member);
    facts(&mut members[0]).version = "newer".into();
    let rolling = situation(&members);
    assert!(!mixed_versions(&rolling).unwrap().contains("refuses all changes"));
    let unconverted = Situation { is_converted: false, ..rolling };
    assert!(mixed_versions(&unconverted).unwrap().contains("refuses all changes"));
}

#[test]
fn nodes_must_agree_on_their_cluster_id() {
    let mut members = [1, 2, 3].map(member);
    members[0].report.as_mut().unwrap().cluster_id = Some("production".into());
    assert_eq!(kinds(&situation(&members)), []);
    members[1].report.as_mut().unwrap().cluster_id = Some("staging".into());
    assert_eq!(kinds(&situation(&members)), [Kind::MixedClusterIds]);
}

#[test]
fn the_age_of_a_backup_is_compared_with_its_schedule() {
    for (interval_minutes, age_minutes, expected) in [
        (None, 25 * 60, None),
        (None, 26 * 60, Some("the last backup is 26 hours old")),
        (Some(15), 34, None),
        (Some(15), 35, Some("the last backup is 35 minutes old")),
        (Some(7 * 24 * 60), 7 * 24 * 60 + 60, None),
    ] {
        let mut members = [member(1)];
        facts(&mut members[0]).backup_interval = interval_minutes.map(Duration::from_mins);
        let backup_age = Some(Duration::from_mins(age_minutes));
        let found = Kind::OldBackup.find(&Situation { backup_age, ..situation(&members) });
        assert_eq!(found.as_deref(), expected);
    }
}

#[test]
fn the_manual_explains_every_risk() {
    let page = include_str!("../../../../../../docs/operation/monitoring.md");
    for kind in Kind::ALL {
        assert!(page.contains(&format!("| `{}` |", kind.label())), "{kind:?}");
    }
}

//! The encodings of version 15: the ownership record of the identities, and their transfers.

use std::sync::Arc;

use meridian_model::{Partition, Timestamp};
use meridian_state::records::command::Arrival;
use meridian_state::records::groups::{DataLoss, GroupChange, GroupId, RegionList, Removal};
use meridian_state::records::identities::ForcedHome;
use meridian_state::records::identity_transfers::{
    HomeView, JournalEntry, PeerReport, Purpose, Report, StagedRow, Transfer,
};
use meridian_state::records::links::DroppedMessages;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::{Groups, Owner, Record};
use meridian_state::records::plans::{Consent, OwnerChange, Plan, PlanId, Terms, WitnessChange};
use meridian_state::records::quorum::QuorumChange;
use meridian_state::records::recovery::Incarnation;
use meridian_state::records::restore_proofs::{
    AdmissionPath, ProvenRestore, RestoreClaim, RestoreProof,
};
use meridian_state::records::rows::{IdentityRowId, Row};
use meridian_state::records::timeline::TimelinePage;
use meridian_state::{Command, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::identity_world::{Place, access_key_id, create_user};
use crate::world::{EU, SOUTH, US, region};

const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);
const GROUP: GroupId = GroupId { incarnation: Incarnation(7), founder: 2, began_at: NOW };

fn record() -> Record {
    let owner = |name| Owner { region: region(name), group: GROUP };
    Record::first(3, owner(US), NOW).changed(NOW).handed_over(owner(EU))
}

fn report() -> Report {
    Report {
        view: HomeView::Record(record()),
        groups: Groups::from([(region(EU), GROUP)]),
        size: 3,
        applied: 9,
    }
}

#[test]
fn commands_of_version_15_are_read_and_written() {
    let view = HomeView::Legacy(ForcedHome { generation: 3, home: region(US) });
    let reports = [
        (Report { view, ..report() }, Purpose::Inform),
        (report(), Purpose::Inquire),
        (report(), Purpose::Fetch),
        (report(), Purpose::Transfer(Transfer::Since(record().rank))),
        (report(), Purpose::Transfer(Transfer::Whole)),
    ];
    let deliver = |message| Op::ApplyMessage {
        from: region(EU),
        sequence: 5,
        committed_at: NOW,
        message: Delivered::Plain(message),
    };
    let commands: Vec<Command> = reports
        .into_iter()
        .map(|report| deliver(Message::IdentityReport(Box::new(report))))
        .chain([deliver(Message::IdentitiesComplete), Op::AskForIdentityReports])
        .map(|op| Command { at: NOW, op })
        .collect();
    assert_commands(&commands, include_str!("../golden/ownership-commands-v15.hex"));
}

#[test]
fn rows_of_version_15_are_read_and_written() {
    let user = Place::home().done(create_user("alice"));
    let key = IdentityRowId::AccessKey(access_key_id(1));
    let incoming = Some(Transfer::Since(record().rank));
    let rows = [
        Row::IdentityRecord(Arc::new(record())),
        Row::IdentityReport(Arc::new(PeerReport {
            region: region(EU),
            report: report(),
            incoming,
            had_record_at_admission: true,
        })),
        Row::JournalEntry(Arc::new(JournalEntry { number: 1, id: user.id(), rank: record().rank })),
        Row::StagedIdentity(Arc::new(StagedRow {
            from: region(EU),
            id: user.id(),
            row: Some(user),
        })),
        Row::StagedIdentity(Arc::new(StagedRow { from: region(EU), id: key, row: None })),
    ];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/ownership-rows-v15.hex"));
}

#[test]
fn a_message_names_its_group_in_version_15() {
    let message = Delivered::Plain(Message::Resync { page: 0 });
    let arrival = Arrival { from: region(EU), sequence: 5, committed_at: NOW, message };
    let command = Command { at: NOW, op: Op::ApplyMessageOf(GROUP, arrival) };
    assert_commands(&[command], include_str!("../golden/arrival-commands-v15.hex"));
}

#[test]
fn facts_that_only_commands_change_are_read_and_written() {
    let regions = [US, EU, SOUTH].map(region);
    let plan = Plan { terms: Terms::ring(&regions, None, 15).remove(0), serial: 7, signed: None };
    let commands = [
        GroupChange::NamePartition(Partition::AwsCn).into(),
        Op::Quorum(QuorumChange::AllowUnsignedPromotions),
        OwnerChange::Interrupt(7, Consent::Alone).into(),
        OwnerChange::Resume(plan).into(),
        OwnerChange::Abandon.into(),
    ];
    let commands = commands.map(|op| Command { at: NOW, op });
    assert_commands(&commands, include_str!("../golden/cluster-fact-commands-v15.hex"));
    let removal = Removal {
        region: region(EU),
        began_at: [NOW].into(),
        began_before: Some(NOW),
        is_finished: true,
    };
    let rows = [Row::Partition(Partition::AwsCn), Row::InterruptedPlan(7), Row::Removal(removal)];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), Partition::AwsCn, rows).unwrap();
    assert_rows(&state, include_str!("../golden/cluster-fact-rows-v15.hex"));
}

#[test]
fn a_former_region_is_read_and_written() {
    let row = Row::FormerRegion(region(EU));
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/former-region-rows-v15.hex"));
}

#[test]
fn a_region_list_is_read_and_written() {
    let list = RegionList { region: region(EU), listed: [region(US)].into() };
    let row = Row::RegionList(list.clone());
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/region-list-rows-v15.hex"));
    let command = Command { at: NOW, op: GroupChange::LearnRegions(list).into() };
    assert_commands(&[command], include_str!("../golden/region-list-commands-v15.hex"));
}

#[test]
fn a_data_loss_is_read_and_written() {
    let row = Row::DataLoss((region(EU), DataLoss::Forked));
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/data-loss-rows-v15.hex"));
    let changes = [
        GroupChange::NoteDataLoss(region(EU), DataLoss::Behind),
        GroupChange::ForgetDataLoss(region(EU)),
    ];
    let commands = changes.map(|change| Command { at: NOW, op: change.into() });
    assert_commands(&commands, include_str!("../golden/data-loss-commands-v15.hex"));
}

#[test]
fn both_admission_paths_are_read_and_written() {
    let former = GroupId { began_at: Timestamp::from_millis(1), ..GroupId::default() };
    let group = GroupId { incarnation: Incarnation(7), founder: 2, ..former };
    let claim = RestoreClaim { former, group };
    assert_eq!(claim.text(&region(US), &region(EU)), b"us-east-1 eu-west-1 0/0/1 7/2/1");
    let proofs = [(region(EU), RestoreProof { claim, answer: [3; 32] })].into();
    let proven = ProvenRestore { lineage: (5, 6), log_index: 9, proofs };
    for (path, golden) in [
        (AdmissionPath::Automatic(proven), include_str!("../golden/proven-restore-rows-v16.hex")),
        (
            AdmissionPath::Manual("x".into()),
            include_str!("../golden/manual-admission-rows-v16.hex"),
        ),
    ] {
        let row = Row::AdmissionPath(Arc::new((group, path)));
        let rows = [(row.id().encode(), row.encode())];
        assert_rows(&RegionState::from_rows(region(US), Partition::Aws, rows).unwrap(), golden);
    }
}

#[test]
fn dropped_messages_are_read_and_written() {
    let dropped = DroppedMessages { to: region(EU), first: 7, commit_times: vec![NOW, NOW] };
    let row = Row::DroppedMessages(Arc::new(dropped));
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/dropped-messages-rows-v15.hex"));
}

#[test]
fn a_link_gap_is_read_and_written() {
    let row = Row::LinkGap((region(EU), NOW));
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/link-gap-rows-v15.hex"));
}

#[test]
fn a_timeline_is_read_and_written() {
    let term = record().rank.term;
    let page = Arc::new(TimelinePage { number: 4, term, position: 257, times: vec![NOW, NOW] });
    let rows = [
        Row::TimelinePage(Arc::clone(&page)),
        Row::StagedTimelinePage((region(EU), Arc::clone(&page))),
        Row::RefusedHistory((region(EU), 3)),
    ];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/timeline-rows-v15.hex"));
    let message = Delivered::Plain(Message::TimelinePage(page));
    let op = Op::ApplyMessage { from: region(EU), sequence: 5, committed_at: NOW, message };
    assert_commands(
        &[Command { at: NOW, op }],
        include_str!("../golden/timeline-commands-v15.hex"),
    );
}

#[test]
fn the_progress_of_a_standby_is_read_and_written() {
    let id = PlanId { owner: region(EU), serial: 7 };
    let row = Row::StandbyProgress((id.clone(), 9));
    let rows = [(row.id().encode(), row.encode())];
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/standby-progress-rows-v15.hex"));
    assert_eq!(state.standby_progress(&id), Some(9));
    assert_eq!(state.standby_progress(&PlanId { serial: 8, ..id.clone() }), None);
    let command = Command { at: NOW, op: WitnessChange::NoteAcknowledged(id, 9).into() };
    assert_commands(&[command], include_str!("../golden/standby-progress-commands-v15.hex"));
}

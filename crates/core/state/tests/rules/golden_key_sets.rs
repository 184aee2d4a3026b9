//! The encodings of version 15 for key sets.

use std::sync::Arc;

use meridian_model::{Partition, Timestamp};
use meridian_state::records::groups::GroupId;
use meridian_state::records::key_sets::{
    Absence, Doubt, NewerCopy, OpenQuestions, SetExchange, SetMessage, SetNotes, SetSurvey,
};
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::records::ownership::{Groups, Owner, Record};
use meridian_state::records::plans::{Offer, Plan, PlanMessage, Terms};
use meridian_state::records::rows::Row;
use meridian_state::{Command, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::world::{EU, SOUTH, US, World, material, region};

fn groups() -> Groups {
    [(region(EU), GroupId::default())].into()
}

fn plan() -> Plan {
    Plan {
        terms: Terms::ring(&[US, EU, SOUTH].map(region), None, 15).remove(0),
        serial: 4,
        signed: None,
    }
}

#[test]
fn commands_are_read_and_written() {
    let mut world = World::with_set(&[US]);
    let (key_id, at) = (world.key_id, world.now);
    world.on_demand(US).unwrap();
    world.replicate(US, EU).unwrap();
    world.run(US, Op::EnableKeyRotation { key_id, period_days: 90 }).unwrap();
    let sent = world.state(US).outbox_for(&region(EU)).map(|row| row.message.clone());
    let others = [
        SetMessage::Absent { key_id, seen: None, cause: Absence::PossiblyLost }.into(),
        SetMessage::Introduce(key_id, region(SOUTH)).into(),
        SetMessage::AllSent(groups()).into(),
        PlanMessage::Offer(Offer { serial: 1, pairing: 2, applied: 3, identities: 4 }).into(),
        PlanMessage::Vouch(plan()).into(),
    ];
    let deliver = |message: Message| {
        let message = Delivered::Plain(message);
        Op::ApplyMessage { from: region(US), sequence: 5, committed_at: at, message }
    };
    let ops = sent.chain(others).map(deliver).chain([Op::AskForKeySets(vec![key_id])]);
    let commands: Vec<Command> = ops.map(|op| Command { at, op }).collect();
    assert_commands(&commands, include_str!("../golden/key-set-commands-v15.hex"));
}

#[test]
fn rows_are_read_and_written() {
    let group = GroupId { founder: 2, ..GroupId::default() };
    let rank =
        Record::first(3, Owner { region: region(US), group }, Timestamp::from_millis(9)).rank;
    let newer =
        [(region(EU), NewerCopy { rank: rank.clone(), is_trusted: false, doubt: None })].into();
    let notes = SetNotes {
        group,
        departed: [region(EU)].into(),
        history: vec![rank.clone()],
        period_set: Some(rank),
        requester: vec![1, 2],
        open: OpenQuestions {
            strays: [region(SOUTH)].into(),
            newer,
            lacks_primary: true,
            undone: [material(3).id].into(),
        },
    };
    let survey = SetSurvey { doubt: Some(Doubt::Standby(region(EU))), sent_after: Some(groups()) };
    let exchange = SetExchange {
        asked_after: Some(6),
        received_under: Some(groups()),
        takeover_ends_at: Some(8),
    };
    let rows = [
        Row::SetNotes(Arc::new((meridian_model::KeyId::multi_region([7; 16]), notes))),
        Row::SetSurvey(Arc::new(survey)),
        Row::SetExchange(Arc::new((region(EU), exchange))),
        Row::VouchedPlan(Arc::new(plan())),
    ];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/key-set-rows-v15.hex"));
}

//! The encodings of version 12: plans for automatic failover.

use std::sync::Arc;

use meridian_model::{KeyId, Partition, Timestamp};
use meridian_state::records::command::UpdatePrimaryRegion;
use meridian_state::records::messages::Delivered;
use meridian_state::records::plans::{
    Case, Consent, Decision, Mandate, Mandates, Move, OwnPlan, OwnerChange, Phase, Plan,
    PlanChange, PlanEvent, PlanMessage, PlanStep, SignedDecision, StandbyChange, Terms, Verdict,
    Watch, WatchPhase, WitnessChange,
};
use meridian_state::records::rows::Row;
use meridian_state::records::signed_promotions::{OperatorSignature, Role};
use meridian_state::{Command, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::world::{EU, SOUTH, US, region};

const AT: Timestamp = Timestamp::from_millis(1_700_000_000_000);
const PHASES: [Phase; 6] = [
    Phase::Alone,
    Phase::Paired,
    Phase::Replaced,
    Phase::Returning,
    Phase::Disabled,
    Phase::Restored,
];

fn key_id() -> KeyId {
    KeyId::multi_region([1; 16])
}

fn signature() -> OperatorSignature {
    OperatorSignature { at: AT, signature: vec![2; 3], certificate: vec![3; 4] }
}

fn plan(owner: &str) -> Plan {
    let terms = Terms {
        owner: region(owner),
        standby: region(EU),
        witness: region(SOUTH),
        after_seconds: 15,
        requires_standby: true,
    };
    Plan { terms, serial: 7, signed: Some(signature()) }
}

fn decision() -> SignedDecision {
    let decision = Decision { terms: plan(US).terms, pairing: 8, verdict: Verdict::Replaced };
    SignedDecision { decision, signature: vec![4; 5], certificate: vec![5; 6] }
}

fn mandate() -> Mandate {
    Mandate { operator: signature(), signed: decision() }
}

fn changes() -> Vec<Op> {
    let id = plan(US).id();
    let update = UpdatePrimaryRegion { key_id: key_id(), region: region(SOUTH), request: vec![6] };
    vec![
        OwnerChange::Enable(plan(US)).into(),
        OwnerChange::Disable(7, Consent::Alone).into(),
        OwnerChange::Disable(7, Consent::OfStandby).into(),
        OwnerChange::Disable(7, Consent::Forced).into(),
        OwnerChange::Disable(7, Consent::AfterTakeover).into(),
        OwnerChange::Offer(8).into(),
        OwnerChange::Learn(decision().decision).into(),
        OwnerChange::Return(9).into(),
        OwnerChange::Release(Role::IdentityHome).into(),
        OwnerChange::MoveReleased { offers: 2, moved: Move::Primary(update) }.into(),
        OwnerChange::MoveReleased { offers: 2, moved: Move::Home(region(SOUTH)) }.into(),
        StandbyChange::Watch(plan(US)).into(),
        StandbyChange::Dismiss(id.clone(), 8).into(),
        StandbyChange::TakeOver(decision()).into(),
        StandbyChange::TakeOverPage(region(US)).into(),
        StandbyChange::TakeOverKey(key_id()).into(),
        WitnessChange::Attend(plan(US)).into(),
        WitnessChange::Open(id.clone(), 8).into(),
        WitnessChange::Decide(id.clone(), 8, Verdict::Alone).into(),
        PlanChange::Forget(id).into(),
    ]
}

fn messages() -> impl Iterator<Item = PlanMessage> {
    let steps =
        [PlanStep::Decided(Verdict::Alone), PlanStep::TakeoverBegan(true), PlanStep::TakeoverEnded];
    let steps = PHASES.map(PlanStep::Entered).into_iter().chain(steps);
    let event = |step| PlanMessage::Event(PlanEvent { terms: plan(US).terms, pairing: 8, step });
    let others = [
        PlanMessage::Pair { serial: 7, pairing: 8, sum: 9 },
        PlanMessage::Releasing(Role::Primary(key_id())),
        PlanMessage::Mandate(mandate()),
        PlanMessage::KnownMandate(mandate()),
        PlanMessage::Closed { pairing: 8, sum: 9 },
    ];
    steps.map(event).chain(others)
}

#[test]
fn commands_of_version_12_are_read_and_written() {
    let received = messages().map(|message| Op::ApplyMessage {
        from: region(EU),
        sequence: 1,
        committed_at: AT,
        message: Delivered::Plain(message.into()),
    });
    let commands: Vec<_> =
        changes().into_iter().chain(received).map(|op| Command { at: AT, op }).collect();
    assert_commands(&commands, include_str!("../golden/plan-commands-v12.hex"));
}

#[test]
fn rows_of_version_12_are_read_and_written() {
    let watch = |owner, phase| {
        Row::Watch(Arc::new(Watch { plan: plan(owner), pairing: 8, phase, takeovers: 1 }))
    };
    let rows = [
        Row::OwnPlan(Arc::new(OwnPlan {
            plan: plan(US),
            pairing: 9,
            phase: Phase::Returning,
            replaced_in: 8,
            offers: 2,
            was_signed: true,
            is_in_doubt: false,
        })),
        watch("sa-east-1", WatchPhase::Waiting),
        watch("us-east-2", WatchPhase::Joined),
        watch("us-west-1", WatchPhase::TakingOver(Some(key_id()))),
        watch("us-west-2", WatchPhase::TookOver),
        Row::Unsettled((region("us-east-2"), Role::Primary(key_id()))),
        Row::Case(Arc::new(Case { plan: plan(US), pairing: 8, verdict: Some(Verdict::Alone) })),
        Row::Mandates(Arc::new(Mandates {
            owner: region(US),
            newest: Some(mandate()),
            closed_pairing: 7,
            outdated: 1,
        })),
    ];
    let rows = rows.iter().map(|row| (row.id().encode(), row.encode()));
    let state = RegionState::from_rows(region(US), Partition::Aws, rows).unwrap();
    assert_rows(&state, include_str!("../golden/plan-rows-v12.hex"));
}

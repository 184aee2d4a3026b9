//! Automatic failover: all rules together keep every acknowledged change, and each one is needed.

use meridian_protocol_model::failover::mandates::{self, Mandates, Party};
use meridian_protocol_model::failover::{Bounds, Counts, NO_LOSS, Rule};
use stateright::{Checker, HasDiscoveries, Model};

const TWO: &[Option<usize>] = &[Some(1), Some(0)];
const RING: &[Option<usize>] = &[Some(1), Some(2), Some(0)];
const SHARED_STANDBY: &[Option<usize>] = &[Some(1), None, Some(1)];
const CHAIN: &[Option<usize>] = &[Some(1), Some(2), None];
const ONE_PLAN: &[Option<usize>] = &[Some(1), None, None];

const FEW: Counts =
    Counts { changes: 1, decisions: 2, offers: 1, hand_overs: 0, trims: 0, interventions: 0 };
const MOVING: Counts = Counts { hand_overs: 1, ..FEW };
const TRIMMING: Counts = Counts { offers: 0, trims: 1, ..MOVING };
const LATE: Counts = Counts { decisions: 1, trims: 1, ..MOVING };
const INTERVENING: Counts = Counts { interventions: 1, ..FEW };

fn bounds(standbys: &'static [Option<usize>], counts: Counts) -> Bounds {
    Bounds { standbys, is_home: false, lacks_replica: false, counts, without: None }
}

fn check(bounds: Bounds) {
    let checker = bounds.checker().threads(2).spawn_bfs().join();
    println!("{bounds:?}: {} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn two_regions_never_both_acknowledge() {
    check(bounds(TWO, Counts { changes: 2, ..MOVING }));
    check(bounds(TWO, TRIMMING));
}

#[test]
fn a_ring_and_a_shared_standby_keep_every_change() {
    for standbys in [RING, SHARED_STANDBY] {
        check(bounds(standbys, Counts { decisions: 1, ..MOVING }));
    }
}

#[test]
fn the_home_and_reserved_replicas_are_covered() {
    check(Bounds { is_home: true, ..bounds(TWO, MOVING) });
    check(Bounds { is_home: true, ..bounds(RING, Counts { decisions: 1, ..MOVING }) });
    check(Bounds { lacks_replica: true, ..bounds(TWO, MOVING) });
}

#[test]
fn restores_and_ended_plans_lose_nothing() {
    check(bounds(TWO, Counts { changes: 2, ..INTERVENING }));
}

#[test]
fn every_rule_is_needed() {
    let two = bounds(TWO, FEW);
    for (rule, bounds) in [
        (Rule::Confirmation, two),
        (Rule::ConfirmationWhileJoined, two),
        (Rule::OneDecision, two),
        (Rule::CurrentDecision, two),
        (Rule::NoReplacementMeanwhile, two),
        (Rule::JoinBeforeReturn, two),
        (Rule::OwnerKnowsTakeover, two),
        (Rule::CopiesBeforeOffer, bounds(TWO, Counts { trims: 1, ..FEW })),
        (Rule::Release, bounds(ONE_PLAN, MOVING)),
        (Rule::OfferEndsRelease, bounds(ONE_PLAN, MOVING)),
        (Rule::UnansweredIsSkipped, bounds(CHAIN, Counts { offers: 0, ..MOVING })),
        (Rule::GapEndsPairing, bounds(TWO, TRIMMING)),
        (Rule::AgreedEnd, bounds(TWO, INTERVENING)),
        (Rule::RestoredOwnerWaits, bounds(TWO, INTERVENING)),
        (Rule::RestoredStandbyForgets, bounds(TWO, INTERVENING)),
        (Rule::RestoredWitnessForgets, bounds(TWO, INTERVENING)),
    ] {
        let search = Bounds { without: Some(rule), ..bounds }.checker();
        let search = search.finish_when(HasDiscoveries::AnyOf([NO_LOSS].into()));
        let loss = search.spawn_bfs().join().discovery(NO_LOSS);
        let loss = loss.unwrap_or_else(|| panic!("{rule:?} is not needed"));
        println!("without {rule:?}: {:?}", loss.into_actions());
    }
}

#[test]
fn no_compromised_party_takes_a_role_with_a_mandate() {
    for attacker in [None, Some(Party::Owner), Some(Party::Standby), Some(Party::Witness)] {
        Mandates { attacker, without: None }.checker().spawn_bfs().join().assert_properties();
    }
}

#[test]
fn every_rule_for_mandates_is_needed() {
    for (rule, attacker, property) in [
        (mandates::Rule::SignedDecision, Some(Party::Standby), mandates::NO_THEFT),
        (mandates::Rule::SignedPlan, Some(Party::Witness), mandates::NO_THEFT),
        (mandates::Rule::ReturnEndsMandate, Some(Party::Standby), mandates::NO_THEFT),
        (mandates::Rule::MatchingReturn, None, mandates::ACCEPTANCE),
    ] {
        let checker = Mandates { attacker, without: Some(rule) }.checker().spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{rule:?} is not needed");
    }
}

mod largest {
    use super::*;

    #[test]
    fn two_regions_with_more_events() {
        check(bounds(TWO, Counts { changes: 2, decisions: 3, offers: 2, ..MOVING }));
        check(bounds(TWO, Counts { trims: 1, ..MOVING }));
    }

    #[test]
    fn three_regions_with_more_events() {
        for standbys in [RING, SHARED_STANDBY] {
            check(bounds(standbys, MOVING));
            check(Bounds { is_home: true, ..bounds(standbys, MOVING) });
            check(bounds(standbys, TRIMMING));
            check(bounds(standbys, INTERVENING));
        }
        check(bounds(CHAIN, LATE));
    }
}

//! The ownership record: its invariants hold, each rule is needed, and its limits are known.

use meridian_protocol_model::ownership::{Backups, Bounds, Counts, Invariant, Rule};
use stateright::{Checker, HasDiscoveries, Model};

const WRITING: Counts =
    Counts { writes: 1, hand_overs: 0, promotions: 0, takeovers: 0, restores: 0, forgeries: 0 };
const MOVING: Counts = Counts { hand_overs: 1, ..WRITING };
const MOVING_TWICE: Counts = Counts { hand_overs: 2, ..WRITING };

/// The first owner needs no signature, so it is a different kind of attacker from the others.
const ATTACKERS: [u8; 2] = [0, 1];

fn unsigned(counts: Counts) -> Bounds {
    Bounds { counts, ..Bounds::default() }
}

fn signed(counts: Counts) -> Bounds {
    Bounds { requires_signatures: true, ..unsigned(counts) }
}

fn attacked(attacker: u8, counts: Counts) -> Bounds {
    Bounds { attacker: Some(attacker), ..signed(Counts { forgeries: 2, ..counts }) }
}

fn with_abandoned_backups(writes: u8) -> Bounds {
    Bounds { backups: Backups::Any, ..unsigned(Counts { writes, restores: 2, ..MOVING }) }
}

fn check(bounds: Bounds) {
    let checker = bounds.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{bounds:?}: {} states", checker.unique_state_count());
    if let Some((name, path)) = checker.discoveries().into_iter().next() {
        panic!("\"{name}\" is violated by {:?}", path.into_actions());
    }
}

fn expect_violation(bounds: Bounds, invariant: Invariant) {
    let search = bounds.checker().finish_when(HasDiscoveries::AnyOf([invariant.name()].into()));
    let path = search.spawn_bfs().join().discovery(invariant.name());
    let path = path.unwrap_or_else(|| panic!("{invariant:?} holds within {bounds:?}"));
    println!("{invariant:?} is violated by {:?}", path.into_actions());
}

/// Searches with the rule first, so that nothing else can be the cause of the violation.
fn expect_needed(rule: Rule, bounds: Bounds, invariant: Invariant) {
    check(bounds);
    print!("without {rule:?}: ");
    expect_violation(Bounds { without: Some(rule), ..bounds }, invariant);
}

#[test]
fn the_latest_promotion_wins() {
    check(unsigned(Counts { promotions: 2, ..MOVING }));
    check(unsigned(Counts { promotions: 1, takeovers: 1, ..MOVING }));
}

#[test]
fn restores_lose_nothing_that_a_running_region_has() {
    check(unsigned(Counts { writes: 2, restores: 1, ..MOVING }));
    check(unsigned(Counts { restores: 2, ..MOVING }));
    check(unsigned(Counts { promotions: 1, restores: 1, ..WRITING }));
    check(unsigned(Counts { takeovers: 1, restores: 1, ..WRITING }));
}

#[test]
fn regions_that_require_signatures_end_with_one_owner() {
    check(signed(Counts { promotions: 1, takeovers: 1, ..MOVING }));
    check(signed(Counts { restores: 1, ..MOVING_TWICE }));
}

#[test]
fn an_attacker_changes_nothing_without_authority() {
    for attacker in ATTACKERS {
        check(attacked(attacker, MOVING_TWICE));
        check(attacked(attacker, Counts { promotions: 1, ..MOVING }));
    }
}

#[test]
fn a_forged_history_keeps_no_signature_valid() {
    check(Bounds { forges_history: true, ..attacked(1, MOVING_TWICE) });
}

#[test]
fn every_rule_for_terms_is_needed() {
    let promotions = unsigned(Counts { promotions: 2, ..WRITING });
    expect_needed(Rule::TimeInGenerations, promotions, Invariant::LatestPromotionWins);
    let takeover = unsigned(Counts { takeovers: 1, ..MOVING });
    expect_needed(Rule::HandOverKeepsGeneration, takeover, Invariant::NoLoss);
    expect_needed(Rule::TimeInRenewals, with_abandoned_backups(0), Invariant::LatestRenewalWins);
}

#[test]
fn every_rule_for_restores_is_needed() {
    let once = unsigned(Counts { writes: 2, restores: 1, ..WRITING });
    for invariant in [Invariant::UniqueRanks, Invariant::NoLoss, Invariant::ExactLosses] {
        expect_needed(Rule::OwnerIsGroup, once, invariant);
    }
    expect_needed(Rule::RenewalAwaitsAll, once, Invariant::NoLoss);
    expect_needed(Rule::ReportsNameRecords, once, Invariant::NoLoss);
    let twice = unsigned(Counts { restores: 2, ..WRITING });
    expect_needed(Rule::ReportsNameGroups, twice, Invariant::NoLoss);
}

#[test]
fn every_rule_for_trust_is_needed() {
    let promotion = signed(Counts { promotions: 1, ..MOVING });
    for (rule, bounds, invariant) in [
        (Rule::GenerationNeedsSignature, attacked(0, WRITING), Invariant::NoTheft),
        (Rule::NewSignatureIsTrusted, promotion, Invariant::OneOwner),
        (Rule::OwnerIsTrusted, signed(WRITING), Invariant::OneOwner),
        (Rule::SuccessorIsTrusted, signed(MOVING), Invariant::OwnerIsFollowed),
        (Rule::SuccessorNeedsSignature, attacked(1, WRITING), Invariant::NoTheft),
        (Rule::SignatureIsUsedUp, attacked(1, MOVING_TWICE), Invariant::NoTheft),
        (Rule::SuccessorHasTerm, attacked(0, MOVING_TWICE), Invariant::NoLoss),
    ] {
        expect_needed(rule, bounds, invariant);
    }
}

/// Sequences that the rules do not protect against.
mod limits {
    use super::*;

    /// The backup still names the attacker as the owner, and the others trust the restored Region.
    #[test]
    fn a_restored_owner_passes_on_its_predecessors_forgery() {
        expect_violation(attacked(0, Counts { restores: 1, ..MOVING }), Invariant::NoLoss);
    }

    /// The successor acknowledges changes until it learns of the renewal after the first restore.
    #[test]
    fn a_second_restore_can_revive_an_abandoned_hand_over() {
        expect_violation(with_abandoned_backups(1), Invariant::NoLoss);
    }
}

mod largest {
    use super::*;

    #[test]
    fn more_promotions_and_restores() {
        check(unsigned(Counts { promotions: 2, takeovers: 1, ..MOVING }));
        check(unsigned(Counts { promotions: 1, restores: 2, ..WRITING }));
        check(unsigned(Counts { takeovers: 1, restores: 1, ..MOVING }));
        check(unsigned(Counts { restores: 3, ..WRITING }));
    }

    #[test]
    fn more_events_with_signatures() {
        check(signed(Counts { promotions: 1, restores: 1, ..MOVING }));
        check(signed(Counts { restores: 2, ..MOVING }));
        for attacker in ATTACKERS {
            check(attacked(attacker, Counts { hand_overs: 3, ..WRITING }));
            check(attacked(attacker, Counts { takeovers: 1, ..MOVING }));
            check(attacked(attacker, Counts { writes: 0, restores: 1, ..MOVING }));
        }
    }
}

//! Checks the properties of the model in all orders of events within given bounds.

mod failover;
mod ownership;

use std::fmt::Debug;

use meridian_protocol_model::{Bounds, Careless, Protocol, Restores, Safeguards, Trust};
use stateright::{Checker, Model};

/// Searches all states within `bounds`, and prints their number.
fn check(name: &str, bounds: Bounds) {
    let checker = Protocol(bounds).checker().threads(2).spawn_bfs().join();
    println!(
        "{name}: {} states, {} of them different, depth {}",
        checker.state_count(),
        checker.unique_state_count(),
        checker.max_depth()
    );
    checker.assert_properties();
}

#[test]
fn changes_and_rotations() {
    check(
        "changes, rotations",
        Bounds { regions: 3, replicas: 2, updates: 2, rotations: 1, toggles: 1, ..Bounds::NONE },
    );
}

#[test]
fn replicas_that_are_made_meanwhile() {
    check(
        "replicas",
        Bounds { regions: 3, replicas: 1, updates: 2, rotations: 2, toggles: 1, ..Bounds::NONE },
    );
}

#[test]
fn forced_failover() {
    check(
        "failover",
        Bounds { regions: 3, replicas: 2, updates: 1, rotations: 1, promotions: 1, ..Bounds::NONE },
    );
}

#[test]
fn two_forced_failovers() {
    check(
        "two failovers",
        Bounds { regions: 3, replicas: 2, updates: 0, rotations: 1, promotions: 2, ..Bounds::NONE },
    );
}

const STRICT: [(&str, Trust); 2] =
    [("members only", Trust::Members), ("signed failover", Trust::Signatures)];

#[test]
fn failover_where_only_members_are_believed() {
    for (name, trust) in STRICT {
        check(
            name,
            Bounds { replicas: 2, updates: 1, rotations: 1, promotions: 1, trust, ..Bounds::NONE },
        );
        check(name, Bounds { updates: 1, promotions: 2, trust, ..Bounds::NONE });
    }
}

#[test]
fn an_attacker_without_a_replica_gets_no_material() {
    for (name, trust) in
        [("attacker, members only", Trust::Members), ("attacker, signatures", Trust::Signatures)]
    {
        let bounds =
            Bounds { replicas: 1, updates: 1, promotions: 1, trust, forgeries: 2, ..Bounds::NONE };
        check(name, bounds);
    }
}

#[test]
fn an_attacker_with_a_replica_takes_no_role() {
    let bounds = Bounds {
        updates: 1,
        promotions: 1,
        trust: Trust::Signatures,
        forgeries: 1,
        ..Bounds::NONE
    };
    check("attacker with a replica", bounds);
    check("attacker with a replica, two messages", Bounds { updates: 0, forgeries: 2, ..bounds });
}

/// Checks that the search finds the attacks that the rules prevent.
#[test]
fn without_these_rules_an_attacker_succeeds() {
    let attacked = |replicas, trust| {
        let bounds = Bounds { replicas, promotions: 1, trust, forgeries: 2, ..Bounds::NONE };
        let found = Protocol(bounds).checker().threads(2).spawn_bfs().join().discoveries();
        found.into_keys().collect::<Vec<_>>()
    };
    let without_replica = attacked(1, Trust::AnyRegion);
    assert!(
        without_replica.contains(&"no key material is sent to a Region without a replica"),
        "{without_replica:?}"
    );
    let with_replica = attacked(2, Trust::Members);
    assert_eq!(with_replica, ["the attacker does not take the role of the primary"]);
}

const RESTORE: Bounds =
    Bounds { updates: 1, rotations: 1, promotions: 1, trust: Trust::Members, ..Bounds::NONE };

#[test]
fn a_restored_region_follows_the_others() {
    let model = Restores { bounds: RESTORE, requires_promotion: true };
    assert_all_properties(&model.checker().spawn_bfs().join());
}

#[test]
fn a_restored_region_that_stays_the_primary_lacks_material() {
    let bounds = Bounds { updates: 0, promotions: 0, ..RESTORE };
    let checker = Restores { bounds, requires_promotion: false }.checker().spawn_bfs().join();
    checker.assert_any_discovery("the restored Region gets the versions in use");
}

const CARELESS: Careless = Careless {
    bounds: Bounds { regions: 2, replicas: 1, updates: 0, ..RESTORE },
    disasters: 2,
    safeguards: Safeguards { checks_groups: true, rejoins: true },
};

fn check_careless(model: Careless) {
    assert_all_properties(&model.checker().threads(2).spawn_bfs().join());
}

fn assert_all_properties<M>(checker: &impl Checker<M>)
where
    M: Model<State: Debug + Clone + PartialEq, Action: Debug + Clone + PartialEq>,
{
    println!(
        "{} states, {} of them different",
        checker.state_count(),
        checker.unique_state_count()
    );
    checker.assert_properties();
}

#[test]
fn a_careless_operator_leaves_one_group_and_one_primary() {
    check_careless(CARELESS);
}

#[test]
fn without_each_safeguard_a_careless_operator_does_damage() {
    for (safeguards, violated) in [
        (
            Safeguards { checks_groups: false, rejoins: true },
            "only the admitted group exchanges messages",
        ),
        (Safeguards { checks_groups: true, rejoins: false }, "the set ends with one primary"),
    ] {
        Careless { safeguards, ..CARELESS }
            .checker()
            .spawn_bfs()
            .join()
            .assert_any_discovery(violated);
    }
}

/// Searches with millions of states. `cargo verify` runs them only with `--long`.
mod largest {
    use super::*;

    #[test]
    fn a_careless_operator_with_three_disasters() {
        check_careless(Careless { disasters: 3, ..CARELESS });
    }

    #[test]
    fn forced_failover_while_replicas_are_made() {
        check(
            "failover, replicas",
            Bounds {
                regions: 3,
                replicas: 1,
                updates: 1,
                rotations: 1,
                promotions: 1,
                ..Bounds::NONE
            },
        );
    }

    #[test]
    fn hand_overs_after_two_forced_failovers() {
        check(
            "two failovers, changes",
            Bounds {
                regions: 3,
                replicas: 2,
                updates: 3,
                rotations: 0,
                promotions: 2,
                ..Bounds::NONE
            },
        );
    }

    #[test]
    fn failover_while_replicas_are_made_where_only_members_are_believed() {
        for (name, trust) in STRICT {
            check(
                name,
                Bounds {
                    replicas: 1,
                    updates: 1,
                    rotations: 1,
                    promotions: 1,
                    trust,
                    ..Bounds::NONE
                },
            );
        }
    }
}

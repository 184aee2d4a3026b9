//! A home whose disks are rolled back, and which makes changes before it notices that.

use meridian_state::records::identities::AccessKeyStatus;

use crate::facts::{Event, facts_of};
use crate::fault_model::Intervention;
use crate::recoveries::{EU, US, access_key, cluster, wait, work};
use crate::world::World;

/// Returns admitted Regions. Only the home has the second history, with this many new users.
fn forked(regions: usize, requires_signatures: bool, users: usize) -> World {
    let mut world = cluster(regions, requires_signatures);
    let disks = world.save(US);
    work(&mut world, US);
    world.settle().unwrap();
    world.groups[US] = disks.state;
    world.ledger.replace(US, disks.notes, &world.groups);
    world.fault_model.note(Intervention::Mistake("a rollback"));
    wait(&mut world);
    world.replace_session_keys(US);
    assert!((0..users).all(|_| world.create_user(US)));
    world.recover(US, 0);
    world.admit_everywhere();
    world.settle().unwrap();
    world
}

#[test]
fn neither_history_replaces_the_other_without_a_promotion() {
    // The second history is shorter than the first, as long, and longer than a timeline page.
    for users in [1, 2, 300] {
        for (regions, requires_signatures) in [(2, false), (3, false), (2, true)] {
            let mut world = forked(regions, requires_signatures, users);
            world.compare_digests().unwrap();
            assert!(world.writers().is_empty());
            assert_eq!(access_key(&world, EU).1, AccessKeyStatus::Inactive);
            let home = world.region(US);
            for state in &world.groups {
                // A home that requires signatures never fetches the longer copy to compare it.
                let is_uninformed = requires_signatures && users == 1 && state.region() == &home;
                assert_eq!(state.home_dispute().is_none(), is_uninformed, "{users} users");
                assert!(!is_uninformed || state.identities_lack_owner());
                assert_eq!(state.lost_identities().len(), 0);
            }
        }
    }
}

#[test]
fn the_promoted_history_wins_and_the_other_is_listed() {
    for users in [1, 2, 300] {
        for (winner, losses) in [(EU, [users, 0]), (US, [0, 1])] {
            let mut world = forked(2, false, users);
            // Whichever history wins, the access key stays inactive.
            let mut expected = facts_of(&world.groups[winner]);
            let inactive = facts_of(&world.groups[EU]).into_iter();
            expected.extend(inactive.filter(|fact| fact.event == Event::Deactivated));
            assert!(world.promote_home(winner, &[US, EU]));
            world.settle().unwrap();
            assert_eq!(world.writers(), [winner]);
            world.finish().unwrap();
            assert_eq!(facts_of(&world.groups[US]), expected);
            assert_eq!(access_key(&world, US).1, AccessKeyStatus::Inactive);
            assert_eq!([US, EU].map(|at| world.groups[at].lost_identities().len()), losses);
        }
    }
}

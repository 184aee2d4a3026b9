//! Sequences of faults that have lost data or stopped a Region, each with a few seeds.

use std::time::Duration;

use crate::disk::Disk;
use crate::faults::ForeignDisks;
use crate::node::Hindrance;
use crate::shared::MemberChange;
use crate::world::{Origin, RECOVERY, World};

const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;
const ALL: [u64; 3] = [1, 2, 3];

/// The roles after a leader was cut off and the other two nodes have acknowledged changes.
struct Takeover {
    deposed: u64,
    leader: u64,
    follower: u64,
}

/// Returns a new group, and an image of each disk.
fn formed_with_images(seed: u64) -> (World, [Disk; 3]) {
    let world = World::formed(seed, 3, Origin::Production);
    let images = ALL.map(|node| world.with_disk(node, Disk::image));
    (world, images)
}

/// Pauses the clients, and gives the nodes time to store what they have committed.
fn rest(world: &mut World, seconds: u64) {
    world.set_idle(true);
    world.run_for(Duration::from_secs(seconds));
}

fn depose_leader(world: &mut World) -> Takeover {
    let deposed = world.leader().unwrap();
    world.isolate(deposed);
    world.require_changes(10);
    let leader = world.leader().unwrap();
    let follower = ALL.into_iter().find(|node| ![deposed, leader].contains(node)).unwrap();
    Takeover { deposed, leader, follower }
}

/// The leader still hears one follower, but the two of them cannot commit anything.
#[test]
fn a_leader_whose_disk_hangs_gives_way_to_an_intact_majority() {
    let mut world = World::formed(1, 3, Origin::Production);
    let leader = world.leader().unwrap();
    world.hinder(leader, Hindrance::StalledDisk);
    world.cut(leader % 3 + 1, leader);
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.leader(), Some(leader), "a short stall causes no election");
    world.require_progress();
    world.heal();
    world.hinder(leader, Hindrance::None);
    world.finish(&ALL).unwrap();
}

/// The leader hears only two of its four followers, and one of those answers only heartbeats.
#[test]
fn a_leader_that_needs_a_follower_whose_disk_hangs_gives_way_to_an_intact_majority() {
    let all = [1, 2, 3, 4, 5];
    let mut world = World::formed(1, 5, Origin::Production);
    let leader = world.leader().unwrap();
    let followers: Vec<u64> = all.into_iter().filter(|node| *node != leader).collect();
    world.hinder(followers[0], Hindrance::StalledDisk);
    world.cut(followers[1], leader);
    world.cut(followers[2], leader);
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.leader(), Some(leader), "a short stall causes no election");
    world.require_progress();
    world.heal();
    world.hinder(followers[0], Hindrance::None);
    world.finish(&all).unwrap();
}

#[test]
fn a_node_that_lost_data_does_not_follow_a_deposed_leader() {
    for seed in SEEDS {
        let mut world = World::formed(seed, 3, Origin::Production);
        let copies = ALL.map(|node| world.with_disk(node, Disk::copy));
        let Takeover { leader, follower, .. } = depose_leader(&mut world);
        let copy = copies[usize::try_from(follower - 1).unwrap()].copy();
        let disk = if seed % 2 == 0 { Disk::empty() } else { copy };
        world.swap_disk(follower, disk, "a disk without the newest changes");
        world.stop(leader);
        world.heal();
        world.start(follower);
        world.run_for(Duration::from_secs(10));
        world.start(leader);
        world.finish(&ALL).unwrap();
    }
}

/// The disk looks intact, and the only node with the newest changes is down.
fn return_of_an_intact_looking_disk(mut world: World, disks: [Disk; 3]) {
    let Takeover { deposed, leader, follower } = depose_leader(&mut world);
    // After a restart, it no longer remembers which entries the follower has acknowledged.
    if world.shared.below(2) == 0 {
        world.crash(deposed);
        world.start(deposed);
    }
    let disk = disks.into_iter().nth(usize::try_from(follower - 1).unwrap()).unwrap();
    world.swap_disk(follower, disk, "an outdated disk that looks intact");
    world.crash(leader);
    world.heal();
    world.start(follower);
    world.run_for(Duration::from_secs(10));
    world.start(leader);
    world.finish(&ALL).unwrap();
}

#[test]
fn a_node_on_its_former_disk_does_not_follow_a_deposed_leader() {
    for seed in SEEDS {
        let mut world = World::formed(seed, 3, Origin::Production);
        let former_disks = ALL.map(|node| {
            let former = world.swap_disk(node, Disk::empty(), "an empty disk");
            world.start(node);
            let votes = |now: &World| now.group(node).is_some_and(|group| group.has_intact_state());
            world.require("the node rejoins", RECOVERY, votes);
            former
        });
        world.require_progress();
        return_of_an_intact_looking_disk(world, former_disks);
    }
}

#[test]
fn a_node_on_an_old_image_does_not_follow_a_deposed_leader() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        rest(&mut world, 11);
        world.set_idle(false);
        return_of_an_intact_looking_disk(world, images);
    }
}

#[test]
fn an_image_from_before_a_short_run_does_not_follow_a_deposed_leader() {
    for seed in SEEDS {
        let mut world = World::formed(seed, 3, Origin::Production);
        let images = ALL.map(|node| {
            world.stop(node);
            let image = world.with_disk(node, Disk::image);
            world.start(node);
            let applied = |world: &World| world.group(node).map(|group| *group.applied().borrow());
            let at_start = applied(&world);
            world.require("the node follows again", RECOVERY, |now| applied(now) > at_start);
            world.run_for(Duration::from_secs(1));
            image
        });
        return_of_an_intact_looking_disk(world, images);
    }
}

#[test]
fn a_machine_that_is_reverted_to_before_its_upgrade_counts_toward_no_quorum() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        let Takeover { leader, follower, .. } = depose_leader(&mut world);
        world.crash(follower);
        world.shared.mail.lock().earlier_version = Some(follower);
        roll_back_unnoticed(&mut world, &images, follower, leader);
        world.run_for(Duration::from_secs(10));
        world.swap_disk(follower, Disk::empty(), "an empty disk");
        world.shared.mail.lock().earlier_version = None;
        world.start(leader);
        world.start(follower);
        world.finish(&ALL).unwrap();
    }
}

#[test]
fn an_old_node_gets_no_entries_until_it_is_upgraded() {
    for seed in SEEDS {
        let mut world = World::formed(seed, 3, Origin::Production);
        // With even seeds it has been the leader, and it asks for votes in any case.
        let old = (world.leader().unwrap() + seed % 2 - 1) % 3 + 1;
        world.crash(old);
        world.shared.mail.lock().earlier_version = Some(old);
        world.start(old);
        world.run_for(Duration::from_secs(3));
        let last_entry = |world: &World| world.group(old).unwrap().status().last_log_index;
        let before = last_entry(&world);
        world.require_changes(10);
        assert_eq!(last_entry(&world), before, "seed {seed}");
        assert_ne!(world.leader(), Some(old), "seed {seed}");

        world.shared.mail.lock().earlier_version = None;
        world.require("it follows again", Duration::from_secs(3), |now| last_entry(now) > before);
        world.finish(&ALL).unwrap();
    }
}

#[test]
fn the_disk_of_another_group_changes_nothing() {
    let foreign = ForeignDisks::make(&[3]);
    for (seed, origin) in SEEDS.zip([Origin::Staging, Origin::EarlierGroup].into_iter().cycle()) {
        let mut world = World::formed(seed, 3, Origin::Production);
        let disk = foreign.of(origin, 3, 3).unwrap();
        world.swap_disk(3, disk.image(), "a disk of another group");
        world.start(3);
        world.run_for(Duration::from_secs(10));
        world.require_progress();
        let used = world.swap_disk(3, Disk::empty(), "an empty disk");
        world.start(3);
        world.finish(&ALL).unwrap();
        assert!(used.data() == disk.data(), "seed {seed}");
    }
}

/// Starts `node` on its image, and crashes `witness`, the only other node that knows better.
fn roll_back_unnoticed(world: &mut World, images: &[Disk; 3], node: u64, witness: u64) {
    let image = images[usize::try_from(node - 1).unwrap()].image();
    world.swap_disk(node, image, "an old image of its disk");
    world.crash(witness);
    world.heal();
    world.start(node);
}

/// Afterwards, the running nodes have no checksums of earlier states.
fn restart_all_but(world: &mut World, absent: u64) {
    for node in ALL.into_iter().filter(|node| *node != absent) {
        world.stop(node);
        world.start(node);
    }
    world.require("a leader is elected", RECOVERY, |now| now.leader().is_some());
}

/// An image from just before a partition cannot be told from a restart. The Region loses changes,
/// but it must say so, and the node that has them must keep them, even after a power failure.
#[test]
fn a_second_history_is_noticed_in_an_idle_region_and_overwrites_nothing() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        let Takeover { leader, follower, .. } = depose_leader(&mut world);
        rest(&mut world, 1);
        let only_copy = world.group(leader).unwrap().state();
        roll_back_unnoticed(&mut world, &images, follower, leader);
        world.set_idle(false);
        // With many changes, the leader has only a snapshot to offer.
        world.require_changes(if seed % 2 == 0 { 100 } else { 3 });
        rest(&mut world, 1);
        for _ in 0..2 {
            world.start(leader);
            let is_noticed = |world: &World| world.diverged_by_report() == [leader];
            world.require("the leader reports the divergence", Duration::from_secs(3), is_noticed);
            world.run_for(RECOVERY);
            assert_eq!(world.diverged_by_report(), [leader], "seed {seed}");
            let group = world.group(leader).unwrap();
            assert!(!group.has_intact_state(), "seed {seed}");
            assert!(group.state().rows().eq(only_copy.rows()), "seed {seed}");
            world.stop(leader);
        }
        assert!(!world.has_missed_a_deadline(), "seed {seed}");
        assert!(world.judge().is_err(), "seed {seed}: the ledger must notice the lost changes");
    }
}

#[test]
fn a_sealed_node_that_knows_better_reveals_a_rollback() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        let Takeover { deposed, leader, follower } = depose_leader(&mut world);
        rest(&mut world, 1);
        world.crash(deposed);
        world.crash(follower);
        world.crash(leader);
        world.start(leader);
        world.require("the node runs", RECOVERY, |now| now.is_running(leader));
        world.group(leader).unwrap().change_facts(|facts| facts.is_sealed = true);
        let image = images[usize::try_from(follower - 1).unwrap()].image();
        world.swap_disk(follower, image, "an old image of its disk");
        world.heal();
        world.start(follower);
        world.start(deposed);
        world.set_idle(false);
        world.run_for(Duration::from_secs(10));
        world.group(leader).unwrap().change_facts(|facts| facts.is_sealed = false);
        world.finish(&ALL).unwrap();
    }
}

/// No row names a group's first leader, so the snapshot cannot say who wrote the disputed entries.
#[test]
fn a_snapshot_in_which_the_first_leader_went_on_overwrites_nothing() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        let Takeover { leader, follower, .. } = depose_leader(&mut world);
        rest(&mut world, 1);
        let only_copy = world.group(leader).unwrap().state();
        roll_back_unnoticed(&mut world, &images, follower, leader);
        world.set_idle(false);
        for _ in 0..3 {
            world.require_changes(100);
            restart_all_but(&mut world, leader);
        }
        world.start(leader);
        world.run_for(Duration::from_secs(5));
        assert!(world.group(leader).unwrap().state().rows().eq(only_copy.rows()), "seed {seed}");
        assert_eq!(world.diverged_by_report(), [leader], "seed {seed}");
        assert!(!world.has_missed_a_deadline(), "seed {seed}");
    }
}

/// The same node wins the same term twice, so different entries have the same log IDs.
#[test]
fn a_second_history_is_noticed_even_if_it_repeats_a_term() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        let Takeover { leader, follower, .. } = depose_leader(&mut world);
        let term = |world: &World| world.group(leader).unwrap().leadership().borrow().term;
        let first_term = term(&world);
        let is_ahead = seed % 2 == 1;
        // Few enough to end before the next generation, which would reveal the rollback instead.
        world.require_changes(if is_ahead { 30 } else { 1 });
        rest(&mut world, 1);
        let only_copy = world.group(follower).unwrap().state();
        roll_back_unnoticed(&mut world, &images, leader, follower);
        *world.shared.member_change.lock() = Some(MemberChange::Transfer(leader));
        world.require("the node leads again", RECOVERY, |now| now.leader() == Some(leader));
        assert_eq!(term(&world), first_term, "seed {seed}");
        if !is_ahead {
            // The leader then has only a snapshot to offer, and after a restart no old checksum.
            world.set_idle(false);
            world.require_changes(150);
            world.set_idle(true);
            restart_all_but(&mut world, follower);
        }
        world.start(follower);
        let is_noticed = |world: &World| world.diverged_by_report() == [follower];
        world.require("the leader reports the divergence", Duration::from_secs(3), is_noticed);
        world.set_idle(false);
        world.require_changes(100);
        assert!(!world.has_missed_a_deadline(), "seed {seed}");
        assert!(world.group(follower).unwrap().state().rows().eq(only_copy.rows()), "seed {seed}");
    }
}

/// The returning node knows that the image was outdated, but the second history has already begun.
/// Neither history then has a majority that can vote, so the Region waits for an operator.
#[test]
fn a_rollback_that_is_revealed_late_stops_the_region_and_overwrites_neither_history() {
    for seed in SEEDS {
        let (mut world, images) = formed_with_images(seed);
        let Takeover { deposed, leader, follower } = depose_leader(&mut world);
        rest(&mut world, 35);
        let first_history = world.group(leader).unwrap().state();
        roll_back_unnoticed(&mut world, &images, follower, leader);
        world.set_idle(false);
        world.require_progress();
        rest(&mut world, 1);
        let second_history = world.group(deposed).unwrap().state();
        world.start(leader);
        let is_noticed = |world: &World| world.diverged_by_report().len() == 2;
        world.require("the leader reports the divergence", Duration::from_secs(5), is_noticed);
        let acknowledged = world.acknowledged();
        world.set_idle(false);
        world.run_for(RECOVERY);
        assert_eq!(world.acknowledged(), acknowledged, "seed {seed}");
        for (node, history) in
            [(leader, &first_history), (deposed, &second_history), (follower, &second_history)]
        {
            assert!(world.group(node).unwrap().state().rows().eq(history.rows()), "seed {seed}");
        }
        assert!(!world.has_missed_a_deadline(), "seed {seed}");
    }
}

/// Returns a group that has grown from one node to two, and a disk of node 1 on which it is still
/// the only voter. With later seeds, that disk lists node 2 as a learner.
fn grown_from_one_node(seed: u64) -> (World, Disk) {
    let mut world = World::formed(seed, 1, Origin::Production);
    world.start(2);
    if seed > 3 {
        *world.shared.member_change.lock() = Some(MemberChange::Add(2));
        let has_learner = |now: &World| !now.group(1).unwrap().other_members().is_empty();
        world.require("node 2 is a learner", RECOVERY, has_learner);
        *world.shared.member_change.lock() = None;
    }
    world.stop(1);
    let disk = world.with_disk(1, if seed == 2 { Disk::copy } else { Disk::image });
    world.start(1);
    *world.shared.member_change.lock() = Some(MemberChange::Add(2));
    world.require("node 2 votes", RECOVERY, |now| now.shared.member_change.lock().is_none());
    world.require_changes(10);
    rest(&mut world, 1);
    (world, disk)
}

/// Such a node is a majority by itself, and takes the other node for a stranger.
#[test]
fn a_node_on_a_disk_from_its_time_as_the_only_voter_stops_once_it_meets_its_group() {
    for seed in SEEDS {
        let (mut world, disk) = grown_from_one_node(seed);
        world.crash(2);
        world.swap_disk(1, disk, "a disk from before the group grew");
        world.set_idle(false);
        world.start(1);
        world.require_progress();
        // Long enough to count up past the generation that node 2 knows, if it did that.
        rest(&mut world, 25);
        let only_copy = world.group(1).unwrap().state();
        world.start(2);
        let has_diverged = |now: &World| now.group(1).is_some_and(|group| group.has_diverged());
        world.require("node 1 notices", Duration::from_secs(3), has_diverged);
        let acknowledged = world.acknowledged();
        world.set_idle(false);
        for _ in 0..2 {
            world.run_for(Duration::from_secs(10));
            assert!(has_diverged(&world), "seed {seed}");
            assert_eq!(world.acknowledged(), acknowledged, "seed {seed}");
            assert!(world.group(1).unwrap().state().rows().eq(only_copy.rows()), "seed {seed}");
            world.crash(2);
            world.stop(1);
            world.start(1);
        }
        assert!(!world.has_missed_a_deadline(), "seed {seed}");
    }
}

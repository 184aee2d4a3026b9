//! The check before a multi-Region key is destroyed.

use std::time::Duration;

use meridian_model::time::days;
use meridian_model::{KeyState, Partition, Timestamp};
use meridian_state::records::last_copies::{Delay, Keys, Serial, Verdict, Verdicts};
use meridian_state::records::rows::Row;
use meridian_state::{Command, Op, RegionState};

use crate::golden_files::{assert_commands, assert_rows};
use crate::recovery::{admit_everywhere, plan, restore};
use crate::world::{EU, REGIONS, SOUTH, US, World, region};

const FOURTH: &str = REGIONS[3];

impl World {
    fn schedule(&mut self, at: &str) {
        self.run(at, Op::ScheduleKeyDeletion { key_id: self.key_id, window_days: 7 }).unwrap();
    }

    fn cancel(&mut self, at: &str) {
        self.run(at, Op::CancelKeyDeletion(self.key_id)).unwrap();
    }

    fn delete(&mut self, at: &str) {
        self.schedule(at);
        self.pass_days(7);
        assert_eq!(self.find(at), None);
    }

    fn remove(&mut self, lost: &str) {
        self.cut(lost);
        for at in REGIONS.into_iter().filter(|at| *at != lost) {
            self.run(at, Op::RemoveRegion { region: region(lost) }).unwrap();
        }
        self.settle();
    }

    fn restore_and_admit(&mut self, at: &str, backup: RegionState) {
        restore(self, at, backup);
        admit_everywhere(self, at);
    }

    #[track_caller]
    fn assert_waits_for(&self, at: &str, silent: &str) {
        let expected = Delay::Unanswered([region(silent)].into());
        assert_eq!(self.state(at).deletion_delay(self.key_id), Some(&expected));
    }

    #[track_caller]
    fn assert_misses(&self, at: &str, missed: &str) {
        assert_eq!(self.key(at).state, KeyState::PendingDeletion);
        let delay = self.state(at).deletion_delay(self.key_id);
        let Some(Delay::LastCopy(keys)) = delay else { panic!("the delay is {delay:?}") };
        assert_eq!(keys.0.keys().collect::<Vec<_>>(), [&region(missed)]);
    }
}

/// Returns the data of a Region from before the key existed.
fn early_backup(at: &str) -> RegionState {
    World::with_set(&[US]).state(at).clone()
}

#[test]
fn one_surviving_key_is_enough() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.cut(US);
    world.cut(FOURTH);
    world.delete(EU);
}

#[test]
fn a_key_that_was_never_shared_waits_for_nobody() {
    let mut world = World::with_set(&[US]);
    world.cut(US);
    world.delete(US);
    let is_marker = |(id, value): (Vec<u8>, Vec<u8>)| {
        matches!(Row::decode(&id, &value), Ok(Row::DeletionNotes(_)))
    };
    assert!(!world.state(US).rows().any(is_marker));
}

#[test]
fn the_last_key_waits_for_every_region() {
    let mut world = World::with_set(&[US, EU]);
    world.delete(EU);
    world.cut(FOURTH);
    world.schedule(US);
    world.pass_days(7);
    world.assert_waits_for(US, FOURTH);
    world.heal();
    world.do_due();
    assert_eq!(world.find(US), None);
}

#[test]
fn a_replica_outlives_a_lost_primary_until_its_user_decides_again() {
    let mut world = World::with_set(&[EU, US]);
    world.schedule(US);
    world.cut(EU);
    world.pass_days(7);
    world.assert_waits_for(US, EU);

    // Only a loss that the status has named can be confirmed, and only promptly.
    world.cancel(US);
    world.schedule(US);
    world.remove(EU);
    world.pass_days(7);
    world.assert_misses(US, EU);
    world.cancel(US);
    world.pass_days(2);
    world.schedule(US);
    world.pass_days(7);
    world.assert_misses(US, EU);

    world.cancel(US);
    world.delete(US);
}

#[test]
fn two_due_keys_do_not_rely_on_each_other() {
    let mut world = World::with_set(&[SOUTH, US, EU]);
    world.remove(SOUTH);
    for at in [US, EU] {
        world.schedule(at);
    }
    world.now = world.now.plus(days(7));
    for at in [US, EU] {
        world.run(at, Op::Tick).unwrap();
    }
    for (at, verdicts) in [US, EU].map(|at| (at, world.verdicts(at).unwrap())) {
        world.run(at, verdicts).unwrap();
        world.assert_misses(at, SOUTH);
    }
}

#[test]
fn a_loss_before_the_deletion_was_scheduled_does_not_delay_it() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.delete(SOUTH);
    world.remove(EU);
    world.delete(US);
}

#[test]
fn a_former_primary_outlives_a_promoted_one_that_a_restore_has_lost() {
    let mut world = World::with_set(&[US, EU]);
    world.schedule(US);
    world.promote(EU).unwrap();
    world.settle();
    world.restore_and_admit(EU, early_backup(EU));
    world.pass_days(7);
    world.assert_misses(US, EU);
}

#[test]
fn a_marker_shows_that_a_restored_region_has_lost_nothing() {
    let mut world = World::with_set(&[US, EU]);
    world.schedule(US);
    world.delete(EU);
    world.restore_and_admit(EU, world.state(EU).clone());
    world.pass_days(7);
    assert_eq!(world.find(US), None);
}

#[test]
fn the_marker_of_an_earlier_replica_does_not_cover_a_lost_one() {
    let mut world = World::with_set(&[US, EU]);
    world.delete(EU);
    let backup = world.state(EU).clone();
    world.replicate(US, EU).unwrap();
    world.settle();
    world.schedule(US);
    world.restore_and_admit(EU, backup);
    world.pass_days(7);
    world.assert_misses(US, EU);
}

#[test]
fn a_key_that_only_another_region_has_heard_of_counts() {
    let mut world = World::with_set(&[US, EU]);
    world.schedule(EU);
    world.cut(EU);
    world.replicate(US, SOUTH).unwrap();
    world.settle();
    world.promote(SOUTH).unwrap();
    world.settle();
    world.schedule(US);
    world.pass_days(7);
    assert_eq!(world.find(US), None);

    let mut restored = early_backup(SOUTH);
    meridian_state::restore(&mut restored, plan(SOUTH, world.now));
    world.regions.insert(region(SOUTH), restored);
    world.heal();
    world.do_due();
    world.assert_misses(EU, SOUTH);
}

#[test]
fn a_key_that_is_being_created_is_no_survivor() {
    let mut world = World::with_set(&[US, EU]);
    world.schedule(EU);
    world.replicate(US, SOUTH).unwrap();
    while world.find(SOUTH).is_none() {
        world.deliver_from(US, SOUTH);
    }
    assert_eq!(world.key(SOUTH).state, KeyState::Creating);
    world.cut(US);
    world.pass_days(7);
    world.assert_waits_for(EU, US);
}

#[test]
fn a_key_that_lacks_a_version_is_no_survivor() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    world.hold(US, SOUTH);
    world.on_demand(US).unwrap();
    world.settle();
    world.schedule(EU);
    world.cut(US);
    world.pass_days(7);
    world.assert_waits_for(EU, US);
}

#[test]
fn a_region_in_format_15_cannot_answer_and_needs_no_markers_later() {
    let mut world = World::in_format(15);
    world.convert(US);
    world.schedule(US);
    for at in REGIONS.into_iter().filter(|at| *at != US) {
        if world.find(at).is_some() {
            world.delete(at);
        }
    }
    world.convert(SOUTH);
    world.convert(FOURTH);
    world.pass_days(7);
    world.assert_waits_for(US, EU);
    world.convert(EU);
    world.do_due();
    assert_eq!(world.find(US), None);
}

#[test]
fn a_restore_that_leaves_out_the_primary_keeps_the_replica() {
    let mut world = World::with_set(&[EU, US]);
    world.schedule(US);
    let mut alone = plan(US, world.now);
    alone.peers.clear();
    meridian_state::restore(world.regions.get_mut(&region(US)).unwrap(), alone);
    world.cut(US);
    world.pass_days(29);
    assert_eq!(world.state(US).deletion_delay(world.key_id), None);
    world.pass_days(1);
    world.assert_misses(US, EU);
    world.cancel(US);
    world.delete(US);
}

#[test]
fn a_verdict_is_void_after_a_cancellation_or_a_pause() {
    for is_cancelled in [true, false] {
        let mut world = World::with_set(&[US, EU]);
        world.schedule(EU);
        world.now = world.now.plus(days(7));
        world.run(EU, Op::Tick).unwrap();
        let verdicts = world.verdicts(EU).unwrap();
        if is_cancelled {
            world.cancel(EU);
            world.schedule(EU);
        } else {
            world.now = world.now.plus(Duration::from_mins(2));
        }
        world.run(EU, verdicts).unwrap();
        assert!(world.find(EU).is_some());
    }
}

#[test]
fn commands_and_rows_are_read_and_written() {
    let mut world = World::with_set(&[US, EU, SOUTH]);
    let at = Timestamp::from_millis(5);
    let commands = [
        Verdict::Destroy,
        Verdict::Wait(Delay::Unanswered([region(EU)].into())),
        Verdict::Wait(Delay::LastCopy(Keys([(region(EU), Serial(at))].into()))),
    ]
    .map(|verdict| Verdicts { asked_at: at, keys: [(world.key_id, verdict)].into() })
    .map(|verdicts| Command { at, op: Op::ApplyVerdicts(verdicts) });
    assert_commands(&commands, include_str!("../golden/last-copy-commands-v16.hex"));

    world.delete(EU);
    world.replicate(US, EU).unwrap();
    world.settle();
    world.remove(SOUTH);
    world.schedule(EU);
    world.cut(US);
    world.pass_days(7);
    let rows = world.state(EU).rows();
    let notes =
        rows.filter(|(id, value)| matches!(Row::decode(id, value), Ok(Row::DeletionNotes(_))));
    let state = RegionState::from_rows(region(EU), Partition::Aws, notes).unwrap();
    assert_rows(&state, include_str!("../golden/last-copy-rows-v16.hex"));
}

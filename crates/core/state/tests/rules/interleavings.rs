//! Random requests to a multi-Region set, with delayed and repeated messages and crashes. The tests
//! check what must be true at any time, and that all Regions agree once everything has arrived.

use std::collections::BTreeMap;

use meridian_model::{Partition, Timestamp};
use meridian_state::{Op, OutboxRow, RegionState};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::RngSeed;

use crate::world::{DAY_MS, EU, REGIONS, SOUTH, US, World, region};

#[derive(Clone, Debug)]
enum Step {
    Replicate(usize, usize),
    OnDemand(usize),
    EnableRotation(usize, u32),
    DisableRotation(usize),
    ChangePrimary(usize, usize),
    Disable(usize),
    Enable(usize),
    ScheduleDeletion(usize),
    CancelDeletion(usize),
    PassDays(u64),
    /// Delivers the oldest message of one link.
    Deliver(prop::sample::Index),
    /// Delivers the oldest message twice, because its sender crashed before the acknowledgement.
    DeliverTwice(prop::sample::Index),
    /// Delivers the message that follows the oldest one first.
    DeliverEarly(prop::sample::Index),
    /// Restarts a Region from its rows.
    Restart(usize),
    /// Promotes a replica, as if the Region of the primary were lost.
    Promote(usize),
    /// Drops the messages of a Region for another one.
    Trim(usize, usize),
    /// Sends digests to another Region.
    Compare(usize, usize),
    /// Delivers all messages.
    Settle,
}

/// As [`any_step`], with forced failovers, dropped messages and digests.
fn any_step_of_a_bad_day() -> impl Strategy<Value = Step> {
    let place = 0..REGIONS.len();
    prop_oneof![
        24 => any_step(),
        2 => place.clone().prop_map(Step::Promote),
        1 => (place.clone(), place.clone()).prop_map(|(from, to)| Step::Trim(from, to)),
        1 => (place.clone(), place).prop_map(|(from, to)| Step::Compare(from, to)),
    ]
}

fn any_step() -> impl Strategy<Value = Step> {
    let place = 0..REGIONS.len();
    let link = any::<prop::sample::Index>;
    prop_oneof![
        3 => (place.clone(), place.clone()).prop_map(|(from, to)| Step::Replicate(from, to)),
        5 => place.clone().prop_map(Step::OnDemand),
        1 => (place.clone(), prop_oneof![Just(90), Just(365)])
            .prop_map(|(at, days)| Step::EnableRotation(at, days)),
        1 => place.clone().prop_map(Step::DisableRotation),
        8 => (place.clone(), place.clone()).prop_map(|(from, to)| Step::ChangePrimary(from, to)),
        1 => place.clone().prop_map(Step::Disable),
        2 => place.clone().prop_map(Step::Enable),
        1 => place.clone().prop_map(Step::ScheduleDeletion),
        1 => place.clone().prop_map(Step::CancelDeletion),
        1 => prop_oneof![Just(3), Just(7), Just(90)].prop_map(Step::PassDays),
        20 => link().prop_map(Step::Deliver),
        4 => link().prop_map(Step::DeliverTwice),
        2 => link().prop_map(Step::DeliverEarly),
        1 => place.prop_map(Step::Restart),
        1 => Just(Step::Settle),
    ]
}

impl World {
    fn take(&mut self, step: &Step) {
        let key_id = self.key_id;
        // Requests that are not allowed are refused. Other tests check which ones these are.
        let attempt = |world: &mut Self, at: usize, op: Op| drop(world.run(REGIONS[at], op));
        match step {
            Step::Replicate(from, to) => drop(self.replicate(REGIONS[*from], REGIONS[*to])),
            Step::OnDemand(at) => drop(self.on_demand(REGIONS[*at])),
            Step::EnableRotation(at, period) => {
                attempt(self, *at, Op::EnableKeyRotation { key_id, period_days: *period });
            }
            Step::DisableRotation(at) => attempt(self, *at, Op::DisableKeyRotation(key_id)),
            Step::ChangePrimary(from, to) => {
                drop(self.change_primary(REGIONS[*from], REGIONS[*to]));
            }
            Step::Disable(at) => attempt(self, *at, Op::DisableKey(key_id)),
            Step::Enable(at) => attempt(self, *at, Op::EnableKey(key_id)),
            Step::ScheduleDeletion(at) => {
                attempt(self, *at, Op::ScheduleKeyDeletion { key_id, window_days: 7 });
            }
            Step::CancelDeletion(at) => attempt(self, *at, Op::CancelKeyDeletion(key_id)),
            Step::PassDays(days) => {
                self.now = Timestamp::from_millis(self.now.as_millis() + days * DAY_MS);
                self.do_due();
            }
            Step::Deliver(index) => self.deliver_some(*index, |world, from, row| {
                world.deliver(from, row);
                world.acknowledge(from, row.to.as_str());
            }),
            Step::DeliverTwice(index) => self.deliver_some(*index, |world, from, row| {
                world.deliver(from, row);
                world.deliver(from, row);
            }),
            Step::DeliverEarly(index) => self.deliver_some(*index, |world, from, row| {
                let next = world.state(from).outbox_after(&row.to, row.sequence).next().cloned();
                if let Some(next) = next {
                    world.deliver(from, &next);
                }
            }),
            Step::Restart(at) => {
                let rows: Vec<_> = self.state(REGIONS[*at]).rows().collect();
                let state = RegionState::from_rows(region(REGIONS[*at]), Partition::Aws, rows)
                    .expect("valid rows");
                self.regions.insert(region(REGIONS[*at]), state);
            }
            Step::Promote(at) => drop(self.promote(REGIONS[*at])),
            Step::Trim(from, to) => self.trim(REGIONS[*from], REGIONS[*to]),
            Step::Compare(from, to) => {
                attempt(self, *from, Op::SendDigests { to: region(REGIONS[*to]) });
            }
            Step::Settle => self.settle(),
        }
    }

    /// Promotes replicas whose primary does not exist any more. This happens if a primary is
    /// deleted before it receives the report about a replica that only a lost Region knew. A
    /// replica that has never received all its material can only be deleted.
    fn promote_orphans(&mut self) {
        let has_lost_its_primary = |world: &Self, name: &str| {
            let set = world.find(name).and_then(|key| key.multi_region.as_ref());
            set.is_some_and(|set| world.find(set.primary.as_str()).is_none())
        };
        for name in REGIONS {
            if !self.is_forced || !has_lost_its_primary(self, name) {
                continue;
            }
            // Refused unless the key is pending deletion.
            drop(self.run(name, Op::CancelKeyDeletion(self.key_id)));
            if self.promote(name).is_err() {
                let delete = Op::ScheduleKeyDeletion { key_id: self.key_id, window_days: 7 };
                self.run(name, delete).expect("the replica is being created");
                self.pass_days(7);
            }
            self.settle();
        }
    }

    fn deliver_some(
        &mut self,
        index: prop::sample::Index,
        deliver: impl FnOnce(&mut Self, &str, &OutboxRow),
    ) {
        let ready = self.ready();
        if ready.is_empty() {
            return;
        }
        let (from, to) = &ready[index.index(ready.len())];
        let row = self.state(from.as_str()).outbox_for(to).next().expect("ready").clone();
        deliver(self, from.as_str(), &row);
    }

    /// Records which Region acts as the primary in each epoch.
    fn note_primaries(&self, primaries: &mut BTreeMap<u64, &'static str>) {
        if self.is_forced {
            // Two Regions that are promoted at the same time have the same epoch until they receive
            // each other's announcements.
            return;
        }
        for primary in self.primaries() {
            let epoch = self.key(primary).multi_region.as_ref().expect("a set").epoch;
            let first = *primaries.entry(epoch).or_insert(primary);
            assert_eq!(first, primary, "two primaries in epoch {epoch}");
        }
    }
}

/// Runs `steps` on a set of three keys, then completes everything that is in progress. Returns the
/// numbers of epochs and of versions.
fn run(steps: &[Step]) -> (usize, usize) {
    run_in(World::with_set(&[US, EU, SOUTH]), steps)
}

fn run_in(mut world: World, steps: &[Step]) -> (usize, usize) {
    let mut primaries = BTreeMap::new();
    for step in steps {
        world.take(step);
        world.assert_safe();
        world.note_primaries(&mut primaries);
    }
    // Rotations that became due during another one follow one after the other.
    for _ in 0..3 {
        world.settle();
        world.do_due();
    }
    world.settle();
    world.note_primaries(&mut primaries);
    if world.is_forced {
        world.compare_all();
        world.compare_all();
        world.ask_again();
    }
    world.promote_orphans();
    if REGIONS.iter().all(|name| world.find(name).is_none()) {
        return (primaries.len(), 0); // every key of the set was deleted
    }
    world.assert_converged();
    (primaries.len(), world.versions()[0])
}

/// `PROPTEST_RNG_SEED` and `PROPTEST_CASES` try other cases.
pub(crate) fn config() -> ProptestConfig {
    let given = ProptestConfig::default();
    match given.rng_seed {
        RngSeed::Random => ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..given },
        RngSeed::Fixed(_) => given,
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn one_primary_no_unconfirmed_material_and_agreement_in_the_end(
        steps in prop::collection::vec(any_step(), 0..120)
    ) {
        run(&steps);
    }

    #[test]
    fn regions_can_be_converted_at_any_moment(
        format in prop::sample::select(vec![4, 10, 13]),
        order in Just(REGIONS).prop_shuffle(),
        before in prop::collection::vec(prop::collection::vec(any_step(), 0..30), REGIONS.len()),
        after in prop::collection::vec(any_step(), 0..120),
    ) {
        let mut world = World::with_old_set(format, &[US, EU, SOUTH]);
        world.set_regions();
        for (converted, steps) in before.iter().enumerate() {
            for step in steps {
                world.take(step);
                world.assert_safe();
            }
            // A converted Region has links only to other converted ones.
            let next = order[converted];
            world.convert(next);
            world.cut(next);
            order[..converted].iter().for_each(|earlier| world.release(next, earlier));
        }
        run_in(world, &after);
    }

    #[test]
    fn forced_failovers_and_trimmed_links_end_in_agreement(
        steps in prop::collection::vec(any_step_of_a_bad_day(), 0..120)
    ) {
        run(&steps);
    }
}

#[test]
fn random_steps_reach_changes_of_the_primary_and_rotations() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let strategy = prop::collection::vec(any_step(), 120);
    let mut epochs = 0;
    let mut versions = 0;
    for _ in 0..64 {
        let steps = strategy.new_tree(&mut runner).expect("a value").current();
        let (run_epochs, run_versions) = run(&steps);
        epochs = epochs.max(run_epochs);
        versions = versions.max(run_versions);
    }
    assert!(
        epochs >= 4 && versions >= 4,
        "only {epochs} epochs and {versions} versions were reached"
    );
}

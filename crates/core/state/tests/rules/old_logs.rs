//! Logs of old releases replay to the same bytes. Otherwise a node that starts from a snapshot would
//! differ from one that applies the log.

use meridian_model::Timestamp;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::{IdentityChange, Op, RegionState};

use crate::identity_world::{access_key_id, account, create_access_key, create_user};
use crate::world::{DAY_MS, EU, REGIONS, SOUTH, US, World, region};

const RUNS: u64 = 8;
const STEPS: u8 = 200;

/// A linear congruential generator with Knuth's constants. A library might change its sequence.
struct Choices(u64);

impl Choices {
    fn below(&mut self, end: u8) -> u8 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        u8::try_from((self.0 >> 33) % u64::from(end)).unwrap()
    }

    fn region(&mut self) -> &'static str {
        REGIONS[usize::from(self.below(4))]
    }
}

fn take_step(world: &mut World, choices: &mut Choices) {
    let at = choices.region();
    let other = choices.region();
    let key_id = world.key_id;
    let number = choices.below(3);
    let id = access_key_id(number);
    let op = match choices.below(32) {
        0..2 => return drop(world.replicate(at, other)),
        2..4 => return drop(world.on_demand(at)),
        4..8 => return drop(world.change_primary(at, other)),
        8 => return world.promote(at).map_or((), drop),
        9 => return world.trim(at, other),
        10 => return world.settle(),
        11 => {
            world.now = Timestamp::from_millis(world.now.as_millis() + 4 * DAY_MS);
            return world.do_due();
        }
        12 => Op::EnableKeyRotation { key_id, period_days: 90 },
        13 => Op::ScheduleKeyDeletion { key_id, window_days: 7 },
        14 => Op::CancelKeyDeletion(key_id),
        15 => Op::EnableKey(key_id),
        16 => Op::SendDigests { to: region(other) },
        17 => Op::MoveIdentityHome { to: region(at) },
        18 => Op::Identity(create_user(&format!("user{number}")).into()),
        19..21 => Op::Identity(create_access_key(None, number).into()),
        21 => {
            let status = AccessKeyStatus::Inactive;
            let account = account();
            Op::Identity(IdentityChange::UpdateAccessKey { account, user: None, id, status }.into())
        }
        22 => {
            let account = account();
            Op::Identity(IdentityChange::DeleteAccessKey { account, user: None, id }.into())
        }
        _ => {
            if let Some((from, to)) = world.ready().get(usize::from(number)) {
                world.deliver_from(from.as_str(), to.as_str());
            }
            return;
        }
    };
    drop(world.run(at, op)); // many are refused
}

/// Returns the sum of the checksums of all Regions after each step.
fn checksum_of_runs(format: u8) -> u64 {
    let mut sum = 0;
    for run in 0..RUNS {
        let mut world = World::with_old_set(format, &[US, EU, SOUTH]);
        world.set_regions();
        let mut choices = Choices(run);
        for _ in 0..STEPS {
            take_step(&mut world, &mut choices);
            sum += world.regions.values().map(RegionState::checksum).sum::<u64>();
        }
    }
    sum
}

/// The numbers are those of version 0.4.0. Never change them.
#[test]
fn the_rules_of_each_released_format_stay_the_same() {
    let released =
        [230_040_591_581_178, 246_586_608_512_424, 330_203_220_256_623, 450_596_656_459_896];
    assert_eq!([4, 10, 13, 15].map(checksum_of_runs), released);
}

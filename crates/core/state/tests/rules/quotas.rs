//! Quota of keys per account and Region.

use meridian_model::{ErrorCode, KeyId, ServiceError, Timestamp};
use meridian_state::quotas::KEYS_PER_ACCOUNT;
use meridian_state::{Command, Op, apply};

use crate::world::{DAY_MS, US, creation, material};

fn key_id(number: usize) -> KeyId {
    let mut bytes = [0; 16];
    bytes[..4].copy_from_slice(&u32::try_from(number).expect("a small number").to_be_bytes());
    KeyId::single_region(bytes)
}

#[test]
fn an_account_has_at_most_100000_keys_those_that_wait_for_their_deletion_included() {
    let mut state = crate::world::new_region(US);
    let mut run = |day: u64, op: Op| -> Result<(), ServiceError> {
        apply(&mut state, &Command { at: Timestamp::from_millis(day * DAY_MS), op })
            .outcome
            .map(drop)
    };
    for number in 0..KEYS_PER_ACCOUNT {
        run(1, creation(key_id(number), material(1))).expect("below the quota");
    }
    let one_more = || creation(key_id(KEYS_PER_ACCOUNT), material(1));
    assert_eq!(
        run(1, one_more()).expect_err("the quota is used up").code,
        ErrorCode::LimitExceeded
    );
    run(1, Op::ScheduleKeyDeletion { key_id: key_id(7), window_days: 7 }).expect("scheduled");
    assert_eq!(run(1, one_more()).expect_err("still exists").code, ErrorCode::LimitExceeded);
    run(9, Op::Tick).expect("time passes");
    run(9, one_more()).expect("below the quota again");
}

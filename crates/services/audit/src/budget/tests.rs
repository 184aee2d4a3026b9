//! The budget over simulated weeks, and at its edges.

use super::*;

const GIB: u64 = 1 << 30;
const HOUR: Duration = Duration::from_hours(1);

fn stored(bytes: u64, hours: u32) -> Stored {
    Stored { bytes, final_bytes: bytes, age: HOUR * hours }
}

fn size(files: &[Stored]) -> u64 {
    files.iter().map(|file| file.bytes).sum()
}

/// Returns a disk of 100 GiB on which other programs and the reserve take `taken` bytes.
fn disk(files: &[Stored], taken: u64) -> Disk {
    Disk { total: 100 * GIB, spare: (100 * GIB - taken).saturating_sub(size(files)) }
}

#[test]
fn a_flood_that_obeys_the_rate_never_outgrows_the_limit() {
    for seed in 0..20 {
        println!("seed {seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let taken = random.u64(..90 * GIB);
        let (mut budget, mut files) = (Budget::new(None), vec![stored(0, 0)]);
        let mut written = 0;
        for _hour in 0..6 * 7 * 24 {
            let plan = budget.plan(&files, disk(&files, taken));
            files.drain(..count_droppable(&files, plan.limit));
            assert!(size(&files) <= plan.limit && plan.limit <= 50 * GIB);
            let wanted = random.u64(..plan.limit / 5);
            let bytes =
                plan.pressure.map_or(wanted, |pressure| wanted.min(pressure.bytes_per_day / 24));
            for file in &mut files {
                file.age += HOUR;
            }
            files.push(stored(bytes, 0));
            written += bytes;
        }
        assert!(written > 10 * (100 * GIB - taken), "the throttle wastes space");
    }
}

#[test]
fn steady_use_that_fits_into_the_limit_is_not_slowed_down() {
    let hourly = 35 * GIB / 24;
    let files: Vec<Stored> = (0..26).rev().map(|hours| stored(hourly, hours)).collect();
    let plan = Budget::new(None).plan(&files, disk(&files, GIB));
    assert!(plan.pressure.unwrap().bytes_per_day > 24 * hourly, "{plan:?}");
}

#[test]
fn young_files_and_the_open_file_are_never_dropped() {
    assert_eq!(count_droppable(&[stored(9, 30), stored(9, 23), stored(9, 0)], 0), 1);
    assert_eq!(count_droppable(&[stored(9, 30), stored(9, 29)], 0), 1);
    assert_eq!(count_droppable(&[stored(9, 30), stored(9, 29), stored(9, 0)], 18), 1);
}

#[test]
fn another_program_that_fills_the_disk_costs_at_most_an_eighth_of_the_trail() {
    let mut files = vec![stored(GIB, 100); 32];
    let mut budget = Budget::new(None);
    for _ in 0..100 {
        let plan = budget.plan(&files, Disk { total: 100 * GIB, spare: 0 });
        files.drain(..count_droppable(&files, plan.limit));
    }
    assert_eq!(size(&files), 28 * GIB);
}

#[test]
fn files_that_compression_will_shrink_are_not_dropped() {
    let files = vec![Stored { bytes: 16 * GIB, final_bytes: GIB, age: DAY * 2 }; 6];
    let plan = Budget::new(None).plan(&files, disk(&files, GIB));
    assert_eq!(count_droppable(&files, plan.limit), 0);
    assert!(plan.final_bytes < plan.notice_from);
}

#[test]
fn a_size_that_the_operator_has_chosen_is_respected_if_the_disk_has_it() {
    let files = vec![stored(GIB, 100); 80];
    let plan = Budget::new(Some(80 * GIB)).plan(&files, disk(&files, GIB));
    assert!(plan.limit > 80 * GIB && plan.notice_from > 80 * GIB, "{plan:?}");
    let plan = Budget::new(Some(500 * GIB)).plan(&files, disk(&files, GIB));
    assert!(plan.limit < 99 * GIB, "{plan:?}");
}

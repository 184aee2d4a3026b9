//! Searches in files of every form: open, closed, compressed, damaged and deleted.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use meridian_audit::search::{Filter, SearchError};
use meridian_audit::verify::verify;
use meridian_audit::{Trail, TrailConfig};
use meridian_model::Timestamp;

use crate::events::{
    Event, count, find, follow, gap_bounds, maintained, of_key, total, wait_for_compression,
    wait_for_indexes,
};
use crate::support::{config, files, wait_for};

/// The records 1 to 11 fill a file of three blocks.
const FILE_BYTES: u64 = 3_200_000;

/// Writes 12 long records. The second and the eleventh use the key `rare`.
async fn write_blocks(trail: &Trail) {
    for sequence in 1..=12 {
        let key = if sequence % 9 == 2 { "rare" } else { "common" };
        Event { second: sequence, ..Event::using(key) }.padded(300_000).write(trail).await;
    }
}

fn check_blocks(trail: &Trail) {
    let reader = trail.reader();
    assert_eq!(find(&reader, &of_key("rare"), 1).unwrap(), [11, 2]);
    assert_eq!(find(&reader, &of_key("common"), 7).unwrap(), [12, 10, 9, 8, 7, 6, 5, 4, 3, 1]);
    assert_eq!(follow(&reader, 6, 1_000_000), [7, 8, 9, 10, 11, 12]);
    // Each end of the range falls into every block, and between blocks.
    for second in 1..=12 {
        let time = Some(Timestamp::from_millis(second * 1_000));
        let since = count(&reader, &Filter { since: time, ..Filter::default() }).unwrap();
        let until = count(&reader, &Filter { until: time, ..Filter::default() }).unwrap();
        assert_eq!((total(&since), total(&until)), (13 - second, second));
    }
}

/// Writes `count` short records, and closes the trail.
async fn write_short(config: TrailConfig, count: u64) {
    let trail = Trail::open(config).unwrap();
    for _ in 0..count {
        Event::using("one").write(&trail).await;
    }
    trail.close().await.unwrap();
}

fn overwrite(path: &Path, offset: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

fn is_damaged(result: &Result<Vec<u64>, SearchError>) -> bool {
    matches!(result, Err(SearchError::Damaged { .. }))
}

#[tokio::test]
async fn blocks_are_found_before_and_after_compression_and_the_loss_of_the_index() {
    let directory = tempfile::tempdir().unwrap();
    let plain = maintained(directory.path(), FILE_BYTES);
    let trail = Trail::open(plain.clone()).unwrap();
    write_blocks(&trail).await;
    wait_for_indexes(directory.path(), 1);
    check_blocks(&trail);
    trail.close().await.unwrap();

    let trail = Trail::open(TrailConfig { compress: true, ..plain }).unwrap();
    wait_for_compression(directory.path(), 1);
    check_blocks(&trail);
    let compressed = File::open(files(directory.path(), ".gz").remove(0)).unwrap();
    let first_member = GzDecoder::new(compressed).read_to_end(&mut Vec::new()).unwrap();
    assert!((1 << 20..2 << 20).contains(&first_member), "{first_member}");

    let index = files(directory.path(), ".index").remove(0);
    let intact = fs::read(&index).unwrap();
    let is_rebuilt = || fs::read(&index).is_ok_and(|bytes| bytes == intact);
    fs::remove_file(&index).unwrap();
    wait_for("the missing index is rebuilt", is_rebuilt);
    overwrite(&index, 200, b"damage");
    wait_for("the damaged index is rebuilt", || {
        assert_eq!(find(&trail.reader(), &of_key("rare"), 9).unwrap(), [11, 2]);
        is_rebuilt()
    });
    assert_eq!(index.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(verify(directory.path(), Some(trail.head())).unwrap().records, 12);
}

#[tokio::test]
async fn a_file_that_is_one_gzip_member_is_searched() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(maintained(directory.path(), FILE_BYTES)).unwrap();
    write_blocks(&trail).await;
    wait_for_indexes(directory.path(), 1);
    trail.close().await.unwrap();
    let plain = files(directory.path(), ".jsonl").remove(0);
    let compressed = File::create(plain.with_extension("jsonl.gz")).unwrap();
    let mut encoder = GzEncoder::new(compressed, Compression::fast());
    encoder.write_all(&fs::read(&plain).unwrap()).unwrap();
    encoder.finish().unwrap();
    fs::remove_file(plain).unwrap();
    check_blocks(&trail); // the index is that of another form of the file

    let index = files(directory.path(), ".index").remove(0);
    let stale = fs::read(&index).unwrap();
    let trail = Trail::open(maintained(directory.path(), FILE_BYTES)).unwrap();
    wait_for("the index is rebuilt", || fs::read(&index).unwrap() != stale);
    check_blocks(&trail);
}

#[tokio::test]
async fn blocks_of_the_open_file_are_skipped_by_value_and_by_time() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(maintained(directory.path(), 1 << 30)).unwrap();
    write_blocks(&trail).await;
    check_blocks(&trail);
    let file = files(directory.path(), ".jsonl").remove(0);
    let metrics = meridian_system::metrics::Metrics::new();
    metrics.register(|registry| trail.register(registry));
    // The second measurement ends a run that has begun after all blocks were written.
    for _ in 0..2 {
        Event::using("common").write(&trail).await;
        let measured = format!("audit_trail_bytes {}\n", file.metadata().unwrap().len());
        wait_for("the maintenance has run", || {
            metrics.encode(meridian_system::metrics::Reader::Public).contains(&measured)
        });
    }
    // From now on, a search that reads the second block fails.
    overwrite(&file, 1_600_000, b"y");
    let reader = trail.reader();
    assert_eq!(find(&reader, &of_key("rare"), 9).unwrap(), [11, 2]);
    let late = Filter { since: Some(Timestamp::from_millis(11_000)), ..Filter::default() };
    assert_eq!(find(&reader, &late, 9).unwrap(), [14, 13, 12, 11]);
    assert!(is_damaged(&find(&reader, &of_key("common"), 99)));
    assert_eq!(total(&count(&reader, &of_key("common")).unwrap()), 12, "it reads only tallies");
}

#[tokio::test]
async fn a_record_that_is_changed_before_it_is_indexed_is_not_skipped() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(maintained(directory.path(), FILE_BYTES)).unwrap();
    Event::using("one").write(&trail).await;
    let file = files(directory.path(), ".jsonl").remove(0);
    let changed = fs::read_to_string(&file).unwrap().replace("key/one", "key/two");
    overwrite(&file, 0, changed.as_bytes());
    write_blocks(&trail).await;
    wait_for_indexes(directory.path(), 1);
    assert!(is_damaged(&find(&trail.reader(), &of_key("one"), 9)));
}

#[tokio::test]
async fn damage_of_closed_files_is_an_error_until_it_is_accepted() {
    let change_key: fn(&Path) = |path| {
        fs::write(path, fs::read_to_string(path).unwrap().replace("key/one", "key/two")).unwrap();
    };
    let cut: fn(&Path) = |path| {
        File::options().write(true).open(path).unwrap().set_len(200).unwrap();
    };
    let remove: fn(&Path) = |path| fs::remove_file(path).unwrap();
    let garble: fn(&Path) = |path| overwrite(path, 12, &[0xff; 40]);
    for (compress, damage) in [(false, change_key), (false, cut), (false, remove), (true, garble)] {
        let directory = tempfile::tempdir().unwrap();
        let config = TrailConfig { compress, ..maintained(directory.path(), 0) };
        write_short(config.clone(), 4).await;
        let trail = Trail::open(config.clone()).unwrap();
        wait_for_indexes(directory.path(), 3);
        wait_for("the files have their form", || {
            files(directory.path(), ".gz").len() == if compress { 3 } else { 0 }
                && files(directory.path(), ".jsonl").len() == 4
        });
        trail.close().await.unwrap();
        damage(&files(directory.path(), ".jsonl")[1]);
        assert!(is_damaged(&find(&trail.reader(), &of_key("one"), 9)));

        for index in files(directory.path(), ".index") {
            fs::remove_file(index).unwrap();
        }
        let trail = Trail::open(config).unwrap();
        wait_for_indexes(directory.path(), files(directory.path(), ".jsonl").len() - 1);
        assert!(trail.reader().read_after(0, 1 << 20, true).is_err());
        let result = find(&trail.reader(), &of_key("one"), 9);
        let Err(SearchError::Damaged { mark, .. }) = result else { panic!("{result:?}") };
        fs::write(mark, "").unwrap();
        assert_eq!(find(&trail.reader(), &of_key("one"), 9).unwrap(), [4, 3, 1]);
        assert_eq!(gap_bounds(&trail.reader(), &of_key("other")).len(), 1);
    }
}

#[tokio::test]
async fn only_unreadable_lines_are_skipped_after_a_recovery() {
    let directory = tempfile::tempdir().unwrap();
    write_short(config(directory.path()), 4).await;
    let file = files(directory.path(), ".jsonl").remove(0);
    let offset = fs::read_to_string(&file).unwrap().find("request-2").unwrap();
    overwrite(&file, offset as u64, &[0; 5]);
    write_short(config(directory.path()), 1).await;

    let config = TrailConfig { compress: true, ..maintained(directory.path(), 1 << 20) };
    let trail = Trail::open(config).unwrap();
    assert_eq!(trail.recovery().damage, None);
    assert_eq!(find(&trail.reader(), &of_key("one"), 1).unwrap(), [5, 4, 3, 1]);
    wait_for_compression(directory.path(), 1);
    assert_eq!(find(&trail.reader(), &of_key("one"), 9).unwrap(), [5, 4, 3, 1]);
    assert_eq!(follow(&trail.reader(), 0, 1), [1, 3, 4, 5]);
    assert_eq!(gap_bounds(&trail.reader(), &Filter::default()), [(Some(999), 1_001)]);
}

#[tokio::test]
async fn a_gap_lies_between_the_records_around_it() {
    let directory = tempfile::tempdir().unwrap();
    let config = TrailConfig { compress: true, ..maintained(directory.path(), FILE_BYTES) };
    let trail = Trail::open(config.clone()).unwrap();
    write_blocks(&trail).await;
    wait_for_compression(directory.path(), 1);
    trail.close().await.unwrap();
    let trail = Trail::open(TrailConfig { rotate_bytes: 0, ..config }).unwrap();
    Event { second: 20, ..Event::using("later") }.write(&trail).await;
    wait_for_compression(directory.path(), 2);
    trail.close().await.unwrap();
    fs::remove_file(&files(directory.path(), ".gz")[1]).unwrap(); // the twelfth record
    accept_damage(&trail, &of_key("rare"));

    let gaps_within = |since: u64, until: u64| {
        let time = |second: u64| Some(Timestamp::from_millis(second * 1000));
        let filter = Filter { since: time(since), until: time(until), ..of_key("rare") };
        gap_bounds(&trail.reader(), &filter)
    };
    assert_eq!(gaps_within(15, 16), [(Some(10), 21)]);
    assert_eq!(gaps_within(0, 10), []);
    assert_eq!(gaps_within(21, 99), []);
}

/// Creates the mark that the error of a search names.
fn accept_damage(trail: &Trail, filter: &Filter) {
    let result = find(&trail.reader(), filter, 99);
    let Err(SearchError::Damaged { mark, .. }) = result else { panic!("{result:?}") };
    fs::write(mark, "").unwrap();
}

/// Reads all records, and returns the gaps that are known afterwards.
fn gaps_after_reading(trail: &Trail) -> Vec<(Option<u64>, u64)> {
    find(&trail.reader(), &Filter::default(), 99).unwrap();
    gap_bounds(&trail.reader(), &Filter::default())
}

#[tokio::test]
async fn damage_that_the_index_does_not_know_is_a_gap_in_closed_and_open_files() {
    for file_bytes in [FILE_BYTES, 1 << 30] {
        let directory = tempfile::tempdir().unwrap();
        let trail = Trail::open(maintained(directory.path(), file_bytes)).unwrap();
        write_blocks(&trail).await;
        wait_for_indexes(directory.path(), files(directory.path(), ".jsonl").len() - 1);
        let file = files(directory.path(), ".jsonl").remove(0);
        let modified = file.metadata().unwrap().modified().unwrap();
        let offset = fs::read_to_string(&file).unwrap().find("request-6").unwrap();
        overwrite(&file, offset as u64, &[0; 5]);
        File::options().write(true).open(&file).unwrap().set_modified(modified).unwrap();
        accept_damage(&trail, &Filter::default());
        assert_eq!(gaps_after_reading(&trail), [(Some(4), 8)]);
    }
}

#[tokio::test]
async fn a_damaged_time_does_not_bound_its_gap() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(config(directory.path())).unwrap();
    for second in [10, 20, 30] {
        Event { second, ..Event::using("one") }.write(&trail).await;
    }
    let file = files(directory.path(), ".jsonl").remove(0);
    let offset = fs::read_to_string(&file).unwrap().find("T00:00:20Z").unwrap();
    overwrite(&file, offset as u64, b"T00:00:10Z");
    accept_damage(&trail, &Filter::default());
    assert_eq!(gaps_after_reading(&trail), [(Some(9), 31)]);
}

#[tokio::test]
async fn a_replacement_does_not_inherit_the_index_of_the_open_file() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(maintained(directory.path(), 1 << 30)).unwrap();
    write_blocks(&trail).await;
    let file = files(directory.path(), ".jsonl").remove(0);
    let text = fs::read_to_string(&file).unwrap();
    let kept: String =
        text.split_inclusive('\n').filter(|line| !line.contains("request-3")).collect();
    let edited = directory.path().join("edited");
    fs::write(&edited, kept).unwrap();
    fs::rename(edited, file).unwrap();
    wait_for("the gap is noticed", || trail.head().sequence > 12);
    wait_for_indexes(directory.path(), 1);
    assert_eq!(gap_bounds(&trail.reader(), &of_key("other")), [(Some(1), 6)]);
    let found = find(&trail.reader(), &of_key("common"), 99).unwrap();
    assert_eq!(found, [12, 10, 9, 8, 7, 6, 5, 4, 1]);
}

#[tokio::test]
async fn records_whose_numbers_were_used_again_are_within_the_gap() {
    let directory = tempfile::tempdir().unwrap();
    let away = tempfile::tempdir().unwrap();
    let write = async |config: TrailConfig, seconds: &[u64]| {
        let trail = Trail::open(config).unwrap();
        for second in seconds {
            Event { second: *second, ..Event::using("one") }.write(&trail).await;
        }
        trail.close().await.unwrap();
    };
    write(config(away.path()), &[10, 20, 30]).await;
    write(TrailConfig { rotate_bytes: 0, ..config(directory.path()) }, &[10, 40]).await;
    let first_file = |directory: &Path| files(directory, ".jsonl").remove(0);
    fs::copy(first_file(away.path()), first_file(directory.path())).unwrap();
    let trail = Trail::open(config(directory.path())).unwrap();
    accept_damage(&trail, &Filter::default());
    assert_eq!(gaps_after_reading(&trail), [(Some(9), 41)]);
}

#[tokio::test]
async fn a_missing_beginning_is_a_gap_unless_retention_has_deleted_it() {
    let directory = tempfile::tempdir().unwrap();
    let config = TrailConfig { rotate_bytes: 0, ..config(directory.path()) };
    let gaps_after_restart = async || {
        let trail = Trail::open(config.clone()).unwrap();
        let gaps = gap_bounds(&trail.reader(), &of_key("one"));
        assert_eq!(gap_bounds(&trail.reader(), &of_key("one")), gaps, "the kept answer");
        trail.close().await.unwrap();
        gaps
    };
    let remove_oldest = || fs::remove_file(&files(directory.path(), ".jsonl")[0]).unwrap();
    write_short(config.clone(), 20).await;
    remove_oldest();
    assert_eq!(gaps_after_restart().await, [(None, 1_001)]);

    let retention_bytes_max = Some(8_000);
    let expiring = TrailConfig { retention_bytes_max, ..maintained(directory.path(), 0) };
    let trail = Trail::open(expiring).unwrap();
    wait_for("retention has deleted files", || files(directory.path(), ".jsonl").len() < 15);
    assert_eq!(gap_bounds(&trail.reader(), &of_key("one")), []);
    trail.close().await.unwrap();
    assert_eq!(gaps_after_restart().await, []);
}

#[tokio::test]
async fn following_the_end_reads_only_new_lines() {
    let directory = tempfile::tempdir().unwrap();
    let trail = Trail::open(config(directory.path())).unwrap();
    let reader = trail.reader();
    Event::using("one").write(&trail).await;
    assert_eq!((follow(&reader, 0, 0), reader.newest()), (vec![1], 1));
    let file = files(directory.path(), ".jsonl").remove(0);
    overwrite(&file, 300, b"\0");
    Event::using("one").write(&trail).await;
    assert_eq!(follow(&reader, 1, 1 << 20), [2]);
    trail.close().await.unwrap(); // an open trail would record a gap
    fs::remove_file(file).unwrap();
    assert_eq!(reader.read_after(2, 1 << 20, true).unwrap().0, []);
    assert!(matches!(reader.read_after(1, 1 << 20, true), Err(SearchError::Io { .. })));
}

#[test]
fn readers_have_no_gaps_during_rotation_compression_and_retention() {
    let directory = tempfile::tempdir().unwrap();
    let config = TrailConfig {
        compress: true,
        retention_bytes_max: Some(12_000),
        ..maintained(directory.path(), 2_000)
    };
    let trail = Trail::open(config).unwrap();
    let reader = trail.reader();
    let everything = Filter { includes_internal: true, ..Filter::default() };
    let check = || {
        let newest = reader.newest();
        let found = find(&reader, &everything, 1_000).unwrap();
        assert!(found.windows(2).all(|pair| pair[0] == pair[1] + 1), "{found:?}");
        assert!(found.first().copied().unwrap_or_default() >= newest);
        assert!(follow(&reader, 0, 1 << 20).last().copied().unwrap_or_default() >= newest);
    };
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            for _ in 0..80 {
                runtime.block_on(Event::using("one").write(&trail));
            }
        });
        while !writing.is_finished() {
            check();
        }
    });
    wait_for("the oldest file is deleted with its index", || {
        check();
        files(directory.path(), "audit-00000000000000000001.").is_empty()
    });
    assert!(follow(&reader, 0, 1 << 20)[0] > 1);
}

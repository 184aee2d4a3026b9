//! Files that other programs remove or change.

use std::fs;
use std::path::{Path, PathBuf};

use meridian_audit::search::Filter;
use meridian_audit::{Fault, OpenError, Trail, TrailConfig, verify, verify_from};

use crate::events::gap_bounds;
use crate::support::{config, fault, files, record, wait_for};

const SECOND_FILE: &str = "audit-00000000000000000003.jsonl";

type Accident = fn(&Path);

/// Each takes effect in one system call, because an open trail may react at any moment.
const ACCIDENTS: [Accident; 5] = [
    |file| fs::remove_file(file).unwrap(),
    |file| fs::write(file, "").unwrap(),
    |file| {
        let empty = file.with_file_name("empty");
        fs::write(&empty, "").unwrap();
        fs::hard_link(file, file.with_added_extension("1")).unwrap();
        fs::rename(empty, file).unwrap();
    },
    |file| {
        let header_bytes = fs::read_to_string(file).unwrap().find('\n').unwrap() + 1;
        fs::File::options().write(true).open(file).unwrap().set_len(header_bytes as u64).unwrap();
    },
    |file| {
        let directory = file.parent().unwrap();
        let trash = directory.with_file_name("trash");
        fs::rename(directory, &trash).unwrap();
        fs::remove_dir_all(trash).unwrap();
    },
];

fn anchored(parent: &Path) -> TrailConfig {
    TrailConfig { anchor: Some(parent.join("anchor")), ..config(&parent.join("trail")) }
}

async fn with_two_records(config: &TrailConfig) -> (Trail, PathBuf) {
    let trail = Trail::open(config.clone()).unwrap();
    record(&trail, "1").await.unwrap();
    record(&trail, "2").await.unwrap();
    (trail, files(&config.directory, ".jsonl").pop().unwrap())
}

/// Returns the last intact record and the last lost one for each gap.
fn gaps(directory: &Path) -> Vec<(u64, u64)> {
    let verified = verify_from(directory, None, None, |_| ()).unwrap();
    verified.gaps.iter().map(|gap| (gap.after, gap.report.resumes_after.sequence)).collect()
}

#[tokio::test]
async fn an_open_trail_records_the_gap_and_readers_go_on() {
    for accident in ACCIDENTS {
        let parent = tempfile::tempdir().unwrap();
        let config = anchored(parent.path());
        let (trail, file) = with_two_records(&config).await;
        assert_eq!(trail.reader().read_after(0, 1, true).unwrap().0.len(), 1);
        accident(&file);
        wait_for("the gap is noticed", || trail.head().sequence > 2);
        record(&trail, "later").await.unwrap();

        let found = trail.reader().read_after(1, 1 << 20, true).unwrap().0;
        assert!(found.last().unwrap().record.contains("later"));
        assert_eq!(gaps(&config.directory), [(0, 2)]);
        assert!(matches!(gap_bounds(&trail.reader(), &Filter::default())[..], [(None, _)]));
        assert_eq!(fault(&config.directory, None), (1, Fault::RecordedGap { after: 0 }));
        assert!(matches!(Trail::open(config), Err(OpenError::InUse { .. })));
    }
}

#[tokio::test]
async fn a_closed_trail_misses_its_files_until_that_is_acknowledged() {
    for accident in ACCIDENTS {
        let parent = tempfile::tempdir().unwrap();
        let config = anchored(parent.path());
        let (trail, file) = with_two_records(&config).await;
        trail.close().await.unwrap();
        accident(&file);

        for (acknowledged, expected) in [(2, Some(3)), (3, Some(3)), (3, None)] {
            let trail = Trail::open(config.clone()).unwrap();
            assert_eq!(trail.unacknowledged_gap(), expected);
            trail.acknowledge_gap(acknowledged).unwrap();
            trail.close().await.unwrap();
        }
        assert_eq!(gaps(&config.directory), [(0, 2)]);
    }
}

#[tokio::test]
async fn a_file_that_is_put_back_closes_the_gap() {
    let parent = tempfile::tempdir().unwrap();
    let config = anchored(parent.path());
    let (trail, file) = with_two_records(&config).await;
    let away = parent.path().join("away");
    fs::rename(&file, &away).unwrap();
    wait_for("the gap is noticed", || trail.head().sequence > 2);
    fs::rename(&away, &file).unwrap();
    assert_eq!(verify(&config.directory, None).unwrap().records, 3);
    assert_eq!(gap_bounds(&trail.reader(), &Filter::default()), []);
}

#[tokio::test]
async fn a_gap_hides_no_later_fault() {
    let parent = tempfile::tempdir().unwrap();
    let config = anchored(parent.path());
    let (trail, file) = with_two_records(&config).await;
    for (file, end) in [(file, 2), (config.directory.join(SECOND_FILE), 3)] {
        fs::write(file, "junk").unwrap();
        wait_for("the gap is noticed", || trail.head().sequence > end);
    }
    record(&trail, "later").await.unwrap();
    trail.close().await.unwrap(); // an open trail could notice the edit, and record a third gap
    let newest = files(&config.directory, ".jsonl").pop().unwrap();
    fs::write(&newest, fs::read_to_string(&newest).unwrap().replace("later", "other")).unwrap();
    assert_eq!(fault(&config.directory, None), (3, Fault::WrongHash { sequence: 5 }));
}

#[tokio::test]
async fn another_directory_begins_a_new_trail() {
    let parent = tempfile::tempdir().unwrap();
    let config = anchored(parent.path());
    with_two_records(&config).await.0.close().await.unwrap();
    let trail = Trail::open(TrailConfig { directory: parent.path().join("other"), ..config });
    assert_eq!(trail.unwrap().unacknowledged_gap(), None);
}

#[tokio::test]
async fn a_reader_continues_after_skipped_reads_without_seeing_a_gap() {
    let parent = tempfile::tempdir().unwrap();
    let (trail, _) = with_two_records(&anchored(parent.path())).await;
    assert_eq!(trail.reader().read_after(0, 1 << 20, false).unwrap(), (Vec::new(), 2));
    record(&trail, "later").await.unwrap();
    let (found, last) = trail.reader().read_after(2, 1 << 20, true).unwrap();
    assert_eq!((found.len(), last), (1, 3));
}

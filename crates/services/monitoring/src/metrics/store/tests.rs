use std::io::Write as _;

use super::*;
use crate::metrics::series::MERIDIAN;
use crate::metrics::steady_clock::WATCH;
use crate::metrics::store::index::ACTIVE_SERIES_MAX;

const NOW: u64 = 30_000_000;

fn series(name: &str) -> Series {
    Series::new(Some("111122223333".parse().unwrap()), "Test", name, &[])
}

fn count(store: &MetricStore, minute: u64, events: u64) {
    store.add(vec![series("a").at(minute, Cell::events(events))]);
}

fn sum_of(store: &MetricStore, series: &Series) -> String {
    let mut sum = 0.0;
    let add = |(): &(), _, cell: Option<&Cell>| {
        sum += cell.map_or(0.0, |cell| cell.sum);
        Ok(())
    };
    store.read(0..u64::MAX, &[(series.id(), ())].into(), &Budget::default(), add).unwrap();
    sum.to_string()
}

fn pull(to: &MetricStore, from: &MetricStore) {
    while {
        let exchange = from.after(&to.cursors());
        let has_more = exchange.has_more;
        to.accept(exchange);
        has_more
    } {}
}

#[test]
fn repeated_and_late_messages_do_not_count_twice() {
    let folder = tempfile::tempdir().unwrap();
    let [one, two] =
        [1, 2].map(|node| MetricStore::new(folder.path().join(node.to_string()), node));
    count(&one, NOW, 2);
    let early = one.after(&Cursors::default());
    count(&one, NOW, 3);
    count(&two, NOW, 10);
    pull(&two, &one);
    two.accept(early);
    pull(&two, &one);
    pull(&one, &two);
    assert_eq!([sum_of(&one, &series("a")), sum_of(&two, &series("a"))], ["15", "15"]);
}

#[test]
fn a_node_gets_back_what_a_crash_has_lost_and_survives_a_torn_file() {
    let folder = tempfile::tempdir().unwrap();
    let open = |node: u64| MetricStore::new(folder.path().join(node.to_string()), node);
    let (one, two) = (open(1), open(2));
    count(&one, NOW, 1);
    one.close();
    count(&one, NOW, 2);
    count(&one, NOW + 1, 4);
    pull(&two, &one);
    let file = std::fs::read_dir(folder.path().join("1")).unwrap().next().unwrap().unwrap().path();
    std::fs::File::options().append(true).open(file).unwrap().write_all(&[7; 60]).unwrap();

    let restarted = open(1);
    assert_eq!(sum_of(&restarted, &series("a")), "1");
    count(&restarted, NOW + 1, 8);
    pull(&restarted, &two);
    restarted.close();
    assert_eq!(sum_of(&open(1), &series("a")), "15");
    assert_eq!(open(1).series(series("a").id()).as_deref(), Some(&series("a")));
}

#[test]
fn values_and_files_end_after_fifteen_days() {
    let folder = tempfile::tempdir().unwrap();
    let store = MetricStore::new(folder.path().into(), 1);
    count(&store, NOW, 1);
    store.close();
    let start = Instant::now();
    let late = NOW + KEPT_MINUTES + MINUTES_PER_DAY + 1;
    for (minute, watches) in [(late, 0), (NOW + KEPT_MINUTES, 1), (late, 2)] {
        store.maintain(minute, start + WATCH * watches);
        assert_eq!(sum_of(&store, &series("a")), "1");
    }
    store.maintain(late, start + WATCH * 3);
    assert_eq!(sum_of(&store, &series("a")), "0");
    assert_eq!((store.files.days(), store.series(series("a").id())), (vec![], None));
}

#[test]
fn optional_series_beyond_the_limit_are_counted_and_large_exchanges_are_split() {
    let folder = tempfile::tempdir().unwrap();
    let [one, two] =
        [1, 2].map(|node| MetricStore::new(folder.path().join(node.to_string()), node));
    for minute in NOW..NOW + 3 {
        let optional = |number: usize| Sample {
            is_optional: true,
            ..series(&number.to_string()).at(minute, Cell::events(1))
        };
        one.add((0..ACTIVE_SERIES_MAX + 2).map(optional).collect());
        count(&one, minute, 1);
    }
    assert!(one.after(&Cursors::default()).has_more);
    pull(&two, &one);
    assert!(!two.files.days().is_empty(), "a long exchange does not stay in the memory");
    let dropped = Series::new(series("a").account, MERIDIAN, "DroppedSeries", &[]);
    assert_eq!([sum_of(&two, &dropped), sum_of(&two, &series("a"))], ["6", "3"]);
}

#[test]
fn a_damaged_report_is_fetched_again_and_not_passed_on() {
    let folder = tempfile::tempdir().unwrap();
    let open = |node: u64| MetricStore::new(folder.path().join(node.to_string()), node);
    let [one, two, three] = [1, 2, 3].map(open);
    count(&one, NOW, 5);
    pull(&two, &one);
    one.close();
    let file = std::fs::read_dir(folder.path().join("1")).unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(file, bytes).unwrap();

    pull(&three, &one);
    let restarted = open(1);
    for store in [&three, &restarted] {
        pull(store, &two);
        assert_eq!(sum_of(store, &series("a")), "5");
    }
}

#[test]
fn reports_that_could_not_be_written_are_fetched_again() {
    let folder = tempfile::tempdir().unwrap();
    let [one, two] =
        [1, 2].map(|node| MetricStore::new(folder.path().join(node.to_string()), node));
    count(&one, NOW, 1);
    count(&two, NOW, 2);
    pull(&one, &two);
    pull(&two, &one);
    let later = NOW + ACTIVE_MINUTES + 1;
    one.index().drop_unwritten(NOW + 1);
    assert_eq!(sum_of(&one, &series("a")), "0");

    one.maintain(later, Instant::now());
    count(&one, later, 4);
    pull(&one, &two);
    pull(&two, &one);
    assert_eq!([sum_of(&one, &series("a")), sum_of(&two, &series("a"))], ["7", "7"]);
}

#[test]
fn an_account_reads_its_values_without_those_of_a_large_neighbour() {
    let directory = tempfile::tempdir().unwrap();
    let store = MetricStore::new(directory.path().into(), 1);
    let of_neighbour = |number: usize| Series {
        account: "444455556666".parse().ok(),
        ..series(&number.to_string())
    };
    store.add((0..2_000).map(|number| of_neighbour(number).at(NOW, Cell::events(1))).collect());
    count(&store, NOW, 5);
    store.close();
    assert_eq!(sum_of(&store, &of_neighbour(7)), "1");
    let file = std::fs::read_dir(directory.path()).unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(file, bytes).unwrap();
    assert_eq!([sum_of(&store, &series("a")), sum_of(&store, &of_neighbour(7))], ["5", "0"]);
}

#[test]
fn long_names_use_up_the_limits_sooner() {
    let folder = tempfile::tempdir().unwrap();
    let store = MetricStore::new(folder.path().to_owned(), 1);
    for minute in NOW..NOW + 5 {
        let long = |number| series(&format!("{number:2000}")).at(minute, Cell::events(1));
        store.add((0..5_000).map(|number| Sample { is_optional: true, ..long(number) }).collect());
    }
    let exchange = store.after(&Cursors::default());
    assert!(exchange.has_more);
    let bytes: usize = exchange.series.iter().map(|series| series.name.len()).sum();
    assert!((2 << 20..3 << 20).contains(&bytes), "{bytes}");
}

#[test]
fn many_large_accounts_leave_a_report_small_enough_to_send() {
    let directory = tempfile::tempdir().unwrap();
    let store = MetricStore::new(directory.path().into(), 1);
    let optional = |series: Series| Sample { is_optional: true, ..series.at(NOW, Cell::events(1)) };
    let large_account = |number: u64| (444_455_556_600 + number).to_string().parse().ok();
    for account in (0..20).map(large_account) {
        let long = |number| Series { account, ..series(&format!("{number:2000}")) };
        store.add((0..1_250).map(long).map(optional).collect());
    }
    store.add(vec![optional(series("a"))]);

    let exchange = store.after(&Cursors::default());
    let bytes: usize = exchange.series.iter().map(|series| series.name.len()).sum();
    assert!(bytes < 10 << 20, "{bytes}");
    assert_eq!(sum_of(&store, &series("a")), "1");
    let dropped = Series::new(large_account(19), MERIDIAN, "DroppedSeries", &[]);
    assert_eq!(sum_of(&store, &dropped), "1237");
}

/// Returns the sum of a series from the minute `first` on, and whether it is complete.
fn query(store: &MetricStore, series: Series, first: u64) -> (f64, bool) {
    use crate::metrics::reader::{Wanted, Window, read};
    let region = "us-east-1".parse().unwrap();
    let state = meridian_state::RegionState::new(region, meridian_model::Partition::Aws);
    let wanted = Wanted { series, window: Window::whole(first..NOW + 10_000), period: 1 };
    let now = crate::metrics::series::start_of(NOW + 10_000);
    let values = read(store, &state, now, &[wanted], &Budget::default()).unwrap().remove(0);
    (values.cells.values().map(|cell| cell.sum).sum(), values.complete_from.is_none())
}

fn of_key(account: &str, key: usize) -> Series {
    Series::new(account.parse().ok(), "Test", "Uses", &[("Key", &key.to_string())])
}

#[test]
fn pruning_takes_the_oldest_details_of_the_largest_account_and_says_so() {
    const LARGE: &str = "111122223333";
    const SMALL: &str = "444455556666";
    let directory = tempfile::tempdir().unwrap();
    let open = |node: u64| MetricStore::new(directory.path().join(node.to_string()), node);
    let store = open(1);
    let mut watched = Watched::default();
    watched.add(of_key(LARGE, 7).id(), NOW);
    store.watch(watched);
    let last = NOW + 99 * 30;
    for minute in (NOW..=last).step_by(30) {
        let all = (0..200).map(|key| of_key(LARGE, key)).chain([of_key(SMALL, 0), series("a")]);
        store.add(all.map(|series| series.at(minute, Cell::events(1))).collect());
    }
    store.add(vec![of_key(LARGE, 999).at(NOW, Cell::events(1))]);
    store.close();
    assert!(store.files.bytes() > 900_000);

    store.prune(300_000).unwrap();
    assert!((250_000..=300_000).contains(&store.files.bytes()), "{}", store.files.bytes());
    assert_eq!(query(&store, of_key(LARGE, 7), NOW), (100.0, true));
    let newcomer = open(2);
    pull(&newcomer, &store);
    newcomer.close();
    for store in [&store, &open(1), &newcomer, &open(2)] {
        assert_eq!(query(store, of_key(SMALL, 0), NOW), (100.0, true));
        assert_eq!(query(store, series("a"), NOW), (100.0, true));
        assert_eq!(query(store, of_key(LARGE, 0), last - 270), (10.0, true));
        assert!(!query(store, of_key(LARGE, 0), NOW).1);
        assert_eq!(query(store, of_key(LARGE, 999), NOW), (0.0, false));
    }
    assert!(newcomer.after(&open(1).cursors()).reports.is_empty());
}

#[test]
fn maintenance_prunes_files_that_exceed_their_size() {
    let directory = tempfile::tempdir().unwrap();
    let store = MetricStore::new(directory.path().into(), 1);
    count(&store, NOW, 1);
    store.close();
    let file = std::fs::read_dir(directory.path()).unwrap().next().unwrap().unwrap().path();
    std::fs::File::options().write(true).open(file).unwrap().set_len(600 << 20).unwrap();
    store.maintain(NOW, Instant::now());
    assert!(store.files.bytes() < 1_000);
    assert_eq!(query(&store, series("a"), NOW), (1.0, true));
}

#[test]
fn a_dropped_series_is_unknown_and_a_watched_one_is_never_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let store = MetricStore::new(directory.path().into(), 1);
    let key = |number| of_key("111122223333", ACTIVE_SERIES_MAX + number);
    let mut watched = Watched::default();
    watched.add(key(1).id(), NOW);
    watched.add(key(2).id(), NOW);
    store.watch(watched);
    let all = (0..ACTIVE_SERIES_MAX + 2).map(|number| of_key("111122223333", number));
    let optional = |series: Series| Sample { is_optional: true, ..series.at(NOW, Cell::events(1)) };
    store.add(all.map(optional).collect());
    let answers = [0, 1, 2].map(|number| query(&store, key(number), NOW));
    assert_eq!(answers, [(0.0, false), (1.0, true), (0.0, true)]);
    assert_eq!(query(&store, key(0), NOW + 1), (0.0, true));
    assert_eq!(query(&store, of_key("444455556666", 0), NOW), (0.0, true));
}

#[test]
fn an_exchange_without_horizons_is_understood() {
    // No reports, no series, and `has_more`, as version 0.4.0 sends them.
    assert!(postcard::from_bytes::<Exchange>(&[0, 0, 1]).unwrap().has_more);
}

//! Runs every scenario once, and a cluster with a known violation that the checks must find.

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use meridian_chaos::scenarios::{Options, Scenario};
use meridian_fuzz_support::Seed;
use meridian_reports::report::Report;

async fn run(scenario: Scenario, settings: Vec<(&'static str, &'static str)>) -> Report {
    let options = Options { binary: binary(), faults: 1, seed: Seed::from_environment(), settings };
    println!("{}", options.seed);
    let report = scenario.run(&options).await.expect("the fault happens, and the cluster recovers");
    println!("{}", report.summary());
    report
}

/// Returns the path of `meridian`, which a build of the workspace creates.
fn binary() -> PathBuf {
    let binary = Path::new(env!("CARGO_BIN_EXE_meridian-chaos")).with_file_name("meridian");
    assert!(
        binary.exists(),
        "{} is missing: cargo build --package meridian --features test-features",
        binary.display()
    );
    binary
}

macro_rules! hold {
    ($($name:ident: $scenario:ident;)+) => {
        $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            if let Some(blocker) = Scenario::$scenario.skip_reason().expect("a temporary folder") {
                println!("SKIPPED: {} did not run: {blocker}", Scenario::$scenario.name());
                return;
            }
            let report = run(Scenario::$scenario, Vec::new()).await;
            assert_eq!(report.violations, [] as [&str; 0]);
            assert!(report.answered > 0 && report.revocations > 0, "the run checked nothing");
        })+

        #[test]
        fn every_scenario_is_run() {
            assert_eq!(Scenario::value_variants(), [$(Scenario::$scenario),+]);
        }
    };
}

hold! {
    a_killed_leader: LeaderKilled;
    an_isolated_leader: LeaderIsolated;
    a_deaf_leader: LeaderDeaf;
    a_frozen_leader: LeaderFrozen;
    a_whole_region_killed: AllKilled;
    a_flapping_network: Flapping;
    a_storm: Storm;
    a_lost_region: RegionLost;
    links_that_are_cut: LinksCut;
    clocks_that_jump: ClockJumps;
    an_old_copy_of_a_data_folder: RestoredCopy;
    full_disks: DiskFull;
    a_region_of_two_versions: MixedVersions;
    key_stores_that_fail: KeyStoreFails;
    a_replaced_node: NodeReplaced;
    a_lost_majority: MajorityLost;
    a_restored_region: RestoredRegion;
    a_careless_operator: CarelessOperator;
    random_combinations_of_faults: Robustness;
}

/// Nodes with `on_stale = "serve"` use disabled keys for too long. The checks must find that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_serve_stale_state_are_caught() {
    let report =
        run(Scenario::LeaderIsolated, vec![("MERIDIAN_CONSISTENCY__ON_STALE", "serve")]).await;
    assert!(
        report.violations.iter().any(|violation| violation.contains("was still used")),
        "{}",
        report.summary()
    );
    std::fs::remove_dir_all(report.kept.expect("kept after a violation"))
        .expect("this test owns it");
}

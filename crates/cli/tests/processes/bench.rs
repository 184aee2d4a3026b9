//! `meridian bench replication` on new clusters, with sizes that only show that it works.

use serde_json::Value;

use crate::cluster::text;
use crate::process::Process;

#[test]
fn links_are_simulated_measured_and_drawn() {
    let temp = tempfile::tempdir().expect("a temporary folder");
    let json = temp.path().join("report.json");
    let svg = temp.path().join("lag.svg");
    let line = "bench replication --delay 2ms --jitter 1ms --loss 1% --region-count 2 \
                --nodes-per-region 1 --random-seed 5 --key-count 2 --bulk-keys 20 \
                --burst 10 --clients 4 --cases keys,changes,bulk,burst,catch-up,promotion \
                --rate 10 --duration 500ms \
                --plot-outage 600ms";
    let mut arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    arguments.extend(["--out".to_owned(), text(&json), "--plot".to_owned(), text(&svg)]);
    let process = Process::start_with("bench", &arguments, &std::collections::BTreeMap::new());
    let ended = process.wait_end();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.stdout.contains("Random seed: 5"), "{}", ended.stdout);

    let report: Value =
        serde_json::from_slice(&std::fs::read(json).expect("written")).expect("JSON");
    let run = &report["results"]["runs"][0];
    assert!(
        run["links"]["mean_one_way_us"].as_f64() >= Some(2_000.0),
        "no message is faster than its link: {run}"
    );
    assert!(run["changes"][0]["latency"]["p50_us"].as_f64() > Some(2_000.0), "{run}");
    assert_eq!(run["keys"]["errors"], serde_json::json!([]));
    let figures = run["many_keys"].as_array().expect("rows");
    let counts: Vec<_> =
        figures.iter().map(|row| (row["name"].as_str(), row["count"].as_u64())).collect();
    assert_eq!(
        counts,
        [
            (Some("keys created"), Some(20)),
            (Some("replicas in us-west-2"), Some(20)),
            (Some("burst: answered"), Some(10)),
            (Some("burst: in every Region"), Some(10)),
            (Some("catch-up: until the first message"), Some(1)),
            (Some("catch-up: until the last message"), Some(10)),
            (Some("promoted in us-west-2"), Some(20)),
        ]
    );
    let events = report["results"]["timeline"]["events"].as_array().expect("events");
    let events: Vec<_> = events.iter().filter_map(|event| event["text"].as_str()).collect();
    assert_eq!(events, ["us-west-2 fails", "us-west-2 returns", "link again"]);
    let drawing = std::fs::read_to_string(svg).expect("drawn");
    assert!(
        drawing.contains("us-east-1 to us-west-2") && drawing.contains("us-west-2 fails"),
        "{drawing}"
    );
}

#[test]
fn one_region_has_nothing_to_replicate_but_commits() {
    let line = [
        "bench",
        "replication",
        "--delay",
        "1ms",
        "--region-count",
        "1",
        "--nodes-per-region",
        "1",
        "--key-count",
        "1",
    ];
    let ended = Process::start("bench", &line).wait_end();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.stdout.contains("A write within one Region"), "{}", ended.stdout);
}

//! The text of the status.

use serde_json::json;

use super::*;

const NOW: Timestamp = Timestamp::from_millis(1_860_624_000_000);

/// A Region with a healthy leader, a sealed follower that is silent, and a link that is down.
fn status() -> RegionStatus {
    let none = json!({"count": 0, "first": []});
    let report = |is_sealed: bool| {
        json!({
            "version": "0.3.0", "format": 10, "isSealed": is_sealed, "isShortOfDisk": false,
            "hasDiverged": false, "diskFreeBytes": 5_u64 << 30, "diskTotalBytes": 20_u64 << 30,
            "certificateExpiresAtMs": 1_900_000_000_000_u64,
        })
    };
    let link = json!({
        "peer": "eu-west-1", "outbox": 7,
        "outgoing": {"connected": false, "problem": "no route", "lastAcked": 4, "inFlight": 0},
        "incoming": {
            "connected": true, "lastApplied": 2, "refused": {"signature": 3}, "duplicates": 0,
            "lag": {"samples": 2, "meanMs": 2.0, "p50Ms": 1.5, "p99Ms": 2.5},
        },
        "health": {"compared": 0, "differingKeys": 0, "differingIdentities": 0, "trims": 0},
    });
    serde_json::from_value(json!({
        "region": "us-east-1", "answeredBy": 1, "leader": 1, "term": 3, "keys": 12, "format": 10,
        "identityHome": "us-east-1",
        "nodes": [
            {
                "node": 1, "address": "a:7700", "isVoter": true, "behind": 0, "lastContactMs": 0,
                "report": report(false),
            },
            {
                "node": 2, "address": "b:7700", "isVoter": true, "behind": 40,
                "lastContactMs": 9_000, "clockAheadMs": -300, "report": report(true),
            },
            {"node": 3, "address": "c:7700", "isVoter": false},
        ],
        "links": [link],
        "pendingPrimaries": none, "pendingRotations": none, "lostChanges": none,
        "lostIdentities": none, "replicasOf": {},
        "reservedReplicas": {"count": 2, "first": [{"keyId": "mrk-1", "region": "eu-west-1"}]},
        "risks": ["no backup"],
    }))
    .expect("a status")
}

#[test]
fn the_status_has_three_tables_and_notes() {
    let stopped = RegionResult::Failed {
        region: "eu-west-1".parse().expect("a Region"),
        problem: "it is stopped".to_owned(),
    };
    let expected = "\
REGION     LEADER  TERM  KEYS  IDENTITY HOME  FORMAT  LAST BACKUP
us-east-1  node 1  3     12    us-east-1      10      -

REGION     NODE  ADDRESS  ROLE      BEHIND  DISK FREE    VERSION  MAX FORMAT  CERT EXPIRES  STATE
us-east-1  1     a:7700   leader    0       5 of 20 GiB  0.3.0    10          2030-03-17    ok
us-east-1  2     b:7700   follower  40      5 of 20 GiB  0.3.0    10          2030-03-17    \
no contact for 9 s, sealed, clock 300 ms behind
us-east-1  3     c:7700   learner   -       -            -        -           -             \
no contact, does not vote yet

REGION     PEER       SENDING        WAITING  RECEIVING  LAG P50  LAG P99
us-east-1  eu-west-1  not connected  7        connected  1.5 ms   2.5 ms

Region eu-west-1: it is stopped

Region us-east-1:
  link to eu-west-1: no route
  link from eu-west-1: 3 messages rejected
  replicas being created: 2
    mrk-1 in eu-west-1
    and 1 more
  risk: no backup
";
    assert_eq!(text(&[RegionResult::Answer(status()), stopped], NOW), expected);
}

#[test]
fn a_region_without_a_leader_says_why() {
    let status = RegionStatus {
        leader: None,
        no_leader: Some("a cause".into()),
        links: Vec::new(),
        ..status()
    };
    let text = text(&[RegionResult::Answer(status)], NOW);
    assert!(text.contains("us-east-1  none"), "{text}");
    assert!(text.contains("node 1 can't find a leader: a cause"), "{text}");
    assert!(!text.contains("PEER"), "a table without rows is left out: {text}");
}

#[test]
fn a_region_that_is_not_connected_gives_no_all_clear() {
    let mut status = status();
    let text = |status: &RegionStatus| lost_changes(&meridian_admin::LostChanges::of(status));
    assert_eq!(text(&status), "us-east-1 hasn't lost any shared changes so far.\n");
    status.links[0].incoming.connected = false;
    assert!(text(&status).contains("It isn't connected to eu-west-1"), "{}", text(&status));
}

#[test]
fn only_a_region_with_a_leader_and_without_risks_passes() {
    let safe = || RegionStatus { risks: Vec::new(), ..status() };
    for (status, expected) in
        [(safe(), true), (status(), false), (RegionStatus { leader: None, ..safe() }, false)]
    {
        assert_eq!(is_safe(&RegionResult::Answer(status)), expected);
    }
}

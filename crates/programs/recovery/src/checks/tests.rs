//! One table for each check. The node under test is node 1.

use PeerData::{Empty, OtherGroup, Unknown, Until};

use super::*;

fn region(name: &str) -> Region {
    name.parse().unwrap()
}

fn header() -> Header {
    Header {
        cluster_id: "own".to_owned(),
        region: region("us-east-1"),
        partition: Partition::Aws,
        node: 1,
        version: "0.3.0".to_owned(),
        at_ms: 0,
        log_index: 1,
        row_format: 10,
        keys: 3,
        root_key: "root".to_owned(),
        recovery_key: "recovery".to_owned(),
        has_root_key: false,
        incarnation: Some(0),
    }
}

fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

fn running(others: &[(u64, PeerData)]) -> Running {
    others.iter().map(|(node, data)| (NodeId(*node), *data)).collect()
}

#[test]
fn a_backup_belongs_to_its_region_and_cluster() {
    let other_region = Err(Refusal::OtherRegion(region("us-east-1"), Partition::Aws));
    for (name, partition, cluster_id, is_new_cluster, expected) in [
        ("us-east-1", Partition::Aws, "own", false, Ok(())),
        ("us-east-1", Partition::Aws, "other", true, Ok(())),
        ("us-east-1", Partition::Aws, "other", false, Err(Refusal::OtherCluster)),
        ("eu-west-1", Partition::Aws, "own", true, other_region.clone()),
        ("us-east-1", "aws-cn".parse().unwrap(), "own", true, other_region),
    ] {
        let place = Place { region: &region(name), partition, cluster_id };
        assert_eq!(origin(&header(), &place, is_new_cluster), expected, "{name} {cluster_id}");
    }
}

#[test]
fn another_root_key_needs_a_new_cluster() {
    for (own, is_new_cluster, expected) in [
        ("root", false, Ok(true)),
        ("root", true, Ok(true)),
        ("other", true, Ok(false)),
        ("other", false, Err(Refusal::OtherRootKey)),
    ] {
        assert_eq!(has_same_root_key(&header(), own, is_new_cluster), expected, "{own}");
    }
}

#[test]
fn an_empty_backup_replaces_no_data() {
    for (keys, replaces_data, expected) in
        [(0, false, Ok(())), (1, true, Ok(())), (0, true, Err(Refusal::NoKeys))]
    {
        assert_eq!(history(&Header { keys, ..header() }, None, replaces_data), expected);
    }
}

#[test]
fn a_restore_needs_a_lost_region() {
    let runs = Err(Refusal::NodeRuns(NodeId(3)));
    for (has_data, may_replace, others, expected) in [
        (false, false, &[][..], Ok(())),
        (true, true, &[(2, Empty)], Ok(())),
        (true, false, &[], Err(Refusal::HasData)),
        (false, true, &[(2, Empty), (3, Until(1, 1))], runs.clone()),
        (false, true, &[(3, OtherGroup)], runs),
        (false, true, &[(3, Unknown)], Err(Refusal::UnknownData(NodeId(3)))),
    ] {
        assert_eq!(region_is_lost(has_data, may_replace, &running(others)), expected, "{others:?}");
    }
}

#[test]
fn a_recovery_needs_a_lost_majority_and_the_newest_data() {
    let (three, five) = (&[1, 2, 3][..], &[1, 2, 3, 4, 5][..]);
    for (voters, others, expected) in [
        (three, &[][..], Ok(())),
        (three, &[(2, Empty), (3, Empty)], Ok(())),
        (five, &[(2, Until(2, 10))], Ok(())),
        (five, &[(2, Until(1, 99))], Ok(())),
        (&[1], &[], Err(Refusal::Majority { left: 1, all: 1 })),
        (three, &[(2, Until(1, 1))], Err(Refusal::Majority { left: 2, all: 3 })),
        (five, &[(2, Until(2, 11))], Err(Refusal::NewerData(NodeId(2)))),
        (five, &[(2, Until(3, 1))], Err(Refusal::NewerData(NodeId(2)))),
        (three, &[(3, OtherGroup)], Err(Refusal::OtherGroup(NodeId(3)))),
        (three, &[(2, Empty), (3, Unknown)], Err(Refusal::UnknownData(NodeId(3)))),
        (three, &[(2, Empty), (2, Until(1, 1))], Err(Refusal::Majority { left: 2, all: 3 })),
        (five, &[(2, Until(1, 1)), (2, Until(2, 10))], Ok(())),
        (five, &[(2, Until(1, 1)), (2, Unknown)], Err(Refusal::UnknownData(NodeId(2)))),
    ] {
        let checked = majority_is_lost(&nodes(voters), (2, 10), &running(others));
        assert_eq!(checked, expected, "{voters:?} {others:?}");
    }
}

#[test]
fn a_reset_leaves_a_copy() {
    let three = &[1, 2, 3][..];
    for (voters, others, expected) in [
        (three, &[][..], Ok(OtherCopy::Possible)),
        (three, &[(2, Empty), (3, PeerData::Unrelated)], Err(Refusal::NewestCopy)),
        (three, &[(2, Empty)], Ok(OtherCopy::Possible)),
        (three, &[(2, Empty), (3, Unknown)], Ok(OtherCopy::Possible)),
        (three, &[(2, Empty), (3, Until(2, 10))], Ok(OtherCopy::Seen)),
        (three, &[(2, Until(2, 9)), (3, Until(3, 11))], Ok(OtherCopy::Seen)),
        (three, &[(2, Until(2, 9))], Err(Refusal::NewestCopy)),
        (three, &[(2, Empty), (3, Until(1, 20))], Err(Refusal::NewestCopy)),
        (three, &[(2, OtherGroup), (3, Empty)], Ok(OtherCopy::Seen)),
        (&[1], &[(2, OtherGroup)], Err(Refusal::OnlyNode(1))),
        (&[1], &[], Err(Refusal::OnlyNode(1))),
        (&[1], &[(2, Until(1, 1))], Err(Refusal::OnlyNode(1))),
        (three, &[(2, Empty), (3, Empty)], Err(Refusal::LastCopy)),
        (three, &[(2, Unknown), (3, Unknown), (2, Empty), (3, Empty)], Err(Refusal::LastCopy)),
        (three, &[(2, Empty), (2, Until(2, 10)), (3, Empty)], Ok(OtherCopy::Seen)),
    ] {
        let checked = other_copy(NodeId(1), Some((2, 10)), &nodes(voters), &running(others));
        assert_eq!(checked, expected, "{voters:?} {others:?}");
    }
}

//! The simulated delays between the Regions of a running cluster.

use std::time::Duration;

use meridian_faults::Fault;
use meridian_faults::api::FaultList;
use meridian_model::{NodeId, NodeName, Region};

/// Returns the least time of a message from one Region to another, with the faults that delay the
/// whole Regions.
pub(super) fn one_way(list: &FaultList, from: &Region, to: &Region) -> Duration {
    // No node has this number, so faults of single nodes do not count.
    let any_node = |region: &Region| NodeName { region: region.clone(), node: NodeId(0) };
    let faults = list.faults.iter().map(|listed| &listed.fault);
    let links =
        faults.filter(|it| it.affects_message(&any_node(from), &any_node(to))).map(Fault::link);
    links.map(|link| link.delay).sum::<Duration>() + Duration::from_millis(list.link_delay_ms)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_delays_of_whole_regions_add_up() {
        let faults = [
            json!({"kind": "delay", "between": ["us-east-1", "eu-west-1"], "time": "40ms"}),
            json!({"kind": "delay", "between": ["us-east-1"], "oneWay": true, "time": "2ms", "jitter": "10ms"}),
            json!({"kind": "delay", "between": ["us-east-1/1"], "time": "1s"}),
            json!({"kind": "hang", "time": "1s"}),
        ];
        let faults = faults.map(|it| json!({"id": "1", "fault": it, "remainingMs": 1, "hits": 0}));
        let list = serde_json::from_value(json!({"faults": faults, "ended": [], "linkDelayMs": 1}))
            .unwrap();
        for (from, to, millis) in [
            ("us-east-1", "eu-west-1", 43),
            ("eu-west-1", "us-east-1", 41),
            ("us-west-2", "eu-west-1", 1),
        ] {
            assert_eq!(
                one_way(&list, &from.parse().unwrap(), &to.parse().unwrap()).as_millis(),
                millis
            );
        }
    }
}

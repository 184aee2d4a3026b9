//! The division of quotas among the nodes, on the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::{AccountId, Timestamp};
use parking_lot::Mutex;

use crate::quotas::limiter::Demand;
use crate::quotas::table::Rate;

/// Time within which every node has reported a demand that began at the same moment.
const ROUND: Duration = Duration::from_millis(250);
/// Age at which a report no longer counts.
const OUTDATED: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Reports {
    since: Timestamp,
    /// Time and demand by node.
    nodes: BTreeMap<u64, (Timestamp, u64)>,
}

/// The demands that the nodes have reported.
#[derive(Debug, Default)]
pub struct Shares(Mutex<BTreeMap<(AccountId, Rate), Reports>>);

impl Shares {
    /// Notes the demands of `node`, one of `nodes`, and returns its share for each of them.
    pub fn divide(&self, node: u64, nodes: usize, demands: &[Demand], now: Timestamp) -> Vec<u64> {
        let mut all = self.0.lock();
        all.retain(|_, reports| {
            reports.nodes.retain(|_, (at, _)| now.since(*at) < OUTDATED);
            !reports.nodes.is_empty()
        });
        let divide = |demand: &Demand| {
            let new = || Reports { since: now, nodes: BTreeMap::new() };
            let reports = all.entry((demand.account, demand.rate)).or_insert_with(new);
            reports.nodes.insert(node, (now, demand.wanted));
            if now.since(reports.since) < ROUND {
                return demand.limit / nodes.max(1) as u64;
            }
            share(demand.limit, demand.wanted, reports.nodes.values().map(|(_, it)| *it).collect())
        };
        demands.iter().map(divide).collect()
    }
}

/// Returns the part of `limit` for a node that wants `own` of `all` demands. The quota that nobody
/// wants is offered to every node. If there is none, small demands are met, and the others share
/// the rest equally; so the noise in large demands does not move the shares.
fn share(limit: u64, own: u64, mut all: Vec<u64>) -> u64 {
    all.sort_unstable();
    let mut rest = limit;
    for (index, demand) in all.iter().enumerate() {
        let equal = rest / (all.len() - index) as u64;
        if *demand > equal {
            return equal;
        }
        rest -= demand;
    }
    own + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::Limiter;

    /// Returns the requests that three nodes admit in five seconds, with a limit of 1,000 per
    /// second.
    fn admitted(per_millisecond: [u64; 3]) -> u64 {
        let rate = Rate::try_from("DescribeKey".to_owned()).unwrap();
        let quota = ("111122223333".parse().unwrap(), rate);
        let (shares, limiters) = (Shares::default(), [(); 3].map(|()| Limiter::default()));
        let mut admitted = 0;
        for millis in 0..5_000 {
            let now = Timestamp::from_millis(millis);
            for ((node, limiter), requests) in (1..).zip(&limiters).zip(per_millisecond) {
                for _ in 0..requests {
                    admitted += u64::from(limiter.admit_in_share(quota, 1_000_000, || 3, now));
                }
                if millis % 250 == node * 70 {
                    let demands = limiter.take_demands(ROUND, now);
                    limiter.set_shares(&demands, &shares.divide(node, 3, &demands, now));
                }
            }
        }
        admitted
    }

    #[test]
    fn the_region_admits_its_limit_within_a_tenth_however_the_clients_choose_nodes() {
        for load in [[5, 0, 0], [0, 0, 2], [3, 3, 3], [9, 1, 0], [1, 1, 1], [1, 0, 0]] {
            let admitted = admitted(load);
            assert!((4_500..=5_500).contains(&admitted), "{load:?}: {admitted}");
        }
    }

    #[test]
    fn unused_quota_is_offered_to_all() {
        assert_eq!([100, 0].map(|own| share(1000, own, vec![100, 0, 200])), [800, 700]);
        assert_eq!(share(1000, 9000, vec![9000, 100, 3000]), 450);
    }
}

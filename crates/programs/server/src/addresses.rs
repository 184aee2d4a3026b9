//! Limits what each client address holds, so that no address can take all of it.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

/// A listener's connections, or the memory of its open requests, shared among addresses.
#[derive(Debug)]
pub(crate) struct AddressShares {
    total_max: usize,
    per_address_max: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    total: usize,
    by_network: HashMap<IpAddr, usize>,
}

/// An amount that counts against an address until this value is dropped.
#[derive(Debug)]
pub(crate) struct Portion {
    shares: Arc<AddressShares>,
    network: IpAddr,
    amount: usize,
}

impl AddressShares {
    pub(crate) fn new(total_max: usize, per_address_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, per_address_max, taken: Mutex::default() })
    }

    /// Returns `None` if the address would exceed its limit, or hold more than it leaves free. So
    /// the first greedy address gets half of the total, the second a quarter, and so on.
    pub(crate) fn take(self: &Arc<Self>, address: IpAddr, amount: usize) -> Option<Portion> {
        let network = network(address);
        let mut taken = self.taken.lock();
        let own = taken.by_network.get(&network).copied().unwrap_or_default() + amount;
        let left_free = self.total_max.saturating_sub(taken.total + amount);
        if own > self.per_address_max.min(left_free) {
            return None;
        }
        taken.by_network.insert(network, own);
        taken.total += amount;
        Some(Portion { shares: Arc::clone(self), network, amount })
    }
}

impl Drop for Portion {
    fn drop(&mut self) {
        let mut taken = self.shares.taken.lock();
        taken.total -= self.amount;
        let Some(own) = taken.by_network.get_mut(&self.network) else { return };
        *own -= self.amount;
        if *own == 0 {
            taken.by_network.remove(&self.network);
        }
    }
}

/// Returns the network whose addresses are counted together. A single host can use all IPv6
/// addresses of a /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into()
        }
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_places_of_its_own_and_gives_them_back() {
        let addresses = AddressShares::new(10, 2);
        let enter = |address: &str| addresses.take(address.parse().unwrap(), 1);
        let first = enter("10.0.0.1");
        let second = enter("::ffff:10.0.0.1");
        assert!(first.is_some() && second.is_some() && enter("10.0.0.1").is_none());
        assert!(enter("10.0.0.2").is_some());
        drop(first);
        assert!(enter("10.0.0.1").is_some());
        drop(second);
        let host = [enter("2001:db8::1"), enter("2001:db8::2:1")];
        assert!(host.iter().all(Option::is_some) && enter("2001:db8::3").is_none());
        assert!(enter("2001:db8:0:1::1").is_some(), "another network");
        drop(host);
        assert!(addresses.taken.lock().by_network.is_empty());
    }

    #[test]
    fn greedy_addresses_leave_room_for_the_next_one() {
        let shares = AddressShares::new(64, usize::MAX);
        let take_all = |host: u8| -> Vec<Portion> {
            std::iter::from_fn(|| shares.take([10, 0, 0, host].into(), 1)).collect()
        };
        let held = [1, 2, 3].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [32, 16, 8]);
        drop(held);
        assert_eq!(take_all(3).len(), 32);
    }
}

//! Limits what each client address holds, so that no address can take all of it.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

/// The memory of a listener's open requests, shared among addresses.
#[derive(Debug)]
pub(crate) struct AddressShares {
    total_max: usize,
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
    pub(crate) fn new(total_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, taken: Mutex::default() })
    }

    /// Returns `None` if the address would hold more than it leaves free. So the first greedy
    /// address gets half of the total, the second a quarter, and so on.
    pub(crate) fn take(self: &Arc<Self>, address: IpAddr, amount: usize) -> Option<Portion> {
        let network = network(address);
        let mut taken = self.taken.lock();
        let own = taken.by_network.get(&network).copied().unwrap_or_default() + amount;
        let left_free = self.total_max.saturating_sub(taken.total + amount);
        if own > left_free {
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
pub(crate) fn network(address: IpAddr) -> IpAddr {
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
    fn the_addresses_of_one_host_count_together() {
        let of = |address: &str| network(address.parse().unwrap());
        assert_eq!(of("10.0.0.1"), of("::ffff:10.0.0.1"));
        assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
        assert_eq!(of("2001:db8::1"), of("2001:db8::2:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    }

    #[test]
    fn greedy_addresses_leave_room_for_the_next_one() {
        let shares = AddressShares::new(64);
        let take_all = |host: u8| -> Vec<Portion> {
            std::iter::from_fn(|| shares.take([10, 0, 0, host].into(), 1)).collect()
        };
        let held = [1, 2, 3].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [32, 16, 8]);
        drop(held);
        assert!(shares.taken.lock().by_network.is_empty());
        assert_eq!(take_all(3).len(), 32);
    }
}

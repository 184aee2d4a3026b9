//! Limits the number of connections per client address, so that no address can use all of them.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// Number of connections of one listener, by address.
#[derive(Debug, Default)]
pub(crate) struct ConnectionCounts(Mutex<HashMap<IpAddr, usize>>);

/// A connection that is counted until this value is dropped.
#[derive(Debug)]
pub(crate) struct CountedConnection {
    addresses: Arc<ConnectionCounts>,
    network: IpAddr,
}

impl ConnectionCounts {
    /// Counts one more connection of `address`. Returns `None` if it already has `max` connections.
    pub(crate) fn add(self: &Arc<Self>, address: IpAddr, max: usize) -> Option<CountedConnection> {
        let network = network(address);
        let mut counts = self.counts();
        let count = counts.entry(network).or_default();
        if *count >= max {
            return None;
        }
        *count += 1;
        Some(CountedConnection { addresses: Arc::clone(self), network })
    }

    fn counts(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.0.lock()
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        let mut counts = self.addresses.counts();
        let Some(count) = counts.get_mut(&self.network) else { return };
        *count -= 1;
        if *count == 0 {
            counts.remove(&self.network);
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
        let addresses = Arc::new(ConnectionCounts::default());
        let enter = |address: &str| addresses.add(address.parse().unwrap(), 2);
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
        assert!(addresses.counts().is_empty());
    }
}

//! The limit for failed sign-ins of one address.

use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use lru::LruCache;
use meridian_system::RateLimit;
use parking_lot::Mutex;

/// An address gets one more attempt after this time.
const INTERVAL: Duration = Duration::from_secs(6);
const REFUND: Duration = Duration::from_millis(5_500);
/// The attempts that an address can make at once.
const BURST: u32 = 10;
const ADDRESSES_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// For each address, the time until which its attempts count.
pub(super) struct Attempts(Mutex<LruCache<IpAddr, Instant>>);

impl Default for Attempts {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(ADDRESSES_MAX)))
    }
}

impl Attempts {
    /// Counts an attempt before it is checked, so that parallel ones count too. Returns false if
    /// the address has none left.
    pub(super) fn take(&self, address: IpAddr, now: Instant) -> bool {
        let mut addresses = self.0.lock();
        let until = addresses.get_or_insert_mut(network(address), || now);
        RateLimit { interval: INTERVAL, burst: BURST }.admit(until, now)
    }

    /// Returns most of an attempt that has not failed. The rest limits the number of sessions.
    pub(super) fn give_back(&self, address: IpAddr) {
        if let Some(until) = self.0.lock().get_mut(&network(address)) {
            *until = until.checked_sub(REFUND).unwrap_or(*until);
        }
    }
}

/// Returns the address, or the network of one machine for IPv6.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_of_the_same_network_count() {
        let attempts = Attempts::default();
        let now = Instant::now();
        let take = |address: &str, at| attempts.take(address.parse().unwrap(), at);
        assert_eq!((0..20).filter(|it| take(&format!("2001:db8::{it}"), now)).count(), 10);
        assert!(take("192.0.2.1", now));
        attempts.give_back("2001:db8::1".parse().unwrap());
        let soon = now + Duration::from_secs(1);
        assert!(take("2001:db8::1", soon) && !take("2001:db8::1", soon));
        assert!(take("2001:db8::1", soon + INTERVAL));
    }
}

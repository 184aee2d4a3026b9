//! Circuit breaker: while a proxy does not respond, most requests fail without waiting for it.
//!
//! Errors that the proxy returns do not count, because a client can cause them.

use std::time::{Duration, Instant};

use crate::xks::fault::Fault;

/// Requests in a row without a response that open the circuit.
const FAILURES_MAX: u32 = 10;

/// Time between two requests while the circuit is open.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Breaker {
    failures: u32,
    /// While the circuit is open: the last fault, and the time of the next request.
    open: Option<(Fault, Instant)>,
}

impl Breaker {
    /// Returns the last fault if no request may be sent now.
    pub(super) fn admit(&mut self, now: Instant) -> Result<(), Fault> {
        let Some((fault, next)) = &mut self.open else { return Ok(()) };
        if now < *next {
            return Err(*fault);
        }
        *next = now + PAUSE;
        Ok(())
    }

    /// Notes the outcome of a request. Returns whether it has closed the circuit.
    pub(super) fn observe(&mut self, fault: Option<Fault>, now: Instant) -> bool {
        let Some(outage) = fault.filter(|fault| fault.is_outage()) else {
            return std::mem::take(self).open.is_some();
        };
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES_MAX {
            self.open = Some((outage, now + PAUSE));
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xks::api::Exception;

    #[test]
    fn an_open_circuit_admits_one_request_per_pause_until_the_proxy_responds() {
        let (mut breaker, now) = (Breaker::default(), Instant::now());
        for _ in 0..FAILURES_MAX {
            assert_eq!(breaker.admit(now), Ok(()));
            breaker.observe(Some(Fault::TimedOut), now);
        }
        let admitted = [now, now + PAUSE, now + PAUSE].map(|at| breaker.admit(at));
        assert_eq!(admitted, [Err(Fault::TimedOut), Ok(()), Err(Fault::TimedOut)]);
        assert!(breaker.observe(None, now + PAUSE));
        assert_eq!(breaker.admit(now + PAUSE), Ok(()));
    }

    #[test]
    fn errors_of_the_proxy_keep_the_circuit_closed() {
        let (mut breaker, now) = (Breaker::default(), Instant::now());
        for fault in [Fault::TimedOut, Fault::Proxy(Exception::InvalidCiphertext)].repeat(50) {
            breaker.observe(Some(fault), now);
            assert_eq!(breaker.admit(now), Ok(()));
        }
    }
}

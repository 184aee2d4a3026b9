//! Log messages about certificates that this node or a peer has refused.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use meridian_pki::RefusedCertificate;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Peers retry several times a second, and anyone who reaches the listener can cause a refusal.
const REPEAT_AFTER: Duration = Duration::from_mins(1);

/// The last time at which each kind of refusal was logged.
#[derive(Debug, Default)]
pub(super) struct RefusalLog(Mutex<BTreeMap<RefusedCertificate, Instant>>);

impl RefusalLog {
    /// Returns the refusal that has caused `error`, if it is time to log it.
    pub(super) fn due(&self, error: &io::Error) -> Option<RefusedCertificate> {
        let refusal = RefusedCertificate::behind(error)?;
        let mut logged = self.0.lock();
        if logged.get(&refusal).is_some_and(|at| at.elapsed() < REPEAT_AFTER) {
            return None;
        }
        logged.insert(refusal, Instant::now());
        Some(refusal)
    }
}

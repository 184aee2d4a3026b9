//! The effect of faults on a request at the gateway.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::HeaderValue;
use http::request::Parts;
use meridian_faults::{ActiveFault, Fault, FaultKind};
use meridian_model::{ErrorCode, Region, ServiceError};
use meridian_server::LATE_GRANTS;
use meridian_server::answer::Answer;
use parking_lot::Mutex;

use crate::unserved::own_error;

/// Each new grant takes one header, of which a request can have only so many.
const NEW_GRANTS_MAX: usize = 24;

/// The fate of a request.
pub(crate) enum Fate {
    Delivered,
    /// It is executed, but the client gets no response.
    Unanswered,
    /// It is not executed, and its connection is reset.
    Reset,
    /// It is not executed, and the client gets this error.
    Refused(Box<Answer>),
}

/// Applies the faults in the order in which they were added. Waits as long as the request hangs.
pub(crate) async fn apply(
    faults: &[Arc<ActiveFault>],
    parts: &Parts,
    region: &Region,
    operation: &str,
) -> Fate {
    let refuse =
        |code, text| Fate::Refused(Box::new(own_error(parts, &ServiceError::new(code, text))));
    let mut fate = Fate::Delivered;
    let selected = faults.iter().filter(|active| active.fault.selects_request(region, operation));
    for active in selected.filter(|active| active.hits_request()) {
        match active.fault.kind {
            FaultKind::Error => {
                return refuse(
                    active.fault.error_code(),
                    "This error was caused by an injected fault.",
                );
            }
            FaultKind::Throttle => return refuse(ErrorCode::Throttling, "Rate exceeded"),
            FaultKind::Hang => {
                let time = active.fault.time.unwrap_or(active.fault.duration);
                let _has_passed = tokio::time::timeout(time.0, active.ended()).await;
            }
            FaultKind::LoseResponse => fate = Fate::Unanswered,
            FaultKind::Reset => return Fate::Reset,
            FaultKind::Stop
            | FaultKind::Freeze
            | FaultKind::Partition
            | FaultKind::Delay
            | FaultKind::LateGrants => {}
        }
    }
    fate
}

/// The latest grants that were created during the fault `late-grants`, each with its time.
#[derive(Default)]
pub(crate) struct NewGrants(Mutex<VecDeque<(HeaderValue, Instant)>>);

impl NewGrants {
    /// Returns for how long a new grant needs its token in a Region.
    pub(crate) fn delay(faults: &[Arc<ActiveFault>], region: &Region) -> Option<Duration> {
        let applies = |fault: &&Fault| {
            fault.kind == FaultKind::LateGrants && fault.selects_request(region, "")
        };
        let faults = faults.iter().map(|active| &active.fault);
        faults.filter(applies).filter_map(|fault| Some(fault.time?.0)).max()
    }

    pub(crate) fn note(&self, grant_id: &str) {
        let mut grants = self.0.lock();
        grants.extend(grant_id.parse().map(|id| (id, Instant::now())));
        if grants.len() > NEW_GRANTS_MAX {
            grants.pop_front();
        }
    }

    /// Returns the head of a request that names the grants which are younger than `delay`.
    pub(crate) fn named_in(&self, parts: &Parts, delay: Duration) -> Parts {
        let mut parts = parts.clone();
        for (grant_id, _) in self.0.lock().iter().filter(|(_, at)| at.elapsed() < delay) {
            parts.headers.append(LATE_GRANTS, grant_id.clone());
        }
        parts
    }
}

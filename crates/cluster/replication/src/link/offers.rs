//! What a link needs to offer replicas: the other Region's latest report, and the signed requests
//! of the clients that are waiting.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use meridian_crypto::random::random_bytes;
use meridian_state::RegionState;
use meridian_state::records::key_sets::Ticket;
use meridian_state::records::offers::DecisionBasis;
use parking_lot::Mutex;

/// A larger request could make its envelope too large for the receiver.
const REQUEST_BYTES_MAX: usize = 128 << 10;

/// The offers on the link to one other Region.
#[derive(Default)]
pub(crate) struct Offers {
    /// The last report of the current session, and when it arrived.
    reported: Mutex<Option<(DecisionBasis, Instant)>>,
    requests: Mutex<BTreeMap<Ticket, Bytes>>,
}

/// The requests contain signatures and session tokens.
impl fmt::Debug for Offers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Offers").finish_non_exhaustive()
    }
}

/// A client's request that the link will send with an offer, unless this is dropped first.
#[derive(Debug)]
pub struct PendingOffer {
    offers: Arc<Offers>,
    ticket: Ticket,
}

/// Returns what the receiver of a link reports with each acknowledgement.
pub(crate) fn report_of(state: &RegionState) -> Bytes {
    let Some(basis) = state.decision_basis() else { return Bytes::new() };
    postcard::to_stdvec(&basis).expect("postcard can encode a rank").into()
}

impl Offers {
    pub(crate) fn note_report(&self, report: &[u8]) {
        let basis = postcard::from_bytes(report).ok();
        *self.reported.lock() = basis.map(|basis| (basis, Instant::now()));
    }

    pub(crate) fn forget_report(&self) {
        *self.reported.lock() = None;
    }

    /// Returns the other Region's report, if it arrived `within` this time.
    pub(crate) fn recent_report(&self, within: Duration) -> Option<DecisionBasis> {
        let (basis, arrived_at) = self.reported.lock().clone()?;
        (arrived_at.elapsed() <= within).then_some(basis)
    }

    /// Keeps a request for the link. Returns `None` if it has to be sent on its own.
    pub(crate) fn hold(self: &Arc<Self>, request: Bytes) -> Option<PendingOffer> {
        if request.len() > REQUEST_BYTES_MAX {
            return None;
        }
        let ticket = Ticket(random_bytes().ok()?);
        self.requests.lock().insert(ticket, request);
        Some(PendingOffer { offers: Arc::clone(self), ticket })
    }

    pub(crate) fn request(&self, ticket: Ticket) -> Option<Bytes> {
        self.requests.lock().get(&ticket).cloned()
    }
}

impl PendingOffer {
    /// Returns the name of the request, for the command that makes the offer.
    #[must_use]
    pub const fn ticket(&self) -> Ticket {
        self.ticket
    }
}

impl Drop for PendingOffer {
    fn drop(&mut self) {
        self.offers.requests.lock().remove(&self.ticket);
    }
}

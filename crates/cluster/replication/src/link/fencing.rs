//! Fencing of incoming sessions: if there are several from one Region, only the newest session of
//! the leader with the highest term is served.

use std::sync::Mutex;

use tokio_util::sync::CancellationToken;

/// The active session from another Region at this node.
#[derive(Debug, Default)]
pub(crate) struct SessionFence(Mutex<Option<ActiveSession>>);

#[derive(Debug)]
struct ActiveSession {
    term: u64,
    superseded: CancellationToken,
}

impl SessionFence {
    /// Makes a session of the leader of `term` the active one, and ends the previous one. Returns
    /// `None` if a session of a leader with a higher term is active.
    ///
    /// The session must end when the returned token is cancelled, and must cancel the token when it
    /// ends for another reason.
    pub(crate) fn take_over(&self, term: u64) -> Option<CancellationToken> {
        let mut active = self.0.lock().expect("nothing panics while it holds the lock");
        let is_newer =
            |active: &ActiveSession| !active.superseded.is_cancelled() && active.term > term;
        if active.as_ref().is_some_and(is_newer) {
            return None;
        }
        let superseded = CancellationToken::new();
        if let Some(former) = active.replace(ActiveSession { term, superseded: superseded.clone() })
        {
            former.superseded.cancel();
        }
        Some(superseded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_with_the_highest_term_is_active_until_it_ends() {
        let rank = SessionFence::default();
        let first = rank.take_over(3).expect("no other session");
        let again = rank.take_over(3).expect("the same leader again");
        assert!(first.is_cancelled() && !again.is_cancelled());
        assert!(rank.take_over(2).is_none());
        let newer = rank.take_over(4).expect("a newer leader");
        assert!(again.is_cancelled());
        newer.cancel(); // as a session does when it ends
        assert!(rank.take_over(1).is_some());
    }
}

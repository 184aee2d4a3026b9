//! The current session of an issuer, and its renewal.
//!
//! Always true: at most one request for a session is under way, and it goes on if its caller gives
//! up. No caller waits for it while the old session is usable.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::Timestamp;
use meridian_system::error_text::with_causes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;

use super::CredentialsError;
use crate::AccessKey;

/// An instance of EC2 has its next session at least this long before the old one expires.
const RENEWAL_MARGIN: Duration = Duration::from_mins(5);
/// Time for a signed request to arrive.
const USE_MARGIN: Duration = Duration::from_secs(30);
/// The least time between two renewals that have failed, or have followed a refusal.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Temporary credentials.
pub(super) struct Session {
    pub(super) key: AccessKey,
    pub(super) expires_at: Timestamp,
}

#[derive(Clone)]
struct Kept {
    key: AccessKey,
    renew_at: Timestamp,
    /// The time of the last request for a session.
    asked_at: Timestamp,
    usable_until: Timestamp,
}

impl Kept {
    /// A short session gets shorter margins.
    fn new(session: Session, now: Timestamp) -> Self {
        let lifetime = session.expires_at.since(now);
        let before_end = |margin| now.plus(lifetime.saturating_sub(margin));
        Self {
            key: session.key,
            renew_at: before_end(RENEWAL_MARGIN.min(lifetime / 2)),
            asked_at: now,
            usable_until: before_end(USE_MARGIN.min(lifetime / 4)),
        }
    }
}

#[derive(Default)]
pub(super) struct Cache {
    kept: Mutex<Option<Kept>>,
    /// Held during a request for a session.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Cache {
    /// Returns a usable access key. Runs `fetch` if there is none, or if it expires soon.
    pub(super) async fn access_key(
        self: &Arc<Self>,
        now: Timestamp,
        fetch: impl Future<Output = Result<Session, CredentialsError>> + Send + 'static,
    ) -> Result<AccessKey, CredentialsError> {
        if let Some(kept) = self.usable(now) {
            if now >= kept.renew_at
                && let Ok(turn) = Arc::clone(&self.turn).try_lock_owned()
            {
                tokio::spawn(Arc::clone(self).renew(turn, now, fetch));
            }
            return Ok(kept.key);
        }
        let turn = Arc::clone(&self.turn).lock_owned().await;
        if let Some(kept) = self.usable(now) {
            return Ok(kept.key);
        }
        let renewed = tokio::spawn(Arc::clone(self).renew(turn, now, fetch)).await;
        renewed.map_err(|_| CredentialsError::Interrupted)?
    }

    pub(super) fn renew_soon(&self) {
        if let Some(kept) = self.lock().as_mut() {
            kept.renew_at = kept.renew_at.min(kept.asked_at.plus(RETRY_PAUSE));
        }
    }

    async fn renew(
        self: Arc<Self>,
        _turn: OwnedMutexGuard<()>,
        now: Timestamp,
        fetch: impl Future<Output = Result<Session, CredentialsError>>,
    ) -> Result<AccessKey, CredentialsError> {
        let session = fetch.await.inspect_err(|error| self.postpone(now, error))?;
        Ok(self.lock().insert(Kept::new(session, now)).key.clone())
    }

    /// Without a usable session, the caller gets the error instead.
    fn postpone(&self, now: Timestamp, error: &CredentialsError) {
        if let Some(kept) = self.lock().as_mut().filter(|kept| now < kept.usable_until) {
            kept.asked_at = now;
            kept.renew_at = now.plus(RETRY_PAUSE);
            tracing::warn!(error = with_causes(error), "the credentials were not renewed");
        }
    }

    fn usable(&self, now: Timestamp) -> Option<Kept> {
        self.lock().clone().filter(|kept| now < kept.usable_until)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Kept>> {
        self.kept.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;

    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    fn session(id: &str, expires_at: u64) -> Session {
        let key =
            AccessKey { access_key_id: id.to_owned(), secret: String::new(), session_token: None };
        Session { key, expires_at: at(expires_at) }
    }

    #[test]
    fn margins_depend_on_the_lifetime() {
        for (expires_at, renew_at, usable_until) in
            [(3_700, 3_400, 3_670), (140, 120, 130), (100, 100, 100), (50, 100, 100)]
        {
            let kept = Kept::new(session("", expires_at), at(100));
            assert_eq!((kept.renew_at, kept.usable_until), (at(renew_at), at(usable_until)));
        }
    }

    #[tokio::test]
    async fn a_session_is_renewed_before_it_expires() {
        let cache = Arc::<Cache>::default();
        // The time, the session that the issuer would give, and the key that is used.
        for (now, offered, used) in [
            (0, None, None),
            (0, Some("first"), Some("first")),
            (3_299, Some("too early"), Some("first")),
            (3_300, None, Some("first")),
            (3_309, Some("during the pause"), Some("first")),
            (3_310, Some("second"), Some("first")),
            (3_311, None, Some("second")),
            (6_880, None, None),
            (6_880, Some("third"), Some("third")),
        ] {
            let fetched = offered.map(|id| session(id, now + 3_600));
            let fetch = ready(fetched.ok_or(CredentialsError::NoSource));
            let key = cache.access_key(at(now), fetch).await;
            assert_eq!(key.ok().map(|key| key.access_key_id).as_deref(), used, "at {now}");
            drop(cache.turn.lock().await);
        }
    }

    #[tokio::test]
    async fn a_refused_session_is_renewed_after_a_pause() {
        let cache = Arc::<Cache>::default();
        for (now, offered, used) in [
            (0, "first", "first"),
            (9, "early", "first"),
            (10, "second", "first"),
            (11, "", "second"),
        ] {
            let key = cache.access_key(at(now), ready(Ok(session(offered, 3_600)))).await;
            assert_eq!(key.unwrap().access_key_id, used, "at {now}");
            drop(cache.turn.lock().await);
            cache.renew_soon();
        }
    }

    #[tokio::test]
    async fn a_silent_issuer_delays_no_caller() {
        let cache = Arc::<Cache>::default();
        assert!(cache.access_key(at(0), ready(Ok(session("first", 3_600)))).await.is_ok());
        for _ in 0..2 {
            assert!(matches!(cache.access_key(at(3_400), pending()).now_or_never(), Some(Ok(_))));
        }
    }

    #[tokio::test]
    async fn a_request_goes_on_without_its_caller() {
        let cache = Arc::<Cache>::default();
        let abandoned = cache.access_key(at(0), ready(Ok(session("first", 3_600))));
        assert!(abandoned.now_or_never().is_none());
        assert_eq!(cache.access_key(at(1), pending()).await.unwrap().access_key_id, "first");
    }
}

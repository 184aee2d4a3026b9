//! The attempts to deliver messages to one subscription.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_monitoring::topics::{DeliveryError, Ending, Retries, Signer, Webhook};
use meridian_state::records::monitoring::{Definition, Kind, topic_of};

use crate::monitoring::Monitoring;
use crate::monitoring::deliveries::Subscription;

/// Pause of a task that has nothing to send.
pub(super) const IDLE: Duration = Duration::from_millis(100);

/// Sends messages that have a position `P` in their source.
pub(super) struct Courier<'a, P> {
    service: &'a Monitoring,
    subscription: &'a Subscription,
    pub(super) retries: Retries<P>,
    /// With the newer revision of the subscription and its topic.
    webhook: Option<(u64, Webhook)>,
    is_failing: bool,
}

impl<'a, P: Copy + Ord> Courier<'a, P> {
    pub(super) fn new(
        service: &'a Monitoring,
        subscription: &'a Subscription,
        window: usize,
    ) -> Self {
        Self {
            service,
            subscription,
            retries: Retries::new(window),
            webhook: None,
            is_failing: false,
        }
    }

    /// Returns the row of the subscription, unless it was removed.
    pub(super) fn row(&self) -> Option<Arc<Definition>> {
        let (account, name) = self.subscription;
        self.service.node.state().definition(*account, Kind::Subscription, name).cloned()
    }

    /// Tries the messages that are due. Returns the positions of those that have ended, or `None`
    /// if none was due.
    pub(super) async fn attempt(&mut self, row: &Definition) -> Option<Vec<P>> {
        let service = self.service;
        let due = Some(self.retries.due(service.node.now())).filter(|due| !due.is_empty())?;
        let (results, unusable) = match self.prepare(row) {
            Ok((webhook, signer)) => {
                (join_all(due.iter().map(|(_, it)| webhook.send(it, signer))).await, None)
            }
            Err(error) => (Vec::new(), Some(error)),
        };
        self.log(unusable.as_ref().or_else(|| results.iter().find_map(|it| it.as_ref().err())));
        let (mut ended, mut expired) = (Vec::new(), 0);
        for (index, (position, _)) in due.iter().enumerate() {
            let is_delivered = results.get(index).is_some_and(Result::is_ok);
            let ending = self.retries.note(*position, is_delivered, service.node.now());
            ended.extend(ending.map(|_| *position));
            expired += u64::from(ending == Some(Ending::Expired));
        }
        if expired > 0 {
            let reason = "all attempts have failed for 24 hours";
            service.record_dropped(row.account, &row.name, expired, reason).await;
        }
        Some(ended)
    }

    fn prepare(&mut self, row: &Definition) -> Result<(&Webhook, &Signer), DeliveryError> {
        let service = self.service;
        let state = service.node.state();
        let open = |place: &SecretBinding, sealed: &SealedSecret| -> Option<SecretBytes> {
            service.node.ring().ok()?.open_secret(&state, place, sealed).ok()
        };
        let cached = &service.local.signer;
        if cached.get().is_none() {
            let key = state
                .notification_key()
                .and_then(|key| open(&SecretBinding::NotificationKey, &key.sealed));
            drop(cached.set(Signer::new(&key.ok_or(DeliveryError::NoSecret)?)?));
        }
        let topic = state.definition(row.account, Kind::Topic, topic_of(&row.name));
        let revision = topic.map_or(0, |topic| topic.revision).max(row.revision);
        let webhook = match self.webhook.take().filter(|(known, _)| *known == revision) {
            Some(known) => known,
            None => (
                revision,
                Webhook::new(&state, row, &service.node.config().monitoring.receivers, open)?,
            ),
        };
        Ok((&self.webhook.insert(webhook).1, cached.get().ok_or(DeliveryError::NoSecret)?))
    }

    /// Logs the first failure of a series.
    fn log(&mut self, failure: Option<&DeliveryError>) {
        let was_failing = std::mem::replace(&mut self.is_failing, failure.is_some());
        if let Some(error) = failure.filter(|_| !was_failing) {
            let (account, subscription) = self.subscription;
            tracing::warn!(%account, subscription, %error, "a notification was not delivered; retrying");
        }
    }
}

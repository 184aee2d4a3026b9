//! The attempts to deliver messages to the subscriptions of one account.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_model::{AccountId, ServiceError};
use meridian_monitoring::topics::{DeliveryError, Ending, Retries, Signer, Webhook};
use meridian_state::records::monitoring::{Definition, Kind, Notification, topic_of};
use meridian_system::capacity::Capacity;
use meridian_system::workload::{Claim, Lane};
use tokio::task::JoinSet;

use crate::monitoring::Monitoring;
use crate::monitoring::tallies::{DELIVERED, FAILED};

/// Pause of a task that has nothing to send.
pub(super) const IDLE: Duration = Duration::from_millis(100);
/// The subscriptions share these connections equally, so those that hang can't take them all.
const CONNECTIONS_MAX: usize = 1_000;
const CONNECTION_BYTES: usize = 32 << 10;
/// The memory of a request for each byte of its message, with escapes.
const REQUEST_FACTOR: usize = 8;

/// A receiver, with the newer revision of its subscription and its topic.
type KnownWebhook = (u64, Arc<Webhook>);
/// The receiver, and the result for each message.
type Attempt = Result<(KnownWebhook, Vec<Result<(), DeliveryError>>), ServiceError>;

/// The messages for one subscription, by their position `P` in the source.
#[derive(Default)]
pub(super) struct Mailbox<P> {
    pub(super) retries: Retries<P>,
    /// How far the source was read.
    pub(super) read_through: u64,
    webhook: Option<KnownWebhook>,
    is_sending: bool,
    is_failing: bool,
}

pub(super) struct Courier<P> {
    service: Monitoring,
    account: AccountId,
    /// By the name of the subscription.
    pub(super) mailboxes: BTreeMap<String, Mailbox<P>>,
    attempts: JoinSet<(String, Vec<P>, Attempt)>,
}

impl<P: Copy + Ord + Send + 'static> Courier<P> {
    pub(super) fn new(service: Monitoring, account: AccountId) -> Self {
        Self { service, account, mailboxes: BTreeMap::new(), attempts: JoinSet::new() }
    }

    /// Starts the attempts that are due, and waits up to `patience` for one to finish. Returns the
    /// subscription and the position of each message that needs no further attempt.
    pub(super) async fn deliver(&mut self, patience: Duration) -> Vec<(String, P)> {
        self.start_attempts();
        let mut finished = tokio::select! {
            Some(finished) = self.attempts.join_next() => Some(finished),
            () = tokio::time::sleep(patience) => None,
        };
        let mut ended = Vec::new();
        while let Some(Ok((name, positions, attempt))) = finished {
            let own = self.note(&name, positions, attempt);
            ended.extend(own.into_iter().map(|position| (name.clone(), position)));
            finished = self.attempts.try_join_next();
        }
        ended
    }

    fn start_attempts(&mut self) {
        let node = &self.service.node;
        let now = node.now();
        let connections_max = CONNECTIONS_MAX.min(Capacity::of_process().webhook_connections());
        let connections = (connections_max / self.mailboxes.len().max(1)).max(1);
        for (name, mailbox) in self.mailboxes.iter_mut().filter(|(_, own)| !own.is_sending) {
            let (positions, messages): (Vec<_>, Vec<_>) =
                mailbox.retries.due(now).into_iter().take(connections).unzip();
            if positions.is_empty() {
                continue;
            }
            let row = node.state().definition(self.account, Kind::Subscription, name).cloned();
            let Some(row) = row else { continue };
            mailbox.is_sending = true;
            // Receivers that hang can use up only their half of the account's memory.
            let group = if mailbox.is_failing { "failing receivers" } else { "receivers" };
            let claim = node.workload().claim(self.account, Lane::Deliveries, group);
            let attempt =
                self.service.clone().attempt(claim, row, mailbox.webhook.take(), messages);
            let name = name.clone();
            self.attempts.spawn(async { (name, positions, attempt.await) });
        }
    }

    /// Notes the result of an attempt, and returns the positions that have ended.
    fn note(&mut self, subscription: &str, positions: Vec<P>, attempt: Attempt) -> Vec<P> {
        let Self { service, account, .. } = self;
        let Some(mailbox) = self.mailboxes.get_mut(subscription) else { return Vec::new() };
        let failure = match &attempt {
            Ok((_, results)) => {
                results.iter().find_map(|sent| sent.as_ref().err()).map(ToString::to_string)
            }
            Err(error) => Some(error.message.clone()),
        };
        if let Some(error) = failure.as_ref().filter(|_| !mailbox.is_failing) {
            tracing::warn!(
                %account,
                subscription,
                error,
                "a notification was not delivered; retrying"
            );
        }
        let (webhook, results) = attempt.ok().unzip();
        mailbox.webhook = webhook;
        mailbox.is_failing = failure.is_some();
        mailbox.is_sending = false;
        let mut ended = Vec::new();
        for (index, position) in positions.into_iter().enumerate() {
            let is_delivered = results.as_ref().is_some_and(|results| results[index].is_ok());
            let topic = Some(topic_of(subscription));
            service.tally(*account, DELIVERED, topic, is_delivered.into());
            let ending = mailbox.retries.note(position, is_delivered, service.node.now());
            if ending == Some(Ending::Expired) {
                service.count_dropped(
                    *account,
                    subscription,
                    1,
                    "all attempts have failed for 24 hours",
                );
            } else {
                service.tally(*account, FAILED, topic, (!is_delivered).into());
            }
            ended.extend(ending.map(|_| position));
        }
        ended
    }
}

impl Monitoring {
    async fn attempt(
        self,
        claim: Claim,
        row: Arc<Definition>,
        known: Option<KnownWebhook>,
        messages: Vec<Arc<Notification>>,
    ) -> Attempt {
        let sizes =
            messages.iter().map(|message| CONNECTION_BYTES + REQUEST_FACTOR * message.bytes());
        let bytes = sizes.sum();
        let _memory = claim.reserve(bytes).await?;
        let signing = claim.run(move |_| {
            let unusable = |error: DeliveryError| ServiceError::validation(error.to_string());
            let signer = self.signer().map_err(unusable)?;
            let (revision, webhook) = self.webhook(&row, known).map_err(unusable)?;
            let sign = |message: &Arc<Notification>| {
                webhook.request(message, signer, |place, sealed| self.open_secret(place, sealed))
            };
            let requests: Vec<_> = messages.iter().map(sign).collect();
            Ok((revision, webhook, requests))
        });
        let (revision, webhook, requests) = signing.await?;
        let sending = requests.into_iter().map(|request| async { webhook.send(request?).await });
        let results = claim.meter(Duration::ZERO, join_all(sending)).await;
        Ok(((revision, webhook), results))
    }

    fn open_secret(&self, place: &SecretBinding, sealed: &SealedSecret) -> Option<SecretBytes> {
        self.node.ring().ok()?.open_secret(&self.node.state(), place, sealed).ok()
    }

    fn signer(&self) -> Result<&Signer, DeliveryError> {
        if let Some(signer) = self.local.signer.get() {
            return Ok(signer);
        }
        let key = self
            .node
            .state()
            .notification_key()
            .and_then(|key| self.open_secret(&SecretBinding::NotificationKey, &key.sealed));
        let signer = Signer::new(&key.ok_or(DeliveryError::NoSecret)?)?;
        Ok(self.local.signer.get_or_init(|| signer))
    }

    fn webhook(
        &self,
        row: &Definition,
        known: Option<KnownWebhook>,
    ) -> Result<KnownWebhook, DeliveryError> {
        let state = self.node.state();
        let topic = state.definition(row.account, Kind::Topic, topic_of(&row.name));
        let revision = topic.map_or(0, |topic| topic.revision).max(row.revision);
        if let Some(known) = known.filter(|(known, _)| *known == revision) {
            return Ok(known);
        }
        let receivers = &self.node.config().monitoring.receivers;
        let webhook =
            Webhook::new(&state, row, receivers, |place, sealed| self.open_secret(place, sealed))?;
        Ok((revision, Arc::new(webhook)))
    }
}

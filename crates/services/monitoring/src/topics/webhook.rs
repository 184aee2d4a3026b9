//! One attempt to deliver a message. Only the status of the response is read, and no redirect is
//! followed.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use meridian_client::{Endpoint, OutgoingRequest, Url};
use meridian_crypto::{SealedSecret, SecretBinding, SecretBytes};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{Body, Definition, Kind, Notification, topic_of};
use percent_encoding::percent_decode;
use zeroize::Zeroizing;

use crate::resources::arn;
use crate::topics::api::Attributes;
use crate::topics::envelope::{Addresses, CERTIFICATE_PATH, Signer, SignerError};
use crate::topics::sealing::Payload;
use crate::topics::subscriptions::RAW;
use crate::topics::urls::{Receivers, parse_url};

/// The time that SNS gives a receiver.
const TIME_MAX: Duration = Duration::from_secs(15);

/// The reason why a message was not delivered. It has no password, path or query of the URL.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryError {
    /// This node does not allow the URL.
    #[error("its URL is not under [notifications] allowed_urls of this node")]
    NotAllowed,
    /// A secret could not be opened.
    #[error("the node is sealed, or the Region has no key for signatures yet")]
    NoSecret,
    /// The signature failed.
    #[error(transparent)]
    Signature(#[from] SignerError),
    /// There is no connection, or it broke.
    #[error("{0}")]
    Connection(String),
    /// The receiver did not answer in time.
    #[error("no response within {TIME_MAX:?}")]
    Timeout,
    /// The receiver did not accept the message.
    #[error("the response has the status {0}")]
    Status(StatusCode),
}

fn broken(error: impl std::fmt::Display) -> DeliveryError {
    DeliveryError::Connection(format!("{error:#}"))
}

/// The receiver of a subscription.
pub struct Webhook {
    endpoint: Endpoint,
    url: Url,
    authorization: Option<HeaderValue>,
    is_raw: bool,
    content_type: HeaderValue,
    addresses: Addresses,
}

impl Webhook {
    /// Returns the receiver of the subscription in `row`. `open` unseals its password.
    ///
    /// # Errors
    /// If this node cannot call it.
    pub fn new(
        state: &RegionState,
        row: &Definition,
        receivers: &Receivers,
        open: impl FnOnce(&SecretBinding, &SealedSecret) -> Option<SecretBytes>,
    ) -> Result<Self, DeliveryError> {
        let Body::Subscription(subscription) = &row.body else {
            return Err(DeliveryError::NotAllowed);
        };
        let url = parse_url(&subscription.url).ok().filter(|url| receivers.allows(url));
        let url = url.ok_or(DeliveryError::NotAllowed)?;
        let subscription_arn = arn(state, row.account, Kind::Subscription, &row.name);
        let place = SecretBinding::Subscription(subscription_arn.clone());
        let password = subscription.password.as_ref().map(|sealed| open(&place, sealed));
        let password = password.map(|opened| opened.ok_or(DeliveryError::NoSecret)).transpose()?;
        let api = &subscription.api_url;
        Ok(Self {
            endpoint: Endpoint::of(&url, receivers.ca_file.as_deref()).map_err(broken)?,
            authorization: url
                .user
                .as_ref()
                .map(|user| basic_authorization(user, password.as_ref())),
            url,
            is_raw: subscription.attributes.contains_key(RAW),
            content_type: content_type(state, row, &subscription.attributes),
            addresses: Addresses {
                topic_arn: arn(state, row.account, Kind::Topic, topic_of(&row.name)),
                certificate_url: format!("{api}{CERTIFICATE_PATH}{}.pem", state.region()),
                unsubscribe_url: format!(
                    "{api}/?Action=Unsubscribe&SubscriptionArn={subscription_arn}"
                ),
                subscription_arn,
            },
        })
    }

    /// Sends the result of [`Self::request`].
    ///
    /// # Errors
    /// Unless the status of the response is 2xx.
    pub async fn send(&self, request: OutgoingRequest) -> Result<(), DeliveryError> {
        let exchange = self.exchange(request);
        let status = tokio::time::timeout(TIME_MAX, exchange)
            .await
            .map_err(|_| DeliveryError::Timeout)??;
        if status.is_success() { Ok(()) } else { Err(DeliveryError::Status(status)) }
    }

    /// Signs a message, which takes about a millisecond.
    ///
    /// # Errors
    /// If the signature fails, or `open` can't unseal the message.
    pub fn request(
        &self,
        message: &Notification,
        signer: &Signer,
        open: impl FnOnce(&SecretBinding, &SealedSecret) -> Option<SecretBytes>,
    ) -> Result<OutgoingRequest, DeliveryError> {
        let payload = Payload::of(message, open).ok_or(DeliveryError::NoSecret)?;
        let body = if self.is_raw {
            payload.text
        } else {
            signer.envelope(message, &payload, &self.addresses)?
        };
        let mut request =
            self.endpoint.request(Method::POST, self.url.path.clone().into(), body.into());
        let headers = request.headers_mut();
        headers.insert(CONTENT_TYPE, self.content_type.clone());
        headers.insert(USER_AGENT, HeaderValue::from_static("Meridian"));
        headers.extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        let of_sns = [
            ("x-amz-sns-message-type", "Notification"),
            ("x-amz-sns-message-id", &message.id),
            ("x-amz-sns-topic-arn", &self.addresses.topic_arn),
            ("x-amz-sns-subscription-arn", &self.addresses.subscription_arn),
        ];
        for (name, value) in
            of_sns.into_iter().chain(self.is_raw.then_some(("x-amz-sns-rawdelivery", "true")))
        {
            headers.insert(HeaderName::from_static(name), value.parse().map_err(broken)?);
        }
        Ok(request)
    }

    async fn exchange(&self, request: OutgoingRequest) -> Result<StatusCode, DeliveryError> {
        let stream = self.endpoint.connect().await.map_err(broken)?;
        // The connection ends with the response, however much more the receiver wants to send.
        Ok(meridian_client::send_once(stream, request).await.map_err(broken)?.status)
    }
}

/// Returns the content type from the `DeliveryPolicy` of the subscription, or of its topic.
fn content_type(state: &RegionState, row: &Definition, attributes: &Attributes) -> HeaderValue {
    let named = |attributes: &Attributes, pointer: &str| {
        let policy: serde_json::Value =
            serde_json::from_str(attributes.get("DeliveryPolicy")?).ok()?;
        policy.pointer(pointer)?.as_str()?.parse().ok()
    };
    let of_topic = || {
        let Body::Topic(topic) =
            &state.definition(row.account, Kind::Topic, topic_of(&row.name))?.body
        else {
            return None;
        };
        named(topic, "/http/defaultRequestPolicy/headerContentType")
    };
    let chosen = named(attributes, "/requestPolicy/headerContentType").or_else(of_topic);
    chosen.unwrap_or(HeaderValue::from_static("text/plain; charset=UTF-8"))
}

fn basic_authorization(user: &str, password: Option<&SecretBytes>) -> HeaderValue {
    let password = percent_decode(password.map_or(&[], SecretBytes::expose));
    let pair = Zeroizing::new(
        percent_decode(user.as_bytes()).chain(*b":").chain(password).collect::<Vec<_>>(),
    );
    let text = Zeroizing::new(format!("Basic {}", STANDARD.encode(&*pair)));
    let mut value = HeaderValue::from_str(&text).expect("Base64 is valid in a header");
    value.set_sensitive(true);
    value
}

//! The operations of SNS on subscriptions. An operator has allowed their URLs, so they need no
//! confirmation.

use std::sync::Arc;

use meridian_aws_protocol::documents::Entries;
use meridian_crypto::{SecretBinding, SecretBytes};
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::monitoring::{Body, Definition, Edit, Kind, Subscription, topic_of};

use crate::Result;
use crate::input::{Input, invalid, unsupported};
use crate::operations::Context;
use crate::resources::Tags;
use crate::scope::Reply;
use crate::shapes::sns::{self, AttributeMap, Subscribed, SubscriptionList};
use crate::text::stable_id;
use crate::topics::api::{Attributes, PER_PAGE, open, own_name, read_attribute, read_attributes};
use crate::topics::urls::{HIDDEN, parse_url, password_of, without_password};

pub(super) const RAW: &str = "RawMessageDelivery";
const PER_TOPIC: usize = 100;

type Stored<'a> = (&'a Definition, &'a Subscription);

fn stored(row: &Arc<Definition>) -> Option<Stored<'_>> {
    if let Body::Subscription(subscription) = &row.body { Some((row, subscription)) } else { None }
}

/// Sets an attribute, or with an empty value removes it.
fn set(attributes: &mut Attributes, name: String, value: &str) -> Result<()> {
    let value = match (name.as_str(), value.to_ascii_lowercase().as_str()) {
        (_, "") | (RAW, "false") | ("FilterPolicy", "{}") | ("FilterPolicyScope", _) => None,
        (RAW, "true") => Some("true"),
        ("DeliveryPolicy", _) => Some(value),
        _ => return Err(unsupported(&format!("This value of the attribute {name}"))),
    };
    match value {
        Some(value) => attributes.insert(name, value.to_owned()),
        None => attributes.remove(&name),
    };
    Ok(())
}

/// Takes `Protocol` and `Endpoint`. Returns the URL with a hidden password, and the password.
fn read_endpoint(
    context: &Context<'_>,
    input: &mut Input,
) -> Result<(String, Option<SecretBytes>)> {
    let protocol = input.required_text("Protocol", 1..=32)?;
    if protocol != "http" && protocol != "https" {
        return Err(unsupported(&format!("Only webhooks can subscribe: the protocol {protocol}")));
    }
    let given = zeroize::Zeroizing::new(input.required_text("Endpoint", 1..=2048)?);
    let refusal = |reason: &str| invalid(format!("Invalid parameter: Endpoint Reason: {reason}"));
    let shown = without_password(&given);
    let url = parse_url(&shown).map_err(refusal)?;
    if url.scheme != protocol {
        return Err(refusal("it must match the specified protocol"));
    }
    if !context.settings.receivers.allows(&url) {
        return Err(refusal(
            "it is not under [notifications] allowed_urls; add it on all nodes, and restart them",
        ));
    }
    let password = password_of(&given);
    if password == Some(HIDDEN) {
        return Err(refusal("it has asterisks instead of its password"));
    }
    Ok((shown, password.map(|password| SecretBytes::copy_from(password.as_bytes()))))
}

pub(crate) fn subscribe(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (topic, _) = open(context, input)?;
    let (url, password) = read_endpoint(context, input)?;
    input.flag("ReturnSubscriptionArn")?;
    let mut attributes = Attributes::new();
    for (name, value) in read_attributes(input)? {
        set(&mut attributes, name, &value)?;
    }
    // The same URL gives the same subscription, also if two requests race.
    let id = stable_id(&[&topic.name, &topic.created_at.as_millis().to_string(), &url]);
    let name = format!("{}:{id}", topic.name);
    context.check_subscription(&context.action(context.operation.name), &name)?;
    let arn = context.arn(Kind::Subscription, &name);
    let former =
        context.state.definition(context.account, Kind::Subscription, &name).and_then(stored);
    if former.is_some_and(|(_, former)| !attributes.is_empty() && former.attributes != attributes) {
        return Err(invalid(
            "Invalid parameter: Attributes Reason: Subscription already exists with different \
             attributes",
        ));
    }
    if former.is_none()
        && context.state.subscriptions_of(context.account, &topic.name).count() >= PER_TOPIC
    {
        let message = format!("A topic can have at most {PER_TOPIC} subscriptions.");
        return Err(ServiceError::new(ErrorCode::LimitExceeded, message));
    }
    let place = SecretBinding::Subscription(arn.clone());
    let body = Body::Subscription(Subscription {
        url,
        password: password.map(|password| context.host.seal(&place, &password)).transpose()?,
        principal: context.principal.to_owned(),
        api_url: context.api_url.to_owned(),
        attributes: former.map_or(attributes, |(_, former)| former.attributes.clone()),
    });
    let row = match former {
        Some((row, _)) => row.with(body),
        None => context.new_definition(&name, body),
    };
    Ok(Reply::edit(Edit::Put(row), Subscribed { subscription_arn: arn }))
}

/// Takes `SubscriptionArn`, and returns its name if the caller is allowed.
fn read_name(context: &Context<'_>, input: &mut Input) -> Result<String> {
    let arn = input.required_text("SubscriptionArn", 1..=1011)?;
    let name = own_name(context, "SubscriptionArn", &arn)?;
    if !name.contains(':') {
        return Err(invalid("Invalid parameter: SubscriptionArn Reason: it is the ARN of a topic"));
    }
    context.open(Kind::Topic, topic_of(name), &Tags::new())?;
    context.check_subscription(&context.action(context.operation.name), name)?;
    Ok(name.to_owned())
}

fn open_subscription<'a>(context: &Context<'a>, input: &mut Input) -> Result<Stored<'a>> {
    let row =
        context.state.definition(context.account, Kind::Subscription, &read_name(context, input)?);
    row.and_then(stored)
        .ok_or_else(|| ServiceError::new(ErrorCode::NotFound, "Subscription does not exist"))
}

pub(crate) fn unsubscribe(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = read_name(context, input)?;
    Ok(Reply::edit(Edit::Delete(context.account, Kind::Subscription, name), ()))
}

fn summary(context: &Context<'_>, (row, subscription): Stored<'_>) -> sns::Subscription {
    sns::Subscription {
        subscription_arn: context.arn(Kind::Subscription, &row.name),
        topic_arn: context.arn(Kind::Topic, topic_of(&row.name)),
        owner: row.account.to_string(),
        protocol: subscription.url.split(':').next().unwrap_or_default().to_ascii_lowercase(),
        endpoint: subscription.url.clone(),
    }
}

pub(crate) fn get_attributes(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (row, subscription) = open_subscription(context, input)?;
    let summary = summary(context, (row, subscription));
    let fixed = [
        ("SubscriptionArn", summary.subscription_arn),
        ("TopicArn", summary.topic_arn),
        ("Owner", summary.owner),
        ("Protocol", summary.protocol),
        ("Endpoint", summary.endpoint),
        ("SubscriptionPrincipal", subscription.principal.clone()),
        ("PendingConfirmation", "false".to_owned()),
        ("ConfirmationWasAuthenticated", "true".to_owned()),
        (RAW, "false".to_owned()),
        ("WaitingMessages", context.state.backlog(row.account, &row.name).rows.to_string()),
    ];
    let all = fixed
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .chain(subscription.attributes.clone());
    Ok(Reply::done(AttributeMap { attributes: Entries(all.collect()) }))
}

pub(crate) fn set_attribute(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (row, subscription) = open_subscription(context, input)?;
    let (name, value) = read_attribute(input)?;
    let mut changed = subscription.clone();
    set(&mut changed.attributes, name, &value)?;
    Ok(Reply::edit(Edit::Put(row.with(Body::Subscription(changed))), ()))
}

pub(crate) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    context.allow(&context.arn(Kind::Topic, "*"))?;
    page(context, input, "")
}

pub(crate) fn list_by_topic(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (topic, _) = open(context, input)?;
    page(context, input, &format!("{}:", topic.name))
}

fn page(context: &Context<'_>, input: &mut Input, prefix: &str) -> Result<Reply> {
    let first: String = context.pages.position(input, "NextToken")?.unwrap_or_default();
    let rows =
        context.state.definitions(context.account, Kind::Subscription, first.as_str().max(prefix));
    let rows = rows.take_while(|row| row.name.starts_with(prefix)).filter_map(stored);
    let rows = rows.filter(|(row, _)| context.may_list(Kind::Subscription, &row.name));
    let (page, token) = context.pages.cut(rows, PER_PAGE, |(row, _)| row.name.clone());
    let subscriptions: Vec<_> = page.into_iter().map(|stored| summary(context, stored)).collect();
    Ok(Reply::done(SubscriptionList { subscriptions, next_token: token }))
}

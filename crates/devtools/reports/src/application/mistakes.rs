//! Recognizes well-known mistakes in the requests of an outage, and says how to fix them.

use std::collections::BTreeMap;

use meridian_faults::traffic::{Reply, RequestKind, Work};
use serde::Serialize;

use super::operation::{Operation, Outage};
use super::requests::Seen;
use crate::report::seconds;

const STS_OPERATIONS: [&str; 5] = [
    "AssumeRole",
    "AssumeRoleWithWebIdentity",
    "GetCallerIdentity",
    "GetFederationToken",
    "GetSessionToken",
];

/// The known mistakes. Their names appear in `report.json`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Pattern {
    /// A request has an ARN from another Region.
    ForeignArn,
    /// The key is not a multi-Region key.
    SingleRegionKey,
    /// The key was not replicated to the Region.
    MissingReplica,
    /// The alias exists only in other Regions.
    MissingAlias,
    /// The alias points to another key in this Region.
    WrongKey,
    /// The replica's policy and grants don't allow the request.
    MissingPermission,
    /// The replica is disabled, or lacks its key material.
    UnusableReplica,
    /// The encryption context depends on the Region.
    ChangedContext,
    /// A refusal without a known cause.
    Refused,
    /// The application waits too long for a response.
    LongTimeout,
    /// It retries too long before it changes the Region.
    LongRetries,
    /// It pauses too long after an error.
    LongPause,
    /// It never tries the operation again.
    GaveUp,
    /// It stops calling the operation when a fault begins.
    Skipped,
    /// It has no second Region.
    OneRegion,
    /// It has no second Region for this operation.
    LeftBehind,
    /// It doesn't leave a Region that throttles it.
    Throttled,
    /// It gets its credentials from one Region.
    StsInOneRegion,
    /// It needs a change that only one Region accepts.
    NeedsPrimary,
    /// It has made data that other Regions can't open.
    StrandedData,
}

/// A mistake in the application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Mistake {
    /// The kind of mistake.
    pub pattern: Pattern,
    /// The operation that it took down.
    pub operation: String,
    /// What the requests show, in one sentence.
    pub finding: String,
    /// How to fix it.
    pub advice: String,
}

/// A pattern with its finding and its advice.
type Diagnosis = (Pattern, String, String);

/// An outage, with the requests that were sent during it.
struct Clues<'s, 'a> {
    operation: &'s Operation<'a>,
    outage: Outage<'a>,
    requests: Vec<Seen<'a>>,
    /// The application's requests for all operations.
    all: &'s [Seen<'a>],
}

/// Returns the mistake behind an outage, if its requests show a known one.
pub(super) fn diagnose<'a>(
    operation: &Operation<'a>,
    outage: Outage<'a>,
    all: &[Seen<'a>],
) -> Option<Mistake> {
    let is_part = |seen: &&Seen<'a>| {
        (seen.burst.last_end_ms() > outage.from_ms || seen.burst.began_ms == outage.from_ms)
            && seen.burst.began_ms <= outage.to_ms
            && (outage.key.is_none() || seen.key == outage.key)
    };
    let requests = operation.requests.iter().filter(is_part).copied().collect();
    let clues = Clues { operation, outage, requests, all };
    let (pattern, finding, advice) = clues.diagnose()?;
    Some(Mistake { pattern, operation: operation.name.to_owned(), finding, advice })
}

impl<'a> Clues<'_, 'a> {
    fn diagnose(&self) -> Option<Diagnosis> {
        if let Some(diagnosis) = self.long_timeout() {
            return Some(diagnosis);
        }
        let Some(first_error) = self.errors().next() else { return Some(self.skipped()) };
        self.needs_primary()
            .or_else(|| self.usual_refusal().map(refused))
            .or_else(|| self.gave_up())
            .or_else(|| self.stayed(first_error))
            .or_else(|| self.long_pause(first_error))
            .or_else(|| self.long_retries(first_error))
    }

    fn errors(&self) -> impl Iterator<Item = &Seen<'a>> {
        self.requests.iter().filter(|seen| self.operation.is_error(seen))
    }

    /// Returns the requests from the first error on.
    fn since(&self, first_error: &Seen<'_>) -> impl Iterator<Item = &Seen<'a>> {
        let began_ms = first_error.burst.began_ms;
        let is_later =
            move |seen: &&Seen<'a>| seen.burst.began_ms > began_ms || self.operation.is_error(seen);
        self.requests.iter().filter(is_later)
    }

    /// Returns whether a part of the outage is long enough to explain it.
    const fn explains(&self, ms: u64) -> bool {
        2 * ms >= self.outage.ms()
    }

    fn long_timeout(&self) -> Option<Diagnosis> {
        let slowest = self.requests.iter().max_by_key(|seen| seen.burst.slowest_us)?;
        let waited_ms = slowest.burst.slowest_us / 1_000;
        let (name, region, time) = (self.operation.name, &slowest.kind.region, seconds(waited_ms));
        self.explains(waited_ms).then(|| {
            let finding = format!("{name} waited {time} for a response from {region}.");
            let advice = "Set connect and read timeouts of about a second, turn off the SDK's own \
                          retries, and try another Region when a timeout expires.";
            (Pattern::LongTimeout, finding, advice.to_owned())
        })
    }

    fn skipped(&self) -> Diagnosis {
        let (name, time) = (self.operation.name, seconds(self.outage.ms()));
        let finding = format!(
            "The application called {name} regularly until the trouble began, and then \
             didn't call it for {time}."
        );
        let advice = "Check whether a circuit breaker or the failover turns this work off, or \
                      whether the work fails before it reaches KMS.";
        (Pattern::Skipped, finding, advice.to_owned())
    }

    fn needs_primary(&self) -> Option<Diagnosis> {
        let place = match self.operation.work {
            Work::SharedChanges => "the primary key's Region",
            Work::Iam => "the identity home",
            Work::Cryptography | Work::Reads | Work::Changes => return None,
        };
        let finding = format!("{} needs {place}, and didn't reach it.", self.operation.name);
        let advice = "Keep such changes out of the work that must survive an outage. On AWS, they \
                      have to wait until the Region is back.";
        Some((Pattern::NeedsPrimary, finding, advice.to_owned()))
    }

    /// Returns the most frequent kind of unexpected refusal.
    fn usual_refusal(&self) -> Option<&'a RequestKind> {
        let mut counts: BTreeMap<&RequestKind, u64> = BTreeMap::new();
        for seen in self.errors().filter(|seen| seen.refusal().is_some()) {
            *counts.entry(seen.kind).or_default() += seen.burst.count;
        }
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(kind, _)| kind)
    }

    fn gave_up(&self) -> Option<Diagnosis> {
        let last_ms = self.requests.iter().map(|seen| seen.burst.last_end_ms()).max()?;
        let is_given_up =
            !self.outage.has_ended && self.explains(self.outage.to_ms.saturating_sub(last_ms));
        is_given_up.then(|| {
            let (name, time) = (self.operation.name, seconds(last_ms));
            let finding = format!("{name} failed at {time} and was never tried again.");
            let advice = "Retry it in another Region, and check whether the error kills a thread.";
            (Pattern::GaveUp, finding, advice.to_owned())
        })
    }

    /// Explains an outage in which the operation was sent to only one Region.
    fn stayed(&self, first_error: &Seen<'a>) -> Option<Diagnosis> {
        let (name, region) = (self.operation.name, &first_error.kind.region);
        if self.since(first_error).any(|seen| seen.kind.region != *region) {
            return None;
        }
        if STS_OPERATIONS.contains(&name) {
            let finding = format!("{name} was sent only to {region}.");
            let advice = "Use the STS endpoint of the Region that you fail over to.";
            return Some((Pattern::StsInOneRegion, finding, advice.to_owned()));
        }
        if self.errors().all(|seen| seen.kind.reply == Reply::Throttled) {
            let finding = format!("{name} stayed in {region}, which was throttling it.");
            let advice = "Treat ThrottlingException like a server error, although its status is \
                          400. Each Region has its own quota.";
            return Some((Pattern::Throttled, finding, advice.to_owned()));
        }
        Some(self.success_elsewhere(region).map_or_else(
            || {
                let finding = format!("{name} was sent only to {region}.");
                let advice = "After a server error or a timeout, send it to a Region that has a \
                              replica of the key. The AWS SDKs never do that on their own.";
                (Pattern::OneRegion, finding, advice.to_owned())
            },
            |other| self.left_behind(region, other),
        ))
    }

    /// Returns other requests of the application that succeeded in another Region meanwhile.
    fn success_elsewhere(&self, region: &str) -> Option<&'a RequestKind> {
        let during = self.outage.from_ms..self.outage.to_ms;
        let is_match = |seen: &&Seen<'a>| {
            seen.is_success() && seen.kind.region != region && during.contains(&seen.burst.began_ms)
        };
        self.all.iter().find(is_match).map(|seen| seen.kind)
    }

    fn left_behind(&self, region: &str, other: &RequestKind) -> Diagnosis {
        let name = self.operation.name;
        let with_key = self.outage.key.map_or(String::new(), |key| format!(" with {key}"));
        let finding = format!(
            "{name}{with_key} was sent only to {region}, while {} worked in {}.",
            other.operation, other.region
        );
        let mut advice = "Send every KMS call through the same failover code.".to_owned();
        if self.operation.work == Work::Reads {
            advice += " If this is a health check, add `meridian-probe` to its User-Agent, and it \
                       won't be counted.";
        }
        (Pattern::LeftBehind, finding, advice)
    }

    fn long_pause(&self, first_error: &Seen<'a>) -> Option<Diagnosis> {
        let mut busy_until_ms = first_error.burst.last_end_ms();
        let mut longest_ms = 0;
        for Seen { burst, .. } in self.since(first_error) {
            longest_ms = longest_ms.max(burst.began_ms.saturating_sub(busy_until_ms));
            busy_until_ms = busy_until_ms.max(burst.last_end_ms());
        }
        self.explains(longest_ms).then(|| {
            let (name, time) = (self.operation.name, seconds(longest_ms));
            let finding =
                format!("After an error, the application waited {time} before it retried {name}.");
            let advice = "Try the next Region at once, and back off only after all have failed.";
            (Pattern::LongPause, finding, advice.to_owned())
        })
    }

    fn long_retries(&self, first_error: &Seen<'a>) -> Option<Diagnosis> {
        let (name, region) = (self.operation.name, &first_error.kind.region);
        let moved = self.since(first_error).find(|seen| seen.kind.region != *region)?;
        let stayed_ms = moved.burst.began_ms.saturating_sub(self.outage.from_ms);
        self.explains(stayed_ms).then(|| {
            let finding = format!(
                "{name} was retried in {region} for {} before it went to {}.",
                seconds(stayed_ms),
                moved.kind.region
            );
            let advice =
                "Switch Regions after one or two failed attempts, counting the SDK's own retries.";
            (Pattern::LongRetries, finding, advice.to_owned())
        })
    }
}

/// Explains a refusal that the application didn't get before the fault.
fn refused(kind: &RequestKind) -> Diagnosis {
    let RequestKind { operation, region, key, reply, .. } = kind;
    let (code, is_key_missing) = match reply {
        Reply::Refusal { code, is_key_missing } => (code.as_str(), *is_key_missing),
        Reply::Success | Reply::Throttled | Reply::Failure | Reply::Pending => ("an error", false),
    };
    if is_key_missing {
        return key_is_missing(kind);
    }
    let given = key.alias.as_deref().unwrap_or("The KeyId");
    let key = key.name.as_deref().unwrap_or("the key");
    let (pattern, advice) = match code {
        "AccessDeniedException" | "InvalidGrantTokenException" => (
            Pattern::MissingPermission,
            format!(
                "Key policies, grants and grant tokens aren't replicated. Give the application \
                 the same permissions for {key} in {region}, and pass the token of a grant that \
                 is new."
            ),
        ),
        "DisabledException" | "KMSInvalidStateException" => (
            Pattern::UnusableReplica,
            format!(
                "Each replica has its own state. Enable {key} in {region}, and if its key \
                 material is imported, import it there too."
            ),
        ),
        "IncorrectKeyException" => (
            Pattern::WrongKey,
            format!("{given} names another key in {region}. Point it to the replica of {key}."),
        ),
        "InvalidCiphertextException" => (
            Pattern::ChangedContext,
            "The encryption context must be the same as for Encrypt, so keep the Region and the \
             key ARN out of it."
                .to_owned(),
        ),
        _ => (
            Pattern::Refused,
            format!("Compare {key} in {region} with its replicas: `meridian status --key-id`."),
        ),
    };
    (pattern, format!("{operation} in {region} was refused with {code}."), advice)
}

/// Explains why a Region didn't find the key of a request.
fn key_is_missing(kind: &RequestKind) -> Diagnosis {
    let RequestKind { operation, region, key, .. } = kind;
    let key_id = key.name.as_deref().filter(|name| !name.starts_with("alias/"));
    let arn_region = key.arn_region.as_ref().filter(|arn_region| *arn_region != region);
    let called = format!("{operation} in {region} was called with");
    if let Some(key_id) = key_id.filter(|id| !id.starts_with("mrk-")) {
        let finding = format!("{called} {key_id}, a single-Region key from another Region.");
        let advice = "Create a multi-Region key, replicate it, and re-encrypt your data with it.";
        return (Pattern::SingleRegionKey, finding, advice.to_owned());
    }
    match (arn_region, &key.alias) {
        (Some(other), Some(alias)) => (
            Pattern::ForeignArn,
            format!("{called} an alias ARN from {other}."),
            format!("Pass the name {alias}, and create that alias in every Region."),
        ),
        (Some(other), None) => {
            let alternative = if operation == "Decrypt" { "no KeyId" } else { "the replica's ARN" };
            let advice = format!("Pass the key ID, or {alternative}.");
            (Pattern::ForeignArn, format!("{called} a key ARN from {other}."), advice)
        }
        (None, Some(alias)) => (
            Pattern::MissingAlias,
            format!("{called} {alias}, which doesn't exist there."),
            "Aliases aren't replicated. Create the alias in every Region.".to_owned(),
        ),
        (None, None) => (
            Pattern::MissingReplica,
            format!("{called} {}, which has no replica there.", key_id.unwrap_or("a key")),
            format!("Call ReplicateKey for {region} beforehand: it can't work during an outage."),
        ),
    }
}

//! `LookupEvents` of CloudTrail.

use std::collections::BTreeMap;

use meridian_audit::record::{EVENT_SOURCE_KMS, RESOURCE_KEY};
use meridian_audit::search::{Filter, Found, GapPeriod, Merged, Summary, Term};
use meridian_aws_protocol::documents::Time;
use meridian_model::{ErrorCode, KeyArn, KeyId, ServiceError};
use meridian_system::time_text::iso_seconds;
use serde_json::Value;

use crate::Result;
use crate::input::Input;
use crate::operations::Context;
use crate::pages::Pages;
use crate::scope::{Reply, to_value};
use crate::shapes::records::{Event, EventList, EventResource};

const EVENTS_PER_PAGE: u32 = 50;
/// The age up to which accounts find their records.
pub const HISTORY_DAYS: u64 = 90;

/// A search in the trails of all nodes, for one page.
#[derive(Debug)]
pub struct Lookup {
    /// The records to find.
    pub filter: Filter,
    /// The position in the trail of each node that has more; `None` for the first page.
    pub positions: Option<BTreeMap<u64, u64>>,
    /// The most records of the page.
    pub limit: usize,
    pages: Pages,
}

impl Lookup {
    /// Returns the response with the result of the search.
    ///
    /// # Errors
    /// If the page reaches a gap, because the response has no place for a warning.
    pub fn response(&self, result: &Merged) -> Result<Value> {
        if let Some(gap) = result.gaps.values().copied().reduce(GapPeriod::union) {
            return Err(incomplete(gap));
        }
        let events = result.found.iter().filter_map(|(_, found)| event(found)).collect();
        let token = (!result.positions.is_empty()).then(|| self.pages.token(&result.positions));
        Ok(to_value(EventList { events, next_token: token }))
    }
}

/// A retry wouldn't help, so the status is 400.
fn incomplete(gap: GapPeriod) -> ServiceError {
    let earlier =
        gap.after.map(|end| format!(", or an EndTime of {} or earlier", iso_seconds(end)));
    let message = format!(
        "The results would be incomplete, because audit records {gap} are missing. Use a \
         StartTime of {} or later{}. The console and `meridian audit search` show the records that are left.",
        iso_seconds(gap.before),
        earlier.unwrap_or_default()
    );
    ServiceError::new(ErrorCode::InvalidTimeRange, message)
}

fn event(found: &Found) -> Option<Event> {
    let summary = Summary::of(&found.record)?;
    let resource =
        |resource_name| EventResource { resource_type: RESOURCE_KEY.to_owned(), resource_name };
    Some(Event {
        event_id: summary.event_id,
        event_name: summary.event_name,
        read_only: summary.read_only.to_string(),
        access_key_id: summary.access_key_id,
        event_time: Time(found.time),
        event_source: summary.event_source,
        username: summary.username,
        resources: summary.keys.into_iter().map(resource).collect(),
        cloud_trail_event: found.record.clone(),
    })
}

pub(crate) fn lookup_events(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let with_code = |code| move |error: ServiceError| ServiceError { code, ..error };
    let terms = input.structures("LookupAttributes", 1, read_term);
    let terms = terms.map_err(with_code(ErrorCode::InvalidLookupAttributes))?;
    let limit = input.integer("MaxResults", 1..=EVENTS_PER_PAGE);
    let limit = limit.map_err(with_code(ErrorCode::InvalidMaxResults))?;
    let (since, until) = (input.time("StartTime")?, input.time("EndTime")?);
    if since.zip(until).is_some_and(|(since, until)| since > until) {
        let message = "The StartTime must not be after the EndTime.";
        return Err(ServiceError::new(ErrorCode::InvalidTimeRange, message));
    }
    if input.text("EventCategory", 0..=64)?.is_some() {
        let message = "Meridian has only management events; leave EventCategory out.";
        return Err(ServiceError::new(ErrorCode::InvalidEventCategory, message));
    }
    let positions = context.pages.position(input, "NextToken")?;
    context.allow("*")?;
    let filter = Filter {
        account: Some(context.account),
        since: since.max(Some(context.days_ago(HISTORY_DAYS))),
        until,
        terms: terms.into_iter().flat_map(with_uses).collect(),
        includes_internal: false,
    };
    let limit = limit.unwrap_or(EVENTS_PER_PAGE) as usize;
    Ok(Reply::Search(Box::new(Lookup { filter, positions, limit, pages: context.pages })))
}

/// Widens a search by resource to the uses of keys.
fn with_uses(term: Term) -> Vec<Term> {
    let wider = match term {
        Term::ResourceName(key) => Term::Key(key),
        Term::ResourceType(kind) if kind == RESOURCE_KEY => {
            Term::EventSource(EVENT_SOURCE_KMS.to_owned())
        }
        other => return vec![other],
    };
    vec![wider, Term::KeyActivity]
}

fn names_a_key(name: &str) -> bool {
    name.parse::<KeyId>().is_ok() || name.parse::<KeyArn>().is_ok()
}

/// Returns whether Meridian may have events about such resources, although it doesn't list them.
fn is_unlisted_type(kind: &str) -> bool {
    let service = kind.split("::").nth(1).unwrap_or_default();
    kind != RESOURCE_KEY && ["KMS", "IAM", "STS", "SNS", "CloudWatch", "Events"].contains(&service)
}

fn read_term(input: &mut Input) -> Result<Term> {
    let key = input.required_text("AttributeKey", 1..=64)?;
    let value = input.required_text("AttributeValue", 1..=2000)?;
    Ok(match key.as_str() {
        "AccessKeyId" => Term::AccessKeyId(value),
        "EventId" => Term::EventId(value),
        "EventName" => Term::EventName(value),
        "EventSource" => Term::EventSource(value),
        "ReadOnly" => {
            let flag = value.to_ascii_lowercase().parse();
            Term::ReadOnly(flag.map_err(|_| input.violation("AttributeValue", "be true or false"))?)
        }
        // An empty result would make the resource look unused.
        "ResourceName" if !names_a_key(&value) => {
            let constraint = "be a key's ID or ARN. Find other resources by EventName";
            return Err(input.violation("AttributeValue", constraint));
        }
        "ResourceType" if is_unlisted_type(&value) => {
            let constraint = "be AWS::KMS::Key. Find other resources by EventSource";
            return Err(input.violation("AttributeValue", constraint));
        }
        "ResourceName" => Term::ResourceName(value),
        "ResourceType" => Term::ResourceType(value),
        "Username" => Term::Username(value),
        _ => return Err(input.violation("AttributeKey", "be an attribute of events")),
    })
}

//! The notifications that the rules of an account make of an event.

use std::collections::BTreeMap;

use meridian_audit::search::Found;
use meridian_event_patterns::{Input, Pattern, RuleFacts};
use meridian_model::{AccountId, Timestamp};
use meridian_state::quotas::NOTIFICATION_BYTES;
use meridian_state::records::monitoring::{Body, Definition, Kind, Notification, RuleState};
use meridian_state::{OutboxRow, RegionState};
use meridian_system::time_text::iso_millis;

use crate::events::event::{API_CALL, Event, SERVICE_EVENT};
use crate::resources::{arn, name_in};
use crate::shapes::events::Target;
use crate::text::stable_id;
use crate::topics::notification;

/// An enabled rule.
#[derive(Debug)]
struct Compiled {
    name: String,
    arn: String,
    created_at: Timestamp,
    gets_reads: bool,
    pattern: Pattern,
    /// ID, topic and input.
    targets: Vec<(String, String, Input)>,
}

impl Compiled {
    fn of(state: &RegionState, row: &Definition) -> Option<Self> {
        let Body::Rule(rule) = &row.body else { return None };
        if rule.state == RuleState::Disabled || rule.targets.is_empty() {
            return None;
        }
        let target = |text: &String| {
            let target: Target = serde_json::from_str(text).ok()?;
            let topic = name_in(state, row.account, Kind::Topic, &target.arn)?.to_owned();
            Some((target.id.clone(), topic, target.transformation().ok()?))
        };
        Some(Self {
            name: row.name.clone(),
            arn: arn(state, row.account, Kind::Rule, &row.name),
            created_at: row.created_at,
            gets_reads: rule.state == RuleState::EnabledWithReads,
            pattern: Pattern::parse(&rule.pattern).ok()?,
            targets: rule.targets.values().filter_map(target).collect(),
        })
    }

    fn all(state: &RegionState, account: AccountId) -> Vec<Self> {
        state.definitions(account, Kind::Rule, "").filter_map(|row| Self::of(state, row)).collect()
    }
}

fn route<'a>(
    rules: impl Iterator<Item = &'a Compiled>,
    event: &Event,
    region: &str,
) -> Vec<Notification> {
    let json = event.to_json(region);
    let ingestion_time = &iso_millis(event.at, "Z");
    let mut notifications = Vec::new();
    for rule in rules.filter(|it| (it.gets_reads || !event.is_read()) && it.pattern.matches(&json))
    {
        let facts = RuleFacts { arn: &rule.arn, name: &rule.name, ingestion_time };
        for (target, topic, input) in &rule.targets {
            // The event itself is better than no message.
            let text = Some(input.apply(&json, &facts)).filter(|it| it.len() <= NOTIFICATION_BYTES);
            let id = stable_id(&[&event.id, &rule.name, target]);
            let message = notification(
                event.account,
                topic,
                id,
                event.at,
                text.unwrap_or_else(|| json.to_string()),
            );
            notifications.push(Notification { is_deletion: event.is_deletion(), ..message });
        }
    }
    notifications
}

/// Passes events to the rules of one state.
#[derive(Debug)]
pub struct Router<'a> {
    state: &'a RegionState,
    rules: BTreeMap<AccountId, Vec<Compiled>>,
}

impl<'a> Router<'a> {
    /// Returns a router that compiles the rules of an account at its first event.
    #[must_use]
    pub const fn new(state: &'a RegionState) -> Self {
        Self { state, rules: BTreeMap::new() }
    }

    pub(crate) fn route(&mut self, event: &Event) -> Vec<Notification> {
        let state = self.state;
        let rules =
            self.rules.entry(event.account).or_insert_with(|| Compiled::all(state, event.account));
        route(rules.iter(), event, state.region().as_str())
    }

    /// Returns the notifications for a row in the outbox of the Region.
    pub fn route_outbox(&mut self, row: &OutboxRow) -> Vec<Notification> {
        Event::of_outbox(self.state, row).map(|event| self.route(&event)).unwrap_or_default()
    }
}

/// The rules that can pass the calls in an account to one of its topics.
#[derive(Debug)]
pub struct ApiCallRules {
    account: AccountId,
    region: String,
    /// A text that each record of the account has.
    mark: String,
    rules: Vec<Compiled>,
}

impl ApiCallRules {
    /// Returns the rules for each topic that has any.
    #[must_use]
    pub fn by_topic(state: &RegionState) -> BTreeMap<(AccountId, String), Self> {
        let mut topics = BTreeMap::new();
        for row in state.all_definitions(Kind::Rule) {
            let rule = Compiled::of(state, row);
            let Some(rule) = rule.filter(|it| {
                [API_CALL, SERVICE_EVENT]
                    .iter()
                    .any(|kind| it.pattern.may_match_field("detail-type", kind))
            }) else {
                continue;
            };
            for target in &rule.targets {
                let rules = topics.entry((row.account, target.1.clone())).or_insert_with(|| Self {
                    account: row.account,
                    region: state.region().to_string(),
                    mark: format!("\"recipientAccountId\":\"{}\"", row.account),
                    rules: Vec::new(),
                });
                rules.rules.push(Compiled {
                    name: rule.name.clone(),
                    arn: rule.arn.clone(),
                    pattern: rule.pattern.clone(),
                    targets: vec![target.clone()],
                    ..rule
                });
            }
        }
        topics
    }

    /// Returns the notifications for an audit record. Rules get no records from before their
    /// creation.
    #[must_use]
    pub fn route(&self, found: &Found) -> Vec<Notification> {
        // Most records are ruled out without being parsed.
        let may_match = found.record.contains(&self.mark)
            && (self.rules.iter().any(|it| it.gets_reads)
                || found.record.contains("\"readOnly\":false"));
        let event = may_match.then(|| Event::of_record(self.account, found.time, &found.record));
        let rules =
            self.rules.iter().filter(|rule| rule.created_at.since(found.time).as_secs() == 0);
        event.flatten().map(|event| route(rules, &event, &self.region)).unwrap_or_default()
    }
}

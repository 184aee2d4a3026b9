//! The notifications that the rules of an account make of an event.
//!
//! Always true: the work for one event is limited, and each message beyond the limits is counted.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_audit::search::Found;
use meridian_event_patterns::RuleFacts;
use meridian_model::AccountId;
use meridian_state::RegionState;
use meridian_state::quotas::NOTIFICATION_BYTES;
use meridian_state::records::monitoring::{Kind, Notification};
use meridian_system::time_text::iso_millis;
use meridian_system::workload::{Budget, Overload};
use serde_json::Value;

use crate::events::compiled::{Compiled, RuleCache};
use crate::events::event::Event;
use crate::plan::{BYTES_MAX, DELIVERIES_MAX, Plan};
use crate::resources::arn;
use crate::shapes::events::Target;
use crate::text::stable_id;
use crate::topics::notification;

/// The work of matching one event against all rules of its account.
pub(super) const STEPS_PER_EVENT: usize = 50_000_000;
/// The messages that an event can make whatever their size, so that a caller can't keep a call
/// from its rules by padding it.
const MESSAGES_MIN: usize = 20;

/// What the messages of one event have cost so far.
#[derive(Default)]
struct Spent {
    messages: usize,
    bytes: usize,
    deliveries: usize,
}

impl Spent {
    const fn is_at_limit(&self) -> bool {
        self.messages >= MESSAGES_MIN
            && (self.bytes >= BYTES_MAX || self.deliveries >= DELIVERIES_MAX)
    }
}

/// Passes events to the rules of one account.
#[derive(Debug)]
pub struct Router<'a> {
    state: &'a RegionState,
    account: AccountId,
    rules: Vec<Arc<Compiled>>,
}

impl<'a> Router<'a> {
    /// Returns the router of an account.
    ///
    /// # Errors
    /// If the budget runs out while rules are compiled.
    pub fn new(
        cache: &RuleCache,
        state: &'a RegionState,
        account: AccountId,
        budget: &Budget,
    ) -> Result<Self, Overload> {
        Ok(Self { state, account, rules: cache.rules(state, account, budget)? })
    }

    /// Adds the notifications for an event to `plan`.
    pub fn route(&self, event: &Event, plan: &mut Plan) {
        self.route_by(self.rules.iter(), event, plan);
    }

    /// Returns whether any rule gets read-only calls.
    #[must_use]
    pub fn wants_reads(&self) -> bool {
        self.rules.iter().any(|rule| rule.gets_records && !rule.read_patterns.is_empty())
    }

    /// Returns the topics that can get events about audit records.
    #[must_use]
    pub fn record_topics(&self) -> BTreeSet<&str> {
        let rules = self.rules.iter().filter(|rule| rule.gets_records);
        rules.flat_map(|rule| &rule.targets).map(|(topic, _)| topic.as_str()).collect()
    }

    /// Returns the notifications for an audit record. Rules get no records from before their
    /// creation.
    #[must_use]
    pub fn route_record(&self, found: &Found) -> Plan {
        let mut plan = Plan::default();
        let rules = self.rules.iter().filter(|rule| {
            rule.gets_records && rule.row.created_at.since(found.time).as_secs() == 0
        });
        // Most records are ruled out without being parsed.
        let name = found
            .record
            .split_once("\"eventName\":\"")
            .and_then(|(_, rest)| rest.split('"').next())
            .into();
        let mut for_reads = rules.clone().flat_map(|rule| &rule.read_patterns);
        let may_match = for_reads.any(|pattern| pattern.may_match_path("detail.eventName", &name))
            || found.record.contains("\"readOnly\":false");
        if may_match && let Some(event) = Event::of_record(self.account, found.time, &found.record)
        {
            self.route_by(rules, &event, &mut plan);
        }
        plan
    }

    fn route_by<'r>(
        &self,
        rules: impl Iterator<Item = &'r Arc<Compiled>>,
        event: &Event,
        plan: &mut Plan,
    ) {
        let json = event.to_json(self.state.region().as_str());
        let event_bytes = json.to_string().len();
        let mut steps_left = STEPS_PER_EVENT;
        let mut spent = Spent::default();
        for rule in rules {
            let patterns = if event.is_read() {
                rule.read_patterns.as_slice()
            } else {
                std::slice::from_ref(&rule.pattern)
            };
            let matches = patterns.iter().try_fold(false, |has_matched, pattern| {
                Some(has_matched || pattern.matches_within(&json, &mut steps_left)?)
            });
            for (topic, target) in rule.targets.iter().filter(|_| matches != Some(false)) {
                if matches.is_none() || spent.is_at_limit() {
                    *plan.dropped.entry((self.account, topic.clone())).or_default() += 1;
                    continue;
                }
                let text = self.transformed(rule, target, event, &json);
                spent.messages += 1;
                spent.bytes += text.len().max(transformer_bytes(target, event_bytes));
                spent.deliveries += self.state.subscriptions_of(self.account, topic).count();
                // The event itself is better than no message.
                let text = if text.len() <= NOTIFICATION_BYTES { text } else { json.to_string() };
                let id = stable_id(&[&event.id, &rule.row.name, &target.id]);
                let message = notification(self.account, topic, id, event.at, text);
                plan.change
                    .notifications
                    .push(Notification { is_deletion: event.is_deletion(), ..message });
            }
        }
    }

    fn transformed(&self, rule: &Compiled, target: &Target, event: &Event, json: &Value) -> String {
        let facts = RuleFacts {
            arn: &arn(self.state, self.account, Kind::Rule, &rule.row.name),
            name: &rule.row.name,
            ingestion_time: &iso_millis(event.at, "Z"),
        };
        target.transformation().map_or_else(|_| json.to_string(), |input| input.apply(json, &facts))
    }
}

/// Returns the bytes that a target reads, however short its result is.
fn transformer_bytes(target: &Target, event_bytes: usize) -> usize {
    match &target.input_transformer {
        Some(transformer) => {
            transformer.input_template.len() + transformer.input_paths_map.len() * event_bytes
        }
        None if target.input.is_some() => 0,
        None => event_bytes,
    }
}

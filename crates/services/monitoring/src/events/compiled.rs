//! Rules that are ready for matching. A pattern is compiled once for each revision of its rule.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_event_patterns::Pattern;
use meridian_model::AccountId;
use meridian_state::RegionState;
use meridian_state::records::monitoring::{Body, Definition, Kind, RuleState};
use meridian_system::workload::{Budget, Overload};
use parking_lot::Mutex;

use crate::events::event::{API_CALL, SERVICE_EVENT};
use crate::events::kinds::{CHANGES, Place, only_for_reads};
use crate::resources::name_in;
use crate::shapes::events::Target;

/// An enabled rule. Templates stay text, because compiled ones can be thirty times as large.
#[derive(Debug)]
pub(super) struct Compiled {
    pub(super) row: Arc<Definition>,
    pub(super) pattern: Pattern,
    /// Each with the name of its topic.
    pub(super) targets: Vec<(String, Target)>,
    /// False if no event about an audit record can match.
    pub(super) gets_records: bool,
    /// A read-only call must match one of these instead.
    pub(super) read_patterns: Vec<Pattern>,
}

impl Compiled {
    fn of(state: &RegionState, row: &Arc<Definition>) -> Option<Self> {
        let Body::Rule(rule) = &row.body else { return None };
        if rule.state == RuleState::Disabled || rule.targets.is_empty() {
            return None;
        }
        let target = |text: &String| {
            let target: Target = serde_json::from_str(text).ok()?;
            Some((name_in(state, row.account, Kind::Topic, &target.arn)?.to_owned(), target))
        };
        let mut pattern = Pattern::parse(&rule.pattern).ok()?;
        // CloudTrail records a denied KMS call with the first code, and Meridian with the second.
        pattern.add_synonym("detail.errorCode", "AccessDenied", "AccessDeniedException");
        let may_match = |kind| pattern.may_match_field("detail-type", kind);
        Some(Self {
            row: Arc::clone(row),
            targets: rule.targets.values().filter_map(target).collect(),
            gets_records: may_match(API_CALL) || may_match(SERVICE_EVENT),
            read_patterns: read_patterns(
                &pattern,
                rule.state,
                Place { state, account: row.account },
            ),
            pattern,
        })
    }
}

/// In the default state, a rule gets the reads that it clearly asks for. On AWS, such a rule never
/// fires. A suffix like `Key` doesn't ask for GenerateDataKey, because it also matches changes.
fn read_patterns(pattern: &Pattern, state: RuleState, place: Place<'_>) -> Vec<Pattern> {
    if state == RuleState::EnabledWithReads {
        return vec![pattern.clone()];
    }
    let by_name = pattern.asking_beyond("detail.eventName", &CHANGES);
    let by_flag = pattern.asking_beyond("detail.readOnly", &[false.into()]);
    let by_parameter = pattern.requiring(is_cryptographic_parameter);
    [by_name, by_flag, by_parameter, only_for_reads(pattern, place)].into_iter().flatten().collect()
}

/// No change has one of these among its top-level parameters.
fn is_cryptographic_parameter(path: &str) -> bool {
    let Some(rest) = path.strip_prefix("detail.requestParameters.") else { return false };
    let name = rest.split_once('.').map_or(rest, |(name, _)| name);
    ["encryptionContext", "keyPairSpec", "messageType", "numberOfBytes"].contains(&name)
        || name.ends_with("EncryptionContext")
        || name.ends_with("Algorithm")
}

/// The compiled rules on a node, by account and revision.
#[derive(Debug, Default)]
pub struct RuleCache(Mutex<BTreeMap<AccountId, BTreeMap<u64, Arc<Compiled>>>>);

impl RuleCache {
    pub(super) fn rules(
        &self,
        state: &RegionState,
        account: AccountId,
        budget: &Budget,
    ) -> Result<Vec<Arc<Compiled>>, Overload> {
        let known = self.0.lock().get(&account).cloned().unwrap_or_default();
        let compile = |row: &Arc<Definition>| {
            known.get(&row.revision).cloned().or_else(|| Compiled::of(state, row).map(Arc::new))
        };
        let rows = budget.limit(state.definitions(account, Kind::Rule, ""));
        let rules: Vec<_> = rows.filter_map(compile).collect();
        // Even an incomplete list is kept, so that the next job gets further.
        let by_revision = rules.iter().map(|rule| (rule.row.revision, Arc::clone(rule))).collect();
        self.0.lock().insert(account, by_revision);
        budget.check().map(|()| rules)
    }
}

//! Every kind of event that a rule can get, and what follows from that for a pattern.

use std::collections::BTreeSet;
use std::slice;
use std::sync::LazyLock;

use meridian_aws_protocol::query;
use meridian_aws_protocol::sigv4::Service;
use meridian_event_patterns::{Literal, Outline, Pattern, Possible, Shape};
use meridian_model::{AccountId, Operation};
use meridian_state::RegionState;
use serde_json::Value;

use crate::events::event::{
    ALARM_STATE_CHANGE, API_CALL, KEY_DELETION, KEY_ROTATION, MATERIAL_EXPIRATION, SERVICE_EVENT,
};
use crate::operations::{OPERATIONS, Work};
use crate::resources::is_name;

/// The audit records that no operation of the API has: service, `detail-type` and `eventName`.
const OWN_RECORDS: [(&str, &str, &str); 9] = [
    ("kms", SERVICE_EVENT, "DeleteExpiredKeyMaterial"),
    ("kms", SERVICE_EVENT, "DeleteKey"),
    ("kms", SERVICE_EVENT, "LoseMultiRegionKeyChange"),
    ("kms", SERVICE_EVENT, "PromoteMultiRegionKey"),
    ("kms", SERVICE_EVENT, "RepairMultiRegionKey"),
    ("kms", SERVICE_EVENT, "RotateKey"),
    ("kms", API_CALL, "SynchronizeMultiRegionKey"),
    ("iam", SERVICE_EVENT, "LoseIdentityChange"),
    ("signin", SERVICE_EVENT, "ConsoleLogin"),
];

/// The KMS operations that never involve a key, besides those about custom key stores.
const KEYLESS: [Operation; 2] = [Operation::GenerateRandom, Operation::ListKeys];

/// The account and Region whose events a rule gets.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) state: &'a RegionState,
    pub(super) account: AccountId,
}

/// The last field that a comparison looks at. They are in the same order in an outline.
#[derive(Clone, Copy)]
enum UpTo {
    Source,
    DetailType,
    EventSource,
    EventName,
    ReadOnly,
    Resources,
}

impl UpTo {
    const ALL: [Self; 6] = [
        Self::Source,
        Self::DetailType,
        Self::EventSource,
        Self::EventName,
        Self::ReadOnly,
        Self::Resources,
    ];
}

/// What an event can have in `resources`.
#[derive(Clone, Copy)]
enum Resources {
    None,
    OwnKeys,
    /// A call can use another account's key.
    KeysOfAnyAccount,
    Alarms,
    Roles,
}

struct EventKind {
    source: Value,
    detail_type: Value,
    /// `eventSource`, `eventName` and `readOnly`, if the detail is an audit record.
    record: Option<[Value; 3]>,
    resources: Resources,
}

static KINDS: LazyLock<Vec<EventKind>> = LazyLock::new(|| {
    let of_keys = [KEY_DELETION, KEY_ROTATION, MATERIAL_EXPIRATION]
        .map(|detail_type| EventKind::new("kms", detail_type, Resources::OwnKeys));
    let of_alarms = EventKind::new("cloudwatch", ALARM_STATE_CHANGE, Resources::Alarms);
    let own = OWN_RECORDS.map(|(service, detail_type, name)| {
        EventKind::of_record(service, detail_type, name, false)
    });
    let calls = calls().map(|(service, name, is_read)| {
        EventKind::of_record(service.as_str(), API_CALL, name, is_read)
    });
    of_keys.into_iter().chain([of_alarms]).chain(own).chain(calls).collect()
});

/// Returns the service and name of each operation, and whether it is read-only.
fn calls() -> impl Iterator<Item = (Service, &'static str, bool)> {
    let of_identities = [Service::Iam, Service::Sts].into_iter().flat_map(|service| {
        let supported = query::actions(service).into_iter().filter(|(_, exists)| *exists);
        supported.map(move |(name, _)| (service, name, query::is_read_only(name)))
    });
    let of_kms = Operation::ALL
        .iter()
        .map(|operation| (Service::Kms, operation.name(), operation.is_read_only()));
    let others = OPERATIONS.iter().map(|operation| {
        (Service::Monitoring(operation.service), operation.name, operation.work != Work::Change)
    });
    of_kms.chain(of_identities).chain(others)
}

/// The names of all operations that change something.
pub(super) static CHANGES: LazyLock<Vec<Value>> = LazyLock::new(|| {
    calls().filter(|(.., is_read)| !is_read).map(|(_, name, _)| name.into()).collect()
});

impl EventKind {
    fn new(service: &str, detail_type: &str, resources: Resources) -> Self {
        let source = format!("aws.{service}").into();
        Self { source, detail_type: detail_type.into(), record: None, resources }
    }

    fn of_record(service: &str, detail_type: &str, name: &str, is_read: bool) -> Self {
        let is_keyless = |operation: &Operation| {
            operation.name() == name
                && (operation.is_about_key_stores() || KEYLESS.contains(operation))
        };
        let resources = match (service, detail_type) {
            ("kms", _) if Operation::ALL.iter().any(is_keyless) => Resources::None,
            ("kms", API_CALL) => Resources::KeysOfAnyAccount,
            ("kms", _) => Resources::OwnKeys,
            ("sts", _) if name.starts_with("Assume") => Resources::Roles,
            _ => Resources::None,
        };
        let record = [format!("{service}.amazonaws.com").into(), name.into(), is_read.into()];
        Self { record: Some(record), ..Self::new(service, detail_type, resources) }
    }

    fn is_read(&self) -> bool {
        self.record.as_ref().is_some_and(|[.., is_read]| *is_read == true)
    }

    /// Calls `compare` with the outline of this kind of event, whose resources have these shapes.
    fn outlined<T>(&self, shapes: &[Shape], compare: impl FnOnce(&Outline<'_>) -> T) -> T {
        let only = |value| Possible::OneOf(slice::from_ref(value));
        let [event_source, name, is_read] = self
            .record
            .as_ref()
            .map_or([Possible::Nothing; 3], |record| record.each_ref().map(only));
        let outline: [_; UpTo::ALL.len()] = [
            ("source", only(&self.source)),
            ("detail-type", only(&self.detail_type)),
            ("detail.eventSource", event_source),
            ("detail.eventName", name),
            ("detail.readOnly", is_read),
            (
                "resources",
                if shapes.is_empty() { Possible::Nothing } else { Possible::Shaped(shapes) },
            ),
        ];
        compare(&outline)
    }
}

impl Resources {
    /// Returns the forms that their ARNs can have.
    fn shapes(self, place: Place<'_>) -> Vec<Shape> {
        let (partition, region) = (place.state.partition(), place.state.region().as_str());
        let start = |service, region| {
            Shape::default().then(&format!("arn:{partition}:{service}:{region}:"))
        };
        let own = |start: Shape| start.then(&place.account.to_string());
        let any = |start: Shape| start.then_exactly(12, |digit| digit.is_ascii_digit());
        match self {
            Self::None => Vec::new(),
            Self::OwnKeys => with_key_id(own(start("kms", region)).then(":key/")),
            Self::KeysOfAnyAccount => with_key_id(any(start("kms", region)).then(":key/")),
            Self::Alarms => {
                vec![own(start("cloudwatch", region)).then(":alarm:").then_some(|_| true)]
            }
            Self::Roles => with_role_name(any(start("iam", "")).then(":role/")),
        }
    }
}

fn with_role_name(start: Shape) -> Vec<Shape> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "+=,.@_-".contains(letter);
    let with_path = start.clone().then_some(|letter| letter.is_ascii_graphic()).then("/");
    vec![start.then_some(is_in_name), with_path.then_some(is_in_name)]
}

fn with_key_id(start: Shape) -> Vec<Shape> {
    let is_hex = |digit: char| matches!(digit, '0'..='9' | 'a'..='f');
    let add_group = |shape: Shape, digits| shape.then("-").then_exactly(digits, is_hex);
    let uuid = [4, 4, 4, 12].into_iter().fold(start.clone().then_exactly(8, is_hex), add_group);
    vec![uuid, add_group(start.then("mrk"), 32)]
}

/// Returns the part of a pattern that read-only calls can match, but no other event.
pub(super) fn only_for_reads(pattern: &Pattern, place: Place<'_>) -> Option<Pattern> {
    let mut others = KINDS.iter().filter(|kind| !kind.is_read());
    let rest = others.try_fold(pattern.clone(), |rest, kind| {
        // An alarm can have any name, so it would fit a suffix that was written for a role.
        let resources = match kind.resources {
            Resources::Alarms => Resources::None,
            others => others,
        };
        kind.outlined(&resources.shapes(place), |outline| rest.apart_from(outline))
    })?;
    let is_possible = fitting(&rest, place, UpTo::Resources).any(EventKind::is_read);
    is_possible.then_some(rest)
}

/// Returns whether a pattern can match the source of any event here.
pub(super) fn has_own_source(pattern: &Pattern, place: Place<'_>) -> bool {
    fitting(pattern, place, UpTo::Source).next().is_some()
}

/// Returns whether a pattern may match a call that AWS has and Meridian lacks. KMS has none of
/// those, and no call has the source `aws.cloudwatch`.
pub(super) fn may_match_missing_call(pattern: &Pattern) -> bool {
    let is_source = |literal: Literal<'_>| {
        !literal.text().split('.').any(|part| matches!(part, "kms" | "cloudwatch"))
    };
    let is_operation = |literal: Literal<'_>| {
        is_name(literal.text(), "") && !calls().any(|(_, name, _)| name == literal.text())
    };
    let is_resource = |literal: Literal<'_>| {
        let service = literal.text().strip_prefix("arn:").and_then(|rest| rest.split(':').nth(1));
        match service {
            Some(name) => !matches!(name, "kms" | "cloudwatch" | "iam" | "sns" | "events"),
            None => matches!(literal, Literal::Prefix(start) if "arn:aws".starts_with(start)),
        }
    };
    pattern.may_match(&[
        ("source", Possible::Strings(&is_source)),
        ("detail-type", Possible::OneOf(&[API_CALL.into()])),
        ("detail.eventSource", Possible::Strings(&is_source)),
        ("detail.eventName", Possible::Strings(&is_operation)),
        ("resources", Possible::Strings(&is_resource)),
    ])
}

/// Returns the reason why no event can match a pattern.
pub(super) fn mistake(pattern: &Pattern, place: Place<'_>) -> Option<String> {
    let rules_out_all = |last: &UpTo| fitting(pattern, place, *last).next().is_none();
    if !rules_out_all(&UpTo::Resources) {
        return None;
    }
    Some(match UpTo::ALL.into_iter().find(rules_out_all)? {
        UpTo::Source => format!("the sources are {}", list(KINDS.iter().map(|kind| &kind.source))),
        UpTo::DetailType => {
            let types = fitting(pattern, place, UpTo::Source).map(|kind| &kind.detail_type);
            format!("its source has the detail types {}", list(types))
        }
        UpTo::EventSource => "only events via CloudTrail have an eventSource, and it must agree \
             with their source. CloudWatch calls have monitoring.amazonaws.com and aws.monitoring"
            .to_owned(),
        UpTo::EventName => "no event of its source and detail type has that eventName. Write it \
             like DisableKey, or use the operator prefix or wildcard. CloudWatch calls have the \
             source aws.monitoring"
            .to_owned(),
        UpTo::ReadOnly => "readOnly is true for reads and false for changes, unquoted".to_owned(),
        UpTo::Resources => "no such event has that value in resources. A KMS event has the key's \
             ARN in this Region, which DescribeKey shows, and never an alias or a bare key ID. A \
             state change has your alarm's ARN, and an STS call the role's. To use an asterisk, \
             write {\"wildcard\": \"...\"}"
            .to_owned(),
    })
}

fn list<'a>(values: impl Iterator<Item = &'a Value>) -> String {
    let names: BTreeSet<&str> = values.filter_map(Value::as_str).collect();
    format!("'{}'", Vec::from_iter(names).join("', '"))
}

/// Returns the kinds of event that a pattern may match, judging by their fields up to `last`.
fn fitting(
    pattern: &Pattern,
    place: Place<'_>,
    last: UpTo,
) -> impl Iterator<Item = &'static EventKind> {
    let may_match = move |outline: &Outline<'_>| pattern.may_match(&outline[..=last as usize]);
    KINDS.iter().filter(move |kind| kind.outlined(&kind.resources.shapes(place), may_match))
}

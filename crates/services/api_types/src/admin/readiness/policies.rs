//! The meaning of a key policy in one Region.
//!
//! A value that names a Region, such as a key ARN or `s3.us-east-1.amazonaws.com`, has an effect
//! only there. So two replicas may need different texts to give the same permissions.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Region;
use serde_json::Value;

use super::OWN_REGION;

/// Condition keys whose values are about other Regions than the one that evaluates them.
const ABOUT_OTHER_REGIONS: [&str; 2] = ["kms:PrimaryRegion", "kms:ReplicaRegion"];

/// The Region that evaluates a policy, among the Regions of a key.
#[derive(Clone, Copy)]
pub(super) struct Viewpoint<'a> {
    pub(super) own: &'a Region,
    pub(super) all: &'a [Region],
}

impl Viewpoint<'_> {
    /// Returns the statements that can apply here, in a form that doesn't depend on the Region,
    /// their order or their names.
    pub(super) fn meaning(self, policy: &str) -> BTreeSet<String> {
        let document: Value = serde_json::from_str(policy).unwrap_or_else(|_| policy.into());
        let statements = one_or_many(document.get("Statement").unwrap_or(&document));
        let meaning = |statement: &Value| {
            let mut is_elsewhere = false;
            let local = self.localized(statement, &mut is_elsewhere);
            // A negation, which is common in a Deny, applies if it names only other Regions.
            let is_void = is_elsewhere && !statement.to_string().contains("Not");
            (!is_void).then(|| local.to_string())
        };
        statements.iter().filter_map(meaning).collect()
    }

    /// Leaves out the values for other Regions. Sets `is_elsewhere` if a list has no others.
    fn localized(self, value: &Value, is_elsewhere: &mut bool) -> Value {
        let Value::Object(fields) = value else {
            let texts = one_or_many(value).iter().map(Value::to_string);
            let is_foreign = |text: &String| {
                !text.contains(self.own.as_str())
                    && self.all.iter().any(|other| text.contains(other.as_str()))
            };
            let local = texts.filter(|text| !is_foreign(text));
            let local: BTreeSet<_> =
                local.map(|it| it.replace(self.own.as_str(), OWN_REGION)).collect();
            *is_elsewhere |= local.is_empty();
            return local.into_iter().collect();
        };
        let field = |(name, value): (&String, &Value)| {
            let is_literal = ABOUT_OTHER_REGIONS.iter().any(|it| it.eq_ignore_ascii_case(name));
            let value =
                if is_literal { sorted(value) } else { self.localized(value, is_elsewhere) };
            (name.clone(), value)
        };
        let fields: BTreeMap<_, _> =
            fields.iter().filter(|(name, _)| *name != "Sid").map(field).collect();
        fields.into_iter().collect()
    }
}

fn sorted(value: &Value) -> Value {
    one_or_many(value).iter().map(Value::to_string).collect::<BTreeSet<_>>().into_iter().collect()
}

fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Returns a text that means in the Region `to` what `policy` means in `from`; `None` if replacing
/// Region names doesn't give one. `regions` are those of the key.
#[must_use]
pub fn policy_for_replica(
    policy: &str,
    from: &Region,
    to: &Region,
    regions: &[Region],
) -> Option<String> {
    let wanted = Viewpoint { own: from, all: regions }.meaning(policy);
    let candidates = [
        policy.to_owned(),
        policy.replace(&format!(":kms:{from}:"), &format!(":kms:{to}:")),
        policy.replace(from.as_str(), to.as_str()),
    ];
    candidates.into_iter().find(|it| Viewpoint { own: to, all: regions }.meaning(it) == wanted)
}

//! The filters of the list, and the search that they stand for.

use meridian_api_types::console::{Finding, KeyOrder, Regionality, SearchKeys};
use meridian_model::{KeySpec, KeyState, KeyUsageType, OriginType, WireEnum};

use super::columns::{Column, origin_words, usage_words};
use crate::context::RequestContext;
use crate::ui::{self, Filter};

const REGIONALITIES: [(&str, &str, Regionality); 4] = [
    ("single", "Single-Region", Regionality::Single),
    ("multi", "Multi-Region", Regionality::Multi),
    ("primary", "Primary", Regionality::Primary),
    ("replica", "Replica", Regionality::Replica),
];

const FINDINGS: [(&str, &str, Finding); 4] = [
    ("PublicPolicy", "Public policy", Finding::PublicPolicy),
    ("RotationOff", "Rotation off", Finding::RotationOff),
    ("PendingDeletion", "Pending deletion", Finding::PendingDeletion),
    ("Expires", "Material expires", Finding::Expires),
];

pub(super) fn is_managed(context: &RequestContext) -> bool {
    context.query("manager") == Some("aws")
}

/// Returns the number of rows on earlier pages.
pub(crate) fn offset(context: &RequestContext) -> usize {
    context.query("offset").and_then(|it| it.parse::<u32>().ok()).map_or(0, |it| it as usize)
}

/// Returns the search for the parameters that all lists of keys have: text, manager, order, page.
pub(crate) fn listed(context: &RequestContext) -> SearchKeys {
    let (order, is_descending) = order(context.query("sort").unwrap_or_default());
    SearchKeys {
        text: context.query("q").map(str::to_owned),
        is_managed: Some(is_managed(context)),
        order,
        is_descending,
        offset: offset(context),
        ..SearchKeys::default()
    }
}

fn order(sort: &str) -> (KeyOrder, bool) {
    let order = Column::named(sort.trim_start_matches('-')).and_then(Column::order);
    order.map_or((KeyOrder::Alias, false), |order| (order, sort.starts_with('-')))
}

/// Returns the search for all parameters of the list.
pub(super) fn request(context: &RequestContext) -> SearchKeys {
    let text = |name| context.query(name).map(str::to_owned);
    let is_usage = |kind: &String| KeyUsageType::from_wire(kind).is_some();
    SearchKeys {
        tag_key: text("tag"),
        tag_value: text("value"),
        state: text("state"),
        spec: text("type").filter(|it| !is_usage(it)),
        usage: text("type").filter(is_usage),
        origin: text("origin"),
        regionality: chosen(&REGIONALITIES, context.query("regionality")),
        key_store: text("store"),
        finding: chosen(&FINDINGS, context.query("finding")),
        ..listed(context)
    }
}

fn chosen<T: Copy>(options: &[(&str, &str, T)], value: Option<&str>) -> Option<T> {
    options.iter().find(|option| Some(option.0) == value).map(|option| option.2)
}

/// Returns the values of an enumeration with their words.
fn options<T: WireEnum>(words: fn(T) -> &'static str) -> Vec<(&'static str, &'static str)> {
    T::VALUES.iter().filter_map(|it| Some((*it, words(T::from_wire(it)?)))).collect()
}

/// Returns the filters to show. Those that other pages link to appear only while they are set.
pub(super) fn filters(context: &RequestContext, is_managed: bool) -> Vec<Filter> {
    let symmetric = KeySpec::SymmetricDefault.as_str();
    let specs = options(KeySpec::as_str).into_iter().filter(|it| it.0 != symmetric);
    let types = [(symmetric, "Symmetric")].into_iter().chain(options(usage_words)).chain(specs);
    let states = options::<KeyState>(|it| ui::key_state_words(it).1);
    let list = |name, label, options: Vec<(&str, &str)>| (name, Filter::list(name, label, options));
    let text = |name, label| (name, Filter::text(name, label));
    let usual = [
        text("tag", "Tag key"),
        text("value", "Tag value"),
        list("state", "State", states),
        list("type", "Type", types.collect()),
        list("origin", "Origin", options::<OriginType>(origin_words)),
        list("regionality", "Regionality", REGIONALITIES.map(|it| (it.0, it.1)).to_vec()),
    ];
    let linked = [
        text("store", "Key store ID"),
        list("finding", "Finding", FINDINGS.map(|it| (it.0, it.1)).to_vec()),
    ];
    let is_set = |(name, _): &(&str, Filter)| context.query(name).is_some();
    let usual = usual.into_iter().filter(|it| !is_managed || is_set(it));
    let others = usual.chain(linked.into_iter().filter(is_set)).map(|(_, filter)| filter);
    [Filter::text("q", "Alias, ID or description")].into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_some_columns_give_an_order() {
        assert_eq!(order("-used"), (KeyOrder::LastUse, true));
        assert_eq!(order("created"), (KeyOrder::Created, false));
        for other in ["", "-", "-tags", "unknown"] {
            assert_eq!(order(other), (KeyOrder::Alias, false));
        }
    }
}

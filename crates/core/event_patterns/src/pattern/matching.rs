//! Matching of an event, in two steps.
//!
//! One walk through the event tests each leaf against the conditions for its path. Then each
//! combination is decided from these results, with one element chosen from each array. Arrays
//! with different paths concern different conditions, so each choice is made on its own and no
//! cross product is needed.
//!
//! An event can spell one path in two ways, with dotted and with nested keys. If both lead to
//! arrays of objects, the separate choices can miss a match that needs elements of both.

use std::ops::Bound;

use serde_json::Value;

use super::Pattern;
use super::condition_set::ConditionSet;
use crate::limits::EVENT_DEPTH_MAX;

/// Returns whether all conditions of some combination hold for the event; `None` if that would
/// take more than `steps_left`.
pub(super) fn matches(pattern: &Pattern, event: &Value, steps_left: &mut usize) -> Option<bool> {
    let mut root = Element::default();
    let mut walk = Walk { pattern, path: String::new(), steps_left };
    walk.visit(event, 0, &mut root);
    if !walk.spend(pattern.combinations.len() * root.count() * STEPS_PER_VALUE) {
        return None;
    }
    Some(pattern.combinations.iter().any(|combination| {
        let results = root.best_results(*combination, pattern.accept_absence);
        results.failures(*combination, pattern.accept_absence).is_empty()
    }))
}

/// The cost of visiting a value, where comparing one character costs one step.
const STEPS_PER_VALUE: usize = 16;

/// The results of the tests of some leaves.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Results {
    /// The conditions whose field has a leaf.
    present: ConditionSet,
    /// The conditions that accept a leaf.
    accepted: ConditionSet,
}

impl Results {
    fn union(self, other: Results) -> Results {
        Results {
            present: self.present.union(other.present),
            accepted: self.accepted.union(other.accepted),
        }
    }

    /// Returns the conditions of the combination that do not hold.
    fn failures(self, combination: ConditionSet, accept_absence: ConditionSet) -> ConditionSet {
        combination.without(self.accepted).without(accept_absence.without(self.present))
    }
}

/// The event or an element of an array, reduced to the fields of the pattern.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Element {
    /// The results for the leaves that are not in one of `arrays`.
    results: Results,
    arrays: Vec<Vec<Element>>,
}

impl Element {
    fn count(&self) -> usize {
        1 + self.arrays.iter().flatten().map(Self::count).sum::<usize>()
    }

    fn is_empty(&self) -> bool {
        self.results.present.is_empty() && self.arrays.is_empty()
    }

    /// Adds an array. Each combination looks at all its elements, so equal ones are kept once, and
    /// an array that leaves no choice is dissolved.
    fn add_array(&mut self, mut elements: Vec<Element>) {
        elements.sort_unstable();
        elements.dedup();
        if elements.len() > 1 {
            elements.shrink_to_fit();
            self.arrays.push(elements);
        } else if let Some(only) = elements.pop() {
            self.results = self.results.union(only.results);
            self.arrays.extend(only.arrays);
        }
    }

    /// Returns the results with the best choice in each array.
    fn best_results(&self, combination: ConditionSet, accept_absence: ConditionSet) -> Results {
        self.arrays
            .iter()
            .map(|elements| choose_element(elements, combination, accept_absence))
            .fold(self.results, Results::union)
    }
}

/// Returns the results of the element with the fewest failures.
///
/// Only an accepted value selects an element. Without one, the results are those of all elements,
/// so that `{"exists": false}` alone requires that no element has the field.
fn choose_element(
    elements: &[Element],
    combination: ConditionSet,
    accept_absence: ConditionSet,
) -> Results {
    let mut all = Results::default();
    elements
        .iter()
        .map(|element| element.best_results(combination, accept_absence))
        .inspect(|results| all = all.union(*results))
        .filter(|results| !results.accepted.intersection(combination).is_empty())
        .min_by_key(|results| results.failures(combination, accept_absence).len())
        .unwrap_or(all)
}

/// A walk through those parts of an event in which the pattern has fields.
struct Walk<'a> {
    pattern: &'a Pattern,
    /// The keys that lead to the current value, each followed by a dot.
    path: String,
    steps_left: &'a mut usize,
}

impl Walk<'_> {
    /// Returns false from the moment at which the steps are used up.
    fn spend(&mut self, steps: usize) -> bool {
        *self.steps_left = self.steps_left.saturating_sub(steps);
        *self.steps_left > 0
    }

    /// Adds the results for a value that is inside `depth` objects and arrays.
    fn visit(&mut self, value: &Value, depth: usize, element: &mut Element) {
        if !self.spend(STEPS_PER_VALUE + self.path.len()) {
            return;
        }
        match value {
            Value::Object(_) | Value::Array(_) if depth >= EVENT_DEPTH_MAX => {}
            Value::Object(members) if self.has_fields_below() => {
                for (key, member) in members {
                    let length = self.path.len();
                    self.path.push_str(key);
                    self.path.push('.');
                    self.visit(member, depth + 1, element);
                    self.path.truncate(length);
                }
            }
            Value::Object(_) => {}
            Value::Array(values) => self.visit_array(values, depth + 1, element),
            leaf => self.test_leaf(leaf, &mut element.results),
        }
    }

    fn visit_array(&mut self, values: &[Value], depth: usize, parent: &mut Element) {
        let mut elements = Vec::new();
        for value in values {
            let mut element = Element::default();
            self.visit(value, depth, &mut element);
            if !element.is_empty() {
                elements.push(element);
            }
        }
        parent.add_array(elements);
    }

    fn test_leaf(&mut self, leaf: &Value, results: &mut Results) {
        let field = self.path.strip_suffix('.').and_then(|path| self.pattern.fields.get(path));
        for condition in field.into_iter().flatten() {
            results.present.insert(condition.index);
            let length = leaf.as_str().map_or(0, str::len);
            let steps = condition.operators.iter().map(|operator| operator.steps(length)).sum();
            if self.spend(steps) && condition.accepts(leaf) {
                results.accepted.insert(condition.index);
            }
        }
    }

    fn has_fields_below(&self) -> bool {
        let from_path = (Bound::Included(self.path.as_str()), Bound::Unbounded);
        let next = self.pattern.fields.range::<str, _>(from_path).next();
        next.is_some_and(|(field, _)| field.starts_with(&self.path))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn long_and_deep_arrays_are_reduced_to_their_different_results() {
        let pattern = Pattern::parse(r#"{"a": [0]}"#).unwrap();
        let items: Vec<Value> = (0..1_000).map(|number| json!([[[number]]])).collect();
        let mut root = Element::default();
        Walk { pattern: &pattern, path: String::new(), steps_left: &mut 1_000_000_000 }.visit(
            &json!({"a": items}),
            0,
            &mut root,
        );
        assert_eq!(root.arrays.iter().map(Vec::len).collect::<Vec<_>>(), [2]);
        assert!(root.arrays[0].iter().all(|element| element.arrays.is_empty()));
    }
}

//! Stored policy documents: the exact text, and the compiled policy, which is created when it is
//! needed for the first time.

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::document::{Policy, PolicyKind, policy_size};
use crate::steps::COMPARISON_STEPS;

/// A policy document that was accepted. Documents with equal text are equal. Serialised as the
/// text.
///
/// Clones share the compiled policy. It is dropped with the last clone, so that it does not outlive
/// the document.
#[derive(Clone)]
pub struct StoredPolicy(Arc<Inner>);

struct Inner {
    text: Box<str>,
    compiled: OnceLock<Arc<Policy>>,
}

impl StoredPolicy {
    /// The exact text of the document.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// Returns the compiled policy. A document that cannot be parsed denies everything. A document
    /// is always of one kind, so only the `kind` of the first call is used.
    #[must_use]
    pub fn compiled(&self, kind: PolicyKind) -> &Arc<Policy> {
        let compiled =
            self.0.compiled.get_or_init(|| Arc::new(Policy::parse_stored(self.text(), kind)));
        debug_assert!(compiled.kind() == kind, "a document must always have the same kind");
        compiled
    }

    /// Returns the work that the next call of [`Self::compiled`] takes.
    #[must_use]
    pub fn compiling_steps(&self) -> usize {
        if self.0.compiled.get().is_some() { 0 } else { self.text().len() * COMPARISON_STEPS }
    }

    /// Estimates the memory of the compiled policy, which can be forty times that of its text.
    #[must_use]
    pub fn compiled_bytes(&self) -> usize {
        let policy = self.text();
        let has_escapes = policy.contains("\\u"); // they can spell anything
        let has_variables = has_escapes || policy.contains("${");
        let has_arn_patterns =
            has_escapes || ["ArnE", "ArnL", "ArnN"].iter().any(|start| policy.contains(start));
        let sizes = policy.bytes().map(|byte| match byte {
            b',' => 100,
            b':' if has_arn_patterns => 80,
            b':' => 16,
            b'$' | b'\\' => 256,
            b'*' | b'?' if has_variables => 144,
            b'*' => 40,
            _ => 1,
        });
        sizes.sum()
    }

    /// The number of characters that are not white space, which the quotas of IAM count.
    #[must_use]
    pub fn size(&self) -> usize {
        policy_size(self.text())
    }
}

impl From<&str> for StoredPolicy {
    fn from(text: &str) -> Self {
        Self(Arc::new(Inner { text: text.into(), compiled: OnceLock::new() }))
    }
}

impl From<String> for StoredPolicy {
    fn from(text: String) -> Self {
        Self(Arc::new(Inner { text: text.into(), compiled: OnceLock::new() }))
    }
}

impl PartialEq for StoredPolicy {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.text() == other.text()
    }
}

impl Eq for StoredPolicy {}

impl fmt::Debug for StoredPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.text(), f)
    }
}

impl Serialize for StoredPolicy {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.text())
    }
}

impl<'de> Deserialize<'de> for StoredPolicy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_compiled_once_for_all_of_its_clones() {
        let stored = StoredPolicy::from(crate::managed::ADMINISTRATOR_ACCESS.document);
        let clone = stored.clone();
        let compiled = Arc::clone(stored.compiled(PolicyKind::Identity));
        assert!(Arc::ptr_eq(&compiled, clone.compiled(PolicyKind::Identity)));
        drop((stored, clone));
        assert_eq!(Arc::strong_count(&compiled), 1, "nothing else holds it");
    }

    #[test]
    fn on_the_wire_it_is_its_text() {
        let stored = StoredPolicy::from("{ }");
        let json = serde_json::to_string(&stored).expect("JSON");
        assert_eq!(json, "\"{ }\"");
        assert_eq!(serde_json::from_str::<StoredPolicy>(&json).expect("own JSON"), stored);
        assert_eq!(stored.size(), 2);
    }
}

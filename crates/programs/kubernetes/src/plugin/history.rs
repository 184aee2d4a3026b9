//! The versions of the key that the plugin has seen since its start.
//!
//! Kubernetes forbids a plugin to report a key ID again after it has reported another one, even if
//! the former key is back ("Using a KMS provider for data encryption", "Understanding key_id and
//! Key Rotation"). Such a key gets a derived ID.

use std::collections::VecDeque;

use super::key_version;
use super::server::Encrypted;

/// Enough for a daily rotation during almost three years without a restart.
const VERSIONS_MAX: usize = 1024;

/// The reason why a version is not used.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// A later version exists.
    Outdated,
    /// No server that answered had it.
    Unavailable,
}

#[derive(Default)]
pub(super) struct History {
    /// One entry for each time that a version was replaced or found to be outdated.
    former: VecDeque<(String, Reason)>,
    /// The first ciphertext of the current version.
    current: Option<Encrypted>,
}

impl History {
    pub(super) const fn current(&self) -> Option<&Encrypted> {
        self.current.as_ref()
    }

    /// Returns whether `version` may be later than the current one.
    pub(super) fn is_candidate(&self, version: &str) -> bool {
        !self.is_current(version) && !self.is_outdated(version)
    }

    pub(super) fn is_outdated(&self, version: &str) -> bool {
        let last = self.former.iter().rfind(|(former, _)| former == version);
        !self.is_current(version) && last.is_some_and(|(_, reason)| *reason == Reason::Outdated)
    }

    /// Records that a version is older than another one, unless it is known already.
    pub(super) fn mark_outdated(&mut self, version: &str) {
        if self.is_candidate(version) {
            self.push_former(version.to_owned(), Reason::Outdated);
        }
    }

    /// Makes the version of `encrypted` the current one. Returns it with the key ID to report.
    pub(super) fn adopt(&mut self, encrypted: Encrypted) -> Encrypted {
        self.replace(encrypted, Reason::Outdated)
    }

    /// Does the same for an outdated version. The replaced one can return.
    pub(super) fn fall_back(&mut self, encrypted: Encrypted) -> Encrypted {
        self.replace(encrypted, Reason::Unavailable)
    }

    fn replace(&mut self, encrypted: Encrypted, reason: Reason) -> Encrypted {
        if !self.is_current(&encrypted.key_id)
            && let Some(replaced) = self.current.replace(encrypted.clone())
        {
            self.push_former(replaced.key_id, reason);
        }
        let key_id =
            key_version::after_uses(&encrypted.key_id, self.former_uses(&encrypted.key_id));
        Encrypted { key_id, ..encrypted }
    }

    fn is_current(&self, version: &str) -> bool {
        self.current.as_ref().is_some_and(|current| current.key_id == version)
    }

    fn former_uses(&self, version: &str) -> usize {
        self.former.iter().filter(|(former, _)| former == version).count()
    }

    fn push_former(&mut self, version: String, reason: Reason) {
        if self.former.len() == VERSIONS_MAX {
            self.former.pop_front();
        }
        self.former.push_back((version, reason));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adopt(history: &mut History, version: &str) -> String {
        history.adopt(Encrypted { ciphertext: Vec::new(), key_id: version.to_owned() }).key_id
    }

    #[test]
    fn no_key_id_returns() {
        let mut history = History::default();
        let reported = ["a", "a", "b", "a", "a", "b", "a", "c"].map(|it| adopt(&mut history, it));
        assert_eq!(reported, ["a", "a", "b", "a#2", "a#2", "b#2", "a#3", "c"]);
    }

    #[test]
    fn replaced_and_marked_versions_are_outdated() {
        let mut history = History::default();
        history.mark_outdated("a");
        adopt(&mut history, "b");
        adopt(&mut history, "c");
        history.mark_outdated("c");
        let versions = ["a", "b", "c", "d"];
        assert_eq!(versions.map(|it| history.is_outdated(it)), [true, true, false, false]);
        assert_eq!(versions.map(|it| history.is_candidate(it)), [false, false, false, true]);
        assert_eq!(adopt(&mut history, "c"), "c");
    }
}

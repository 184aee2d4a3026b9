//! The one list of a Region's lost changes, whatever has lost them.

use std::fmt;

use serde::Serialize;

use crate::admin::{Listed, RegionStatus};

/// Something that an operator may have to do again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// The key ID, the ARN of an identity, or the ID of an access key.
    pub subject: Option<String>,
    /// The subject's account.
    pub account: Option<String>,
    /// Description of the change.
    pub what: String,
    /// The time at which the Region detected the loss, in milliseconds since 1970.
    pub at_ms: Option<u64>,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subject {
            Some(subject) => write!(f, "{subject}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

impl RegionStatus {
    /// Returns the changes that restores have lost, followed by those that promotions have.
    #[must_use]
    pub fn losses(&self) -> Listed<Loss> {
        let recovery = &self.recovery;
        let restored = recovery.missing_changes.first.iter();
        let restored =
            restored.map(|change| Loss { what: change.description.clone(), ..Loss::default() });
        let replicas = recovery.missing_replicas.iter().flat_map(|(region, keys)| {
            keys.iter().map(move |key_id| Loss {
                subject: Some(key_id.clone()),
                what: format!("its copy in {region}; call ReplicateKey here to create a replica"),
                ..Loss::default()
            })
        });
        let keys = self.lost_changes.first.iter().map(|lost| Loss {
            subject: Some(lost.key_id.clone()),
            account: Some(lost.account.clone()),
            what: lost.what.clone(),
            at_ms: Some(lost.at_ms),
        });
        let identities = self.lost_identities.first.iter().map(|lost| Loss {
            subject: Some(lost.identity.clone()),
            account: Some(lost.account.clone()),
            what: lost.what.clone(),
            at_ms: Some(lost.at_ms),
        });
        let count = recovery.missing_changes.count
            + recovery.missing_replicas.values().map(Vec::len).sum::<usize>()
            + self.lost_changes.count
            + self.lost_identities.count;
        Listed { count, first: restored.chain(replicas).chain(keys).chain(identities).collect() }
    }
}

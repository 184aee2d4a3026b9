//! The slots in the node's file of the root key, for the risks in the status. Operators replace the
//! file while the node runs.

use std::path::Path;
use std::time::Duration;

use meridian_consensus::SlotFacts;
use meridian_key_stores::hsm::TokenPlace;
use meridian_seals::{SealFile, SealingKms};
use meridian_system::pace::paced;

use crate::admin_handlers::NodeAdministrator;
use crate::needed_files::{Version, version_of};

const INTERVAL: Duration = Duration::from_secs(2);
/// A KMS that has not shown that it is another cluster is asked again after so many intervals.
const INTERVALS_UNTIL_RECHECK: u32 = 15;

/// A version of the file, and what was found in it.
struct Examined {
    version: Option<Version>,
    facts: SlotFacts,
    tokens: Vec<TokenPlace>,
    age: u32,
}

impl NodeAdministrator {
    /// Keeps the facts about the slots up to date, until the future is dropped.
    pub(crate) async fn watch_slots(&self) {
        // A slot `file` contains the root key, which a sealed node must not have in memory.
        while self.services.node.readiness().is_sealed {
            tokio::time::sleep(paced(INTERVAL)).await;
        }
        let fingerprint = self.services.root_key_fingerprint().unwrap_or_default();
        let mut known = None;
        loop {
            let path = self.seal.path().to_owned();
            let cluster = SealingKms {
                id: self.replicator.cluster_id().to_owned(),
                regions: self.services.node.cluster_regions().regions,
            };
            let own = fingerprint.clone();
            known = tokio::task::spawn_blocking(move || examine(&path, &own, &cluster, known))
                .await
                .ok();
            let slots = known.as_ref().map(|examined| examined.facts);
            self.group.change_facts(|facts| facts.slots = slots);
            let tokens = known.as_ref().map(|examined| examined.tokens.clone());
            self.services.kms.key_stores().set_seal_tokens(tokens.unwrap_or_default());
            tokio::time::sleep(paced(INTERVAL)).await;
        }
    }
}

fn examine(
    path: &Path,
    fingerprint: &str,
    cluster: &SealingKms,
    known: Option<Examined>,
) -> Examined {
    let version = version_of(path);
    match known {
        Some(known)
            if known.version == version
                && (known.facts.independent == known.facts.count
                    || known.age < INTERVALS_UNTIL_RECHECK) =>
        {
            Examined { age: known.age.saturating_add(1), ..known }
        }
        _ => {
            // Another Region's file is as useless for a restart as an unreadable one.
            let file = SealFile::read(path).ok().filter(|file| !file.is_for_another(fingerprint));
            let tokens = file.as_ref().map(SealFile::tokens).unwrap_or_default();
            Examined { version, facts: facts_of(file.as_ref(), cluster), tokens, age: 0 }
        }
    }
}

fn facts_of(file: Option<&SealFile>, cluster: &SealingKms) -> SlotFacts {
    match file {
        Some(file) => SlotFacts {
            count: u32::try_from(file.slots().len()).unwrap_or(u32::MAX),
            is_clear: file.is_clear(),
            independent: u32::try_from(file.count_independent_of(cluster)).unwrap_or(u32::MAX),
        },
        None => SlotFacts { count: 0, is_clear: false, independent: 0 },
    }
}

//! Checks that the data which the application was handed survives the loss of a Region.

use std::collections::{BTreeMap, BTreeSet};

use meridian_faults::recovery::{Batch, DataKind, Reach};
use meridian_reports::application::{Analysis, Mistake, Pattern};
use meridian_reports::checks::{Check, Doubt};
use meridian_reports::report::Findings;
use meridian_system::plural::counted;

use super::Circumstances;
use super::coverage::listed;

const USE_CHECK: &str = "The application may not depend on that, for example if it holds another \
                         copy. Pass --check with a command that reads everything back in each \
                         Region.";
const TRY_AGAIN: &str = "Run the test again, with all Regions running at its end.";

/// What is wrong with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Plight {
    Stranded,
    /// Only the application knows whether it is lost.
    MaybeStranded,
    Unknown,
}

pub(super) struct Data<'a> {
    pub(super) batches: &'a [Batch],
    findings: &'a Findings,
    circumstances: &'a Circumstances,
    /// The batches with the same kind, reach and plight.
    troubles: BTreeMap<(Plight, DataKind, &'a Reach), Vec<&'a Batch>>,
}

impl<'a> Data<'a> {
    pub(super) fn of(
        findings: &'a Findings,
        analysis: &Analysis<'_>,
        circumstances: &'a Circumstances,
    ) -> Self {
        let recovery = circumstances.recovery.iter().flatten().next();
        let batches = recovery.map_or(&[][..], |recovery| &recovery.batches);
        let working = analysis.working_regions();
        let needs_kms_to_verify =
            analysis.has_called("Verify") && !analysis.has_called("GetPublicKey");
        let mut troubles: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let everywhere = Reach::Regions(findings.regions.clone());
        for batch in batches.iter().filter(|batch| batch.reach != everywhere) {
            let has_other_way =
                batch.may_have_copy || batch.kind == DataKind::Signature && !needs_kms_to_verify;
            let has_other_way = has_other_way || may_be_health_check(batch, batches);
            if let Some(plight) = plight(batch, has_other_way, &working, circumstances) {
                troubles.entry((plight, batch.kind, &batch.reach)).or_default().push(batch);
            }
        }
        Self { batches, findings, circumstances, troubles }
    }

    pub(super) fn check(&self) -> Check {
        let count: u64 = self.batches.iter().map(|batch| batch.count).sum();
        let keys: BTreeSet<_> = self.batches.iter().map(|batch| &batch.key).collect();
        let tried: u64 = self.batches.iter().map(|batch| batch.tried).sum();
        let (items, keys) = (counted(count, "item"), counted(keys.len(), "key"));
        let evidence = format!("{items} under {keys}; the samples cover {tried} of them");
        let mut doubts: Vec<Doubt> = Vec::new();
        if self.findings.check.is_none() {
            doubts.extend(self.open_questions().map(|finding| Doubt::new(finding, USE_CHECK)));
        }
        let problem = self.circumstances.recovery.iter().find_map(|it| it.as_ref().err());
        let problem = problem.map(|it| format!("the application's data couldn't be tried: {it}"));
        let unknown = self.described(Plight::Unknown).chain(problem);
        doubts.extend(unknown.map(|finding| Doubt::new(finding, TRY_AGAIN)));
        let name = if self.findings.regions.len() > 1 {
            "The application's data survives the loss of a Region"
        } else {
            "The application's data can be opened"
        };
        Check::new(name, evidence, self.described(Plight::Stranded)).with_doubts(doubts)
    }

    /// Explains the stranded data.
    pub(super) fn mistake(&self) -> Option<Mistake> {
        let ((_, kind, _), batches) =
            self.troubles.iter().find(|((plight, ..), _)| *plight == Plight::Stranded)?;
        let keys: BTreeSet<&str> = batches.iter().map(|batch| batch.key.as_str()).collect();
        let keys: Vec<&str> = keys.into_iter().collect();
        let advice = if split_aliases(self.circumstances).any(|(_, it)| leads_to(it, keys[0])) {
            "Point the alias to replicas of one multi-Region key in all Regions."
        } else if keys[0].starts_with("mrk-") {
            "Replicate the key, keep its replicas enabled, and give the application the same \
             permissions for each."
        } else {
            "Use a multi-Region key with replicas, or protect the data with a key in each Region. \
             If a health check throws this data away, add `meridian-probe` to its User-Agent."
        };
        let (operation, verb) = opening(*kind);
        Some(Mistake {
            pattern: Pattern::StrandedData,
            operation: operation.to_owned(),
            finding: format!("Data under {} can't be {verb} in every Region.", listed(&keys)),
            advice: advice.to_owned(),
        })
    }

    pub(super) fn remarks(&self) -> Vec<String> {
        let describe = |(alias, targets): (&String, &BTreeMap<String, String>)| {
            let targets: Vec<_> =
                targets.iter().map(|(at, key)| format!("{key} in {at}")).collect();
            format!("{alias} leads to different keys: {}.", listed(&targets))
        };
        let mut remarks: Vec<String> = split_aliases(self.circumstances).map(describe).collect();
        if self.findings.check.is_some() {
            let settled = self.open_questions();
            remarks.extend(settled.map(|finding| format!("Left to your check: {finding}.")));
        }
        let write_only = self.batches.iter().filter(|batch| batch.is_write_only);
        let keys = Vec::from_iter(write_only.map(|batch| &batch.key).collect::<BTreeSet<_>>());
        remarks.extend((!keys.is_empty()).then(|| {
            format!(
                "The application can't open its data under {} in any Region, so the test tried its \
                 own credentials.",
                listed(&keys)
            )
        }));
        remarks
    }

    /// Describes what only the application's own check can settle.
    fn open_questions(&self) -> impl Iterator<Item = String> {
        let recovery = self.circumstances.recovery.iter().flatten();
        let untried = recovery.filter(|it| it.untried > 0).map(|it| {
            format!("there were too many keys to try {}", counted(it.untried, "more item"))
        });
        self.described(Plight::MaybeStranded)
            .chain(untried)
            .chain(self.findings.endangered_changes())
    }

    fn described(&self, wanted: Plight) -> impl Iterator<Item = String> {
        let troubles = self.troubles.iter().filter(move |((plight, ..), _)| *plight == wanted);
        troubles.map(|((_, kind, reach), batches)| describe(*kind, reach, batches))
    }
}

/// `working` has the Regions in which the application works.
fn plight(
    batch: &Batch,
    has_other_way: bool,
    working: &BTreeSet<&str>,
    circumstances: &Circumstances,
) -> Option<Plight> {
    let regions = match &batch.reach {
        Reach::Regions(regions) => regions,
        Reach::Unknown => return Some(Plight::Unknown),
    };
    let mut lacking = working.iter().filter(|region| regions.iter().all(|it| it != *region));
    // The application asks for the same alias there, so it expects the same key.
    let expects_it = |region: &&str| {
        let mut aliases = split_aliases(circumstances).map(|(_, targets)| targets);
        aliases.any(|targets| leads_to(targets, &batch.key) && targets.contains_key(*region))
    };
    let is_stranded = match regions.len() {
        // The application may have deleted its key, or its reader may need an attestation.
        0 => false,
        1 => true,
        _ if lacking.clone().next().is_none() => return None,
        // The application may keep each tenant's data in only some of its Regions.
        _ => lacking.any(expects_it),
    };
    Some(if is_stranded && !has_other_way { Plight::Stranded } else { Plight::MaybeStranded })
}

/// Returns whether the application keeps using a key in each of several Regions at once, next to
/// data that isn't stranded. A failover would use one Region's key after the other's.
fn may_be_health_check(batch: &Batch, all: &[Batch]) -> bool {
    let reach = |it: &Batch| match &it.reach {
        Reach::Regions(regions) => regions.len(),
        Reach::Unknown => 0,
    };
    let is_beside = |other: &&Batch| {
        let shared_ms =
            other.to_ms.min(batch.to_ms).saturating_sub(other.from_ms.max(batch.from_ms));
        2 * shared_ms > batch.to_ms - batch.from_ms
    };
    let beside = || all.iter().filter(is_beside);
    reach(batch) == 1
        && beside().any(|other| reach(other) > 1)
        && beside().any(|other| reach(other) == 1 && other.reach != batch.reach)
}

/// Returns the aliases that lead to different keys, with the key in each Region.
fn split_aliases(
    circumstances: &Circumstances,
) -> impl Iterator<Item = (&String, &BTreeMap<String, String>)> {
    let is_split = |targets: &BTreeMap<_, _>| targets.values().min() != targets.values().max();
    circumstances.aliases.iter().filter(move |(_, targets)| is_split(targets))
}

fn leads_to(targets: &BTreeMap<String, String>, key: &str) -> bool {
    targets.values().any(|target| target == key)
}

/// Returns the operation that opens data of a kind, and the word for that.
const fn opening(kind: DataKind) -> (&'static str, &'static str) {
    match kind {
        DataKind::Ciphertext | DataKind::DataKey => ("Decrypt", "opened"),
        DataKind::Signature => ("Verify", "verified"),
        DataKind::Mac => ("VerifyMac", "verified"),
    }
}

fn describe(kind: DataKind, reach: &Reach, batches: &[&Batch]) -> String {
    let noun = match kind {
        DataKind::Ciphertext => "ciphertext",
        DataKind::DataKey => "data key",
        DataKind::Signature => "signature",
        DataKind::Mac => "MAC",
    };
    let about = if batches.iter().any(|batch| batch.is_estimate) { "about " } else { "" };
    let items = counted(batches.iter().map(|batch| batch.count).sum::<u64>(), noun);
    let from = batches.iter().map(|batch| batch.from_ms / 1_000).min().unwrap_or(0);
    let to = batches.iter().map(|batch| batch.to_ms / 1_000 + 1).max().unwrap_or(0);
    let (_, verb) = opening(kind);
    let predicate = match reach {
        Reach::Regions(regions) if !regions.is_empty() => {
            format!("can be {verb} only in {}", regions.join(" and "))
        }
        Reach::Regions(_) => format!("can't be {verb} in any Region"),
        Reach::Unknown => "couldn't be tried in every Region".to_owned(),
    };
    format!("{about}{items} made between {from} s and {to} s {predicate}")
}

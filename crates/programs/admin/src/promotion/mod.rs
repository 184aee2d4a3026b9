//! Forced promotion: a Region takes over primary keys, or the home of identities, from a Region
//! that is lost.
//!
//! Keys are promoted page by page, and each page is signed before it is promoted. After an error, a
//! promotion can be repeated: keys that are promoted already are left as they are.

mod signing;

use std::collections::{BTreeMap, BTreeSet};

use meridian_api_types::admin::calls::{GetStatus, MoveIdentityHome, Promote};
use meridian_api_types::admin::{IdentityHome, PromotedKey, PromotedKeys};
use meridian_model::Region;
use serde::Serialize;
pub use signing::{Signer, SigningError};
use tokio::time::Instant;

use crate::client::{AdminClient, ClientError};

/// More than a page, so that the node reports a next page; small enough for the longest request.
const SETS_PER_REQUEST: usize = 600;

/// The roles that a Region is to take over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// The Region that takes them over.
    pub region: Region,
    /// The replicas that become primaries.
    pub keys: Option<PromotedKeys>,
    /// True if the Region becomes the home of identities.
    pub identities: bool,
}

/// The result of a promotion, or of its dry run.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PromotionOutcome {
    /// Number of keys that were not refused.
    pub promoted: usize,
    /// Number of refused keys, by reason.
    pub refused: BTreeMap<String, usize>,
    /// The duration.
    pub seconds: f64,
    /// The new home of identities, if it was moved.
    pub identity_home: Option<Region>,
    /// In a plan that moves the home of identities: the current home.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identities_would_leave: Option<Region>,
    /// The Regions that may have had identity changes which the promotion has discarded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub may_have_newer_identities: Vec<Region>,
    /// The Regions that may have key changes which the promotion discards; `None` if the copies
    /// were not compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub may_have_newer_keys: Option<BTreeSet<Region>>,
    /// The result for each key, ordered by key ID.
    pub keys: Vec<PromotedKey>,
    /// The reasons why steps could not be signed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unsigned: BTreeSet<String>,
}

/// Progress of [`promote`] and [`plan_promotion`].
#[derive(Debug)]
pub enum PromotionEvent {
    /// The next step could not be signed, and is taken without a signature. Only Regions that
    /// require signed promotions refuse it.
    Unsigned(SigningError),
    /// This Region is the home of identities now.
    IdentityHomeMoved(IdentityHome),
    /// The result for one key.
    Key(PromotedKey),
}

/// Reasons why a promotion is not complete.
#[derive(Debug, thiserror::Error)]
pub enum PromotionError {
    /// A request has failed. The steps that were reported as events are done.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The promotion selects neither keys nor identities.
    #[error("neither keys nor identities are selected")]
    NothingSelected,
}

/// Returns what [`promote`] would do now. Changes nothing.
///
/// # Errors
/// [`PromotionError`]
pub async fn plan_promotion(
    client: &AdminClient,
    promotion: &Promotion,
    progress: impl FnMut(PromotionEvent),
) -> Result<PromotionOutcome, PromotionError> {
    run(client, promotion, Mode::Plan, progress).await
}

/// Moves the home of identities and promotes the keys, as far as they are selected. With a
/// `signer`, it is a signed promotion.
///
/// # Errors
/// [`PromotionError`]. Refused keys are part of the outcome.
pub async fn promote(
    client: &AdminClient,
    promotion: &Promotion,
    signer: Option<Signer<'_>>,
    progress: impl FnMut(PromotionEvent),
) -> Result<PromotionOutcome, PromotionError> {
    run(client, promotion, Mode::Execute(signer), progress).await
}

#[derive(Clone, Copy)]
enum Mode<'a> {
    Plan,
    Execute(Option<Signer<'a>>),
}

async fn run(
    client: &AdminClient,
    promotion: &Promotion,
    mode: Mode<'_>,
    mut progress: impl FnMut(PromotionEvent),
) -> Result<PromotionOutcome, PromotionError> {
    let Promotion { region, keys, identities } = promotion;
    if keys.is_none() && !identities {
        return Err(PromotionError::NothingSelected);
    }
    let started = Instant::now();
    let mut outcome = PromotionOutcome::default();
    if *identities && matches!(mode, Mode::Plan) {
        outcome.identities_would_leave = client.call(Some(region), GetStatus).await?.identity_home;
    }
    let mut report = |event: PromotionEvent| {
        outcome.add(&event);
        progress(event);
    };
    if *identities && let Mode::Execute(signer) = mode {
        move_identity_home(client, region, signer, &mut report).await?;
    }
    if let Some(keys) = keys {
        outcome.may_have_newer_keys = promote_keys(client, region, keys, mode, &mut report).await?;
    }
    outcome.seconds = started.elapsed().as_secs_f64();
    Ok(outcome)
}

pub(crate) async fn move_identity_home(
    client: &AdminClient,
    region: &Region,
    signer: Option<Signer<'_>>,
    report: &mut impl FnMut(PromotionEvent),
) -> Result<(), ClientError> {
    if let Some(signer) = signer
        && let Err(error) = signer.sign_identity_home(client, region).await
    {
        report(PromotionEvent::Unsigned(error));
    }
    let moved = client.call(Some(region), MoveIdentityHome).await?;
    report(PromotionEvent::IdentityHomeMoved(moved));
    Ok(())
}

/// Returns the Regions that may have newer copies.
async fn promote_keys(
    client: &AdminClient,
    region: &Region,
    selected: &PromotedKeys,
    mode: Mode<'_>,
    report: &mut impl FnMut(PromotionEvent),
) -> Result<Option<BTreeSet<Region>>, ClientError> {
    let mut after = None;
    let mut may_have_newer: Option<BTreeSet<Region>> = None;
    loop {
        let keys = page_of(selected, after.as_deref());
        let request = Promote { keys, after, dry_run: matches!(mode, Mode::Plan) };
        if let Mode::Execute(Some(signer)) = mode
            && let Err(error) = signer.sign_page(client, region, &request).await
        {
            report(PromotionEvent::Unsigned(error));
        }
        let page = client.call(Some(region), request).await?;
        for key in page.keys {
            report(PromotionEvent::Key(key));
        }
        if let Some(regions) = page.may_have_newer {
            may_have_newer.get_or_insert_default().extend(regions);
        }
        after = page.next;
        if after.is_none() {
            return Ok(may_have_newer);
        }
    }
}

/// Returns the next named keys that fit into one request. Each is named once, because the node
/// reports a next page only if it receives more different keys than fit into a page.
fn page_of(keys: &PromotedKeys, after: Option<&str>) -> PromotedKeys {
    match keys {
        PromotedKeys::Sets(sets) => {
            let remaining: BTreeSet<&String> =
                sets.iter().filter(|set| after.is_none_or(|after| set.as_str() > after)).collect();
            PromotedKeys::Sets(remaining.into_iter().take(SETS_PER_REQUEST).cloned().collect())
        }
        PromotedKeys::From(_) | PromotedKeys::All | PromotedKeys::Orphans => keys.clone(),
    }
}

impl PromotionOutcome {
    fn add(&mut self, event: &PromotionEvent) {
        match event {
            PromotionEvent::Unsigned(error) => {
                self.unsigned.insert(error.to_string());
            }
            PromotionEvent::IdentityHomeMoved(moved) => {
                self.identity_home = Some(moved.home.clone());
                self.may_have_newer_identities.clone_from(&moved.may_have_newer);
            }
            PromotionEvent::Key(key) => {
                match &key.refused {
                    Some(reason) => *self.refused.entry(reason.clone()).or_default() += 1,
                    None => self.promoted += 1,
                }
                self.keys.push(key.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names(count: usize) -> Vec<String> {
        (0..count).map(|number| format!("mrk-{number:032x}")).collect()
    }

    #[test]
    fn named_keys_are_sent_as_they_are_needed() {
        let names = names(1_200);
        let keys = PromotedKeys::Sets(names.iter().rev().cloned().collect());
        let sets = |sets: &[String]| PromotedKeys::Sets(sets.to_vec());
        assert_eq!(page_of(&keys, None), sets(&names[..600]));
        assert_eq!(page_of(&keys, Some(&names[499])), sets(&names[500..1_100]));
        assert_eq!(page_of(&keys, Some(&names[1_199])), sets(&[]));
        assert_eq!(page_of(&PromotedKeys::All, Some("x")), PromotedKeys::All);
    }

    #[test]
    fn repeated_keys_do_not_displace_others() {
        let twice = PromotedKeys::Sets([names(400), names(400)].concat());
        assert_eq!(page_of(&twice, None), PromotedKeys::Sets(names(400)));
    }

    #[test]
    fn the_outcome_counts_the_events() {
        let key = |refused: Option<&str>| {
            PromotionEvent::Key(PromotedKey {
                key_id: "mrk-1".to_owned(),
                former: None,
                epoch: None,
                refused: refused.map(str::to_owned),
                generation: None,
            })
        };
        let mut outcome = PromotionOutcome::default();
        assert_eq!(
            json!(outcome),
            json!({"promoted": 0, "refused": {}, "seconds": 0.0, "identityHome": null, "keys": []})
        );
        let home: Region = "eu-west-1".parse().unwrap();
        for event in [
            PromotionEvent::IdentityHomeMoved(IdentityHome {
                home: home.clone(),
                may_have_newer: Vec::new(),
            }),
            key(Some("no replica")),
            PromotionEvent::Unsigned(SigningError::InvalidKeyId),
            key(None),
            key(Some("no replica")),
        ] {
            outcome.add(&event);
        }
        assert_eq!((outcome.promoted, outcome.keys.len(), outcome.unsigned.len()), (1, 3, 1));
        assert_eq!(outcome.refused, [("no replica".to_owned(), 2)].into());
        assert_eq!(outcome.identity_home, Some(home));
    }
}

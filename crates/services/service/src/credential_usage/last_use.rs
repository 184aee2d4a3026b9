//! What IAM reports as the last use of an access key or role.
//!
//! Scripts delete what looks unused, and AWS's responses can't say "unknown". So if a use may be
//! missing, the response has the latest time at which it could have happened.

use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_state::records::credential_usage::{Contact, Credential, CredentialUse};

/// The time after which a Region that doesn't respond counts as silent.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);
/// The leader stores this often that another Region still responds. Without that, a Region that has
/// been down would start with the belief that it knows all uses.
pub(super) const CONFIRMATION_INTERVAL: Duration = Duration::from_mins(5);
/// A known use is reported if no missing one can be later by more than this. Cleanup rules count
/// in days.
const TOLERANCE: Duration = Duration::from_hours(4);
/// The service and the Region of a use that may have happened. Scripts read `N/A` as "never used".
const UNKNOWN: &str = "unknown";

/// The last use, as IAM reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastUse<'a> {
    pub(crate) at: Timestamp,
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
}

/// Returns the last use of a credential; `None` only if it is known that there was none.
pub(crate) fn last_use<'a>(
    state: &'a RegionState,
    credential: &Credential,
    created_at: Timestamp,
    now: Timestamp,
) -> Option<LastUse<'a>> {
    decide(state.credential_use(credential), created_at, unknown_until(state, now))
}

fn decide(
    known: Option<&CredentialUse>,
    created_at: Timestamp,
    unknown_until: Timestamp,
) -> Option<LastUse<'_>> {
    match known {
        Some(used) if unknown_until.since(used.at) <= TOLERANCE => {
            Some(LastUse { at: used.at, region: used.region.as_str(), service: &used.service })
        }
        None if created_at > unknown_until => None,
        Some(_) | None => Some(LastUse { at: unknown_until, region: UNKNOWN, service: UNKNOWN }),
    }
}

/// Returns the latest time of a use that may be missing from `state`.
fn unknown_until(state: &RegionState, now: Timestamp) -> Timestamp {
    let Some(tracking) = state.use_tracking() else { return now };
    let of_regions = state.other_regions().filter_map(|region| {
        match tracking.contacts.get(region) {
            Some(Contact::HeardAt(at)) if now.since(*at) < 2 * CONFIRMATION_INTERVAL => None,
            // The leader is about to find out, and a use may take this long to arrive anyway.
            Some(Contact::HeardAt(_)) | None => Some(earlier_by(now, PATIENCE)),
            Some(Contact::Silent) => Some(now),
        }
    });
    of_regions.fold(tracking.complete_from.min(now), Timestamp::max)
}

fn earlier_by(time: Timestamp, duration: Duration) -> Timestamp {
    Timestamp::from_millis(time.as_millis().saturating_sub(duration.as_secs() * 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_looks_older_than_a_use_that_may_be_missing() {
        let hour = |number: u64| Timestamp::from_millis(number * 3_600_000);
        let used = CredentialUse {
            credential: Credential::AccessKey("AKIAIOSFODNN7EXAMPLE".parse().unwrap()),
            at: hour(20),
            region: "eu-west-1".parse().unwrap(),
            service: "kms".to_owned(),
        };
        let report = |known, unknown_until| {
            decide(known, hour(10), hour(unknown_until)).map(|last| (last.at, last.service))
        };
        assert_eq!(report(None, 9), None);
        assert_eq!(report(None, 11), Some((hour(11), UNKNOWN)));
        assert_eq!(report(Some(&used), 11), Some((hour(20), "kms")));
        assert_eq!(report(Some(&used), 24), Some((hour(20), "kms")));
        assert_eq!(report(Some(&used), 25), Some((hour(25), UNKNOWN)));
    }
}

//! What a Region would lose together with all its disks. These functions do no I/O.

use meridian_api_types::admin::{BackupDestination, ContinuousBackup};
use meridian_backup::chain::{Health, Report, Shelter};
use meridian_model::Timestamp;
use meridian_storage::Feed;
use meridian_system::time_text::millis;

const NO_DESTINATION: &str =
    "it has no backup destination; set a directory or a bucket under [backup]";
const SAME_DISK: &str = "its backup directory is on the same disk as its data; use another disk, \
                         or a bucket";

/// Returns the status for these streams. `obstacle` is the reason why there are none.
pub(super) fn status(
    reports: &[Report],
    obstacle: Option<String>,
    has_directory: bool,
    feed: &Feed,
    now: Timestamp,
) -> ContinuousBackup {
    let counting = || reports.iter().filter(|report| report.shelter != Shelter::None);
    let head = feed.head();
    let (since, keys_at_risk) = match counting().filter_map(|report| report.stored).max() {
        None => (head.state.began_at(), head.state.total_keys()),
        Some(stored) if stored.changes >= head.mark.changes => (None, 0),
        Some(stored) => {
            let oldest = feed.first_change_after(stored).unwrap_or(stored.moment);
            let versions = usize::try_from(head.mark.materials.saturating_sub(stored.materials));
            let keys = versions.unwrap_or(usize::MAX).min(head.state.total_keys());
            (Some(Timestamp::from_millis(oldest.at_ms)), keys)
        }
    };
    let keeps_up =
        |report: &Report| matches!(report.health, Health::Current | Health::Cluttered(_));
    let problem = if counting().any(keeps_up) {
        None
    } else if let Some(first) = counting().next().map(destination) {
        let cause = first.problem.unwrap_or_default();
        Some(format!("no backup destination keeps up ({}: {cause})", first.name))
    } else {
        obstacle.or_else(|| Some(if has_directory { SAME_DISK } else { NO_DESTINATION }.to_owned()))
    };
    ContinuousBackup {
        at_risk_ms: since.map_or(0, |since| millis(now.since(since)).max(1)),
        keys_at_risk,
        problem,
        destinations: reports.iter().map(destination).collect(),
    }
}

fn destination(report: &Report) -> BackupDestination {
    let (problem, needs_operator) = match &report.health {
        Health::Current => (None, false),
        Health::Behind(problem) => (Some(problem.clone()), false),
        Health::Cluttered(problem) | Health::Refusing(problem) => (Some(problem.clone()), true),
    };
    BackupDestination { name: report.place.clone(), problem, needs_operator }
}

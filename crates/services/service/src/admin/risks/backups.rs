//! Risks for the data of a Region that loses all its disks.

use std::time::Duration;

use meridian_system::plural::counted;

use super::Situation;

/// The age of the last backup that is a risk without a schedule: a daily one may be a little late.
const UNSCHEDULED_BACKUP_AGE_MAX: Duration = Duration::from_hours(26);
/// A scheduled backup may be late by its interval, but at most by this time.
const BACKUP_DELAY_MAX: Duration = Duration::from_hours(2);
/// The time that writing a backup may take.
const BACKUP_DURATION_MAX: Duration = Duration::from_mins(5);

/// A backup file doesn't help here: Meridian can't tell whether it has ever left the machine.
pub(super) fn unprotected(situation: &Situation<'_>) -> Option<String> {
    let Some(backup) = &situation.continuous_backup else {
        let has_none = situation.has_leader && situation.backup_age.is_none();
        return has_none.then(|| "the Region has no backup".into());
    };
    Some(format!(
        "the Region has no backup of its latest changes, so losing its disks now could cost {} \
         and {} s of changes, because {}",
        counted(backup.keys_at_risk, "key"),
        backup.at_risk_ms.div_ceil(1_000),
        backup.problem.as_ref()?
    ))
}

pub(super) fn old(situation: &Situation<'_>) -> Option<String> {
    let interval = situation.facts().filter_map(|(_, facts)| facts.backup_interval).min();
    let age_max = match interval {
        Some(interval) => {
            interval.saturating_add(interval.min(BACKUP_DELAY_MAX) + BACKUP_DURATION_MAX)
        }
        None if situation.is_backed_up_continuously() => return None,
        None => UNSCHEDULED_BACKUP_AGE_MAX,
    };
    let minutes = situation.backup_age.filter(|age| *age >= age_max)?.as_secs() / 60;
    Some(match minutes {
        0..120 => format!("the last backup is {minutes} minutes old"),
        _ => format!("the last backup is {} hours old", minutes / 60),
    })
}

pub(super) fn failing(situation: &Situation<'_>) -> Option<String> {
    let failures = failing_schedule(situation).into_iter().chain(failing_destination(situation));
    let text = failures.reduce(|schedule, stream| format!("{schedule}; {stream}"))?;
    Some(text.replace(char::is_control, " "))
}

fn failing_schedule(situation: &Situation<'_>) -> Option<String> {
    let nodes = situation.nodes_with(|facts| facts.backup_failure.is_some())?;
    let cause = situation.facts().find_map(|(_, facts)| facts.backup_failure.as_ref())?;
    Some(format!("scheduled backups are failing on {nodes}: {cause}"))
}

/// If no destination works, [`unprotected`] says so.
fn failing_destination(situation: &Situation<'_>) -> Option<String> {
    let backup = situation.continuous_backup.as_ref().filter(|backup| backup.problem.is_none())?;
    let failing = backup.destinations.iter().find(|destination| destination.needs_operator)?;
    let cause = failing.problem.as_ref()?;
    Some(format!("the continuous backup to {} is failing: {cause}", failing.name))
}

impl Situation<'_> {
    fn is_backed_up_continuously(&self) -> bool {
        self.continuous_backup.as_ref().is_some_and(|backup| backup.problem.is_none())
    }
}

//! The notice that a trail gives before it drops records to save space.
//!
//! The time of an empty file says since when the notice has been up, so a restart doesn't begin the
//! period again.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use crate::budget::{DAY, Plan};

const FILE: &str = "space-notice";

/// The notice of one trail.
#[derive(Debug)]
pub(super) struct Notice {
    path: PathBuf,
    shown_min: Duration,
    /// When this process put the notice up, and when any process first did.
    since: Option<(Instant, SystemTime)>,
}

impl Notice {
    /// Whatever the wall clock says, nothing is dropped until the notice was up for `shown_min`.
    pub(super) fn new(directory: &Path, shown_min: Duration) -> Self {
        Self { path: directory.join(FILE), shown_min, since: None }
    }

    pub(super) const fn is_up(&self) -> bool {
        self.since.is_some()
    }

    /// Puts the notice up or takes it down, depending on the size of the trail.
    pub(super) fn update(&mut self, plan: &Plan) {
        if plan.final_bytes >= plan.notice_from {
            // On a full disk, the notice works without its file.
            let _exists_or_is_full = File::create_new(&self.path);
            let stored = self.path.metadata().and_then(|file| file.modified());
            let (shown, first) = self.since.unwrap_or_else(|| (Instant::now(), SystemTime::now()));
            self.since = Some((shown, stored.unwrap_or(first)));
        } else if plan.final_bytes < plan.notice_from / 8 * 7 {
            // The margin keeps the notice up while the size swings with each compressed file.
            let _absent = std::fs::remove_file(&self.path);
            self.since = None;
        }
    }

    /// Returns the size to which the trail may be trimmed by now, if any.
    pub(super) fn allowed_size(&self, plan: &Plan) -> Option<u64> {
        let (_, first) = self.since.filter(|(shown, _)| shown.elapsed() >= self.shown_min)?;
        let has_expired = first.elapsed().is_ok_and(|time| time >= DAY);
        Some(if has_expired { plan.limit } else { plan.brink })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(final_bytes: u64) -> Plan {
        Plan {
            limit: 100,
            brink: 150,
            notice_from: 80,
            final_bytes,
            file_bytes: 1,
            backlog_max: 1,
            pressure: None,
        }
    }

    #[test]
    fn a_trail_is_trimmed_to_its_limit_only_after_a_day_of_notice() {
        let directory = tempfile::tempdir().unwrap();
        let allowed_after_start = |shown_min, bytes| {
            let mut notice = Notice::new(directory.path(), shown_min);
            notice.update(&plan(bytes));
            notice.allowed_size(&plan(bytes))
        };
        assert_eq!(allowed_after_start(Duration::ZERO, 79), None);
        assert_eq!(allowed_after_start(Duration::ZERO, 140), Some(150));
        let file = File::open(directory.path().join(FILE)).unwrap();
        file.set_modified(SystemTime::now() - DAY).unwrap();
        assert_eq!(allowed_after_start(DAY, 140), None, "the clock may be wrong");
        assert_eq!(allowed_after_start(Duration::ZERO, 140), Some(100));
        assert_eq!(allowed_after_start(Duration::ZERO, 10), None);
        assert_eq!(allowed_after_start(Duration::ZERO, 140), Some(150), "a new notice");
    }
}

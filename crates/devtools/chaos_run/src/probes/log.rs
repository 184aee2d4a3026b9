//! The clock of a run, and the records that all its parts share. They run in one task.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::Region;
use meridian_reports::history::History;
use meridian_reports::report::seconds;
use meridian_reports::timeline::Timeline;
use meridian_system::time_text::millis;
use tokio::time::Instant;

use crate::Show;

pub(crate) struct Log<'a> {
    origin: Cell<Instant>,
    history: RefCell<History>,
    timeline: RefCell<Timeline>,
    show: Show<'a>,
    pub(crate) has_application_failed: Cell<bool>,
    /// The time at which the user's probe first succeeded.
    pub(crate) first_job: Cell<Option<Duration>>,
    /// The time from which the gateway may have missed requests of the application.
    pub(crate) blind_since: Cell<Option<Duration>>,
    /// The time at which the first step was requested.
    pub(crate) first_step: Cell<Option<Duration>>,
    /// The Regions whose leader last reported that its failover plan allows no takeover.
    pub(crate) unprotected: RefCell<BTreeSet<Region>>,
}

impl<'a> Log<'a> {
    pub(crate) fn new(show: Show<'a>) -> Self {
        Self {
            origin: Cell::new(Instant::now()),
            history: RefCell::default(),
            timeline: RefCell::default(),
            show,
            has_application_failed: Cell::new(false),
            first_job: Cell::new(None),
            blind_since: Cell::new(None),
            first_step: Cell::new(None),
            unprotected: RefCell::default(),
        }
    }

    /// Sets the clock to zero.
    pub(crate) fn begin(&self) {
        self.origin.set(Instant::now());
    }

    pub(crate) fn now(&self) -> Duration {
        self.origin.get().elapsed()
    }

    pub(crate) fn history(&self) -> RefMut<'_, History> {
        self.history.borrow_mut()
    }

    pub(crate) fn timeline(&self) -> RefMut<'_, Timeline> {
        self.timeline.borrow_mut()
    }

    /// Shows an event with its time.
    pub(crate) fn show(&self, event: &str) {
        (self.show)(&format!("{:>8}  {event}\n", seconds(millis(self.now()))));
    }

    /// Notes that a step begins. Before the first one, only the machine can have made a standby
    /// fall behind, and the user needs to know why no takeover follows.
    pub(crate) fn begin_step(&self) {
        if self.first_step.get().is_some() {
            return;
        }
        self.first_step.set(Some(self.now()));
        for region in self.unprotected.borrow().iter() {
            self.show(&format!(
                "WARNING: no Region is ready to take over from {region}. Is the machine overloaded?"
            ));
        }
    }
}

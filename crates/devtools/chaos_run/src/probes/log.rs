//! The clock of a run, and the records that all its parts share. They run in one task.

use std::cell::{Cell, RefCell, RefMut};
use std::time::Duration;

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
    /// The time from which the gateway may have missed requests of the application.
    pub(crate) blind_since: Cell<Option<Duration>>,
    /// The time at which the first step was requested.
    pub(crate) first_step: Cell<Option<Duration>>,
}

impl<'a> Log<'a> {
    pub(crate) fn new(show: Show<'a>) -> Self {
        Self {
            origin: Cell::new(Instant::now()),
            history: RefCell::default(),
            timeline: RefCell::default(),
            show,
            has_application_failed: Cell::new(false),
            blind_since: Cell::new(None),
            first_step: Cell::new(None),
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

    pub(crate) fn take(&self) -> (History, Timeline) {
        (self.history.take(), self.timeline.take())
    }
}

//! The clocks of the nodes of one Region, which can be wrong, and the time on which the nodes
//! agree.
//!
//! The agreed time comes from the real [`RegionClock`]. Left out: the delay of messages, and
//! suspended machines.
//!
//! Always true: a majority of the clocks is wrong for less than the grace period, because the
//! simulation corrects them in time. A minority may stay wrong.

use std::array::from_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meridian_model::{Clock, NodeId, Timestamp};
use meridian_state::rules::clock::correction;
use meridian_state::{Op, RegionState};
use meridian_system::RegionClock;
use parking_lot::Mutex;

pub(crate) const NODES: usize = 3;

/// The true time of a simulation, which no node knows. Clones share it.
#[derive(Clone, Debug)]
struct TrueTime(Arc<AtomicU64>);

impl TrueTime {
    fn starting_at(start: Timestamp) -> Self {
        Self(Arc::new(AtomicU64::new(start.as_millis())))
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.0.load(Ordering::Relaxed))
    }

    fn advance_to(&self, time: Timestamp) {
        self.0.store(time.as_millis(), Ordering::Relaxed);
    }
}

/// A fault of a clock.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Ahead(Duration),
    Behind(Duration),
    Stopped,
    /// The clock gains [`FAST_PERMILLE`].
    Fast,
}

/// The last setting of a clock: when it was set, the time that it showed then, and its speed.
#[derive(Clone, Copy, Debug)]
struct Setting {
    set_at: Timestamp,
    shown: Timestamp,
    permille: u64,
}

impl Setting {
    const fn right(now: Timestamp) -> Self {
        Self { set_at: now, shown: now, permille: 1_000 }
    }

    fn wrong(self, now: Timestamp, fault: Fault) -> Self {
        let right = Self::right(now);
        match fault {
            Fault::Ahead(by) => Self { shown: now.plus(by), ..right },
            Fault::Behind(by) => Self { shown: before(now, by), ..right },
            Fault::Stopped => Self { shown: self.time_at_true_time(now), permille: 0, ..right },
            Fault::Fast => Self {
                shown: self.time_at_true_time(now),
                permille: 1_000 + FAST_PERMILLE,
                ..right
            },
        }
    }

    fn time_at_true_time(self, now: Timestamp) -> Timestamp {
        let passed = now.as_millis() - self.set_at.as_millis();
        Timestamp::from_millis(self.shown.as_millis() + passed * self.permille / 1_000)
    }
}

/// The clock of a machine, as seen by a process that has run since `started`.
#[derive(Debug)]
struct NodeClock {
    time: TrueTime,
    started: Timestamp,
    setting: Arc<Mutex<Setting>>,
}

impl Clock for NodeClock {
    fn now(&self) -> Timestamp {
        read(&self.setting).time_at_true_time(self.time.now())
    }

    fn uptime(&self) -> Duration {
        self.time.now().since(self.started)
    }
}

/// The clocks of one Region. Clones share them.
#[derive(Clone)]
pub(crate) struct Clocks {
    leader: usize,
    time: TrueTime,
    /// The clocks of the machines, by node. A restart does not change them.
    settings: [Arc<Mutex<Setting>>; NODES],
    /// The agreed time of the Region, as each node knows it.
    agreed: [RegionClock; NODES],
    /// The time since which a majority of the clocks has been wrong.
    wrong_since: Option<Timestamp>,
    was_majority_wrong: bool,
}

impl Clocks {
    pub(crate) fn new(now: Timestamp) -> Self {
        let time = TrueTime::starting_at(now);
        let settings = from_fn(|_| Arc::new(Mutex::new(Setting::right(now))));
        let agreed = from_fn(|node| region_clock(&time, &settings[node]));
        let clocks = Self {
            leader: 0,
            time,
            settings,
            agreed,
            wrong_since: None,
            was_majority_wrong: false,
        };
        clocks.heartbeat(now);
        clocks
    }

    /// Returns the Region's time, as its leader knows it.
    pub(crate) fn agreed_time(&self, now: Timestamp) -> Timestamp {
        if self.time.now() != now {
            self.heartbeat(now);
        }
        self.agreed[self.leader].now()
    }

    /// The former leader restarts, and forgets the other clocks.
    pub(crate) fn replace_leader(&mut self, now: Timestamp) {
        self.time.advance_to(now);
        self.agreed[self.leader] = region_clock(&self.time, &self.settings[self.leader]);
        self.leader = (self.leader + 1) % NODES;
        self.heartbeat(now);
    }

    pub(crate) fn restart_all(&mut self, now: Timestamp) {
        self.time.advance_to(now);
        self.agreed = from_fn(|node| region_clock(&self.time, &self.settings[node]));
        self.heartbeat(now);
    }

    pub(crate) fn apply_fault(&mut self, now: Timestamp, count: usize, fault: Fault) {
        for setting in &self.settings[..count] {
            write(setting, read(setting).wrong(now, fault));
        }
        if count * 2 > NODES {
            self.wrong_since.get_or_insert(now);
            self.was_majority_wrong = true;
        }
        self.heartbeat(now);
    }

    /// Sets all clocks to the true time, as an operator would.
    pub(crate) fn correct(&mut self, now: Timestamp) {
        self.settings.iter().for_each(|setting| write(setting, Setting::right(now)));
        self.wrong_since = None;
        self.heartbeat(now);
    }

    pub(crate) const fn is_majority_wrong(&self) -> bool {
        self.wrong_since.is_some()
    }

    /// Returns whether a majority of the clocks has been wrong for [`WRONG_MAX`].
    pub(crate) fn must_be_corrected(&self, now: Timestamp) -> bool {
        self.heartbeat(now);
        self.wrong_since.is_some_and(|since| now.since(since) >= WRONG_MAX)
    }

    /// Returns how much too early this Region may destroy something. Nodes do not notice that a
    /// majority of the clocks is wrong if it is by less than two hours.
    pub(crate) const fn early_max(&self) -> Duration {
        if self.was_majority_wrong { Duration::from_hours(2) } else { Duration::from_secs(1) }
    }

    /// Exchanges clock readings between the leader and its followers.
    fn heartbeat(&self, now: Timestamp) {
        self.time.advance_to(now);
        let clock = &self.agreed[self.leader];
        let followers = [1, 2].map(|offset| (self.leader + offset) % NODES);
        for node in followers {
            let reading = read(&self.settings[node]).time_at_true_time(now);
            clock.add_reading(id(node), clock.uptime(), reading);
            clock.follow_majority(&followers.map(id));
        }
        for follower in followers.map(|node| &self.agreed[node]) {
            follower.follow_leader(clock.now(), follower.uptime());
        }
    }

    /// Returns the clock correction that the leader must commit before other commands, if any.
    pub(crate) fn correction(&self, now: Timestamp, state: &RegionState) -> Option<Op> {
        let time = self.agreed_time(now);
        correction(state, time, self.agreed[self.leader].observed_since(), GRACE)
    }
}

fn region_clock(time: &TrueTime, setting: &Arc<Mutex<Setting>>) -> RegionClock {
    RegionClock::new(Arc::new(NodeClock {
        time: time.clone(),
        started: time.now(),
        setting: Arc::clone(setting),
    }))
}

fn read(setting: &Mutex<Setting>) -> Setting {
    *setting.lock()
}

fn write(setting: &Mutex<Setting>, new: Setting) {
    *setting.lock() = new;
}

fn before(time: Timestamp, by: Duration) -> Timestamp {
    let by_ms = u64::try_from(by.as_millis()).expect("a month at most");
    Timestamp::from_millis(time.as_millis() - by_ms)
}

fn id(node: usize) -> NodeId {
    NodeId(u64::try_from(node).expect("few nodes"))
}

/// Grace period in which nothing is destroyed after time was skipped or a clock was wrong. This is
/// the default of the product.
pub(crate) const GRACE: Duration = Duration::from_hours(24);

/// Maximum time for which a majority of the clocks may be wrong. Less than the grace period,
/// because fast clocks shorten that.
const WRONG_MAX: Duration = Duration::from_hours(22);

/// Gain of a fast clock: 2%.
const FAST_PERMILLE: u64 = 20;

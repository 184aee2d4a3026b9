//! Runs a simulation with many seeds, on all processors.
//!
//! `MERIDIAN_SIMULATION_SEEDS` sets the number of seeds, and `MERIDIAN_SIMULATION_FROM` the first
//! one. With `MERIDIAN_SIMULATION_KEEP_GOING=1`, the remaining seeds also run after a failure.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// How often each kind of event has happened.
pub type Reached = BTreeMap<&'static str, u64>;

/// The result of a seed that has failed.
pub trait SeedFailure: Send {
    /// Returns one line about the failure.
    fn summary(&self) -> String;

    /// Returns everything that helps to find the cause.
    fn details(&self) -> String;
}

/// The seeds to run, which all worker threads share, and the failures.
pub struct Seeds<F> {
    from: u64,
    end: u64,
    keeps_going: bool,
    next: AtomicU64,
    done: AtomicU64,
    /// By seed; `None` if it panicked.
    failures: Mutex<BTreeMap<u64, Option<F>>>,
}

impl<F: SeedFailure> Seeds<F> {
    /// Returns the seeds that the environment names, or the first `default_count`.
    #[must_use]
    pub fn from_environment(default_count: u64) -> Self {
        let from = number("MERIDIAN_SIMULATION_FROM", 1);
        Self {
            from,
            end: from + number("MERIDIAN_SIMULATION_SEEDS", default_count),
            keeps_going: number("MERIDIAN_SIMULATION_KEEP_GOING", 0) > 0,
            next: AtomicU64::new(from),
            done: AtomicU64::new(0),
            failures: Mutex::default(),
        }
    }

    /// Returns the number of seeds.
    pub const fn count(&self) -> u64 {
        self.end - self.from
    }

    /// Runs `simulate` with each seed, reports the progress, and returns the sum of the events.
    ///
    /// # Panics
    /// If a seed fails. The message contains a command that repeats the seed.
    pub fn run(&self, simulate: impl Fn(u64) -> Result<Reached, F> + Sync) -> Reached {
        println!("seeds {} to {}", self.from, self.end - 1);
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let reached = std::thread::scope(|scope| {
            let (running, ended) = channel::<()>();
            scope.spawn(move || self.show_progress(&ended));
            let work = || self.work(&simulate);
            let workers: Vec<_> = (0..processors).map(|_| scope.spawn(work)).collect();
            let runs =
                workers.into_iter().map(|worker| worker.join().expect("a worker catches panics"));
            let reached = runs.fold(Reached::new(), sum);
            drop(running);
            reached
        });
        println!("{reached:#?}");
        if let Some(report) = self.report() {
            panic!("\n{report}");
        }
        reached
    }

    /// Runs seeds that no other worker has taken, until none are left.
    fn work(&self, simulate: &(impl Fn(u64) -> Result<Reached, F> + Sync)) -> Reached {
        let mut reached = Reached::new();
        loop {
            let seed = self.next.fetch_add(1, Ordering::Relaxed);
            if seed >= self.end {
                return reached;
            }
            // The name shows the seed even if a panic aborts the process.
            let thread = std::thread::Builder::new().name(format!("seed {seed}"));
            let ended = std::thread::scope(|scope| {
                thread.spawn_scoped(scope, || simulate(seed)).expect("a thread starts").join()
            });
            match ended {
                Ok(Ok(of_seed)) => reached = sum(reached, of_seed),
                Ok(Err(failure)) => self.fail(seed, Some(failure)),
                Err(_) => self.fail(seed, None),
            }
            self.done.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn fail(&self, seed: u64, failure: Option<F>) {
        if !self.keeps_going {
            self.next.store(self.end, Ordering::Relaxed);
        }
        eprintln!("{}", summary(seed, failure.as_ref()));
        self.failures().insert(seed, failure);
    }

    /// Writes a line every few seconds, until all senders of `ended` are dropped.
    fn show_progress(&self, ended: &Receiver<()>) {
        let start = Instant::now();
        while ended.recv_timeout(PROGRESS_PERIOD) == Err(RecvTimeoutError::Timeout) {
            let done = self.done.load(Ordering::Relaxed);
            let per_second = u128::from(done) * 1_000 / start.elapsed().as_millis().max(1);
            let failed = self.failures().len();
            eprintln!("{done} of {} seeds, {per_second} per second, {failed} failed", self.count());
        }
    }

    /// Returns the report if a seed failed: the details of the first failure, or a list of all.
    fn report(&self) -> Option<String> {
        let failures = self.failures();
        let (seed, first) = failures.first_key_value()?;
        if let Some(failure) = first.as_ref().filter(|_| !self.keeps_going) {
            return Some(failure.details());
        }
        let mut report = format!("{} seeds failed:\n", failures.len());
        for (seed, failure) in failures.iter() {
            let _ = writeln!(report, "{}", summary(*seed, failure.as_ref())); // cannot fail
        }
        Some(format!("{report}to repeat the first: cargo simulate --from {seed} --seeds 1"))
    }

    fn failures(&self) -> MutexGuard<'_, BTreeMap<u64, Option<F>>> {
        self.failures.lock()
    }
}

/// Returns one line about a failed seed. `failure` is `None` if the seed panicked.
fn summary(seed: u64, failure: Option<&impl SeedFailure>) -> String {
    failure.map_or_else(
        || format!("seed {seed} panics"),
        |failure| format!("seed {seed}: {}", failure.summary()),
    )
}

fn sum(mut all: Reached, some: Reached) -> Reached {
    for (what, count) in some {
        *all.entry(what).or_default() += count;
    }
    all
}

fn number(variable: &str, default: u64) -> u64 {
    let Ok(text) = std::env::var(variable) else { return default };
    text.parse().unwrap_or_else(|_| panic!("{variable} is {text}, which is not a number"))
}

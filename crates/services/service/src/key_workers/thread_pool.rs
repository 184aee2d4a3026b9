//! Threads with a bounded queue, for jobs that would block the threads of the runtime for too long.
//!
//! Always true: every queued job runs, unless the pool stops first, and a panic of a job does not
//! end its thread.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;

use meridian_model::AccountId;
use parking_lot::{Condvar, Mutex};

/// A closure that runs on a thread of the pool.
pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// The queue is full or closed. The job was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueFull;

/// A fixed number of threads that run one job of each account in turn.
#[derive(Debug)]
pub(crate) struct ThreadPool {
    shared: Arc<Shared>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    capacity: usize,
}

#[derive(Default)]
struct Queue {
    /// The accounts that have jobs, in the order of their turns.
    jobs: VecDeque<(AccountId, VecDeque<Job>)>,
    is_closed: bool,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Queue({} accounts)", self.jobs.len())
    }
}

impl ThreadPool {
    /// Starts `threads` threads with the name `name`, and a queue of at most `capacity` waiting
    /// jobs for each account.
    ///
    /// # Errors
    /// If the operating system cannot start a thread.
    pub(crate) fn start(name: &str, threads: usize, capacity: usize) -> io::Result<Self> {
        let shared = Arc::new(Shared { queue: Mutex::default(), wake: Condvar::new(), capacity });
        let pool = Self { shared, threads: Mutex::default() };
        for _ in 0..threads {
            let shared = Arc::clone(&pool.shared);
            let thread =
                std::thread::Builder::new().name(name.to_owned()).spawn(move || shared.work())?;
            pool.threads.lock().push(thread);
        }
        Ok(pool)
    }

    /// Adds a job to the queue.
    pub(crate) fn submit(&self, account: AccountId, job: Job) -> Result<(), QueueFull> {
        let mut queue = self.shared.queue.lock();
        if queue.is_closed {
            return Err(QueueFull);
        }
        match queue.jobs.iter_mut().find(|(owner, _)| *owner == account) {
            Some((_, own)) if own.len() >= self.shared.capacity => return Err(QueueFull),
            Some((_, own)) => own.push_back(job),
            None => queue.jobs.push_back((account, [job].into())),
        }
        drop(queue);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Drops waiting jobs, waits for running ones and joins the threads.
    pub(crate) fn stop(&self) {
        let waiting = {
            let mut queue = self.shared.queue.lock();
            queue.is_closed = true;
            std::mem::take(&mut queue.jobs)
        };
        drop(waiting); // outside of the lock, because this wakes the callers of the jobs
        self.shared.wake.notify_all();
        for thread in std::mem::take(&mut *self.threads.lock()) {
            // Panics of jobs are caught, so a thread cannot have panicked.
            let _ = thread.join();
        }
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn work(&self) {
        while let Some(job) = self.next() {
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                tracing::error!("a job panicked; its caller gets an internal error");
            }
        }
    }

    fn next(&self) -> Option<Job> {
        let mut queue = self.queue.lock();
        loop {
            if let Some((account, mut own)) = queue.jobs.pop_front() {
                let job = own.pop_front();
                if !own.is_empty() {
                    queue.jobs.push_back((account, own));
                }
                return job;
            }
            if queue.is_closed {
                return None;
            }
            self.wake.wait(&mut queue);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn account() -> AccountId {
        "111122223333".parse().expect("valid")
    }

    #[test]
    fn jobs_run_in_order_and_survive_a_panic() {
        let pool = ThreadPool::start("test", 1, 8).expect("a thread");
        let (sender, receiver) = mpsc::channel();
        pool.submit(account(), Box::new(|| panic!("on purpose"))).expect("not full");
        for number in 0..3 {
            let sender = sender.clone();
            pool.submit(account(), Box::new(move || sender.send(number).expect("received")))
                .expect("not full");
        }
        assert_eq!(receiver.iter().take(3).collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn a_full_queue_refuses_only_the_jobs_of_its_account() {
        let pool = ThreadPool::start("test", 1, 2).expect("a thread");
        let (started, has_started) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let blocking = move || {
            started.send(()).expect("received");
            released.recv().expect("released");
        };
        pool.submit(account(), Box::new(blocking)).expect("not full");
        has_started.recv().expect("the job runs, so the queue is empty");
        let (done, order) = mpsc::channel();
        let other = "444455556666".parse().expect("valid");
        let results = [account(), account(), account(), other].map(|owner| {
            let done = done.clone();
            pool.submit(owner, Box::new(move || done.send(owner).expect("received")))
        });
        assert_eq!(results, [Ok(()), Ok(()), Err(QueueFull), Ok(())]);
        release.send(()).expect("the job waits");
        assert_eq!(order.iter().take(3).collect::<Vec<_>>(), [account(), other, account()]);
    }

    #[test]
    fn stopping_finishes_running_jobs_and_drops_waiting_ones() {
        let pool = ThreadPool::start("test", 1, 8).expect("a thread");
        let (started, has_started) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let (done, is_done) = mpsc::channel();
        let running = done.clone();
        let blocking = move || {
            started.send(()).expect("received");
            released.recv().expect("released");
            running.send("ran").expect("received");
        };
        pool.submit(account(), Box::new(blocking)).expect("not full");
        has_started.recv().expect("started");
        pool.submit(account(), Box::new(move || done.send("waited").expect("received")))
            .expect("not full");
        std::thread::scope(|scope| {
            let stopping = scope.spawn(|| pool.stop());
            while !pool.shared.queue.lock().is_closed {
                std::thread::yield_now();
            }
            release.send(()).expect("the job waits");
            stopping.join().expect("stopped");
        });
        assert_eq!(is_done.iter().collect::<Vec<_>>(), ["ran"]);
        assert_eq!(pool.submit(account(), Box::new(|| {})), Err(QueueFull));
    }
}

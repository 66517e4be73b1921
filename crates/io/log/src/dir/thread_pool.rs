//! Threads that help a caller with a list of blocking jobs. They start when they are needed, and end when they are idle.

use std::collections::VecDeque;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use strom_locks::{Condvar, Mutex};

/// A thread ends after this long without a job.
const IDLE_MAX: Duration = Duration::from_secs(10);

pub(super) struct ThreadPool {
    name: &'static str,
    /// Without the caller.
    threads_max: usize,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    requested: Condvar,
}

#[derive(Default)]
struct State {
    /// One element for each thread that a caller has asked for. It is dead once the caller has returned.
    requests: VecDeque<Weak<dyn Drain>>,
    threads: usize,
    idle: usize,
    is_stopped: bool,
}

trait Drain: Send + Sync {
    /// Runs jobs until none is left.
    fn drain(&self);
}

struct Jobs<T, R, F> {
    /// Each job has its own sender, so the caller does not wait for one that has panicked.
    waiting: Mutex<VecDeque<(T, Sender<R>)>>,
    work: F,
}

impl<T: Send, R: Send, F: Fn(T) -> R + Send + Sync> Drain for Jobs<T, R, F> {
    fn drain(&self) {
        let next = || self.waiting.lock().pop_front();
        while let Some((job, results)) = next() {
            let _ = results.send((self.work)(job));
        }
    }
}

impl ThreadPool {
    /// At most `concurrency` jobs of a caller run at once.
    pub(super) fn new(name: &'static str, concurrency: usize) -> Self {
        ThreadPool {
            name,
            threads_max: concurrency.saturating_sub(1),
            shared: Arc::default(),
        }
    }

    /// Runs `work` for each job, and returns all results, in any order. The caller works, too, so the jobs get done even
    /// if no thread can be started.
    pub(super) fn run<T, R>(&self, jobs: Vec<T>, work: impl Fn(T) -> R + Send + Sync + 'static) -> Vec<R>
    where
        T: Send + 'static,
        R: Send + 'static,
    {
        let count = jobs.len();
        let threads = self.threads_max.min(count.saturating_sub(1));
        if threads == 0 {
            return jobs.into_iter().map(work).collect();
        }
        let (sender, receiver) = channel();
        let waiting = Mutex::new(jobs.into_iter().map(move |job| (job, sender.clone())).collect());
        let jobs: Arc<dyn Drain> = Arc::new(Jobs { waiting, work });
        self.request(&Arc::downgrade(&jobs), threads);
        jobs.drain();
        let results: Vec<R> = receiver.iter().collect();
        assert_eq!(results.len(), count, "a job has panicked");
        results
    }

    fn request(&self, jobs: &Weak<dyn Drain>, threads: usize) {
        let mut state = self.shared.state.lock();
        state.requests.retain(|request| request.strong_count() > 0);
        state.requests.extend(std::iter::repeat_n(jobs, threads).cloned());
        let missing = state.requests.len().saturating_sub(state.idle);
        let new = missing.min(self.threads_max - state.threads);
        state.threads += new;
        drop(state);
        (0..threads).for_each(|_| self.shared.requested.notify_one());
        for _ in 0..new {
            let shared = self.shared.clone();
            let builder = std::thread::Builder::new().name(self.name.to_owned());
            if builder.spawn(move || shared.serve()).is_err() {
                self.shared.state.lock().threads -= 1;
            }
        }
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.requested.notify_all();
    }
}

impl Shared {
    fn serve(&self) {
        while let Some(request) = self.next_request() {
            if let Some(jobs) = request.upgrade() {
                jobs.drain();
            }
        }
    }

    /// `None` if the thread has to end.
    fn next_request(&self) -> Option<Weak<dyn Drain>> {
        let since = Instant::now();
        let mut state = self.state.lock();
        while state.requests.is_empty() && !state.is_stopped && since.elapsed() < IDLE_MAX {
            state.idle += 1;
            state = self.requested.wait_for(state, IDLE_MAX);
            state.idle -= 1;
        }
        let request = state.requests.pop_front();
        state.threads -= usize::from(request.is_none());
        request
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn jobs_run_at_once_on_threads_that_are_used_again() {
        let pool = ThreadPool::new("test", 8);
        let mut threads = HashSet::new();
        for _ in 0..20 {
            let all = Barrier::new(8);
            let results = pool.run((0..24).collect(), move |job: usize| {
                all.wait();
                (job, std::thread::current().id())
            });
            let jobs: HashSet<_> = results.iter().map(|(job, _)| *job).collect();
            assert_eq!(jobs, (0..24).collect());
            threads.extend(results.into_iter().map(|(_, thread)| thread));
        }
        assert_eq!(threads.len(), 8);
    }

    #[test]
    fn without_threads_the_caller_runs_the_jobs_in_order() {
        let (pool, caller) = (ThreadPool::new("test", 1), std::thread::current().id());
        let results = pool.run(vec![1, 2], |job| (job, std::thread::current().id()));
        assert_eq!(results, [(1, caller), (2, caller)]);
    }

    #[test]
    fn a_job_that_panics_does_not_count_as_done() {
        let (pool, caller) = (ThreadPool::new("test", 2), std::thread::current().id());
        let both = Barrier::new(2);
        let work = move |()| {
            both.wait();
            assert_eq!(std::thread::current().id(), caller);
        };
        catch_unwind(AssertUnwindSafe(|| pool.run(vec![(), ()], work))).unwrap_err();
    }
}

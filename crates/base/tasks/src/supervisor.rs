//! Supervised tasks in stages that stop one after the other.
//!
//! ```text
//! Supervisor ── stage "gateway"  (declared first, stops first)
//!            ├─ stage "broker"
//!            └─ stage "controller" (stops last)
//! ```
//! Every task has a name and a policy for its failure. A panic is a failure like any other. When the shutdown is
//! triggered, the stages stop in order: each stage's tasks are asked to stop, and the next stage follows when they have
//! ended. Tasks that are still running at the deadline are aborted, and the log names them.

#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use strom_locks::Mutex;
use thiserror::Error;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use crate::shutdown::Shutdown;

/// What happens when a task returns an error or panics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnFailure {
    /// The process cannot work without this task, so it shuts down.
    Shutdown,
    /// The failure is logged, and the process keeps running.
    Log,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SupervisorError {
    #[error("the task {task} failed: {problem}")]
    TaskFailed { task: String, problem: String },
    #[error("tasks still running at the deadline: {}", .0.join(", "))]
    Deadline(Vec<String>),
}

/// Runs and stops the stages of a process.
#[derive(Debug)]
pub struct Supervisor {
    shutdown: Shutdown,
    stages: Vec<TaskGroup>,
    failure: Arc<Mutex<Option<SupervisorError>>>,
}

impl Supervisor {
    /// `shutdown` stops the stages. A task that fails with [`OnFailure::Shutdown`] triggers it.
    pub fn new(shutdown: Shutdown) -> Self {
        Supervisor {
            shutdown,
            stages: Vec::new(),
            failure: Arc::default(),
        }
    }

    /// Adds a stage. Stages stop in the order in which they were added.
    pub fn stage(&mut self, name: &'static str) -> TaskGroup {
        self.stage_with_grace(name, Duration::ZERO)
    }

    /// Adds a stage that may exceed its share of the time by `grace`, for example because it has to wait for a disk.
    pub fn stage_with_grace(&mut self, name: &'static str, grace: Duration) -> TaskGroup {
        let group = TaskGroup {
            name,
            grace,
            // Not a child of the process's token, because a later stage must keep running while an earlier one stops.
            stop: Shutdown::new(),
            tracker: TaskTracker::new(),
            running: Arc::default(),
            process: self.shutdown.clone(),
            failure: Arc::clone(&self.failure),
        };
        self.stages.push(group.clone());
        group
    }

    /// Waits for the shutdown, and then stops all stages in order within `deadline` and their grace periods. Each stage
    /// may use two thirds of the remaining time, and the last one all of it. Returns the failure that caused the
    /// shutdown, or else the tasks that did not stop in time.
    pub async fn run(self, deadline: Duration) -> Result<(), SupervisorError> {
        self.shutdown.cancelled().await;
        let mut end = Instant::now() + deadline;
        let mut late = Vec::new();
        for (n, stage) in self.stages.iter().enumerate() {
            // A stage that hangs must leave time for the following ones. Most stages need hardly any time, but a slow
            // disk may need a lot.
            let last = self
                .stages
                .iter()
                .skip(n + 1)
                .all(|stage| stage.tracker.is_empty());
            let begun = Instant::now();
            let left = end.saturating_duration_since(begun);
            let share = if last { left } else { left * 2 / 3 };
            late.extend(stage.stop(share + stage.grace).await);
            // The grace period does not shorten the time of the other stages.
            end += begun.elapsed().saturating_sub(share);
        }
        if let Some(failure) = self.failure.lock().take() {
            return Err(failure);
        }
        if late.is_empty() {
            Ok(())
        } else {
            Err(SupervisorError::Deadline(late))
        }
    }
}

#[derive(Default, Debug)]
struct Running {
    next_id: u64,
    /// By a unique number, since two tasks may have the same name.
    tasks: BTreeMap<u64, (String, Option<AbortHandle>)>,
}

/// Runs the tasks of one stage. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TaskGroup {
    name: &'static str,
    grace: Duration,
    stop: Shutdown,
    tracker: TaskTracker,
    running: Arc<Mutex<Running>>,
    process: Shutdown,
    failure: Arc<Mutex<Option<SupervisorError>>>,
}

impl TaskGroup {
    /// Creates a group without a supervisor, for tests and tools. The owner must call [`TaskGroup::stop`].
    pub fn detached(name: &'static str, process: Shutdown) -> Self {
        Supervisor::new(process).stage(name)
    }

    /// Runs a task. `task` gets the stop signal of the stage and should return soon after it. It may return `Ok` at any
    /// time.
    pub fn spawn<F, T, E>(&self, name: impl Into<String>, on_failure: OnFailure, task: F)
    where
        F: FnOnce(Shutdown) -> T,
        T: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let name = name.into();
        let future = task(self.stop.clone());
        let id = {
            let mut running = self.running.lock();
            running.next_id += 1;
            let id = running.next_id;
            running.tasks.insert(id, (name.clone(), None));
            id
        };
        let group = self.clone();
        let handle = self.tracker.spawn(async move {
            // The state of a panicking task is dropped, and shared state is protected by locks that do not poison.
            let outcome = AssertUnwindSafe(future).catch_unwind().await;
            group.running.lock().tasks.remove(&id);
            match outcome {
                Ok(Ok(())) => tracing::debug!(task = %name, "task finished"),
                Ok(Err(error)) => group.failed(name, on_failure, error.to_string()),
                Err(panic) => group.failed(name, on_failure, format!("panic: {}", panic_text(&*panic))),
            }
        });
        // The task may have finished already and removed its entry.
        if let Some((_, abort)) = self.running.lock().tasks.get_mut(&id) {
            *abort = Some(handle.abort_handle());
        }
    }

    /// The names of the running tasks, in the order in which they were started.
    pub fn running(&self) -> Vec<String> {
        let running = self.running.lock();
        running.tasks.values().map(|(name, _)| name.clone()).collect()
    }

    /// Stops the stage and waits for its tasks, but at most for `deadline`. Returns the names of the tasks that it had
    /// to abort.
    pub async fn stop(&self, deadline: Duration) -> Vec<String> {
        self.stop
            .trigger(self.process.reason().unwrap_or_else(|| "stopped".to_owned()));
        self.tracker.close();
        if timeout(deadline, self.tracker.wait()).await.is_ok() {
            tracing::debug!(stage = self.name, "stage stopped");
            return Vec::new();
        }
        let late: Vec<String> = self.running();
        tracing::warn!(stage = self.name, tasks = ?late, "aborting tasks that did not stop in time");
        let mut running = self.running.lock();
        for (_, abort) in std::mem::take(&mut running.tasks).into_values() {
            if let Some(abort) = abort {
                abort.abort();
            }
        }
        late
    }

    fn failed(&self, task: String, on_failure: OnFailure, problem: String) {
        match on_failure {
            OnFailure::Log => tracing::error!(task, problem, "task failed"),
            OnFailure::Shutdown => {
                tracing::error!(task, problem, "task failed, shutting down the process");
                let failure = SupervisorError::TaskFailed { task, problem };
                let reason = failure.to_string();
                self.failure.lock().get_or_insert(failure);
                self.process.trigger(reason);
            }
        }
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("without a message")
}

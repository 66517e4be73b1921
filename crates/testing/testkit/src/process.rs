//! A process of a cluster, which has its own tokio runtimes.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use strom_locks::Mutex;
use strom_node::Environment;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::spec::ProcessSpec;

/// How long a kill waits for blocking disk operations, which cannot be interrupted.
const KILL_MAX: Duration = Duration::from_secs(10);
const WORKERS: usize = 2;

pub(crate) struct Process {
    spec: ProcessSpec,
    running: Option<RunningProcess>,
}

struct RunningProcess {
    /// The runtime of the roles, and a small one for the broker's heartbeats.
    runtimes: [Runtime; 2],
    environment: Environment,
    ended: Arc<Mutex<Option<Result<(), String>>>>,
    end: oneshot::Receiver<()>,
}

impl Process {
    pub(crate) fn new(spec: ProcessSpec) -> Self {
        Process { spec, running: None }
    }

    pub(crate) fn spec(&self) -> &ProcessSpec {
        &self.spec
    }

    pub(crate) fn spec_mut(&mut self) -> &mut ProcessSpec {
        &mut self.spec
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The probes and metrics of the process, while it is running.
    pub(crate) fn environment(&self) -> Option<&Environment> {
        self.running.as_ref().map(|running| &running.environment)
    }

    /// The metrics of the process, while it is running.
    pub(crate) async fn scrape(&self) -> Option<String> {
        let running = self.running.as_ref()?;
        let ([runtime, _], metrics) = (&running.runtimes, running.environment.metrics.clone());
        let scraped = runtime.spawn(async move { metrics.scrape().await });
        scraped.await.ok()?.ok()
    }

    /// Starts the process. Calls `mark` on each of its threads.
    pub(crate) fn start(&mut self, mark: impl Fn() + Send + Sync + 'static) {
        assert!(!self.is_running(), "{} is already running", self.spec.name);
        let mark = Arc::new(mark);
        let runtimes = [(); 2].map(|()| {
            let mark = Arc::clone(&mark);
            Builder::new_multi_thread()
                .worker_threads(WORKERS)
                .thread_name(&self.spec.name)
                .on_thread_start(move || mark())
                .enable_all()
                .build()
                .expect("a runtime")
        });
        let [runtime, control] = &runtimes;
        let environment = Environment::new(self.spec.name.clone(), control.handle().clone());
        let ended = Arc::new(Mutex::new(None));
        let (report, end) = oneshot::channel();
        let (spec, of, into) = (self.spec.clone(), environment.clone(), Arc::clone(&ended));
        runtime.spawn(async move {
            let outcome = Box::pin(spec.run(of)).await.map_err(|error| error.to_string());
            *into.lock() = Some(outcome);
            // The receiver may have been dropped.
            let _ = report.send(());
        });
        self.running = Some(RunningProcess {
            runtimes,
            environment,
            ended,
            end,
        });
    }

    /// Returns why the process is not ready. Panics if it has stopped by itself.
    pub(crate) fn ready(&self) -> Result<(), Vec<String>> {
        let name = &self.spec.name;
        let Some(running) = &self.running else {
            return Err(vec![format!("{name} is not running")]);
        };
        match &*running.ended.lock() {
            Some(Ok(())) => panic!("{name} has stopped by itself"),
            Some(Err(error)) => panic!("{name} has stopped: {error}"),
            None => {}
        }
        let named = |reason: String| format!("{name}: {reason}");
        let ready = running.environment.probes.ready();
        ready.map_err(|reasons| reasons.into_iter().map(named).collect())
    }

    /// Kills the process like SIGKILL: it ends all tasks without notifying other processes. All locks are released on
    /// return.
    pub(crate) fn kill(&mut self) {
        if let Some(running) = self.running.take() {
            end(running.runtimes);
        }
    }

    /// Stops the process gracefully, like SIGTERM, and returns its result.
    pub(crate) async fn stop(&mut self, within: Duration) -> Result<(), String> {
        let Some(running) = self.running.take() else {
            return Ok(());
        };
        running.environment.shutdown.trigger("the test stops it");
        let in_time = timeout(within, running.end).await;
        let outcome = running.ended.lock().take();
        end(running.runtimes);
        match (in_time, outcome) {
            (Err(_), _) => Err(format!("{} did not stop within {within:?}", self.spec.name)),
            (Ok(_), Some(outcome)) => outcome.map_err(|error| format!("{}: {error}", self.spec.name)),
            (Ok(_), None) => Err(format!("{} panicked", self.spec.name)),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A runtime must not be dropped on a thread of another runtime.
fn end(runtimes: [Runtime; 2]) {
    let ending = thread::spawn(move || {
        // Stop the broker's heartbeats first.
        for runtime in runtimes.into_iter().rev() {
            runtime.shutdown_timeout(KILL_MAX);
        }
    });
    // This fails only after a panic, which the panic hook has reported.
    let _ = ending.join();
}

//! The state behind the probes: started, ready (by component), and alive (by watched loop).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use strom_locks::Mutex;
use strom_tasks::{Clock, OnFailure, Shutdown, TaskGroup, random_id};
use strom_types::Mono;

/// Components report their state here, and the admin server reads it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Probes(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    clock: Clock,
    process_id: String,
    started: AtomicBool,
    components: Mutex<BTreeMap<&'static str, Readiness>>,
    liveness_probes: Mutex<Vec<LivenessProbe>>,
}

/// Whether a component works, and why not.
#[derive(Debug)]
enum Readiness {
    Ready,
    Degraded(String),
    NotReady(String),
}

/// Reports that one loop is alive.
#[derive(Clone, Debug)]
pub struct LivenessProbe(Arc<LivenessState>);

#[derive(Debug)]
struct LivenessState {
    name: &'static str,
    limit: Duration,
    clock: Clock,
    last_nanos: AtomicU64,
}

impl LivenessProbe {
    /// Reports that the loop is still running. Cheap.
    pub fn beat(&self) {
        self.0.last_nanos.store(self.0.clock.mono().0, Ordering::Relaxed);
    }

    fn stalled(&self, now: Mono) -> Option<String> {
        let silence = now.since(Mono(self.0.last_nanos.load(Ordering::Relaxed)));
        (silence > self.0.limit)
            .then(|| format!("{}: no sign of life for {} ms", self.0.name, silence.as_millis()))
    }
}

impl Probes {
    pub fn new(clock: Clock) -> Self {
        Probes(Arc::new(Inner {
            clock,
            process_id: random_id().to_string(),
            started: AtomicBool::new(false),
            components: Mutex::default(),
            liveness_probes: Mutex::default(),
        }))
    }

    /// Different for each start. With it, tools recognize the reports and the admin port of one process.
    pub fn process_id(&self) -> &str {
        &self.0.process_id
    }

    /// Reports that the process has started: recovery is done and the listeners are open.
    pub fn set_started(&self) {
        self.0.started.store(true, Ordering::Release);
    }

    /// Reports that a component works.
    pub fn set_ready(&self, component: &'static str) {
        self.report(component, Readiness::Ready);
    }

    /// Reports that a component works only partly. The process still counts as ready, because a failed probe would also
    /// stop the part that works.
    pub fn set_degraded(&self, component: &'static str, reason: impl Into<String>) {
        self.report(component, Readiness::Degraded(reason.into()));
    }

    /// Reports that a component does not work at the moment. A component that has never reported is ignored, so each
    /// one reports itself as not ready when it is created.
    pub fn set_not_ready(&self, component: &'static str, reason: impl Into<String>) {
        self.report(component, Readiness::NotReady(reason.into()));
    }

    fn report(&self, component: &'static str, readiness: Readiness) {
        self.0.components.lock().insert(component, readiness);
    }

    /// Watches a loop. The process counts as hanging if the loop does not call [`LivenessProbe::beat`] for longer than
    /// `limit`.
    pub fn liveness_probe(&self, name: &'static str, limit: Duration) -> LivenessProbe {
        let clock = self.0.clock.clone();
        let liveness_probe = LivenessProbe(Arc::new(LivenessState {
            name,
            limit,
            last_nanos: AtomicU64::new(clock.mono().0),
            clock,
        }));
        self.0.liveness_probes.lock().push(liveness_probe.clone());
        liveness_probe
    }

    /// Watches the async runtime with a task that beats once a second.
    pub fn watch_runtime(&self, group: &TaskGroup) {
        let liveness_probe = self.liveness_probe("runtime", Duration::from_secs(10));
        group.spawn(
            "runtime heartbeat",
            OnFailure::Log,
            move |stop: Shutdown| async move {
                let mut tick = tokio::time::interval(Duration::from_secs(1));
                tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
                loop {
                    tokio::select! {
                        _ = tick.tick() => liveness_probe.beat(),
                        () = stop.cancelled() => return Ok::<(), !>(()),
                    }
                }
            },
        );
    }

    /// Returns the loops that hang.
    pub fn live(&self) -> Result<(), Vec<String>> {
        let now = self.0.clock.mono();
        let liveness_probes = self.0.liveness_probes.lock();
        none(
            liveness_probes
                .iter()
                .filter_map(|liveness_probe| liveness_probe.stalled(now))
                .collect(),
        )
    }

    pub fn started(&self) -> Result<(), Vec<String>> {
        match self.0.started.load(Ordering::Acquire) {
            true => Ok(()),
            false => Err(vec!["starting".to_owned()]),
        }
    }

    /// Whether the process has started and all components work. Returns the reasons if not.
    pub fn ready(&self) -> Result<(), Vec<String>> {
        self.started()?;
        none(self.reasons(|readiness| match readiness {
            Readiness::NotReady(reason) => Some(reason),
            Readiness::Ready | Readiness::Degraded(_) => None,
        }))
    }

    /// Returns the problems of components that work only partly.
    pub fn degraded(&self) -> Vec<String> {
        self.reasons(|readiness| match readiness {
            Readiness::Degraded(reason) => Some(reason),
            Readiness::Ready | Readiness::NotReady(_) => None,
        })
    }

    /// Returns one line for each component with a reason.
    fn reasons(&self, of: impl Fn(&Readiness) -> Option<&String>) -> Vec<String> {
        let components = self.0.components.lock();
        let lines = components
            .iter()
            .filter_map(|(component, readiness)| Some(format!("{component}: {}", of(readiness)?)));
        lines.collect()
    }
}

fn none(reasons: Vec<String>) -> Result<(), Vec<String>> {
    if reasons.is_empty() { Ok(()) } else { Err(reasons) }
}

#[cfg(test)]
mod tests {
    use strom_types::WallMs;

    use super::*;

    #[test]
    fn the_process_is_ready_when_it_has_started_and_all_components_are_ready() {
        let probes = Probes::new(Clock::system());
        probes.set_not_ready("broker", "recovering 3 of 9 partitions");
        assert_eq!(probes.ready(), Err(vec!["starting".to_owned()]));
        probes.set_started();
        assert_eq!(
            probes.ready(),
            Err(vec!["broker: recovering 3 of 9 partitions".to_owned()])
        );
        probes.set_ready("broker");
        assert_eq!(probes.ready(), Ok(()));
        probes.set_not_ready("gateway", "no controller");
        assert!(probes.ready().is_err());
        assert_eq!(probes.live(), Ok(()));
    }

    #[test]
    fn a_degraded_component_is_ready_and_reports_its_problem() {
        let probes = Probes::new(Clock::system());
        probes.set_started();
        probes.set_degraded("broker", "the disk is full");
        assert_eq!(probes.ready(), Ok(()));
        assert_eq!(probes.degraded(), ["broker: the disk is full"]);
        probes.set_ready("broker");
        assert_eq!(probes.degraded(), [""; 0]);
    }

    #[test]
    fn hanging_loops_are_detected() {
        let (clock, hand) = Clock::manual(Mono(0), WallMs(0));
        let probes = Probes::new(clock);
        let liveness_probe = probes.liveness_probe("raft", Duration::from_secs(5));
        hand.advance(Duration::from_secs(5));
        assert_eq!(probes.live(), Ok(()));
        hand.advance(Duration::from_millis(1));
        assert_eq!(
            probes.live(),
            Err(vec!["raft: no sign of life for 5001 ms".to_owned()])
        );
        liveness_probe.beat();
        assert_eq!(probes.live(), Ok(()));
    }
}

//! A running cluster, and the operations that tests perform on it.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::certificates::Authority;
use crate::logs::{LogLine, LogWatch};
use crate::metrics;
use crate::port::Port;
use crate::process::Process;

const READY_MAX: Duration = Duration::from_secs(60);
/// How long a graceful shutdown may take. This is longer than `strom.shutdown.timeout.ms`.
const STOP_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(5);
/// Brokers log this warning until the controllers have elected a leader.
const WAITS_FOR_CONTROLLERS: &str = "cannot register with the controllers yet";
/// Warnings of healthy processes after another one was killed or stopped.
const WARNINGS_ABOUT_STOPPED_PROCESSES: &[&str] = &[
    "metadata watch broke; trying another controller",
    "a produce stream broke",
    "a fetch stream broke",
    "cannot follow a leader",
    "the controlled shutdown has timed out",
    "fencing a silent broker",
    "demoting a broker because of slow or broken links",
    "a node answers no pings",
    "the next leaders lack records of this broker",
    "the gateway has no contact with a broker that has a lease",
];

/// Identifies a role: the n-th controller, the broker with id n, or the n-th gateway.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Member {
    Controller(u16),
    Broker(u16),
    Gateway(u16),
}

/// The parts of a cluster that is not running yet.
pub(crate) struct ClusterLayout {
    pub dir: TempDir,
    /// The ports of the gateways.
    pub ports: Vec<Port>,
    /// The ports of their schema registries.
    pub registry_ports: Vec<Port>,
    /// The ports of internal listeners.
    pub reserved: Vec<Port>,
    pub processes: Vec<Process>,
    pub authority: Authority,
    pub allowed_logs: Vec<String>,
}

/// Dropping the cluster kills its processes. The test fails if one of them has logged a warning or error that was not
/// allowed.
pub struct Cluster {
    processes: Vec<Process>,
    ports: Vec<Port>,
    registry_ports: Vec<Port>,
    /// The ports of internal listeners.
    _reserved: Vec<Port>,
    authority: Authority,
    watch: LogWatch,
    allowed_logs: Vec<String>,
    /// Whether a process has been killed, stopped or restarted.
    disturbed: bool,
    dir: TempDir,
}

impl Cluster {
    pub(crate) fn new(layout: ClusterLayout) -> Self {
        let data_dirs = layout
            .processes
            .iter()
            .map(|process| process.spec().data_dir.clone());
        let dirs = data_dirs.chain([layout.dir.path().to_owned()]).collect();
        Cluster {
            processes: layout.processes,
            ports: layout.ports,
            registry_ports: layout.registry_ports,
            _reserved: layout.reserved,
            authority: layout.authority,
            watch: LogWatch::start(dirs),
            allowed_logs: layout.allowed_logs,
            disturbed: false,
            dir: layout.dir,
        }
    }

    pub(crate) fn start_all_but(&mut self, brokers: Range<u16>) {
        let late: Vec<usize> = brokers.map(|id| self.position(Member::Broker(id))).collect();
        for (at, process) in self.processes.iter_mut().enumerate() {
            if !late.contains(&at) {
                process.start(self.watch.marker());
            }
        }
    }

    /// The addresses of all gateways, separated by commas. They do not change when a gateway restarts.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.ports.iter().map(|port| port.address().to_string()).collect();
        addresses.join(",")
    }

    /// The address of one gateway.
    pub fn gateway(&self, n: u16) -> String {
        let port = self.ports.get(usize::from(n));
        port.expect("a gateway of that number").address().to_string()
    }

    /// The address of one gateway's schema registry.
    pub fn schema_registry(&self, n: u16) -> String {
        let port = self.registry_ports.get(usize::from(n));
        port.expect("a gateway with a schema registry")
            .address()
            .to_string()
    }

    /// The address at which other processes reach a member's process.
    ///
    /// # Panics
    ///
    /// If the process has no internal listener.
    pub fn internal_address(&self, member: Member) -> String {
        let endpoint = self.process(member).spec().grpc.as_ref();
        endpoint.expect("an internal listener").to_string()
    }

    /// The certificate authority that the processes trust, with [`Wiring::Mtls`](crate::Wiring::Mtls).
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The data directory of a member's process. It contains `broker` and `controller`.
    pub fn data_dir(&self, member: Member) -> PathBuf {
        self.process(member).spec().data_dir.clone()
    }

    /// One of a broker's log directories, as DescribeLogDirs returns it.
    ///
    /// # Panics
    ///
    /// If the broker has fewer log directories.
    pub fn log_dir(&self, broker: u16, n: usize) -> PathBuf {
        let spec = self.process(Member::Broker(broker)).spec();
        let mut dirs = std::iter::once(&spec.data_dir).chain(&spec.more_dirs);
        dirs.nth(n).expect("a directory of that number").join("broker")
    }

    /// A directory that is deleted together with the cluster.
    pub fn scratch_dir(&self) -> &Path {
        self.dir.path()
    }

    /// Waits until all running processes are ready.
    ///
    /// # Panics
    ///
    /// After a minute, or immediately if a process has stopped by itself.
    pub async fn wait_ready(&self) {
        let deadline = Instant::now() + READY_MAX;
        loop {
            let running = self.processes.iter().filter(|process| process.is_running());
            let missing: Vec<String> = running.filter_map(|p| p.ready().err()).flatten().collect();
            if missing.is_empty() {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "not ready after {READY_MAX:?}: {missing:?}; logs: {:#?}",
                self.logs()
            );
            sleep(POLL).await;
        }
    }

    /// The reasons why a member's process is not ready.
    pub fn unready(&self, member: Member) -> Vec<String> {
        self.process(member).ready().err().unwrap_or_default()
    }

    /// The problems that a member's process reports although it is ready.
    pub fn degraded(&self, member: Member) -> Vec<String> {
        let environment = self.process(member).environment();
        environment.map_or_else(Vec::new, |environment| environment.probes.degraded())
    }

    /// Kills a member's process as abruptly as SIGKILL.
    pub async fn kill(&mut self, member: Member) {
        self.disturbed = true;
        self.process_mut(member).kill();
    }

    /// Stops a member's process gracefully, like SIGTERM.
    ///
    /// # Panics
    ///
    /// If that takes more than a minute or fails.
    pub async fn stop(&mut self, member: Member) {
        self.disturbed = true;
        if let Err(error) = self.process_mut(member).stop(STOP_MAX).await {
            panic!("{error}; logs: {:#?}", self.logs());
        }
    }

    /// Restarts a member's process with its data. Does not wait until it is ready.
    pub async fn restart(&mut self, member: Member) {
        if self.process(member).is_running() {
            self.stop(member).await;
        }
        let marker = self.watch.marker();
        self.process_mut(member).start(marker);
    }

    /// Starts another controller. Only the first controllers are configured as voters.
    ///
    /// # Panics
    ///
    /// If roles share processes.
    pub fn add_controller(&mut self) -> Member {
        let controllers = self
            .processes
            .iter()
            .filter(|p| p.spec().controller.is_some())
            .count();
        let n = u16::try_from(controllers).expect("few controllers");
        let spec = self.process(Member::Controller(0)).spec().another_controller(n);
        let mut process = Process::new(spec);
        process.start(self.watch.marker());
        self.processes.push(process);
        Member::Controller(n)
    }

    /// Deletes the data of a member whose process is not running.
    #[expect(clippy::disallowed_methods, reason = "wipes the disk of a test")]
    pub fn wipe(&self, member: Member) {
        assert!(!self.process(member).is_running(), "{member:?} is running");
        let data = self.data_dir(member);
        // Threads of a killed process may still finish a write, which creates a file.
        let deadline = Instant::now() + STOP_MAX;
        while let Err(error) = std::fs::remove_dir_all(&data) {
            assert!(
                Instant::now() < deadline,
                "cannot delete {}: {error}",
                data.display()
            );
            std::thread::sleep(POLL);
        }
    }

    pub async fn kill_broker(&mut self, id: u16) {
        self.kill(Member::Broker(id)).await;
    }

    pub async fn stop_broker(&mut self, id: u16) {
        self.stop(Member::Broker(id)).await;
    }

    pub async fn restart_broker(&mut self, id: u16) {
        self.restart(Member::Broker(id)).await;
    }

    /// Kills all processes at once.
    pub async fn kill_all(&mut self) {
        self.disturbed = true;
        self.processes.iter_mut().for_each(Process::kill);
    }

    /// Starts all processes that are not running, and waits until they are ready.
    pub async fn restart_all(&mut self) {
        for process in self.processes.iter_mut().filter(|process| !process.is_running()) {
            process.start(self.watch.marker());
        }
        self.wait_ready().await;
    }

    /// Stops all processes gracefully: gateways first, then brokers, then controllers.
    ///
    /// # Panics
    ///
    /// If one takes more than a minute or fails.
    pub async fn stop_all(&mut self) {
        self.disturbed = true;
        for n in (0..self.processes.len()).rev() {
            let stopped = match self.processes.get_mut(n) {
                Some(process) => process.stop(STOP_MAX).await,
                None => Ok(()),
            };
            if let Err(error) = stopped {
                panic!("{error}; logs: {:#?}", self.logs());
            }
        }
    }

    /// Changes a configuration key for every process. Takes effect at the next start.
    pub fn set(&mut self, key: &str, value: &str) {
        for process in &mut self.processes {
            let settings = &mut process.spec_mut().settings;
            settings.retain(|(set, _)| set != key);
            settings.push((key.to_owned(), value.to_owned()));
        }
    }

    /// Returns the metrics of a member's process as OpenMetrics text. Empty if the process is not running.
    pub async fn scrape(&self, member: Member) -> String {
        self.process(member).scrape().await.unwrap_or_default()
    }

    /// Returns the same without metrics that come from other processes.
    pub fn metrics(&self, member: Member) -> String {
        let environment = self.process(member).environment();
        let encoded = environment.map(|environment| environment.metrics.encode());
        encoded.and_then(Result::ok).unwrap_or_default()
    }

    /// Returns the sum of a metric's samples with these labels. 0 if there are none.
    pub fn metric(&self, member: Member, name: &str, labels: &[(&str, &str)]) -> f64 {
        metrics::sum(&self.metrics(member), name, labels)
    }

    /// Allows warnings and errors that contain `text`, including those already logged.
    pub fn allow_log(&mut self, text: &str) {
        self.allowed_logs.push(text.to_owned());
    }

    /// All warnings, errors and panics so far.
    pub fn logs(&self) -> Vec<LogLine> {
        self.watch.lines()
    }

    fn unexpected_logs(&self) -> Vec<LogLine> {
        let allowed = |line: &LogLine| {
            let of_lost = WARNINGS_ABOUT_STOPPED_PROCESSES.iter().filter(|_| self.disturbed);
            let mut texts = self
                .allowed_logs
                .iter()
                .map(String::as_str)
                .chain([WAITS_FOR_CONTROLLERS])
                .chain(of_lost.copied());
            texts.any(|text| line.text.contains(text))
        };
        self.logs().into_iter().filter(|line| !allowed(line)).collect()
    }

    fn position(&self, member: Member) -> usize {
        let nth = |n: u16, matches: fn(&Process) -> bool| {
            let positions = self.processes.iter().enumerate();
            let mut of_role = positions
                .filter(|(_, process)| matches(process))
                .map(|(at, _)| at);
            of_role.nth(usize::from(n))
        };
        let found = match member {
            Member::Controller(n) => nth(n, |p| p.spec().controller.is_some()),
            Member::Broker(n) => nth(n, |p| p.spec().broker.is_some()),
            Member::Gateway(n) => nth(n, |p| p.spec().gateway.is_some()),
        };
        found.unwrap_or_else(|| panic!("there is no {member:?}"))
    }

    fn process(&self, member: Member) -> &Process {
        let at = self.position(member);
        self.processes.get(at).expect("a position of this cluster")
    }

    fn process_mut(&mut self, member: Member) -> &mut Process {
        let at = self.position(member);
        self.processes.get_mut(at).expect("a position of this cluster")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let unexpected = self.unexpected_logs();
        self.processes.iter_mut().for_each(Process::kill);
        if !std::thread::panicking() {
            let lines: Vec<String> = unexpected.iter().map(LogLine::to_string).collect();
            assert!(unexpected.is_empty(), "unexpected logs:\n{}", lines.join("\n"));
        }
    }
}
